//! One raft node. It takes proposals, messages and ticks, and returns work to persist, send and apply.
//!
//! A leader sends entries while it persists them, so disk and network work in parallel. Only the leader's term must be
//! durable before it sends. A follower sends votes and append responses only after its disk has synced. It sends
//! heartbeat responses and forwarded requests at once, so a ReadIndex round never waits for a follower's disk.
//!
//! `tests/models/elections.pml`, `tests/models/slow_log.pml` and `tests/models/reads.pml` check these rules.

mod conflict;
mod election;
mod extension;
mod lateness;
mod pace;
mod probes;
mod proposals;
mod reads;
mod remarks;
mod repair;
mod returns;
mod slow_log;
mod votes;
mod window;

pub use conflict::Conflict;
pub use extension::Reluctance;
pub use repair::LostEntries;
pub use returns::{Return, ReturnStage, WalPolicy};

use super::{convert, guard, log_window::LogWindow, slog_bridge};
use crate::log_reader::LogFiles;
use election::Election;
use extension::Extension;
use lateness::Lateness;
use messages::log::EntryId;
use pace::Pace;
use proto::raftpb;
use raft::{Config, Progress, ProgressState, RawNode, ReadOnlyOption, StateRole, eraftpb};
use reads::Reads;
use returns::Returns;
use std::{collections::VecDeque, mem::take};
use units::{Index, MemberId, Term};
use votes::Votes;

/// Maximum bytes of entries in one append message. The value is etcd's.
const MESSAGE_BYTES_MAX: u64 = 1024 * 1024;

/// Maximum number of append messages in flight to one peer. The value is etcd's.
const INFLIGHT_MESSAGES_MAX: usize = 512;

/// The last WAL sync is used as an estimate of the disk's speed until it is this many election timeouts old.
const PACE_MEMORY_TIMEOUTS: u64 = 10;

/// How the node is set up. Ticks are heartbeat intervals.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    pub id: MemberId,
    /// Minimum election timeout in ticks. The actual timeout is random, and less than twice this value.
    pub election_ticks: usize,
    pub pre_vote: bool,
    /// Seed of the election timeout's jitter. It also distinguishes this process's vote requests from those sent before
    /// a restart, so it must differ between members and between starts.
    pub seed: u64,
}

/// The log as loaded from disk, starting after its snapshot.
#[derive(Debug, Default)]
pub struct NodeLog {
    /// The index of the snapshot that `entries` follow; 0 without a snapshot.
    pub index: Index,
    /// The term of the entry at `index`.
    pub term: Term,
    pub hard_state: raftpb::HardState,
    pub conf_state: raftpb::ConfState,
    pub entries: Vec<raftpb::Entry>,
    /// The WAL, from which lagging followers get the entries that are not in memory.
    pub files: Option<LogFiles>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    #[default]
    Follower,
    PreCandidate,
    Candidate,
    Leader,
}

/// The node's current role, term, leader, vote and commit index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RaftStatus {
    pub role: Role,
    pub term: Term,
    /// The leader's ID; 0 if no leader is known.
    pub leader: MemberId,
    /// The member that this node voted for in this term; 0 if it has not voted.
    pub vote: MemberId,
    pub commit: Index,
}

/// A linearizable read may be served once this index is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadIndex {
    pub context: u64,
    pub index: Index,
}

/// A write to the log, which must be synced. Job numbers increase, and confirming a job confirms all earlier ones.
#[derive(Debug, Default)]
pub struct Persist {
    pub number: u64,
    pub entries: Vec<raftpb::Entry>,
    pub hard_state: Option<raftpb::HardState>,
    /// A snapshot received from the leader, to be recorded before the entries.
    pub snapshot: Option<raftpb::Snapshot>,
}

