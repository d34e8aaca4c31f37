//! A host without data. It asks the other hosts in rounds, until it can found a cluster or has been admitted to one.
//! `tests/models/founding.pml` checks these rules.

mod founding;
mod joining;
mod reason;
#[cfg(test)]
mod tests;
mod waiting;

pub use waiting::WaitKind;

use crate::{
    Addresses, Auto, LOOKUP_TIMEOUTS, Urls,
    data_dir::{DataDir, MarkedCopy, Ticket},
    protocol::{self, EmptyReport, Host, Plan, Query, REPORT_PATH, Report},
    round::{Answer, Requests, Response, Round},
};
use call::{
    HttpRequest, HttpResponse,
    http::{json, method_not_allowed, text_error},
    peer::{Member, Request},
};
use founding::Progress;
use member::restart::{Bootstrap, recover};
use reason::Wait;
use seeded::Rng;
use std::io;
use units::{MemberId, Time};

/// After this many election timeouts without any change, a newcomer asks only once per election timeout.
const EAGER_TIMEOUTS: u64 = 10;

/// Election timeouts between two lookups while the host applies to a cluster, which names its members itself.
const APPLICANT_LOOKUP_TIMEOUTS: u64 = 30;

/// Work for the driver of a [`Newcomer`].
#[derive(Debug)]
pub enum Action {
    /// Ask the source where the hosts are. Reported with [`Newcomer::on_addresses`].
    LookUp,
    /// Reported with [`Newcomer::on_response`], also if it fails or times out.
    Request(Request),
    /// The reason for waiting has changed.
    Waiting(String),
    /// Drop the newcomer and start the member.
    Begin(Beginning),
}

#[derive(Clone, Debug)]
pub struct Beginning {
    pub bootstrap: Bootstrap,
    /// The other members of the cluster, if it is already running.
    pub remotes: Vec<Member>,
}

#[derive(Debug)]
pub struct Newcomer {
    auto: Auto,
    /// False after [`Newcomer::forbid_founding`].
    may_found: bool,
    dir: DataDir,
    rng: Rng,
    /// Every change is durable before a request or report shows it.
    ticket: Ticket,
    /// The IDs in a database whose log is lost, if the host had one at its start.
    old_members: Option<Vec<MemberId>>,
    /// They are read at the start, because a leader does not wait long for a learner that it has admitted.
    marked_copies: Vec<MarkedCopy>,
    lookup: Lookup,
    requests: Requests,
    /// The round in flight, with the source's answer at its start.
    round: Option<(Round, Addresses)>,
    next_round_at: Time,
    /// See [`EmptyReport::listed`].
    listed: Vec<Host>,
    /// The ID of the cluster to which this host applies; 0 if there is none.
    target: u64,
    /// The addresses that running members have named. They may be missing in the source.
    member_urls: Vec<Urls>,
    waiting: Waiting,
}

/// The last reason for waiting.
#[derive(Debug, Default)]
struct Waiting {
    reason: String,
    since: Time,
    /// True if the reason is that the cluster has all its voters.
    is_spare: bool,
}

#[derive(Debug, Default)]
struct Lookup {
    latest: Option<Addresses>,
    in_flight: bool,
    started_at: Option<Time>,
}

impl Newcomer {
    /// `seed` must be random, and different at every start.
    pub fn open(dir: DataDir, auto: Auto, seed: u64) -> io::Result<Newcomer> {
        let mut newcomer = Newcomer {
            ticket: dir.read_ticket()?.unwrap_or_default(),
            old_members: dir.has_database()?.then(|| dir.members_of_remains()),
            marked_copies: dir.marked_copies()?,
            auto,
            may_found: true,
            dir,
            rng: Rng::new(seed),
            lookup: Lookup::default(),
            requests: Requests::default(),
            round: None,
            next_round_at: Time::ZERO,
            listed: Vec::new(),
            target: 0,
            member_urls: Vec::new(),
            waiting: Waiting::default(),
        };

        // The ticket may be older than the database. An interrupted first start leaves a database without members.
        if let Some(old_members) = &newcomer.old_members {
            newcomer.ticket.joins_only |= !old_members.is_empty();
            newcomer.ticket.keeps_moved = true;
        }

        // A ticket with another name or address may have been copied with a machine image.
        let Newcomer { ticket, auto, .. } = &newcomer;
        let is_local = |host: &Host| host.name == auto.name && host.peer_urls == auto.peer_urls;
        if !ticket.host.as_ref().is_some_and(is_local) {
            newcomer.renew_identity();
        }

        newcomer.dir.write_ticket(&newcomer.ticket)?;
        Ok(newcomer)
    }

    /// Makes the host wait for a running cluster, even if all listed hosts are empty.
    pub fn forbid_founding(&mut self) {
        self.may_found = false;
    }

