//! Combines consensus, the state machine and the watchers, without I/O.
//!
//! Inputs are method calls, and one iteration of the main loop, [`Member::turn`], produces the outputs. A write is
//! logged, then applied, then acknowledged. Applying never blocks: it pauses when the backend's commits lag too far
//! behind, and resumes after the next backend commit.

mod apply_queue;
mod apply_rule;
mod backlog;
mod batches;
mod compaction;
mod confirmation;
mod expiry;
mod internal;
mod leader_entries;
mod lease_clock;
mod limits;
mod long_entry;
mod markers;
mod moves;
mod returns;
mod settings;
mod snapshot_pauses;
mod snapshots;
mod space;
mod stats;
mod versions;
mod watches;
mod without_database;

pub use apply_rule::ApplyRule;
pub use confirmation::Confirmation;
pub use long_entry::{LongEntry, LongEntryApplied, RaftHalf};
pub use settings::Settings;

use apply_queue::{ApplyQueue, Rows};
use batches::Batches;
use compaction::Compaction;
use expiry::Expiry;
use internal::{PendingProposal, Proposer};
use markers::Markers;
use snapshots::Snapshots;
use stats::{EntryCost, Stats};
use versions::Versions;

use crate::{
    auto_compaction::AutoCompaction,
    consensus::{Consensus, Turn, append},
    log_writer::{LogDone, LogJob},
    outputs::{Notice, Outputs, Totals},
    proposal::{Payload, Refused},
    raft::Role,
    reader::{ReadDone, ReadJob},
    space::Space,
};
use bytes::Bytes;
use mvcc::watch::Hub;
use proto::raftpb;
use state::{Applied, Context, Deadlines, Effect, Op, Reject, State, Stop, Version, auth::Caller};
use units::{Index, MemberId, Term, Time};

/// One iteration of the main loop stops applying entries after this many key changes, about half a millisecond of work.
/// An entry that changes no key counts as one change, however much it reads. So with a higher limit, a series of such
/// entries could delay the heartbeats.
const APPLIED_PER_TURN: usize = 128;

/// A function that queues a proposal for raft: [`Consensus::propose`] or [`Consensus::propose_as_leader`].
type Enqueue = fn(&mut Consensus, u64, Bytes) -> bool;

#[derive(Debug)]
pub struct Member {
    settings: Settings,
    consensus: Consensus,
    state: State,
    hub: Hub,
    expiry: Expiry,
    proposer: Proposer,
    space: Space,
    queue: ApplyQueue,
    batches: Batches,
    markers: Markers,
    snapshots: Snapshots,
    compaction: Compaction,
    versions: Versions,
    limit_jobs: limits::LimitJobs,
    moves: moves::SeenMoves,
    now: Time,
    stats: Stats,
}

impl Member {
    /// `snapshot_index` is the index of the log's newest snapshot. `start_unix_ms` seeds request IDs.
    pub fn new(
        settings: Settings,
        mut consensus: Consensus,
        state: State,
        auto_compaction: Option<AutoCompaction>,
        snapshot_index: Index,
        start_unix_ms: u64,
    ) -> Self {
        consensus.limit_bytes(settings.log_bytes_max, settings.queued_bytes_max);
        // A leader whose main loop pauses for half an election timeout may already have lost its leadership. The
        // followers' election timers start at the last heartbeat, which was sent before the pause began.
        consensus.detect_stalls(settings.election_ms / 2);
        consensus.node_mut().set_election_timeout_ms(settings.election_ms);

        let mut member = Member {
            proposer: Proposer::new(settings.member_id, start_unix_ms),
            space: Space::new(settings.quota_bytes, settings.free_bytes_min),
            expiry: Expiry::new(settings.lease_timing, settings.election_ms),
            markers: Markers::new(
                snapshot_index,
                state.members().version().is_some_and(|v| v < settings.release.minor_only()),
            ),
            settings,
            consensus,
            state,
            hub: Hub::default(),
            queue: ApplyQueue::new(snapshot_index),
            batches: Batches::default(),
            snapshots: Snapshots::default(),
            compaction: Compaction::new(auto_compaction),
            versions: Versions::default(),
            limit_jobs: limits::LimitJobs::default(),
            moves: moves::SeenMoves::default(),
            now: Time::ZERO,
            stats: Stats::default(),
        };

        // Compute this member's remaining database quota now, because a leader may ask for it before the first tick does so.
        member.report_room();
        member.follow_moves();
        member
    }

    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    pub fn consensus(&self) -> &Consensus {
        &self.consensus
    }

