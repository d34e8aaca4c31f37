//! Asks the listed hosts until it is certain whether the cluster has lost its majority.

use std::time::{Duration, Instant};

use crate::planner::{
    Data, Host, Kind, Source,
    running::{self, Listener, Occupant},
};
use cobra::exit::refused;
use cobra::exit::{Failure, bad_args};
use messages::log::{self, EntryId, Peer, Survivor};
use notation::Url;
use session::Session;
use tokio::runtime::Handle;
use units::MemberId;

use super::RestoreNeed;
use crate::{
    hosts::{self, HostState, ListedHost, Poll},
    options::UnattendedOptions,
};
use follow::Interrupt;

/// Silence counts only this long after the start. A new pod may lack its network at first, and DNS caches for 30 s.
const SILENCE_MIN: Duration = Duration::from_secs(35);
/// The command fails once name lookups have got no answer for this long. A name server can restart in that time.
const LOOKUP_FAILURE_MAX: Duration = Duration::from_secs(120);

/// The reason why a host is not accounted for.
enum Obstacle {
    /// The host or the operator must act.
    Host(String),
    /// The name of a host that is named as lost or stopped cannot be resolved.
    Lookup(String),
}

pub struct QuorumCheck<'a> {
    others: Vec<ListedHost<'a>>,
    /// Names, or member IDs in hex.
    lost: &'a [String],
    /// Survivors that need not answer, with the ends of their logs.
    stopped: Vec<(&'a str, EntryId)>,
    /// The other hosts use the scheme and the port of this URL too.
    peer_url: Url,
    /// A name lookup without an answer counts as silence.
    is_forced: bool,
    session: &'a Session,
    started: Instant,
}

impl<'a> QuorumCheck<'a> {
    pub fn new(
        host: &Host,
        request: &UnattendedOptions<'a>,
        is_forced: bool,
        session: &'a Session,
    ) -> Result<QuorumCheck<'a>, Failure> {
        let mut others = ListedHost::all(request.hosts, request.on)?;
        others.retain(|other| other.name != host.name);
        Ok(QuorumCheck {
            others,
            lost: request.lost,
            stopped: running::parse_survivors(request.survivors)?,
            peer_url: Url::parse(&host.peer_urls[0]).map_err(bad_args)?,
            is_forced,
            session,
            started: Instant::now(),
        })
    }

    /// Polls the hosts until a majority is found, or every host is accounted for. Adds the running members to
    /// `sources`. Fails if name lookups keep failing.
    pub fn wait_for_hosts(
        &self,
        sources: &mut Vec<Source>,
        interrupt: &Interrupt,
    ) -> Result<RestoreNeed, Failure> {
        let mut last_resolved = Instant::now();
        hosts::poll(interrupt, || {
            sources.retain(|source| source.kind != Kind::Running);
            let members = running::known_members(sources);
            let mut pending = Vec::new();
            let mut failed_lookup = None;
            for host in &self.others {
                match Handle::current().block_on(self.ask(host, &members)) {
                    Ok(Some(survivor)) if running::has_leader(&survivor) => {
                        return Ok(Poll::Done(RestoreNeed::Nothing("the cluster has a quorum".into())));
                    }
                    Ok(Some(survivor)) => sources.push(Source::running(host.name, survivor)),
                    Ok(None) => {}
                    Err(Obstacle::Host(reason)) => pending.push(format!("{:?}: {reason}", host.name)),
                    Err(Obstacle::Lookup(reason)) => {
                        pending.push(format!("{:?}: {reason}", host.name));
                        failed_lookup = Some(reason);
                    }
                }
            }

            if self.is_majority_in_place(sources) {
                return Ok(Poll::Done(RestoreNeed::Nothing("the survivors are a majority".into())));
            }
            if pending.is_empty() {
                return Ok(Poll::Done(RestoreNeed::Restore));
            }
            match failed_lookup {
                Some(reason) if last_resolved.elapsed() >= LOOKUP_FAILURE_MAX => return Err(refused(reason)),
                Some(_) => {}
                None => last_resolved = Instant::now(),
            }
            Ok(Poll::Pending(pending))
        })
    }

    /// Names a stopped survivor whose log goes beyond `own`.
    pub fn newer_stopped_survivor(&self, own: EntryId) -> Option<&str> {
        self.stopped.iter().find(|(_, last)| *last > own).map(|(name, _)| *name)
    }

    /// Returns the report of a running member, or `None` if the host has no data or is given up. The error says why the
    /// restore must wait for it.
    async fn ask(&self, host: &ListedHost<'_>, members: &[Peer]) -> Result<Option<Survivor>, Obstacle> {
        let is_member =
            |word: &str| members.iter().any(|peer| peer.name == host.name && refers_to(word, peer));
        let mut words =
            self.lost.iter().map(String::as_str).chain(self.stopped.iter().map(|(name, _)| *name));
        let is_named = words.any(|word| word == host.name || is_member(word));

        match host.state().await {
            HostState::Member => {
                let page = running::anonymous_page(self.session, host.metrics_url.as_str(), log::PATH).await;
                let body = page.map_err(|error| Obstacle::Host(error.to_string()))?.body;
                serde_json::from_str(&body)
                    .map(Some)
                    .map_err(|_| Obstacle::Host("it does not report its last log entry".into()))
            }
            HostState::Empty => Ok(None),
            HostState::Unclear(reason) => Err(Obstacle::Host(reason.into())),
            HostState::Damaged if is_named => Ok(None),
            HostState::Damaged => {
                Err(Obstacle::Host("it is corrupted; to discard its data, name it as lost".into()))
            }
            HostState::Silent(_) if is_named => self.check_down(host).await.map(|()| None),
            HostState::Silent(error) => {
                Err(Obstacle::Host(format!("{error}; if it is gone for good, name it as lost")))
            }
        }
    }

    /// A member that loads its database listens only on its peer port, and a firewall may leave only that port open.
    async fn check_down(&self, host: &ListedHost<'_>) -> Result<(), Obstacle> {
        let address = config::bracketed(host.metrics_url.host());
        let url = self.peer_url.with_host(&address, self.peer_url.port()).to_string();
        match running::find_occupied(self.session, vec![url]).await {
            None => {}
            Some(Listener { occupant: Occupant::Unresolved(_), .. }) if self.is_forced => {}
            Some(Listener { url, occupant: Occupant::Unresolved(cause) }) => {
                return Err(Obstacle::Lookup(running::unresolved(&url, &cause)));
            }
            Some(_) => {
                let reason = format!("its peer port is open, but {} does not answer", host.metrics_url);
                return Err(Obstacle::Host(reason));
            }
        }

        if self.started.elapsed() < SILENCE_MIN {
            let reason =
                format!("it does not answer, and will count as down after {} s", SILENCE_MIN.as_secs());
            return Err(Obstacle::Host(reason));
        }
        Ok(())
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
