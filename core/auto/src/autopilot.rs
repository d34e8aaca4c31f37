//! The part of a running member that manages the membership: it admits empty hosts, replaces dead members, and decides
//! whether a member is safe to stop.
//!
//! Every member reports its view of the cluster, whether or not it was started with `--initial-cluster-state=auto`. Only
//! the [`leader`] acts on the reports. The leader keeps no durable state of its own, so the next leader continues from
//! the membership as it finds it. The model `tests/models/founding.pml` checks when an initial member counts as never
//! having received an entry from a leader.

mod attribute_sync;
mod failing;
mod host_poller;
mod leader;
mod notes;
mod observations;
mod obstacle;
mod policy;
mod rejoin;
mod relocation;
mod rivalry;
mod screening;
mod step;
mod stop_guard;
mod stopping;

pub use host_poller::StartCheck;
pub use rejoin::Rejoin;
pub use rivalry::KeepRefusal;
pub use step::{Step, StepKind};

use crate::{
    Addresses, Config, Lineage, Urls,
    protocol::{MemberReport, Query, Report, STOPPABLE_PATH, StopQuery, Verdict},
    round::{Requests, Response, failure_text},
};
use api::connected::Connected;
use call::{
    http::json,
    peer::{self, Request, RequestId},
};
use host_poller::HostPoller;
use leader::Leader;
use member::Member;
use messages::{members::MemberNote, rivals::Side, stoppable::StopAction};
use observations::Observations;
use obstacle::Obstacle;
use relocation::Relocation;
use std::{collections::BTreeMap, mem::take};
use stop_guard::StopGuard;
use units::{Index, MemberId, Term, Time};

/// Maximum number of pending requests for permission to stop a member. Only one member can get it at a time.
const STOP_REQUESTS_MAX: usize = 64;

/// An action that the [`Autopilot`] asks its caller to perform, or a result that it reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Look up the hosts' addresses, and pass the result to [`Autopilot::on_addresses`].
    LookUp,
    /// These members belong to the cluster, although the local state does not list them yet. The transport must exchange
    /// messages with them.
    Introduce(Vec<peer::Member>),
    /// The transport must dial member `id` at `urls` instead of its registered peer URLs, until those are updated.
    Redirect { id: MemberId, urls: Urls },
    /// Persist `lineage`, the cluster's record of restores and split brains, with [`Lineage::write`]
    /// before the server loop continues.
    Record { cluster_id: u64, lineage: Lineage },
    /// A membership change that this member's autopilot proposed has been applied.
    Step(Step),
    /// The answer to the question whether a member is safe to stop, which was asked with [`Autopilot::ask_stoppable`].
    Verdict { token: u64, verdict: Verdict },
}

#[derive(Clone, Copy, Debug)]
enum StopRequester {
    Local { token: u64 },
    Peer(RequestId),
    StopGuard,
}

#[derive(Debug, Default)]
struct Outputs {
    requests: Requests,
    responses: Vec<peer::Response>,
    events: Vec<Event>,
    /// The leader's answer to the local member's own request for permission to stop. At the next tick it is passed to the
    /// [`StopGuard`], which delays the shutdown.
    own_verdict: Option<Verdict>,
}

impl Outputs {
    fn answer(&mut self, requester: StopRequester, verdict: Verdict) {
        match requester {
            StopRequester::Local { token } => self.events.push(Event::Verdict { token, verdict }),
            StopRequester::Peer(id) => self.responses.push((id, json(&verdict))),
            StopRequester::StopGuard => self.own_verdict = Some(verdict),
        }
    }
}

/// The state that all parts of the autopilot use during a tick.
struct Context<'a> {
    config: &'a Config,
    member: &'a mut Member,
    seen: &'a Observations,
    out: &'a mut Outputs,
    now: Time,
    /// True once the local member has been told to stop.
    is_stopping: bool,
}

impl Context<'_> {
    fn election_ms(&self) -> u64 {
        self.member.settings().election_ms
    }

    fn query(&self) -> Query {
        let settings = self.member.settings();
        Query { cluster_id: settings.cluster_id, member_id: settings.member_id, ..Query::default() }
    }
}

