//! The state machine of a host without data. It polls the other hosts until it can bootstrap a cluster, or a running
//! cluster has admitted it.
//! `tests/models/founding.pml` checks these rules.

mod founding;
mod joining;
mod permission;
mod reason;
#[cfg(test)]
mod tests;
mod waiting;

pub use waiting::WaitKind;

use crate::{
    Addresses, Auto, LOOKUP_TIMEOUTS, Urls, old_data,
    protocol::{self, Candidacy, EmptyReport, Host, Plan, Query, REPORT_PATH, Report},
    round::{Answer, Requests, Response, Round},
};
use call::{
    HttpRequest, HttpResponse,
    http::{json, method_not_allowed, text_error},
    peer::{Member, Request},
};
use data_dir::{DataDir, Marker, Old, Ticket};
use founding::Progress;
use member::restart::{Bootstrap, recover};
use permission::Permission;
use reason::Wait;
use seeded::Rng;
use std::io;
use units::{MemberId, Time};

/// An empty host polls the other hosts at a high rate for this many election timeouts after each change in the reason why
/// it cannot start yet. After that, it polls once per election timeout.
const EAGER_TIMEOUTS: u64 = 10;

/// Election timeouts between two address lookups while the host asks to join a cluster. They can be rare, because the
/// cluster's members report each other's addresses.
const APPLICANT_LOOKUP_TIMEOUTS: u64 = 30;

/// The I/O that a [`Newcomer`] asks its caller to perform.
#[derive(Debug)]
pub enum Action {
    /// Look up the hosts' addresses, and pass the result to [`Newcomer::on_addresses`].
    LookUp,
    /// Send this request, and pass the outcome to [`Newcomer::on_response`], even if it is a failure or a timeout.
    Request(Request),
    /// The reason why the host can neither bootstrap nor join a cluster has changed. `public_reason` is the form for an
    /// unauthenticated status page.
    Waiting { reason: String, public_reason: String },
    /// The host has bootstrapped or joined a cluster. Drop the [`Newcomer`], and start the member.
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
    /// Whether the host may bootstrap a new cluster. If false, it only joins a running one. See [`Newcomer::forbid_founding`].
    may_found: bool,
    permission: Option<Permission>,
    /// The time of the last turn.
    now: Time,
    dir: DataDir,
    rng: Rng,
    /// The host's persistent state. Every change is written to disk before a request or a response reveals it.
    ticket: Ticket<Candidacy>,
    /// The member IDs in the local database, if the host started with a database but no WAL.
    old_members: Option<Vec<MemberId>>,
    lookup: Lookup,
    requests: Requests,
    /// The poll of the other hosts that is in flight, with the address list from which it was started.
    round: Option<(Round, Addresses)>,
    next_round_at: Time,
    /// The hosts with which this host is ready to bootstrap a cluster. It reports this list to them ([`EmptyReport::listed`]).
    listed: Vec<Host>,
    /// The ID of the cluster that this host asks to join; 0 if there is none.
    target: u64,
    /// The peer URLs that running members have reported in their member lists. They are polled too, because the lookup of
    /// the configured hosts may not return them.
    member_urls: Vec<Urls>,
    waiting: Waiting,
}

/// The latest reason why the host can neither bootstrap nor join a cluster.
#[derive(Debug, Default)]
struct Waiting {
    reason: String,
    since: Time,
    /// True if the host waits only because the cluster already has all its voters.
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
        // Delete redundant old data in `aside/` before asking to join. The deletion is slow, and once the host is a
        // learner, the leader would soon remove it for staying silent.
        old_data::delete_contained(&dir)?;

        let old_members = dir.has_snapshot_files()?.then(|| members_of_remains(&dir));
        let ticket = dir.ticket()?;
        if old_members.is_some() && ticket.is_none() {
            log::warn!(
                "wal-dir":% = dir.layout.wal_dir.display();
                "found a database but no WAL; if the WAL is elsewhere, correct --wal-dir"
            );
        }

        // A database proves that a cluster has existed, unless it has no members, and an earlier ticket explains it as the
        // remains of an interrupted first start.
        let has_remains = old_members.as_ref().is_some_and(|members| ticket.is_none() || !members.is_empty());
        let joins_only = has_remains || dir.earlier_cluster()?.is_some();