    pub fn state(&self) -> &State {
        &self.state
    }

    /// Returns the state for reads, which need mutable access because they pin revisions against compaction.
    pub fn state_mut(&mut self) -> &mut State {
        &mut self.state
    }

    /// Returns the reader-thread job that continues `walk`, a scan that sums the database's space by key prefix. The
    /// job's result carries `tag`.
    pub fn continue_walk(&mut self, tag: u64, mut walk: Box<mvcc::UsageWalk>) -> ReadJob {
        walk.judge(self.state.mvcc());
        ReadJob::Usage { tag, view: self.state.view(), walk }
    }

    pub fn hub_mut(&mut self) -> &mut Hub {
        &mut self.hub
    }

    pub fn hub(&self) -> &Hub {
        &self.hub
    }

    pub fn deadlines(&self) -> &Deadlines {
        &self.expiry.deadlines
    }

    pub fn totals(&self) -> Totals {
        self.stats.totals
    }

    pub fn applied_index(&self) -> Index {
        self.queue.applied_index
    }

    /// Sets the current time for the method calls that follow. [`Member::turn`] does not need this, since it takes the
    /// time as an argument.
    pub fn set_time(&mut self, now: Time) {
        self.advance_clocks(now);
        self.consensus.set_time(now);
    }

    /// Advances all timers by one tick. Call this once per heartbeat interval.
    pub fn tick(&mut self) {
        self.consensus.tick();
        self.batches.tick();
        self.queue.tick();
        self.space.views.tick();
        self.tick_backlog();
        self.forget_transfers();
        self.report_room();
        self.consensus.expire(self.settings.request_timeout_ms);
    }

    /// Makes a sole voter campaign without waiting for an election timeout. The campaign starts once all committed
    /// entries are applied, because the raft crate would refuse it earlier.
    pub fn campaign_once_applied(&mut self) {
        self.queue.campaigns_once_applied = true;
    }

    /// Handles a peer's message. Refuses forwarded entries that would be fatal to apply.
    pub fn step(&mut self, message: &raftpb::Message) -> Result<(), crate::raft::Refused> {
        if message.r#type() == raftpb::MessageType::MsgProp
            && let Err(reason) = message.entries.iter().try_for_each(|entry| self.state.admits(entry))
        {
            // Still propose the valid entries of the message, because they come from other clients.
            let mut rest = message.clone();
            rest.entries.retain(|entry| self.state.admits(entry).is_ok());
            if !rest.entries.is_empty() {
                self.consensus.step(&rest)?;
            }
            return Err(crate::raft::Refused::Proposal { from: message.sender(), reason });
        }

        if without_database::is_offer(message) {
            self.take_offer(message);
            return Ok(());
        }

        self.consensus.step(message)
    }

    /// Queues a proposal and returns the request ID that its result will carry.
    pub fn propose(&mut self, payload: Payload<'_>) -> Result<u64, Refused> {
        self.propose_for(&Caller::default(), payload)
    }

    /// Like [`Member::propose`], but the permissions of `caller` are checked when the entry is applied.
    pub fn propose_for(&mut self, caller: &Caller, payload: Payload<'_>) -> Result<u64, Refused> {
        self.propose_with(Consensus::propose, caller, payload)
    }