#[derive(Debug, Default)]
pub struct Autopilot {
    config: Config,
    started_at: Time,
    seen: Observations,
    /// The state of the leader's duties; `None` unless this member is the raft leader.
    leader: Option<Leader>,
    host_poller: HostPoller,
    relocation: Relocation,
    /// The requester of each permission to stop for which this member has asked the leader. The key is the token that
    /// the leader's response will carry.
    forwarded: BTreeMap<u64, StopRequester>,
    /// Delays the shutdown until it is safe. Set once the local member has been told to stop.
    stop_guard: Option<StopGuard>,
    out: Outputs,
}

impl Autopilot {
    /// Creates the autopilot. Call this before the member first runs.
    pub fn new(mut config: Config, member: &Member, now: Time) -> Autopilot {
        let host_poller = HostPoller::new(take(&mut config.lineage), config.auto.is_some(), member);
        Autopilot { config, host_poller, started_at: now, ..Autopilot::default() }
    }

    pub fn is_auto(&self) -> bool {
        self.config.auto.is_some()
    }

    /// Returns whether the member may take part in elections. Call this in every turn, so that it notices the first leader.
    #[inline]
    pub fn start_check(&mut self, member: &Member) -> StartCheck {
        self.host_poller.start_check(member)
    }

    /// Call this once per heartbeat interval. Returns a reason if the member must move its data aside and rejoin as an
    /// empty host.
    pub fn tick(&mut self, member: &mut Member, connected: &Connected, now: Time) -> Option<Rejoin> {
        self.seen.tick(member, connected, now);
        self.tick_stop_guard(member, now);
        self.follow_leadership(member, now);
        if let (Some(leader), Some(auto)) = (&self.leader, &self.config.auto) {
            // While it was a follower, this member recorded every empty host that asked to join. As the leader, it
            // forgets the hosts that are not on its configured list of hosts.
            self.seen.retain_applicants(|host| leader.screening.allows(auto, host));
        }

        let is_stopping = self.stop_guard.is_some();
        let mut cx =
            Context { config: &self.config, member, seen: &self.seen, out: &mut self.out, now, is_stopping };
        if let Some(leader) = &mut self.leader {
            leader.tick(&mut cx);
        }

        if let Some(auto) = &self.config.auto {
            // Refresh the list of hosts that may join only after the leader's tick. The next tick then drops the waiting
            // hosts that are not on the new list, before the leader decides which host to admit.
            if let Some(leader) = &mut self.leader {
                leader.screening.tick(auto, &mut cx);
            }
            self.relocation.tick(auto, &mut cx);
        }
        self.host_poller.tick(&mut cx)
    }

    /// Creates or drops `self.leader` to match the raft state. This also runs when a request for permission to stop
    /// arrives, because that can happen between an election and the next tick.
    fn follow_leadership(&mut self, member: &Member, now: Time) {
        let term = member.consensus().is_leader().then(|| member.consensus().status().term);
        if let Some(mut deposed) = self.leader.take_if(|leader| Some(leader.term()) != term) {
            deposed.stop_requests.on_deposed(&mut self.out);
        }
        if let Some(term) = term {
            self.leader.get_or_insert_with(|| Leader::new(term, now));
        }
    }

    /// Records that a raft message of this peer has arrived.
    pub fn on_heard(&mut self, peer: MemberId, now: Time) {
        self.seen.on_heard(peer, now);
    }

    /// Records that the connection to this peer was established or lost.
    pub fn on_connection(&mut self, peer: MemberId, is_connected: bool, now: Time) {
        self.seen.on_connection(peer, is_connected, now);
    }

    pub fn on_addresses(&mut self, addresses: Addresses) {
        if let Some(leader) = &mut self.leader {
            leader.screening.on_addresses(&addresses);
        }
        self.host_poller.on_addresses(addresses);
    }

    /// Sets the number of voters that the cluster should have according to this member (`--quorate-cluster-size`).
    pub fn set_size(&mut self, size: usize) {
        if let Some(auto) = &mut self.config.auto {
            auto.size = size;
        }
    }