        let mut newcomer = Newcomer {
            ticket: Ticket { joins_only, ..ticket.unwrap_or_default() },
            old_members,
            auto,
            may_found: true,
            permission: None,
            now: Time::ZERO,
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

        // If the identity in `newcomer.json` has another name or address than this host, the file may have been copied
        // with a machine image. Make a new identity then.
        let Newcomer { ticket, auto, .. } = &newcomer;
        let is_local = |host: &Host| host.name == auto.name && host.peer_urls == auto.peer_urls;
        if !ticket.candidacy.host.as_ref().is_some_and(is_local) {
            newcomer.renew_identity();
        }

        // The ticket takes over the evidence of an earlier cluster, so that an operator has only one file to delete.
        newcomer.dir.write_ticket(&newcomer.ticket)?;
        newcomer.dir.remove(Marker::EarlierCluster)?;
        Ok(newcomer)
    }

    /// Makes the host wait for a running cluster, even if all listed hosts are empty, until an operator permits a bootstrap.
    pub fn forbid_founding(&mut self) {
        self.may_found = false;
    }

    /// Sets the number of voters that the cluster should have. Before it bootstraps a cluster, the host then checks anew
    /// that all configured hosts have the same number.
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
    pub fn on_request(&mut self, request: &HttpRequest) -> HttpResponse {
        if request.path == messages::bootstrap::PATH {
            return self.on_bootstrap_request(request);
        }
        if request.path != REPORT_PATH {
            return text_error(503, recover::EMPTY_HOST);
        }
        if request.method != "POST" {
            return method_not_allowed("POST");
        }

        let query: Query = match protocol::parse(request) {
            Ok(query) => query,
            Err(refusal) => return refusal,
        };
        json(&Report::Empty(EmptyReport {
            host: self.host().clone(),
            token: if query.token == self.auto.cluster_token { query.token } else { "<hidden>".into() },
            size: self.auto.size,
            listed: self.listed.clone(),
            plan: self.ticket.candidacy.plans.last().cloned(),
        }))
    }