#[derive(Debug, Default)]
pub struct Output {
    pub persist: Option<Persist>,
    /// Messages that may be sent at once, without waiting for `persist`.
    pub messages: Vec<raftpb::Message>,
    pub committed: Vec<raftpb::Entry>,
    pub reads: Vec<ReadIndex>,
}

/// A peer's replication progress, as tracked by the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerProgress {
    pub id: MemberId,
    pub matched: Index,
    pub next: Index,
    /// `StateProbe`, `StateReplicate` or `StateSnapshot`.
    pub state: &'static str,
}

/// Evidence that this node's log has lost entries or conflicts with a leader's log, and the resulting restrictions on voting.
#[derive(Default)]
struct Doubts {
    abstains: bool,
    /// The node votes only for a log that reaches this entry. See [`Node::set_vote_floor`].
    vote_floor: EntryId,
    lost_entries: Option<LostEntries>,
    conflict: Option<Conflict>,
}

/// The latest term that was handed to the log writer, and the number of the job that records it.
struct LoggedTerm {
    term: Term,
    job: u64,
}

/// Messages that may be sent once the log job with the number `job` is durable.
struct HeldMessages {
    job: u64,
    messages: Vec<raftpb::Message>,
}

pub struct Node {
    raw: RawNode<LogWindow>,
    election: Election,
    votes: Votes,
    held: VecDeque<HeldMessages>,
    /// The [`Persist`] jobs that are not durable yet.
    pace: Pace,
    /// The last committed entry that [`Node::poll`] has returned, or that a snapshot covers.
    handed: Index,
    applied: Index,
    applies_early: bool,
    logged: LoggedTerm,
    /// A hard state in which only the commit index changed. It needs no sync of its own, and is saved with the next WAL write.
    lazy_state: Option<raftpb::HardState>,
    /// Messages that the next poll returns: those that waited for a WAL write that is now durable, and the ReadIndex
    /// messages that bypass the raft crate.
    released: Vec<raftpb::Message>,
    reads: Reads,
    doubts: Doubts,
    lateness: Lateness,
    returns: Returns,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("standing", &self.status()).finish_non_exhaustive()
    }
}

impl Node {
    pub fn new(config: &NodeConfig, log: NodeLog) -> Result<Node, convert::Refused> {
        let entries: Result<Vec<_>, _> = log.entries.iter().map(convert::entry_in).collect();
        let window = LogWindow::new(log.index, log.term, &log.hard_state, &log.conf_state, entries?);

        let settings = Config {
            id: config.id.0,
            election_tick: config.election_ticks,
            heartbeat_tick: 1,
            applied: log.index.0,
            max_size_per_msg: MESSAGE_BYTES_MAX,
            max_inflight_msgs: INFLIGHT_MESSAGES_MAX,
            check_quorum: true,
            pre_vote: config.pre_vote,
            read_only_option: ReadOnlyOption::Safe,
            ..Config::default()
        };
        let raw =
            RawNode::new(&settings, window, &slog_bridge::logger()).expect("a valid raft configuration");

        let mut node = Node {
            raw,
            election: Election::new(config),
            votes: Votes::new(config),
            held: VecDeque::new(),
            pace: Pace::new(PACE_MEMORY_TIMEOUTS * config.election_ticks as u64),
            handed: log.index,
            applied: log.index,
            applies_early: true,
            logged: LoggedTerm { term: log.hard_state.raft_term(), job: 0 },
            lazy_state: None,
            released: Vec::new(),
            reads: Reads::default(),
            doubts: Doubts::default(),
            lateness: Lateness::default(),
            returns: Returns::new(log.files),
        };
        node.redraw_election_timeout();
        Ok(node)
    }

    pub fn tick(&mut self) {
        self.tick_pace();
        self.election.tick();
        self.lateness.tick();
        if let Some(conflict) = &mut self.doubts.conflict {
            conflict.tick();
        }

        if self.raw.raft.state == StateRole::Leader {
            self.probe_inactive_peers();
            self.raw.tick();
        } else {
            self.tick_election();
        }

        self.tick_returns();
        self.redraw_election_timeout();
    }