    /// Changes the number of voters that this host wants. As after a restart, it must then become ready again.
    pub fn set_size(&mut self, size: usize) {
        if size != self.auto.size {
            self.auto.size = size;
            self.listed = Vec::new();
            self.round = None;
        }
    }

    pub fn on_addresses(&mut self, addresses: Addresses) {
        self.lookup.latest = Some(addresses);
        self.lookup.in_flight = false;
    }

    pub fn on_response(&mut self, token: u64, response: Response) {
        if let Some((round, _)) = &mut self.round {
            round.on_response(token, &response);
        }
    }

    /// Answers any request on the peer port.
    pub fn on_request(&self, request: &HttpRequest) -> HttpResponse {
        if request.path != REPORT_PATH {
            return text_error(503, recover::EMPTY_HOST);
        }
        if request.method != "POST" {
            return method_not_allowed("POST");
        }

        let report = Report::Empty(EmptyReport {
            host: self.host().clone(),
            token: self.auto.cluster_token.clone(),
            size: self.auto.size,
            listed: self.listed.clone(),
            plan: self.ticket.plans.last().cloned(),
        });
        match protocol::parse::<Query>(request) {
            Ok(_) => json(&report),
            Err(refusal) => refusal,
        }
    }

    /// Call this after every input, and once per heartbeat interval. It may write the ticket; an error ends the process.
    pub fn turn(&mut self, now: Time) -> io::Result<Vec<Action>> {
        let mut actions = Vec::new();
        let election_ms = self.auto.election_ms;
        if let Some((round, _)) = &mut self.round {
            round.identify_legacy(&mut self.requests, election_ms);
        }

        if let Some((mut round, addresses)) = self.round.take_if(|(round, _)| round.is_complete()) {
            // A volume that is mounted late must not be set aside unread.
            if self.old_members.is_none() && self.dir.has_database()? {
                return Err(io::Error::other(
                    "a database has appeared while this host waited; it stays. Start the host again",
                ));
            }

            joining::ignore_defeated_clusters(&mut round);
            joining::ignore_unlisted_clusters(&mut round, &addresses);
            let before = self.ticket.clone();
            let decision = self.decide(&round, addresses);
            if self.ticket != before {
                self.dir.write_ticket(&self.ticket)?;
            }

            self.waiting.is_spare = decision.as_ref().is_err_and(Wait::is_spare);
            match decision.map_err(|wait| wait.to_string()) {
                Ok(beginning) => {
                    self.clear_old_data(&beginning)?;
                    return Ok(vec![Action::Begin(beginning)]);
                }
                Err(reason) if reason == self.waiting.reason => {}
                Err(reason) => {
                    self.waiting.reason = reason.clone();
                    self.waiting.since = now;
                    actions.push(Action::Waiting(reason));
                }
            }

            let is_eager = now < self.waiting.since + EAGER_TIMEOUTS * election_ms;
            self.next_round_at = now + if is_eager { election_ms / 5 } else { election_ms };
        }

        let pause_ms =
            election_ms * if self.target == 0 { LOOKUP_TIMEOUTS } else { APPLICANT_LOOKUP_TIMEOUTS };
        let is_lookup_due = self.lookup.started_at.is_none_or(|started_at| now >= started_at + pause_ms);
        if !self.lookup.in_flight && is_lookup_due {
            self.lookup.in_flight = true;
            self.lookup.started_at = Some(now);
            actions.push(Action::LookUp);
        }

        if self.round.is_none() && now >= self.next_round_at {
            self.round =
                self.lookup.latest.clone().map(|addresses| (self.start_round(&addresses), addresses));
        }
        actions.extend(self.requests.unsent.drain(..).map(Action::Request));
        Ok(actions)
    }

    fn clear_old_data(&self, beginning: &Beginning) -> io::Result<()> {
        let members: Vec<MemberId> = beginning.remotes.iter().map(|member| member.id).collect();
        for copy in &self.marked_copies {
            self.dir.check_mark(copy, &members)?;
        }
        self.dir.clear_remains()
    }

    fn host(&self) -> &Host {
        self.ticket.host.as_ref().expect("an open newcomer has an identity")
    }

    fn renew_identity(&mut self) {
        let name = self.auto.name.clone();
        let peer_urls = self.auto.peer_urls.clone();
        self.ticket.host = Some(Host { peer_urls, name, nonce: self.rng.number() });
        self.ticket.plans.clear();
    }

    fn start_round(&mut self, addresses: &Addresses) -> Round {
        let query = Query {
            cluster_id: self.target,
            member_id: self.host().learner_id(),
            peer_urls: None,
            applicant: Some(self.host().clone()),
            quota_bytes: self.auto.quota_bytes,
            token: self.auto.cluster_token.clone(),
            ..Query::default()
        };

        let listed = addresses.iter().flatten();
        let plans = if self.target == 0 { &self.ticket.plans[..] } else { &[] };
        let planned = plans.iter().flat_map(Plan::founders);
        let others = planned.chain(&self.listed).map(|host| &host.peer_urls).chain(&self.member_urls);
        self.requests.start_round(listed.chain(others).collect(), &query, self.auto.election_ms)
    }

