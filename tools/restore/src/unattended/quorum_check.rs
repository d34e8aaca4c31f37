//! Asks the listed hosts until it is certain whether the cluster has lost its majority.

use std::{
    thread,
    time::{Duration, Instant},
};

use cobra::{
    complain,
    exit::{Failure, bad_args},
};
use ctl::{
    Session,
    planner::{Data, Host, Kind, Source, running},
};
use messages::log::{self, EntryId, Peer, Survivor};
use notation::Url;
use tokio::runtime::Handle;
use units::MemberId;

use crate::{
    hosts::{HostState, ListedHost, RETRY_INTERVAL},
    options::UnattendedOptions,
};

/// Silence counts only this long after the start. A new pod may lack its network at first, and DNS caches for 30 s.
const SILENCE_MIN: Duration = Duration::from_secs(35);

pub enum RestoreNeed {
    Restore,
    /// The text is the reason.
    Nothing(&'static str),
}

pub struct QuorumCheck<'a> {
    others: Vec<ListedHost<'a>>,
    /// Names, or member IDs in hex.
    lost: &'a [String],
    /// Survivors that need not answer, with the ends of their logs.
    stopped: Vec<(&'a str, EntryId)>,
    /// The other hosts use the scheme and the port of this URL too.
    peer_url: Url,
    session: &'a Session,
    started: Instant,
}

impl<'a> QuorumCheck<'a> {
    pub fn new(
        host: &Host,
        request: &UnattendedOptions<'a>,
        session: &'a Session,
    ) -> Result<QuorumCheck<'a>, Failure> {
        let mut others = ListedHost::all(request.hosts, request.on)?;
        others.retain(|other| other.name != host.name);
        Ok(QuorumCheck {
            others,
            lost: request.lost,
            stopped: running::parse_survivors(request.survivors)?,
            peer_url: Url::parse(&host.peer_urls[0]).map_err(bad_args)?,
            session,
            started: Instant::now(),
        })
    }

    /// Polls the hosts until a majority is found, or every host is accounted for. Adds the running members to
    /// `sources`.
    pub fn wait_for_hosts(&self, sources: &mut Vec<Source>) -> RestoreNeed {
        let mut reported = Vec::new();
        loop {
            sources.retain(|source| source.kind != Kind::Running);
            let members = running::known_members(sources);
            let mut pending = Vec::new();
            for host in &self.others {
                match Handle::current().block_on(self.ask(host, &members)) {
                    Ok(Some(survivor)) if running::has_leader(&survivor) => {
                        return RestoreNeed::Nothing("the cluster has a quorum");
                    }
                    Ok(Some(survivor)) => sources.push(Source::running(host.name, survivor)),
                    Ok(None) => {}
                    Err(reason) => pending.push(format!("{:?}: {reason}", host.name)),
                }
            }

            if self.is_majority_in_place(sources) {
                return RestoreNeed::Nothing("the survivors are a majority");
            }
            if pending.is_empty() {
                return RestoreNeed::Restore;
            }

            if pending != reported {
                complain!("Waiting until every host is accounted for. {}", pending.join("; "));
                reported = pending;
            }
            thread::sleep(RETRY_INTERVAL);
        }
    }

    /// Names a stopped survivor whose log goes beyond `own`.
    pub fn newer_stopped_survivor(&self, own: EntryId) -> Option<&str> {
        self.stopped.iter().find(|(_, last)| *last > own).map(|(name, _)| *name)
    }

    /// Returns the report of a running member, or `None` if the host has no data or is given up. The error says why the
    /// restore must wait for it.
    async fn ask(&self, host: &ListedHost<'_>, members: &[Peer]) -> Result<Option<Survivor>, String> {
        let is_member =
            |word: &str| members.iter().any(|peer| peer.name == host.name && refers_to(word, peer));
        let mut words =
            self.lost.iter().map(String::as_str).chain(self.stopped.iter().map(|(name, _)| *name));
        let is_named = words.any(|word| word == host.name || is_member(word));

        match host.state().await {
            HostState::Member => {
                let page = running::anonymous_page(self.session, host.metrics_url.as_str(), log::PATH).await;
                let body = page.map_err(|error| error.to_string())?.body;
                serde_json::from_str(&body)
                    .map(Some)
                    .map_err(|_| "it does not tell the end of its log".into())
            }
            HostState::Empty => Ok(None),
            HostState::Unclear(reason) => Err(reason.into()),
            HostState::Damaged if is_named => Ok(None),
            HostState::Damaged => Err("it is damaged; to give up its data, name it as lost".into()),
            HostState::Silent(_) if is_named => self.check_down(host).await.map(|()| None),
            HostState::Silent(error) => Err(format!("{error}; if it is gone for good, name it as lost")),
        }
    }

    /// A member that loads its database listens only on its peer port, and a firewall may leave only that port open.
    async fn check_down(&self, host: &ListedHost<'_>) -> Result<(), String> {
        let address = config::bracketed(host.metrics_url.host());
        let url = self.peer_url.with_host(&address, self.peer_url.port()).to_string();
        if running::find_occupied(self.session, vec![url]).await.is_some() {
            Err(format!("its peer port is open, but {} does not answer", host.metrics_url))
        } else if self.started.elapsed() < SILENCE_MIN {
            Err(format!("it is silent, and counts as down after {} s", SILENCE_MIN.as_secs()))
        } else {
            Ok(())
        }
    }

    fn is_majority_in_place(&self, sources: &[Source]) -> bool {
        let in_place: Vec<&Data> = running::in_place(sources, true).collect();
        let Some(newest) = in_place.iter().max_by_key(|data| data.facts.last) else { return false };
        let survives = |peer: &&Peer| {
            in_place.iter().any(|data| data.facts.member_id == peer.id)
                || self.stopped.iter().any(|(word, _)| refers_to(word, peer))
        };
        2 * newest.voters().filter(survives).count() > newest.voters().count()
    }
}

fn refers_to(word: &str, peer: &Peer) -> bool {
    word == peer.name || u64::from_str_radix(word, 16).map(MemberId) == Ok(peer.id)
}