    /// Handles a peer's message. Refused messages and responses from unknown members change nothing.
    pub fn step(&mut self, message: &raftpb::Message) -> Result<(), convert::Refused> {
        if self.step_read(message) {
            return Ok(());
        }

        let mut message = convert::message_in(message)?;
        guard::check(&message, &self.local_state())?;
        if self.ignores_for_conflict(&message) {
            return Ok(());
        }

        self.observe_lateness(&message);
        self.observe_return(&message);
        let ignored = match message.msg_type {
            eraftpb::MessageType::MsgAppendResponse => {
                self.leads_as_removed() || self.is_late_rejection(&message)
            }
            eraftpb::MessageType::MsgReadIndex => self.mistakes_itself_for_sole_voter(),
            eraftpb::MessageType::MsgHeartbeat => self.notice_lost_entries(&message),
            eraftpb::MessageType::MsgRequestVote | eraftpb::MessageType::MsgRequestPreVote => {
                self.withholds_vote(&message)
            }
            eraftpb::MessageType::MsgTimeoutNow => !self.may_campaign(),
            eraftpb::MessageType::MsgTransferLeader => {
                // Ignore requests from earlier terms. `take` also sets the term to 0: the raft crate forwards a
                // message to the leader only if its term is 0.
                take(&mut message.term) < self.raw.raft.term
            }
            eraftpb::MessageType::MsgSnapshot => self.contradicts(message.get_snapshot().get_metadata()),
            eraftpb::MessageType::MsgRequestVoteResponse => !self.counts_vote_now(&message),
            eraftpb::MessageType::MsgRequestPreVoteResponse => self.ignores_votes(),
            _ => false,
        };
        if ignored || !self.passes_election(&message) {
            return Ok(());
        }

        self.adopt_commit_of_candidate(&mut message);
        self.overlap_next_append(&mut message);
        self.number_read(&mut message);

        // Remember where raft will queue its response to this message, if any, so that the response can be amended below.
        let response = self.raw.raft.msgs.len();
        let repeats_probe = self.repeats_probe(&message);
        let candidate_process = votes::asking_process(&message);
        self.step_validated(message);
        if repeats_probe {
            self.shorten_probe(response);
        }
        if let Some((vote, process)) = self.raw.raft.msgs.get_mut(response).zip(candidate_process) {
            Extension::CandidateProcess(process).write(vote);
        }

        self.redraw_election_timeout();
        Ok(())
    }

    fn step_validated(&mut self, message: eraftpb::Message) {
        use eraftpb::MessageType::{MsgAppend, MsgAppendResponse};
        let is_empty_append = message.msg_type == MsgAppend && message.entries.is_empty();
        let committed = self.commit();
        // Ignore errors, which mean an unknown peer or a dropped proposal. The sender simply gets no response.
        let _ = self.raw.step(message);

        // Drop the response to an empty append that has only raised the commit index. The leader does not need it, unless
        // an earlier acknowledgement was lost. In that case the leader repeats the append after each heartbeat. A repeated
        // append cannot raise the commit index past its own position, so it does get a response.
        if is_empty_append && self.commit() > committed {
            self.raw.raft.msgs.pop_if(|response| response.msg_type == MsgAppendResponse);
        }
    }

    /// True if this member is the leader and the only voter, so that no other leader can exist.
    pub fn leads_alone(&self) -> bool {
        let raft = &self.raw.raft;
        raft.state == StateRole::Leader && raft.prs().is_singleton() && !self.leads_as_removed()
    }

    /// Returns the voter to which this leader is transferring its leadership.
    pub fn transferee(&self) -> Option<MemberId> {
        self.raw.raft.lead_transferee.map(MemberId)
    }

    fn id(&self) -> MemberId {
        MemberId(self.raw.raft.id)
    }