    /// Advances the state machine. Call this after every input, and once per heartbeat interval. It may write
    /// `newcomer.json`; an error must end the process.
    pub fn turn(&mut self, now: Time) -> io::Result<Vec<Action>> {
        self.now = now;
        let mut actions = Vec::new();
        let election_ms = self.auto.election_ms;
        if let Some((round, _)) = &mut self.round {
            round.identify_go(&mut self.requests, election_ms);
        }

        if let Some((mut round, addresses)) = self.round.take_if(|(round, _)| round.is_complete()) {
            // If a database has appeared since this host started without one, its volume was mounted late. Fail, because
            // starting a new member would move that database aside without having read it.
            if self.old_members.is_none() && self.dir.has_snapshot_files()? {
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
            match decision {
                Ok(beginning) => {
                    if self.dir.has_snapshot_files()? {
                        let path = self.dir.set_aside(Old::Member)?;
                        log::warn!(path:% = path.display(); "moved aside a database that has no WAL");
                    }
                    return Ok(vec![Action::Begin(beginning)]);
                }
                Err(wait) if wait.to_string() == self.waiting.reason => {}
                Err(wait) => {
                    let reason = wait.to_string();
                    self.waiting.reason = reason.clone();
                    self.waiting.since = now;
                    actions.push(Action::Waiting { reason, public_reason: wait.public_text() });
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

    fn host(&self) -> &Host {
        self.ticket.candidacy.host.as_ref().expect("an open newcomer has an identity")
    }

    fn renew_identity(&mut self) {
        let name = self.auto.name.clone();
        let peer_urls = self.auto.peer_urls.clone();
        self.ticket.candidacy.host = Some(Host { peer_urls, name, nonce: self.rng.number() });
        self.ticket.candidacy.plans.clear();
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
        let plans = if self.target == 0 { &self.ticket.candidacy.plans[..] } else { &[] };
        let planned = plans.iter().flat_map(Plan::founders);
        let others = planned.chain(&self.listed).map(|host| &host.peer_urls).chain(&self.member_urls);
        self.requests.start_round(listed.chain(others).collect(), &query, self.auto.election_ms)
    }

    /// Evaluates the answers of all polled hosts. Returns how to start the member, or the reason for waiting.
    fn decide(&mut self, round: &Round, addresses: Addresses) -> Result<Beginning, Wait> {
        assert!(round.is_complete(), "an answer that is still to come may show a running cluster");

        let host = self.host().clone();
        self.listed = Vec::new();
        self.target = 0;

        if let Some(plan) = founding::started_plan(&host, &self.ticket.candidacy.plans, round) {
            return Ok(found(plan, &host, round, self.may_found));
        }

        // A host that has once seen a cluster must not bootstrap a second one while the first is unreachable.
        if round.members().any(|report| !report.is_unused) {
            self.ticket.joins_only = true;
            return self.apply_to_cluster(round);
        }
        if let Some((urls, _)) = round.answers.iter().find(|(_, answer)| matches!(answer, Answer::Go)) {
            self.ticket.joins_only = true;
            return Err(Wait::Go(urls.clone()));
        }
        if self.ticket.joins_only {
            return Err(self.cluster_gone());
        }

        let addresses = addresses.map_err(Wait::Lookup)?;
        self.check_may_found(None)?;
        let reports = founding::listed_reports(&host, &self.auto, &addresses, round)?;
        let listed: Vec<Host> = reports.iter().map(|report| report.host.clone()).collect();
        self.check_may_found(Some(&listed))?;

        self.listed = listed;
        match founding::advance(&self.ticket.candidacy.plans, &reports, round)? {
            Progress::Endorse(plan) => self.ticket.candidacy.plans.push(plan),
            Progress::Agreed(plan) if plan.founders().contains(&host) => {
                return Ok(found(&plan, &host, round, self.may_found));
            }
            Progress::Agreed(_) | Progress::Pending => {}
        }
        Err(Wait::Agreeing)
    }

    fn cluster_gone(&self) -> Wait {
        let layout = &self.dir.layout;
        let ticket = layout.marker(Marker::Newcomer);
        Wait::ClusterGone { data_dir: layout.data_dir().to_owned(), ticket, may_found: self.may_found }
    }

    fn apply_to_cluster(&mut self, round: &Round) -> Result<Beginning, Wait> {
        self.member_urls =
            round.members().flat_map(|report| &report.members).map(|m| m.peer_urls.clone()).collect();
        let report = joining::choose_cluster(round, self.auto.release)?;
        let cluster_id = report.cluster_id;

        if let Some(old_members) = &self.old_members {
            // This host has a database but no WAL. If the running cluster has none of the members that the database
            // lists, it may stem from a restore, which gives all members new IDs. That restore took this host for empty,
            // so the local database may have the only copy of some writes. Do not join then.
            let is_known = report.members.iter().any(|member| old_members.contains(&member.id));
            if !is_known && !old_members.is_empty() {
                return Err(Wait::OldDatabase(cluster_id));
            }
        }

        self.target = cluster_id;
        // If the cluster has removed the member ID that this host would get, pick a new identity: a removed ID is never
        // admitted again.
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

/// Returns the member IDs stored in a database whose WAL is lost. Returns none if the database is unreadable.
fn members_of_remains(dir: &DataDir) -> Vec<MemberId> {
    let remains = recover::read_file(&*dir.disk, &dir.layout.backend());
    remains.iter().flat_map(|remains| &remains.survivor.members).map(|peer| peer.id).collect()
}

/// Logs that a new cluster is being bootstrapped as agreed in `plan`, and returns the settings with which `host` starts
/// as one of its initial members.
fn found(plan: &Plan, host: &Host, round: &Round, is_unasked: bool) -> Beginning {
    assert!(plan.founders().contains(host), "a spare does not found the cluster");

    let founders: Vec<&str> = plan.founders().iter().map(|founder| founder.name.as_str()).collect();
    let cluster_id = notation::hex(plan.cluster_id());
    if is_unasked {
        log::warn!(
            "cluster-id":% = cluster_id, founders:serde,
            action = "if these hosts had data, stop them, and mount their volumes or restore a backup; otherwise set \
                      --quorate-founding=false once the cluster runs",
            see = "docs/auto.md#prevent-a-second-bootstrap";
            "bootstrapping a new, empty cluster"
        );
    } else {
        log::info!("cluster-id":% = cluster_id, founders:serde; "bootstrapping a new, empty cluster");
    }

    let running = round.members().find(|report| report.cluster_id == plan.cluster_id());
    let members = running.iter().flat_map(|report| &report.members);
    Beginning {
        bootstrap: Bootstrap::NewAutoCluster(plan.new_cluster(host)),
        remotes: members.filter(|member| member.id != plan.member_id(host)).cloned().collect(),
    }
}