    #[inline]
    fn propose_with(
        &mut self,
        queue: Enqueue,
        caller: &Caller,
        payload: Payload<'_>,
    ) -> Result<u64, Refused> {
        if self.is_overloaded(&payload) {
            return Err(Refused::TooManyRequests);
        }

        let (id, data) = self.proposer.encode(caller, payload);
        if data.len() > self.settings.request_bytes_max {
            return Err(Refused::TooLarge);
        }

        if !queue(&mut self.consensus, id, data) {
            return Err(Refused::TooManyRequests);
        }
        Ok(id)
    }

    /// Queues a configuration change and returns the request ID that its result will carry.
    pub fn propose_change(&mut self, mut change: raftpb::ConfChange) -> Result<u64, Refused> {
        let id = self.proposer.ids.draw();
        change.id = Some(id);
        if self.consensus.propose_conf_change(change) { Ok(id) } else { Err(Refused::TooManyRequests) }
    }

    /// Begins to hand leadership to a voter. Does nothing on a member that is not the leader.
    pub fn transfer_leader(&mut self, to: MemberId) {
        self.consensus.node_mut().transfer_leader(to);
    }

    /// Returns the raft node, for code outside this crate that controls elections, leadership transfers and repairs.
    pub fn node_mut(&mut self) -> &mut crate::raft::Node {
        self.consensus.node_mut()
    }

    /// Tells raft that a message to this peer was lost.
    pub fn report_unreachable(&mut self, peer: MemberId) {
        self.consensus.node_mut().report_unreachable(peer);
    }

    /// See [`Consensus::set_honors_tags`].
    pub fn set_honors_tags(&mut self, peer: MemberId, honors: bool) {
        self.consensus.set_honors_tags(peer, honors);
    }

    /// Returns a new unique ID for uses other than a proposal, such as a lease whose client chose no ID.
    pub fn next_id(&mut self) -> u64 {
        self.proposer.ids.draw()
    }

    /// Queues a linearizable read for the next ReadIndex round. `token` identifies the read. It appears in
    /// [`Outputs::readable`] once the read may be served, or in [`Outputs::cut_off`] if a leader change aborts it.
    pub fn read(&mut self, token: u64) {
        self.consensus.read(token);
    }

    /// Drops queued work whose callers no longer wait. Proposals that raft already has may still be applied.
    pub fn forget(&mut self, gone_reads: impl Fn(u64) -> bool, gone_requests: impl Fn(u64) -> bool) {
        let confirmations = &self.expiry.confirmations;
        // Never drop the ReadIndex request with which lease renewals confirm the leadership, nor the proposals that the
        // member makes itself. They have no client that could have gone.
        self.consensus.forget_reads(|token| !confirmations.owns(token) && gone_reads(token));
        self.queue.forget_reads(&gone_reads);

        let internal = &self.proposer.internal;
        self.consensus.forget_proposals(|id| !internal.contains_key(&id) && gone_requests(id));
    }

    /// Handles the completion of a write to the WAL.
    pub fn log_done(&mut self, done: LogDone, out: &mut Outputs) {
        match done {
            LogDone::Persisted(number) => {
                self.stats.timeline.durable(number, self.now);
                self.consensus.persisted(number);
                self.open_received(number, out);
            }
            LogDone::SnapshotSaved { index } => {
                out.notices.push(Notice::SnapshotSaved { index });
                self.marker_saved(index, out);
            }
        }
    }

    /// Handles the result of a job that the member has given to a reader thread through [`Outputs::reads`].
    pub fn read_done(&mut self, done: ReadDone, out: &mut Outputs) -> Result<(), state::Error> {
        match done {
            ReadDone::History(history) => {
                let (mvcc, buffer) = self.state.keys_for_watchers();
                self.hub.caught_up(history, mvcc, buffer);
                Ok(())
            }
            ReadDone::Compaction(read) => {
                self.compaction_walked(read, out);
                Ok(())
            }
            ReadDone::Log(chunk) => {
                self.consensus.node_mut().log_read(*chunk);
                Ok(())
            }
            ReadDone::Count(count) => {
                self.counted_for_limits(*count);
                Ok(())
            }
            ReadDone::Gain(gain) => {
                out.reads.extend(self.advance_gain(gain));
                Ok(())
            }
            ReadDone::Rows => {
                self.queue.rows_loaded();
                Ok(())
            }
            other => unreachable!("the member did not ask for {other:?}"),
        }
    }