    fn term(&self) -> Term {
        Term(self.raw.raft.term)
    }

    fn leader(&self) -> MemberId {
        MemberId(self.raw.raft.leader_id)
    }

    fn commit(&self) -> Index {
        Index(self.raw.raft.raft_log.committed)
    }

    fn progress_of(&self, id: MemberId) -> Option<&Progress> {
        self.raw.raft.prs().get(id.0)
    }

    fn local_state(&self) -> guard::LocalState {
        guard::LocalState {
            id: self.id(),
            term: self.term(),
            last_index: self.last_index(),
            leads: self.raw.raft.state == StateRole::Leader,
        }
    }

    /// Tells raft of a configuration change that was applied; every `EntryConfChange` entry must be reported, in order.
    /// A rejected one is reported with node ID 0.
    pub fn apply_conf_change(&mut self, change: &raftpb::ConfChange) -> raftpb::ConfState {
        let applied = self.raw.apply_conf_change(&convert::conf_change_in(change));
        // The raft crate fails only when the last voter is removed. Keep the old configuration then. The removed member
        // still learns of its removal from the state machine.
        let state = applied.unwrap_or_else(|_| self.raw.raft.prs().conf().to_conf_state());
        convert::conf_state_out(&state)
    }

    /// Records that the [`Persist`] job with this number, and all before it, are durable. Releases the messages that
    /// waited for them.
    pub fn persisted(&mut self, number: u64) {
        self.pace.finish(number);
        if !self.leads_as_removed() {
            self.raw.on_persist_ready(number);
        }

        while let Some(held) = self.held.pop_front_if(|held| held.job <= number) {
            self.released.extend(held.messages);
        }

        self.report_applied();
        self.count_early_votes();
    }

    /// The index of a received snapshot that raft has accepted since the last poll.
    pub fn accepted_snapshot(&self) -> Option<Index> {
        self.raw.snap().map(|snapshot| Index(snapshot.get_metadata().index))
    }

    /// True while a received snapshot is not applied. The member must not campaign then. The raft crate reads the
    /// unapplied entries before a campaign, and panics if the snapshot has removed them.
    fn awaits_snapshot(&self) -> bool {
        let log = &self.raw.raft.raft_log;
        log.unstable_snapshot().is_some() || self.applied_index() < self.raw.store().compacted()
    }

    /// True if the snapshot ends at the last committed entry but gives it another term. No correct leader sends that.
    fn contradicts(&self, snapshot: &eraftpb::SnapshotMetadata) -> bool {
        let (index, term) = self.raw.raft.raft_log.commit_info();
        snapshot.index == index && snapshot.term != term
    }

    fn has_persisted_all(&self) -> bool {
        let log = &self.raw.raft.raft_log;
        log.persisted == log.last_index()
    }

    /// True for a leader that has applied its own removal. It keeps leading, and its heartbeats tell the others that
    /// the removal is committed. It must commit nothing more: on a commit, the raft crate looks up the leader's own
    /// progress record, which the removal has deleted.
    fn leads_as_removed(&self) -> bool {
        let raft = &self.raw.raft;
        raft.state == StateRole::Leader && raft.prs().get(raft.id).is_none()
    }

    /// True for a removed leader when only one voter is left. The raft crate would then confirm reads without asking
    /// any peer, although that voter is another member.
    fn mistakes_itself_for_sole_voter(&self) -> bool {
        self.leads_as_removed() && self.raw.raft.prs().is_singleton()
    }

    pub fn has_output(&self) -> bool {
        self.raw.has_ready() || self.has_own_output()
    }

    /// True if there is output that does not come from the raft crate.
    fn has_own_output(&self) -> bool {
        !self.released.is_empty() || !self.reads.results.is_empty() || self.early_entry().is_some()
    }