    pub fn on_response(&mut self, token: u64, response: &Response) {
        if let Some(requester) = self.forwarded.remove(&token) {
            self.out.answer(requester, forwarded_verdict(response));
            return;
        }

        // The response may belong to any of the polls of other hosts that are in flight, so pass it to all of them. Each
        // poll ignores a token that is not from one of its own requests.
        if let Some(round) = self.stop_guard.as_mut().and_then(StopGuard::round_mut) {
            round.on_response(token, response);
        }
        let leader_rounds = self.leader.iter_mut().flat_map(Leader::rounds_mut);
        for round in leader_rounds.chain(self.host_poller.round_mut()).chain(self.relocation.round_mut()) {
            round.on_response(token, response);
        }
    }

    /// Handles a request for permission to stop that another member has forwarded. Exactly one response with this `id` follows.
    pub fn on_stop_query(&mut self, id: RequestId, query: StopQuery, member: &Member, now: Time) {
        self.follow_leadership(member, now);

        let requester = StopRequester::Peer(id);
        match &mut self.leader {
            Some(leader) if query.cluster_id == member.settings().cluster_id => {
                leader.stop_requests.push(requester, query.member, query.action, now, &mut self.out)
            }
            _ => self.out.answer(requester, Verdict::No("the leader has changed".into())),
        }
    }

    /// Starts to wait until the local member is safe to stop, unless it is waiting already. Returns true once it may stop.
    pub fn request_stop(&mut self, now: Time) -> bool {
        let wait_ms = self.config.stop_wait_ms;
        wait_ms == 0 || self.stop_guard.get_or_insert_with(|| StopGuard::new(wait_ms, now)).is_released()
    }

    /// Lets the local member stop, whether or not that is safe. Returns false if it has not been told to stop.
    pub fn release_stop(&mut self) -> bool {
        let Some(guard) = &mut self.stop_guard else { return false };
        guard.release("an operator has released it");
        true
    }

    fn tick_stop_guard(&mut self, member: &mut Member, now: Time) {
        let Some(guard) = &mut self.stop_guard else { return };
        if let Some(verdict) = self.out.own_verdict.take() {
            guard.on_verdict(verdict);
        }

        let mut cx = Context {
            config: &self.config,
            member,
            seen: &self.seen,
            out: &mut self.out,
            now,
            is_stopping: true,
        };
        let must_ask = guard.tick(&mut cx);
        if must_ask {
            self.ask_leader(StopRequester::StopGuard, None, StopAction::Reserve, member, now);
        }
    }

    /// Asks the leader whether a member is safe to stop. `name` is a name or an ID in hex; `None` means the local member.
    pub fn ask_stoppable(
        &mut self,
        token: u64,
        name: Option<&str>,
        action: StopAction,
        member: &Member,
        now: Time,
    ) {
        self.ask_leader(StopRequester::Local { token }, name, action, member, now);
    }

    fn ask_leader(
        &mut self,
        requester: StopRequester,
        name: Option<&str>,
        action: StopAction,
        member: &Member,
        now: Time,
    ) {
        self.follow_leadership(member, now);
        let settings = member.settings();
        let name = name.map_or_else(|| notation::hex(settings.member_id), str::to_owned);

        if let Some(leader) = &mut self.leader {
            leader.stop_requests.push(requester, name, action, now, &mut self.out);
            return;
        }

        match member.state().members().get(member.consensus().status().leader) {
            None => self.out.answer(requester, Verdict::No("the cluster has no leader".into())),
            Some(_) if self.forwarded.len() >= STOP_REQUESTS_MAX => {
                self.out.answer(requester, Verdict::No("too many requests".into()))
            }
            Some(leader) => {
                let query = StopQuery { cluster_id: settings.cluster_id, member: name, action };
                let token = self.out.requests.post(
                    &leader.peer_urls,
                    STOPPABLE_PATH,
                    &query,
                    settings.request_timeout_ms,
                );
                self.forwarded.insert(token, requester);
            }
        }
    }

    /// Returns the notes for `etcdctl member list`: which members are unreachable, catching up or about to stop, and
    /// which empty hosts wait to join.
    pub fn member_notes(&self, member: &Member, now: Time) -> Vec<MemberNote> {
        notes::list(&self.config, member, &self.seen, now)
    }