    /// Runs one *turn* of the main loop: steps raft, applies committed entries, and starts the work that is due. Call
    /// it after inputs, and at the time that [`Member::wake_at`] returns.
    pub fn turn(&mut self, now: Time, out: &mut Outputs) -> Result<(), state::Error> {
        self.advance_clocks(now);
        if self.lacks_database() {
            return self.turn_without_database(out);
        }

        // Periodic work runs before raft, so that its proposals and ReadIndex requests go out in the same iteration of
        // the main loop.
        self.release_batches(out);
        self.leader_duties(out);
        self.begin_confirmation();
        self.advance_returns(out);

        self.consensus.hold(self.batches.is_backlogged());
        let turn = self.consensus.turn(now);
        self.take_turn(turn, out);

        self.apply(out)?;
        self.maybe_snapshot(out);

        if self.queue.campaigns_once_applied
            && self.queue.applied_index >= self.consensus.status().commit
            && !self.consensus.node().postpones_elections()
        {
            self.queue.campaigns_once_applied = false;
            self.consensus.node_mut().campaign();
            let turn = self.consensus.turn(now);
            self.take_turn(turn, out);
        }

        self.queue.release_reads(&mut out.readable);

        self.count_for_limits(out);
        self.compact(out);
        self.backend_duties(out);
        self.advance_space(out);
        self.prepare_snapshots(out);
        watches::catch_up(&mut self.hub, &mut self.state, out);
        Ok(())
    }

    /// Returns the time at which to call [`Member::turn`] again if no input arrives. `None` means that the next tick is
    /// soon enough.
    pub fn wake_at(&self) -> Option<Time> {
        if self.lacks_database() {
            return (self.consensus.has_queued() || self.may_skip_entry()).then_some(self.now);
        }

        let queued = self.consensus.has_queued()
            || self.consensus.node().has_wal_entries_to_send()
            || self.expiry.has_more()
            || self.expiry.confirmations.is_due()
            || watches::has_work(&self.hub)
            || self.may_apply()
            || self.queue.may_read();
        let queued_at = queued.then_some(self.now);

        // While a snapshot is being installed, backend commits and compaction steps do not run. Ignore their timers,
        // which would stay overdue and make the main loop spin.
        let backend = if self.snapshots.installing() {
            [None, None]
        } else {
            [self.seal_due_at(), self.compaction.wake_at()]
        };

        let others = [queued_at, self.expiry.wake_at()];
        backend.into_iter().chain(others).flatten().min()
    }