    /// Returns the pending output, if any.
    pub fn poll(&mut self) -> Option<Output> {
        let has_ready = self.raw.has_ready();
        if !has_ready && !self.has_own_output() {
            return None;
        }

        let messages = take(&mut self.released);
        let reads = take(&mut self.reads.results);
        let mut output = Output { messages, reads, ..Output::default() };
        if has_ready {
            self.take_ready(&mut output);
        }
        self.hand_out_early(&mut output.committed);
        Some(output)
    }

    /// Returns whether the current term is on disk. If the term has changed, also remembers that the log job with the
    /// number `job` will write the new term.
    fn is_term_durable(&mut self, job: u64) -> bool {
        if self.term() != self.logged.term {
            self.logged = LoggedTerm { term: self.term(), job };
        }
        self.pace.oldest().unwrap_or(job) > self.logged.job
    }

    fn take_ready(&mut self, output: &mut Output) {
        let mut ready = self.raw.ready();
        let number = ready.number();
        if !ready.snapshot().is_empty() {
            self.returns.on_restored();
        }

        output.committed = self.hand_out(ready.take_committed_entries());
        output.reads.extend(ready.take_read_states().into_iter().filter_map(|state| {
            let context = u64::from_be_bytes(state.request_ctx.try_into().ok()?);
            Some(ReadIndex { context, index: Index(state.index) })
        }));

        let mut after_sync = Vec::new();
        // Hold back a leader's messages until its term is durable. This matters for a sole voter, which becomes the
        // leader before its term is on disk. After a crash it could reuse the term for different entries, and a learner
        // would keep the entries from before the crash.
        let as_leader = if self.is_term_durable(number) { &mut output.messages } else { &mut after_sync };
        as_leader.extend(ready.take_messages().into_iter().map(|message| self.outgoing(message)));
        for message in ready.take_persisted_messages().into_iter().map(|message| self.outgoing(message)) {
            if self.needs_durability(&message) {
                after_sync.push(message);
            } else {
                output.messages.push(message);
            }
        }
        self.announce(&mut output.messages, Some(&self.lateness));
        self.announce(&mut after_sync, None);

        let hard_state = ready.hs().map(convert::hard_state_out);
        let sync = ready.must_sync();
        let snapshot = (!ready.snapshot().is_empty()).then(|| ready.snapshot().clone());
        if let Some(snapshot) = &snapshot {
            self.raw.mut_store().restore(snapshot);
            self.handed = Index(snapshot.get_metadata().index);
        }

        let fresh = ready.take_entries();
        let entries: Vec<_> = fresh.iter().map(convert::clone_entry).map(convert::entry_out).collect();
        let committed = Index(self.raw.raft.raft_log.committed);
        self.raw.mut_store().append(fresh, committed);
        self.raw.advance_append_async(ready);

        // A change of only the commit index needs no sync, and is saved with the next WAL write.
        self.lazy_state = hard_state.or(self.lazy_state);
        if sync {
            self.pace.begin(number, entries.first().map(raftpb::Entry::raft_index));
            let snapshot = snapshot.as_ref().map(convert::snapshot_out);
            output.persist = Some(Persist { number, entries, hard_state: self.lazy_state.take(), snapshot });
        }

        // Even if this `Ready` writes nothing, the messages in `after_sync` may depend on an earlier WAL write that is not
        // durable yet.
        match self.pace.newest() {
            Some(_) if after_sync.is_empty() => {}
            Some(job) => self.held.push_back(HeldMessages { job, messages: after_sync }),
            None => {
                if !self.leads_as_removed() {
                    self.raw.on_persist_ready(number);
                }
                output.messages.extend(after_sync);
            }
        }
    }

    pub fn has_other_voters(&self) -> bool {
        self.raw.raft.prs().conf().voters().ids().iter().any(|id| id != self.raw.raft.id)
    }

