//! The public interface of the crate. [`Api`] owns the services and their shared state, and passes each input to the
//! service that handles it.

use crate::{
    ClientCalls, Config, MemoryWaits, Probe, Promotions, ProposalCounts, Refusals,
    activity::Activity,
    auth::{
        access,
        credentials::{Credentials, Identity},
        secret::{SecretJob, SecretResult},
    },
    call_map::KeyedHash,
    connected::Connected,
    dispatch::Services,
    env::{Context, Shared},
    outage::Outage,
    slow::SlowCall,
    usage::Walks,
    waits::Requester,
};
use call::{
    Budget, CallId, Event, HttpRequest, Metadata, Origin, Status, Work,
    peer::{ReceivedResponse, RequestError, RequestId},
};
use member::{InternalRequester, Member, reader::ReadDone};
use messages::{refusal::ClientRefusal, top::Report};
use proto::{keys::KeyRange, method::Role};
use state::auth::Access;
use std::sync::Arc;
use units::Time;

/// A watch event exists in up to this many copies on its way to the client. So one iteration of the main loop may
/// produce only as many bytes of events as the free memory for watchers divided by this number.
const EVENT_COPIES: usize = 4;

/// The client API of one member, with all its open calls.
#[derive(Debug)]
pub struct Api {
    services: Services,
    shared: Shared,
    activity: Activity,
    walks: Walks,
    memory_waits: MemoryWaits,
}

impl Api {
    /// `seed` spreads the progress notifications of watch streams over time. `hash_secret` keys the hash tables of calls,
    /// and affects no output.
    pub fn new(config: Config, budget: Budget, seed: u64, hash_secret: u64) -> Api {
        let hash = KeyedHash::new(hash_secret);
        let activity = Activity::new(seed, hash, &budget);
        Api {
            services: Services::new(seed, hash),
            shared: Shared::new(config, budget, seed, hash),
            activity,
            walks: Walks::default(),
            memory_waits: MemoryWaits::default(),
        }
    }

    /// Tells the response queues, the state machine and the watchers how much memory is left for responses. Call it in
    /// every iteration of the main loop, before any input is handled.
    #[inline]
    pub fn before_turn(&mut self, member: &mut Member) {
        let Shared { budget, backlogs, .. } = &mut self.shared;
        let is_short = budget.is_short();

        backlogs.set_memory_short(is_short);
        member.state_mut().set_memory_short(is_short);
        member.hub_mut().set_memory_short(is_short);
        member.hub_mut().set_room(budget.room(Work::Watchers).div_ceil(EVENT_COPIES));
    }

    /// Handles an event of a gRPC call. A plain HTTP request is returned to the caller.
    pub fn event(&mut self, event: Event, cx: &mut Context<'_>) -> Option<(CallId, Origin, HttpRequest)> {
        self.activity.on_event(&event, &self.shared.tokens, cx.now);

        let env = &mut self.shared.env(cx);
        if !self.services.auth.may_defer(env) {
            return self.services.on_event(event, env);
        }
        let event = self.services.auth.defer_until_login(event, env)?;
        self.services.on_event(event, env)
    }

    /// Refuses a plain HTTP request whose caller lacks `role`, if authentication is enabled.
    pub fn check_role(
        &mut self,
        role: Role,
        origin: &Origin,
        request: &HttpRequest,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let credentials = Credentials::resolve_http(origin, request, &self.shared.tokens);
        access::check_role(role, &credentials, &mut self.shared.env(cx))
    }

    /// Refuses a plain HTTP request whose caller may not write all of `keys`, if authentication is enabled.
    pub fn check_write(
        &mut self,
        keys: &KeyRange,
        origin: &Origin,
        request: &HttpRequest,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let credentials = Credentials::resolve_http(origin, request, &self.shared.tokens);
        let checked = access::check(&credentials, &mut self.shared.env(cx), |state, caller| {
            state.auth().check(caller, Access::Write, &keys.key, keys.range_end())
        });
        checked.map_err(crate::status::of_auth)
    }