    /// Evaluates a complete round. Returns how to start, or the reason for waiting.
    fn decide(&mut self, round: &Round, addresses: Addresses) -> Result<Beginning, Wait> {
        assert!(round.is_complete(), "an answer that is still to come may show a running cluster");

        let host = self.host().clone();
        self.listed = Vec::new();
        self.target = 0;

        if let Some(plan) = founding::started_plan(&host, &self.ticket.plans, round) {
            return Ok(found(plan, &host, round));
        }

        // A host that has once seen a cluster must not found a second one while the first is unreachable.
        if round.members().any(|report| !report.is_unused) {
            self.ticket.joins_only = true;
            return self.apply_to_cluster(round);
        }
        if let Some((urls, _)) = round.answers.iter().find(|(_, answer)| matches!(answer, Answer::Legacy)) {
            self.ticket.joins_only = true;
            return Err(Wait::Legacy(urls.clone()));
        }
        if self.ticket.joins_only {
            let data_dir = self.dir.path.clone();
            let ticket = self.dir.ticket_path();
            return Err(Wait::ClusterGone { data_dir, ticket, may_found: self.may_found });
        }

        let addresses = addresses.map_err(Wait::Lookup)?;
        if !self.may_found {
            return Err(Wait::FoundingForbidden { data_dir: self.dir.path.clone() });
        }

        let reports = founding::listed_reports(&host, &self.auto, &addresses, round)?;
        self.listed = reports.iter().map(|report| report.host.clone()).collect();
        match founding::advance(&self.ticket.plans, &reports, round)? {
            Progress::Endorse(plan) => self.ticket.plans.push(plan),
            Progress::Agreed(plan) if plan.founders().contains(&host) => {
                return Ok(found(&plan, &host, round));
            }
            Progress::Agreed(_) | Progress::Pending => {}
        }
        Err(Wait::Agreeing)
    }

    fn apply_to_cluster(&mut self, round: &Round) -> Result<Beginning, Wait> {
        self.member_urls =
            round.members().flat_map(|report| &report.members).map(|m| m.peer_urls.clone()).collect();
        let report = joining::choose_cluster(round, self.auto.release)?;
        let cluster_id = report.cluster_id;

        if let Some(old_members) = &self.old_members {
            // A restore gives all members new IDs, and has taken this host for empty. So its database may have the only copy of some writes.
            let known = report.members.iter().filter(|member| old_members.contains(&member.id)).count();
            if known == 0 && !old_members.is_empty() {
                return Err(Wait::OldDatabase(cluster_id));
            }

            // One common member proves nothing, because `--force-new-cluster` keeps its ID. Neither does an unreadable database.
            self.ticket.keeps_moved = known < 2;
        }

        self.target = cluster_id;
        // A cluster never admits a removed ID again.
        if round.members().any(|report| report.sender_is_removed) {
            self.renew_identity();
        }

        let member_id =
            joining::added_learner(report, round, self.host()).unwrap_or(self.host().learner_id());
        if !report.members.iter().any(|member| member.id == member_id) {
            return Err(joining::obstacle(report, round));
        }

        if let Some(size) = round.member(cluster_id, report.leader).and_then(|leader| leader.size)
            && size != self.auto.size
        {
            log::warn!("local-size" = self.auto.size, "leader-size" = size; "the leader has another --quorate-cluster-size; the largest size of a running voter applies");
        }
        let remotes = report.members.iter().filter(|member| member.id != member_id).cloned().collect();
        Ok(Beginning { bootstrap: Bootstrap::Join { member_id, cluster_id }, remotes })
    }
}

/// Returns how `host` starts as a founder of the plan's cluster.
fn found(plan: &Plan, host: &Host, round: &Round) -> Beginning {
    assert!(plan.founders().contains(host), "a spare does not found the cluster");

    let founders: Vec<&str> = plan.founders().iter().map(|founder| founder.name.as_str()).collect();
    log::warn!(
        "cluster-id":% = notation::hex(plan.cluster_id()), founders:serde,
        action = "if these hosts had data, stop them, and mount their volumes or restore a backup; otherwise set \
                  --quorate-founding=false once the cluster runs",
        see = "docs/auto.md";
        "founding a new, empty cluster"
    );

    let running = round.members().find(|report| report.cluster_id == plan.cluster_id());
    let members = running.iter().flat_map(|report| &report.members);
    Beginning {
        bootstrap: Bootstrap::NewAutoCluster(plan.new_cluster(host)),
        remotes: members.filter(|member| member.id != plan.member_id(host)).cloned().collect(),
    }
}