    /// The number of clusters that form a split brain with this one, which an operator must resolve.
    pub fn dispute_count(&self) -> usize {
        self.host_poller.rivalry.disputes().len()
    }

    /// True if this cluster is in a split brain with another cluster that may have replaced it. The other cluster does
    /// not count if this one was restored from it, or if an operator has decided that it must discard its data.
    pub fn knows_successor(&self) -> bool {
        let lineage = self.host_poller.rivalry.lineage();
        let succeeds = |id: &u64| !lineage.ancestors.contains_key(id) && lineage.decision_against(*id) == 0;
        self.host_poller.rivalry.disputes().iter().any(succeeds)
    }

    /// True if the member leads, or has heard its leader within an election timeout.
    pub fn has_live_leader(&self, member: &Member) -> bool {
        self.seen.live_leader(member).is_some()
    }

    /// Describes the local cluster, and then each cluster that forms a split brain with it, for `quorate cluster keep`.
    pub fn sides(&self, member: &Member) -> Vec<Side> {
        self.host_poller.rivalry.sides(&rivalry::report(&self.host_poller.rivalry, member, &self.seen))
    }

    /// Resolves a split brain in favor of cluster `winner`, so that the other clusters move their data aside. Returns
    /// their IDs, or the reason for refusing.
    pub fn keep_cluster(&mut self, winner: u64, member: &Member) -> Result<Vec<u64>, KeepRefusal> {
        let own = rivalry::report(&self.host_poller.rivalry, member, &self.seen);
        let rivalry = &mut self.host_poller.rivalry;
        let losers =
            if winner == own.cluster_id { rivalry.keep(&own) } else { rivalry.concede(&own, winner) }?;

        let ids: Vec<String> = losers.iter().map(|id| notation::hex(*id)).collect();
        log::warn!(
            "kept-cluster-id":% = notation::hex(winner), "rival-cluster-ids":serde = ids;
            "an operator has kept a cluster; its rivals must give up their data"
        );
        self.out.events.push(Event::Record {
            cluster_id: own.cluster_id,
            lineage: self.host_poller.rivalry.lineage().clone(),
        });

        self.host_poller.search();
        Ok(losers)
    }

    /// The number of empty hosts that are waiting to join the cluster.
    pub fn applicant_count(&self) -> usize {
        self.seen.applicants().count()
    }

    /// Returns the requests to send, the responses to send, and the events, if there are any.
    #[inline]
    pub fn take_outputs(&mut self) -> Option<(Vec<Request>, Vec<peer::Response>, Vec<Event>)> {
        let Outputs { requests, responses, events, .. } = &mut self.out;
        let has_any = !(requests.unsent.is_empty() && responses.is_empty() && events.is_empty());
        has_any.then(|| (take(&mut requests.unsent), take(responses), take(events)))
    }