    /// Handles an HTTP request from the peer port. The request's path must already be normalized. The response is
    /// queued in `cx.outbox`, either now or in a later iteration of the main loop.
    pub fn peer_request(&mut self, id: RequestId, request: &HttpRequest, cx: &mut Context<'_>) {
        self.services.on_peer_request(id, request, &mut self.shared.env(cx));
    }

    /// Handles the response to an HTTP request that this member has forwarded to the leader (through
    /// [`call::Outbox::requests`]), or that request's failure.
    pub fn peer_response(
        &mut self,
        ticket: u64,
        result: Result<ReceivedResponse, RequestError>,
        cx: &mut Context<'_>,
    ) {
        self.services.on_leader_response(ticket, result.ok(), &mut self.shared.env(cx));
    }

    /// Handles the result of a job that the API has given to a reader thread.
    pub fn read_done(&mut self, done: ReadDone, cx: &mut Context<'_>) {
        self.services.on_reader_result(done, &mut self.shared.env(cx));
    }

    /// Takes the pending password and token computations, which the caller must run. Pass each result to [`Api::secret_done`].
    pub fn take_secrets(&mut self) -> Vec<SecretJob> {
        self.services.auth.take_jobs()
    }

    pub fn secret_done(&mut self, ticket: u64, result: SecretResult, cx: &mut Context<'_>) {
        self.services.auth.on_job_result(ticket, result, &mut self.shared.env(cx));
    }

    /// Handles the end of a defragmentation: responds to all clients whose `Defragment` calls wait for it.
    pub fn defragmented(&mut self, outcome: &Result<(), member::Abandoned>, cx: &mut Context<'_>) {
        let env = &mut self.shared.env(cx);
        self.services.maintenance.on_defragmented(outcome, env);
        self.services.health.set_defragmenting(false, env);
    }

    /// Fails the range reads that are scanning the index, after a snapshot has replaced the state. Their clients may retry.
    pub fn state_replaced(&mut self, cx: &mut Context<'_>) {
        self.services.ranges.on_state_replaced(&mut self.shared.env(cx));
    }

    /// Resumes the calls whose proposal was applied, or whose other wait has ended. Call it after every [`Member::turn`].
    pub fn after_turn(&mut self, cx: &mut Context<'_>) {
        self.services.after_turn(&mut self.shared.env(cx));
    }

    /// Adds the queued responses to the statistics of `quorate top`. Call it just before they are sent to the clients.
    pub fn before_delivery(&mut self, cx: &mut Context<'_>) {
        self.activity.on_responses(cx.outbox, &self.shared.tokens, cx.now);
    }

    /// Returns the statistics of recent calls, for `quorate top`.
    pub fn activity(&self, member: &Member, now: Time) -> Report {
        self.activity.report(member, &self.services.watches, &self.shared.holders, &self.shared.tokens, now)
    }

    /// The milliseconds since a client's compaction was last refused for lack of a permission, if one was.
    pub fn compaction_refused_ms(&self, now: Time) -> Option<u64> {
        self.activity.refused_compaction(now).map(|refused| refused.age_ms)
    }

    /// True if this member refuses keys under new sub-prefixes of a wildcard size limit (such as `/tenants/*/`),
    /// because it has no memory left to track the size of another sub-prefix.
    pub fn refuses_new_folders(&self, member: &Member) -> bool {
        crate::room::refuses_new_folders(member.state().limits(), &self.shared.budget)
    }

    pub fn walks(&mut self) -> &mut Walks {
        &mut self.walks
    }

    /// Captures the caller's identity at the start of a call. [`Api::name`] later turns it into a user name.
    pub fn identity(&self, metadata: &Metadata) -> Identity {
        Identity::of(metadata, &self.shared.tokens)
    }

    /// Returns the caller's user name, or the common name in its certificate. Returns `None` for an anonymous caller or
    /// an unknown token.
    pub fn name(&self, identity: &mut Identity) -> Option<Arc<str>> {
        identity.name(&self.shared.tokens)
    }