    /// Distributes raft's output: WAL writes and messages go to `out`, and committed entries go to the apply queue.
    fn take_turn(&mut self, mut turn: Turn, out: &mut Outputs) {
        self.expiry.confirmations.observe(&mut turn);

        for job in turn.persist {
            if let Some(snapshot) = &job.snapshot {
                self.begin_install(job.number, snapshot);
            }
            if let Some(last) = job.entries.last() {
                self.stats.timeline.handed(job.number, last.raft_index(), self.now);
            }
            out.log.push(LogJob::Persist(job));
        }

        // Do not send the `MsgSnap` messages that raft produces. First find out whether the follower can catch up from
        // this member's WAL instead.
        let is_snapshot = |message: &raftpb::Message| message.r#type() == raftpb::MessageType::MsgSnap;
        while let Some(index) = turn.messages.iter().position(is_snapshot) {
            self.begin_return(turn.messages.remove(index).receiver());
        }
        append(&mut out.messages, turn.messages);

        if let Some(last) = turn.committed.last() {
            self.stats.timeline.committed(last.raft_index(), self.now);
        }
        self.queue.entries.extend(turn.committed);

        self.queue.rounds.extend(turn.rounds);
        if !turn.cut_off.is_empty() {
            self.stats.totals.reads_cut_off += 1;
        }
        out.cut_off.extend(turn.cut_off);
        if let Some(round) = turn.retried {
            out.notices.push(Notice::ReadRetried { round });
        }

        for id in turn.dropped {
            match self.proposer.internal.remove(&id) {
                Some(pending) => self.internal_done(pending.kind, None, out),
                None => out.dropped.push(id),
            }
        }

        for (before, now) in turn.changed {
            if before.role == Role::Leader {
                self.forget_leader_proposals();
                self.space.follow();
            }
            // Allow the NOSPACE alarm to be proposed again, because a leader change may lose the proposal in flight.
            // Raising the alarm twice is harmless.
            self.proposer.alarm_again_at = Time::ZERO;
            out.notices.push(Notice::RaftStatusChanged { before, now });
        }
    }

    fn may_apply(&self) -> bool {
        !self.snapshots.installing() && self.batches.have_room() && self.queue.has_ready_entry()
    }

    fn apply(&mut self, out: &mut Outputs) -> Result<(), state::Error> {
        let before = self.queue.applied_index;
        if !self.queue.entries.is_empty() {
            self.stats.heaviest = EntryCost::default();
        }

        let mut done = 0;
        while done < APPLIED_PER_TURN && self.may_apply() {
            let Some(entry) = self.queue.entries.pop_front() else { break };
            let context = self.context();
            let applied = match std::mem::take(&mut self.queue.rows) {
                // A reader thread has loaded the database rows that an entry needs. Check that it was this entry,
                // because a snapshot may have replaced the apply queue meanwhile.
                Rows::Ready if self.queue.rows_index == entry.raft_index() => {
                    self.state.apply(&entry, &context)?
                }
                _ => match self.state.try_apply(&entry, &context, self.settings.entry_keys_max) {
                    Ok(applied) => applied,
                    Err(Stop::Fault(fault)) => return Err(fault),
                    Err(Stop::LongEntry) => {
                        self.queue.entries.push_front(entry);
                        self.queue.long_entry_next = true;
                        break;
                    }
                    Err(Stop::Disputed) => {
                        self.queue.entries.push_front(entry);
                        self.queue.apply_rule.holds_entry = true;
                        break;
                    }
                    Err(Stop::Cold(rows)) => {
                        self.queue.rows_index = entry.raft_index();
                        self.queue.entries.push_front(entry);
                        self.queue.rows = Rows::Loading;
                        out.reads.push(ReadJob::Rows(rows));
                        break;
                    }
                },
            };

            watches::notify(&mut self.hub, &mut self.state);
            let changes = self.state.changes().len();
            done += changes.max(1);
            self.entry_applied(&entry, applied, changes, out);
        }

        if self.queue.applied_index > before {
            self.applied_to(out);
        }
        Ok(())
    }

    fn context(&self) -> Context {
        Context {
            member_id: self.settings.member_id,
            backend_bytes: self.counted_bytes(),
            quota_bytes: self.settings.quota_bytes.filter(|_| !self.is_learner()),
            apply_checks: self.queue.apply_rule.choice.checks,
            are_checks_in_doubt: self.queue.apply_rule.is_in_doubt(),
        }
    }

    /// Reports the applied index to raft, which may unblock a configuration change or a campaign.
    fn applied_to(&mut self, out: &mut Outputs) {
        self.consensus.node_mut().applied(self.queue.applied_index);
        if self.consensus.has_queued() {
            let turn = self.consensus.turn(self.now);
            self.take_turn(turn, out);
        }
    }