    fn outgoing(&self, mut message: eraftpb::Message) -> raftpb::Message {
        match message.msg_type {
            eraftpb::MessageType::MsgRequestVote => {
                Extension::CandidateProcess(self.votes.process).write(&mut message)
            }
            eraftpb::MessageType::MsgReadIndexResp => extension::remove_read_number(&mut message),
            eraftpb::MessageType::MsgAppendResponse => self.add_remarks(&mut message),
            _ => {}
        }
        convert::message_out(message)
    }

    /// Adds Quorate's fields to heartbeats, their responses and pre-vote requests; see [`Extension`]. Pass `None` as
    /// `lateness` for messages that wait for a WAL sync. They then carry no timestamp, and are not used to measure the
    /// round trip.
    fn announce(&self, messages: &mut [raftpb::Message], lateness: Option<&Lateness>) {
        use raftpb::MessageType as T;
        for message in messages {
            let extension = match message.r#type() {
                T::MsgPreVote => Extension::ElectionTimeoutMs(self.election.announced_timeout_ms()),
                T::MsgHeartbeat => Extension::Heartbeat(lateness.map(Lateness::ping).unwrap_or_default()),
                T::MsgHeartbeatResp => Extension::HeartbeatResponse {
                    echo: lateness.map(Lateness::echo).unwrap_or_default(),
                    reluctance: self.election.reluctance,
                },
                _ => continue,
            };
            extension.write(message);
        }
    }

    pub fn status(&self) -> RaftStatus {
        let raft = &self.raw.raft;
        let role = match raft.state {
            StateRole::Follower => Role::Follower,
            StateRole::PreCandidate => Role::PreCandidate,
            StateRole::Candidate => Role::Candidate,
            StateRole::Leader => Role::Leader,
        };
        RaftStatus {
            role,
            term: self.term(),
            leader: self.leader(),
            vote: MemberId(raft.vote),
            commit: self.commit(),
        }
    }

    /// True once an entry of the current term is committed: before that a leader cannot answer read index requests.
    pub fn committed_in_term(&self) -> bool {
        self.raw.raft.commit_to_current_term()
    }

    /// Peers (this member included) as the leader sees them, by ID; empty on a follower.
    pub fn progress(&self) -> Vec<PeerProgress> {
        if self.raw.raft.state != StateRole::Leader {
            return Vec::new();
        }

        let mut peers: Vec<_> = self
            .raw
            .raft
            .prs()
            .iter()
            .map(|(id, p)| PeerProgress {
                id: MemberId(*id),
                matched: Index(p.matched),
                next: Index(p.next_idx),
                state: match p.state {
                    ProgressState::Probe => "StateProbe",
                    ProgressState::Replicate => "StateReplicate",
                    ProgressState::Snapshot => "StateSnapshot",
                },
            })
            .collect();

        peers.sort_by_key(|p| p.id);
        peers
    }

    pub fn transfer_leader(&mut self, to: MemberId) {
        self.raw.transfer_leader(to.0);
    }

    pub fn report_unreachable(&mut self, peer: MemberId) {
        self.raw.report_unreachable(peer.0);
    }

    /// True if the message must wait for the disk, as votes and append responses must. A heartbeat response only states
    /// that no newer leader is known here. Forwarded requests and pre-votes promise nothing. A candidate describes its
    /// entries, so those must be durable.
    ///
    /// The rejection of an append waits for the disk too. The leader could otherwise resend an entry that a queued WAL
    /// write is about to overwrite. The raft crate would then take the sync of the entry's first copy as proof that the
    /// resent copy is durable.
    fn needs_durability(&self, message: &raftpb::Message) -> bool {
        use raftpb::MessageType as T;
        match message.r#type() {
            T::MsgHeartbeatResp | T::MsgReadIndex | T::MsgProp | T::MsgPreVoteResp => false,
            T::MsgVote => !self.has_persisted_all(),
            _ => true,
        }
    }
}

#[cfg(test)]
mod disk_tests;
#[cfg(test)]
mod tests;