    /// Yields the client calls that have made a raft proposal, each with that proposal's request ID. The ID links a
    /// call to the record of its applied entry; see [`member::journal::Journal::drain`].
    pub fn drain_proposals(&mut self) -> impl Iterator<Item = (CallId, u64)> {
        self.shared.waits.proposed.drain().filter_map(|(requester, ticket)| match requester {
            Requester::Client(id) => Some((self.services.concurrency.call_of(id), ticket)),
            Requester::Peer(_) => None,
        })
    }

    /// Runs timers and fails expired calls. Call it at least once per heartbeat.
    pub fn tick(&mut self, cx: &mut Context<'_>) {
        self.activity.tick(cx.now);
        self.services.tick(&mut self.shared.env(cx));
        self.shared.room.tick(cx.member, &self.shared.budget, cx.now);

        let Shared { waits, budget, backlogs, .. } = &self.shared;
        self.memory_waits.sample(cx.now, |work| match work {
            Work::SlowClients => backlogs.has_waiting(),
            Work::Watchers => budget.room(work) == 0 && cx.member.hub().lacks_room(),
            Work::Lists => {
                let lacks_room = budget.room(work) == 0 && self.services.has_long_responses();
                lacks_room || self.services.ranges.has_waiting_scans()
            }
        });

        // Withdraw the queued reads and proposals whose calls have ended.
        cx.member.forget(
            |token| InternalRequester::from_token(token).is_none() && !waits.contains(token),
            |id| !waits.needs_proposal(id),
        );
    }

    /// True if auth tokens expire by the wall clock. If so, call [`Api::set_unix_origin`] in every iteration of the
    /// main loop, before any event is handled.
    pub fn needs_wall_clock(&self) -> bool {
        self.shared.tokens.signed.is_some()
    }

    /// Updates the offset from the monotonic clock to Unix time ([`Config::unix_origin_ms`]). The offset changes when
    /// the wall clock jumps.
    pub fn set_unix_origin(&mut self, unix_origin_ms: u64) {
        self.shared.config.unix_origin_ms = unix_origin_ms;
        self.shared.tokens.set_unix_origin(unix_origin_ms);
    }

    /// Fails the calls whose deadline has passed. Unlike [`Api::tick`], it runs no other timers.
    pub fn end_expired(&mut self, cx: &mut Context<'_>) {
        self.services.fail_expired(&mut self.shared.env(cx));
    }

    /// Ends the streams that require a leader. Call this after three election timeouts without a leader.
    pub fn no_leader(&mut self, cx: &mut Context<'_>) {
        self.services.on_outage(Outage::NoLeader, &mut self.shared.env(cx));
    }

    /// Sets or clears the reason why this member refuses clients. Setting a reason ends all watches, keep-alive streams, and
    /// lock and election calls. Until the reason is cleared, only the calls that an operator needs are admitted.
    pub fn set_refusal(&mut self, refusal: Option<ClientRefusal>, cx: &mut Context<'_>) {
        self.services.refusal = refusal;
        if let Some(refusal) = refusal {
            self.services.on_outage(Outage::Refusal(refusal), &mut self.shared.env(cx));
        }
    }

    pub fn refusal(&self) -> Option<ClientRefusal> {
        self.services.refusal
    }

    /// Starts the read with which an HTTP health endpoint tests whether this member can serve. [`Api::take_probes`]
    /// returns the outcome.
    pub fn probe(&mut self, call: CallId, serializable: bool, cx: &mut Context<'_>) {
        self.services.health.probe(call, serializable, &mut self.shared.env(cx));
    }

    pub fn take_probes(&mut self) -> Vec<Probe> {
        self.services.health.take_probes()
    }

    /// Returns the storage error that a read has hit, after which the process must stop.
    pub fn take_fault(&mut self) -> Option<state::Error> {
        self.services.ranges.take_fault()
    }

    /// The record of which peers are connected. The owner of the peer transport keeps it up to date.
    pub fn connected_mut(&mut self) -> &mut Connected {
        &mut self.shared.connected
    }