    /// Handles the effects of an applied entry. The watchers have already been notified.
    fn entry_applied(
        &mut self,
        entry: &raftpb::Entry,
        mut applied: Applied,
        changes: usize,
        out: &mut Outputs,
    ) {
        self.queue.advance(entry);
        // A leader begins its term with an empty entry.
        if entry.data().is_empty() && entry.r#type() == raftpb::EntryType::EntryNormal {
            self.reached_term(entry.raft_term());
        }

        let cost = EntryCost { rows: changes, bytes: entry.data().len(), index: entry.raft_index() };
        self.stats.heaviest = self.stats.heaviest.max(cost);
        self.compaction.count_written(changes);
        if let Some(op) = applied.op {
            // A member publishes its attributes at each start, so it may have restarted with another etcd release.
            // Count that as a change that may affect which release's permission checks to use at apply.
            if op == Op::ClusterMemberAttrSet {
                self.queue.apply_rule.changes += 1;
            }
            self.stats.times.applied(op, matches!(applied.result, Ok(_) | Err(Reject::Compacted)));
        }

        if let Some(event) = &applied.lease {
            self.stats.totals.lease(event);
            self.expiry.deadlines.observe(event, self.state.leases(), self.expiry.clock.now());
        }

        self.follow_moves();

        let mut waits_for_compaction = false;
        match applied.effect.take() {
            None => {}
            Some(Effect::RaiseNoSpace) => self.raise_no_space(out),
            Some(Effect::ConfChange(change)) => self.changed_members(change, out),
            Some(Effect::ClusterVersion { from, to }) => {
                // If the cluster version was lowered, force a raft snapshot, so that a restart does not replay the
                // entries that name the higher version.
                let version = |text: &String| Version::parse(text).ok();
                if from.as_ref().and_then(version) > version(&to) {
                    self.markers.force();
                }

                out.notices.push(Notice::ClusterVersion { from, to });
                self.follow_cluster_version(out);
            }
            Some(Effect::Auth(event)) => out.logins.push(event),
            Some(Effect::Compaction { physical }) => {
                self.compaction.begin(self.now);
                self.space.begin_compaction();
                waits_for_compaction = physical;
                out.notices
                    .push(Notice::CompactionScheduled { revision: self.state.mvcc().compact_revision() });
            }
        }

        // No caller waits for an entry with the request ID 0.
        if applied.request_id != 0 {
            self.proposer.journal.add(|| crate::journal::Record::of(&applied, changes));
            self.respond(applied, waits_for_compaction, out);
        }

        self.seal_if_full(entry.data().len(), out);
    }

    fn changed_members(&mut self, change: raftpb::ConfChange, out: &mut Outputs) {
        self.consensus.node_mut().apply_conf_change(&change);
        self.snapshots.pauses.forget(change.member_id());
        self.queue.apply_rule.changes += 1;
        out.notices.push(Notice::MembersChanged(change));
    }

    #[inline]
    fn respond(&mut self, applied: Applied, waits_for_compaction: bool, out: &mut Outputs) {
        match self.proposer.internal.remove(&applied.request_id) {
            Some(PendingProposal { kind, proposed_at }) => {
                if let Some(op) = applied.op {
                    self.stats.times.requested(op, true, self.now.since(proposed_at));
                }
                self.internal_done(kind, Some(&applied.result), out);
            }
            None if waits_for_compaction => self.await_compaction(applied.request_id, applied.result),
            None => out.replies.push((applied.request_id, applied.result)),
        }
    }

    /// On a new leader, starts lease expiry and the cluster version check. Call this when the state has reached `term`,
    /// by applying the empty entry that begins the term or by installing a snapshot. Only then does the state include
    /// all entries of earlier terms.
    fn reached_term(&mut self, term: Term) {
        let status = self.consensus.status();
        // Take over the leases only once per term. Doing it again at a later empty entry would renew expired leases
        // whose revocation is already proposed.
        if status.role == Role::Leader && status.term == term && !self.expiry.deadlines.is_primary() {
            self.take_over_leases();
            self.versions.check_now();
        }
    }
}