    /// Answers the query of an empty host or of another member with this member's status. Records a request to join.
    pub fn report(&mut self, query: Query, member: &Member, now: Time) -> Report {
        let settings = member.settings();
        let members = member.state().members();
        let is_own_cluster = query.cluster_id == settings.cluster_id;
        let auto = self.config.auto.as_ref();
        let has_token = auto.is_some_and(|auto| auto.cluster_token == query.token);

        // The query carries the sender's record of restores and split brains. Any host can send a query, so do not trust
        // that record. If it shows something new, verify it by polling the hosts.
        if query.applicant.is_none() && self.host_poller.rivalry.is_news(&query, settings.cluster_id) {
            match auto {
                Some(_) if has_token => self.host_poller.search(),
                Some(_) => {}
                None if is_own_cluster => self.host_poller.search(),
                None => self.host_poller.on_foreign_query(&query),
            }
        }

        // If the sender claims to be a member, but has an unregistered address and another cluster token, it runs on a
        // copy of that member's data. The field `token_differs` of the response tells such a sender to ignore the rest of
        // the response.
        let registered = members.get(query.member_id).map(|member| &member.peer_urls);
        let is_outsider = query.applicant.is_some()
            || query.peer_urls.as_ref().is_some_and(|urls| Some(urls) != registered);
        if is_own_cluster
            && has_token
            && self.leader.is_some()
            && let Some(urls) = query.peer_urls
        {
            self.relocation.on_advertised_urls(query.member_id, urls, members);
        }

        let token_differs = is_outsider && auto.is_some() && !has_token;
        let obstacle = match (query.applicant, auto) {
            _ if !is_own_cluster => None,
            (None, _) => None,
            (_, None) => Some(Obstacle::LeaderNotAuto(settings.name.clone())),
            _ if token_differs => None,
            (Some(host), Some(auto)) => {
                let screen = |leader: &mut Leader| leader.screening.on_application(auto, &host, now);
                let accepted = check_quota(query.quota_bytes, member)
                    .and_then(|()| relocation::check_reachable(member, &host.peer_urls))
                    .and_then(|()| self.leader.as_mut().map_or(Ok(()), screen))
                    .and_then(|()| self.seen.on_application(host, now));
                accepted.err().or_else(|| self.leader.as_ref()?.obstacle())
            }
        };

        Report::Member(MemberReport {
            cluster_version: members.version().map(|version| version.to_string()),
            size: auto.map(|auto| auto.size),
            is_starting: !member.is_published(),
            is_stopping: self.stop_guard.is_some(),
            has_token,
            token_differs,
            applied_index: member.applied_index(),
            auto_members: attribute_sync::auto_members(members),
            silent_ms: members.iter().map(|peer| (peer.id, self.seen.silent_ms(peer.id))).collect(),
            unsteady_ms: members.iter().map(|peer| (peer.id, self.seen.losses(peer.id).span_ms())).collect(),
            uptime_ms: now - self.started_at,
            disk_wait_ms: failing::disk_wait_ms(member),
            sender_is_removed: is_own_cluster && members.is_removed(query.member_id),
            is_full: matches!(obstacle, Some(Obstacle::Full { .. })),
            obstacle: obstacle.map(|obstacle| obstacle.to_string()),
            quota_bytes: settings.quota_bytes,
            ..rivalry::report(&self.host_poller.rivalry, member, &self.seen)
        })
    }
}

/// Refuses a joining host whose `--quota-backend-bytes` is too small for the current database.
fn check_quota(quota_bytes: Option<u64>, local: &Member) -> Result<(), Obstacle> {
    let size = local.state().read_tx().size();
    let running = local.settings().quota_bytes;
    Ok(state::space::check_new_quota(quota_bytes, size, running)?)
}

fn list_members(member: &Member) -> Vec<peer::Member> {
    let entry = |member: &state::member::Member| peer::Member {
        id: member.id,
        peer_urls: member.peer_urls.clone(),
        is_learner: member.is_learner,
        name: member.attributes.name.clone(),
        client_urls: member.attributes.client_urls.clone(),
    };
    member.state().members().iter().map(entry).collect()
}

fn forwarded_verdict(response: &Response) -> Verdict {
    match response {
        Ok(response) if response.status == 404 => Verdict::No(
            "the leader is Go etcd, which does not know this request; use `etcdctl move-leader`".into(),
        ),
        _ => response
            .as_ref()
            .ok()
            .and_then(|response| serde_json::from_slice(&response.body).ok())
            .unwrap_or_else(|| {
                Verdict::No(format!("the leader does not answer ({})", failure_text(response)))
            }),
    }
}

/// True if the member has bootstrapped its cluster with `--initial-cluster-state=auto`, and has never received an entry
/// from a leader. Its log then has only the bootstrap entries, which have term 1.
fn is_unused(member: &Member) -> bool {
    let node = member.consensus().node();
    // A member that bootstraps has an empty membership until it applies its first entries. One that was restored from a
    // backup has a membership from the start.
    let is_auto_founder = match member.state().members().get(member.settings().member_id) {
        Some(own) => own.attributes.is_auto,
        None => member.applied_index() == Index::ZERO && member.state().members().is_empty(),
    };
    is_auto_founder && node.term_of(node.last_index()) == Some(Term(1))
}