    /// True if the API has work that another iteration of the main loop could do without new input.
    pub fn has_work(&self) -> bool {
        let Shared { waits, budget, room, .. } = &self.shared;
        waits.has_readable()
            || room.has_woken()
            || self.services.ranges.has_work(budget)
            || self.services.auth.has_work()
            || self.services.watches.has_work()
            || self.services.has_long_responses() && budget.room(Work::Lists) > 0
    }

    /// True if some work may be waiting for memory. The caller must then poll, because no input announces that sent
    /// responses have freed memory.
    #[inline]
    pub fn needs_memory(&self, member: &Member) -> bool {
        member.hub().lacks_room() || self.services.has_long_responses()
    }

    pub fn config(&self) -> &Config {
        &self.shared.config
    }

    pub fn budget(&self) -> &Budget {
        &self.shared.budget
    }

    pub fn memory_waits(&self) -> &MemoryWaits {
        &self.memory_waits
    }

    /// Call this in each turn of a graceful shutdown, before [`Api::after_turn`].
    pub fn prepare_stop(&mut self, cx: &mut Context<'_>) {
        self.services.watches.prepare_stop(&mut self.shared.env(cx));
    }

    /// True if a graceful shutdown has no calls left to wait for. Idle watch and keep-alive streams do not count.
    pub fn is_idle(&self) -> bool {
        let Services { auth, ranges, maintenance, watches, .. } = &self.services;
        self.shared.waits.is_empty()
            && !watches.stopping.is_running()
            && auth.is_idle()
            && ranges.is_idle()
            && maintenance.is_idle()
    }

    /// True while a client waits for a defragmentation.
    pub fn is_defragmenting(&self) -> bool {
        self.services.maintenance.is_defragmenting()
    }

    /// Takes the recorded slow calls. Also returns how many slow calls were left out because the list was full.
    pub fn take_slow(&mut self) -> (Vec<SlowCall>, u64) {
        self.shared.timer.take_slow()
    }

    pub fn has_slow(&self) -> bool {
        self.shared.timer.has_slow()
    }

    /// The number of reads that took at least the slow-read threshold, [`Config::slow_read_ms`].
    pub fn slow_reads(&self) -> u64 {
        self.shared.timer.slow_reads()
    }

    /// Counts the reads that expired while they waited for a read index.
    pub fn reads_timed_out(&self) -> u64 {
        self.services.timeouts.expired_reads()
    }

    /// Counts the calls by client API version.
    pub fn client_calls(&self) -> &[ClientCalls] {
        self.services.clients.calls()
    }

    pub fn proposal_counts(&self) -> ProposalCounts {
        self.shared.waits.proposal_counts()
    }

    pub fn promotions(&self) -> &Promotions {
        self.services.cluster.promotions()
    }

    pub fn refusals(&self) -> Refusals {
        self.shared.holders.refusals(self.shared.tokens.ended_count())
    }

    /// Counts the watch events that are queued for slow clients.
    pub fn pending_events(&self) -> usize {
        self.services.watches.pending_events()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_left_over_from_a_turn_is_work() {
        let config = Config {
            txn_ops_max: 128,
            request_bytes_max: 1024,
            heartbeat_ms: 100,
            slow_read_ms: 100,
            slow_request_ms: 300,
            strict_reconfig_check: true,
            needs_peer_tls: false,
            verifies_peers: false,
            healthy_after_ms: 5000,
            backlog_bytes_max: 1000,
            progress_interval_ms: 1000,
            renews_before_apply: true,
            serves_while_defragmenting: true,
            reported_quota: 0,
            version: "3.7.0".to_owned(),
            unix_origin_ms: 0,
            tokens: crate::auth::tokens::Kind::None,
        };
        let mut api = Api::new(config, Budget::new(usize::MAX), 1, 1);
        assert!(!api.has_work());
        api.shared.waits.mark_readable([1]);
        assert!(api.has_work());
    }
}
