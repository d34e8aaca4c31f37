//! The consensus stage: queues proposals and reads, and passes them to raft in batches, once per iteration (*turn*) of
//! the main loop.
//!
//! Local and forwarded proposals wait while no leader is known, the leadership is being handed over, too many bytes are
//! uncommitted, or the backend is behind. The caller's deadline ends the wait. A proposal that a change of leader has
//! lost is proposed again if that is safe; `in_flight.rs` has the proof.
//!
//! Linearizable reads share ReadIndex rounds. One round is in flight at a time, and each request has a unique ID, which
//! raft calls its context.
//!
//! A leader has *stalled* if it has run no turn for a long time. After a stall it appends nothing until a read round
//! confirms that it still leads. Another leader may have been elected meanwhile, and would overwrite any entries that
//! the stalled one appended. If there is a new leader, the queued proposals are forwarded to it, except those that only
//! the leader of the old term may make.
//!
//! `tests/models/proposals.pml` is a model that checks the rules for repeating a lost proposal.

mod in_flight;
mod proposals;
mod queue;

pub use queue::PROPOSALS_QUEUED_MAX;

use crate::{
    raft::{Node, Persist, RaftStatus, ReadIndex, Refused, Role},
    request_id::RequestIds,
};
use bytes::Bytes;
use proposals::{Proposals, is_misdirected, step_forwarded};
use proto::raftpb;
use queue::Proposal;
use units::{Index, MemberId, Term, Time};

/// Maximum number of queued configuration changes. Only one at a time can take effect.
pub const CHANGES_QUEUED_MAX: usize = 100;

/// A ReadIndex request that has no response after this many milliseconds is sent again.
pub const READ_RETRY_MS: u64 = 500;

/// A batch of reads, identified by the caller's tokens, that may be served once `index` is applied.
#[derive(Debug, PartialEq, Eq)]
pub struct ReadRound {
    pub index: Index,
    pub tokens: Vec<u64>,
}

/// The output of one call of [`Consensus::turn`]: work to persist, send and apply, and the outcomes of reads and proposals.
#[derive(Debug, Default)]
pub struct Turn {
    pub persist: Vec<Persist>,
    pub messages: Vec<raftpb::Message>,
    pub committed: Vec<raftpb::Entry>,
    pub rounds: Vec<ReadRound>,
    /// Tokens of reads that a leader change aborted.
    pub cut_off: Vec<u64>,
    /// Request IDs of proposals raft dropped.
    pub dropped: Vec<u64>,
    /// The ID (raft's request context) of a ReadIndex request that timed out and was retried.
    pub retried: Option<u64>,
    /// The status before and after each change of role, term or leader, oldest first.
    pub changed: Vec<(RaftStatus, RaftStatus)>,
}

impl Turn {
    pub fn append(&mut self, mut next: Turn) {
        self.persist.append(&mut next.persist);
        self.messages.append(&mut next.messages);
        self.committed.append(&mut next.committed);
        self.rounds.append(&mut next.rounds);
        self.cut_off.append(&mut next.cut_off);
        self.dropped.append(&mut next.dropped);
        self.retried = next.retried.or(self.retried);
        self.changed.append(&mut next.changed);
    }
}

/// Appends `more` to `list`, without an allocation or a copy in the usual case that `list` is empty.
#[inline]
pub(crate) fn append<T>(list: &mut Vec<T>, mut more: Vec<T>) {
    if list.is_empty() { *list = more } else { list.append(&mut more) }
}

#[derive(Debug, Default)]
struct Round {
    tokens: Vec<u64>,
    /// The ID (raft's request context) of each ReadIndex request sent for this batch of reads, including retries. A
    /// response to any of them confirms the batch.
    contexts: Vec<u64>,
    retry_at: Time,
    /// True if this ReadIndex round began after the leader's main loop last stalled (paused for a long time). The
    /// round's success then confirms that this member still leads.
    ends_stall: bool,
}

#[derive(Debug)]
pub struct Consensus {
    node: Node,
    proposals: Proposals,
    /// A limit in bytes that applies separately to a leader's uncommitted entries and to a follower's unapplied entries.
    bytes_max: u64,
    /// A limit in bytes that applies separately to the queued proposals, and to the copies of uncommitted proposals
    /// that are kept for a retry after a leader change.
    queued_bytes_max: u64,
    /// True while the backend's commits lag too far behind. Proposals stay queued until they have caught up.
    held: bool,
    changes: Vec<raftpb::ConfChange>,
    waiting_reads: Vec<u64>,
    round: Option<Round>,
    contexts: RequestIds,
    status: RaftStatus,
    /// True once an entry of the term in `status` is committed.
    committed_in_term: bool,
    /// The latest time that the caller has passed in. If it jumps by at least `stall_ms`, the main loop has stalled for
    /// so long that this member may have lost its leadership.
    now: Time,
    stall_ms: u64,
    /// True if this member's main loop stalled while it was the leader, and no ReadIndex round has confirmed its
    /// leadership since.
    stalled: bool,
}

impl Consensus {
    /// `contexts` generates the IDs of ReadIndex requests, which must be unique across members and restarts.
    pub fn new(node: Node, contexts: RequestIds) -> Self {
        let status = node.status();
        Consensus {
            node,
            proposals: Proposals::default(),
            bytes_max: u64::MAX,
            queued_bytes_max: u64::MAX,
            held: false,
            changes: Vec::new(),
            waiting_reads: Vec::new(),
            round: None,
            contexts,
            status,
            committed_in_term: false,
            now: Time::ZERO,
            stall_ms: u64::MAX,
            stalled: false,
        }
    }

    /// See [`crate::Settings::log_bytes_max`] and [`crate::Settings::queued_bytes_max`].
    pub fn limit_bytes(&mut self, bytes_max: u64, queued_bytes_max: u64) {
        self.bytes_max = bytes_max;
        self.queued_bytes_max = queued_bytes_max;
    }

    /// Enables stall detection. A leader whose main loop has paused for at least `stall_ms` must confirm its leadership
    /// by a ReadIndex round before it appends more proposals.
    pub fn detect_stalls(&mut self, stall_ms: u64) {
        self.stall_ms = stall_ms;
    }

    /// Advances the clock, and detects a stall: a long pause in which this member may have lost its leadership. Call
    /// this before [`Consensus::step`], because the messages may have arrived during a stall.
    pub fn set_time(&mut self, now: Time) {
        if now.since(self.now) >= self.stall_ms && self.is_leader() {
            self.stalled = true;
            if let Some(round) = &mut self.round {
                round.ends_stall = false;
            }
        }
        self.now = self.now.max(now);
    }

    /// Pauses or resumes the submission of proposals to raft.
    pub fn hold(&mut self, held: bool) {
        self.held = held;
    }

    pub fn node(&self) -> &Node {
        &self.node
    }

    pub fn node_mut(&mut self) -> &mut Node {
        &mut self.node
    }

    pub fn status(&self) -> RaftStatus {
        self.node.status()
    }

    /// An upper bound on the commit index, as far as this member knows. A new leader must assume that its whole log is
    /// committed until it has committed an entry of its own term.
    pub fn commit_max(&self) -> Index {
        if self.is_leader() && !self.node.committed_in_term() {
            self.node.last_index()
        } else {
            self.status().commit
        }
    }

    pub fn tick(&mut self) {
        self.node.tick();
    }

    /// Handles a peer's message. A proposal that raft cannot accept now is queued, or dropped if the queue is full. A
    /// follower with a large apply backlog takes no new entries from an append. The leader resends them.
    pub fn step(&mut self, message: &raftpb::Message) -> Result<(), Refused> {
        match message.r#type() {
            raftpb::MessageType::MsgProp if self.may_propose() => step_forwarded(&mut self.node, message),
            raftpb::MessageType::MsgProp => {
                if !is_misdirected(&self.node, message) {
                    self.proposals.queue.push_forwarded(message, self.now, self.queued_bytes_max);
                }
                Ok(())
            }
            raftpb::MessageType::MsgApp if !message.entries.is_empty() && self.must_apply_before(message) => {
                // This follower has too many unapplied entries, so strip the new entries from the append. Keep those at
                // indexes that its log already has: their first acknowledgement may have been lost, and the leader
                // cannot commit them without another one.
                let last_index = self.node.last_index();
                let entries = message
                    .entries
                    .iter()
                    .take_while(|entry| entry.raft_index() <= last_index)
                    .cloned()
                    .collect();
                self.node.step(&raftpb::Message { entries, ..message.clone() })
            }
            _ => self.node.step(message),
        }
    }

    /// True if this follower should drop the entries of `append` because it already has too many unapplied bytes.
    ///
    /// Entries are dropped only if the unapplied backlog can shrink without them. A backlog of uncommitted entries from
    /// earlier terms cannot, because only entries of the current term commit or overwrite it. Dropping the current
    /// term's entries would then block the member forever.
    fn must_apply_before(&self, append: &raftpb::Message) -> bool {
        let can_apply = append.commit_index().min(append.raft_index()) > self.node.applied_index();
        self.node.unapplied_bytes() >= self.bytes_max
            && (can_apply || append.entry_term() == append.raft_term())
    }

    /// Queues a proposal whose data is from [`crate::proposal::encode`]; false when the queue is full.
    pub fn propose(&mut self, request_id: u64, data: Bytes) -> bool {
        self.queue(request_id, data, None)
    }

    /// Like [`Consensus::propose`], for a decision that only the leader of the current term may make. The proposal is
    /// never forwarded. If this member does not lead that term when the proposal leaves the queue, it is dropped.
    pub fn propose_as_leader(&mut self, request_id: u64, data: Bytes) -> bool {
        self.queue(request_id, data, Some(self.status().term))
    }

    fn queue(&mut self, request_id: u64, data: Bytes, term: Option<Term>) -> bool {
        let proposal = Proposal { request_id, data, term, since: self.now, is_repeat: false };
        self.proposals.queue.push(proposal, self.queued_bytes_max)
    }

    /// Records whether a peer honors term tags. A forwarded proposal can be tagged with a term, and such a peer appends it only
    /// as the leader of that term. Proposals are tagged, and so can be retried safely, only if the leader honors tags. This
    /// record may be outdated, so the transport must keep tagged proposals away from a process that ignores the tag.
    pub fn set_honors_tags(&mut self, peer: MemberId, honors: bool) {
        self.proposals.honoring.insert(peer, honors);
    }

    /// True if the peer is known to honor term tags: given a forwarded proposal that is tagged with a term, it appends
    /// the proposal only as the leader of that term. Go etcd ignores the tags.
    pub fn honors_tags(&self, peer: MemberId) -> bool {
        self.proposals.honoring.get(&peer) == Some(&true)
    }

    /// True if the peer is known to ignore term tags, and so to be Go etcd.
    pub fn ignores_tags(&self, peer: MemberId) -> bool {
        self.proposals.honoring.get(&peer) == Some(&false)
    }

    /// The number of proposals that were made again after a change of leader had lost them.
    pub fn repeated_proposals(&self) -> u64 {
        self.proposals.repeated
    }

    /// The number of proposals that are kept from raft because the backend's commits lag too far behind.
    pub fn held_back(&self) -> usize {
        if self.held { self.proposals.queue.len() } else { 0 }
    }

    fn has_proposals(&self) -> bool {
        !self.proposals.queue.is_empty()
    }

    fn knows_leader(&self) -> bool {
        self.status().leader != MemberId::NONE && !self.stalled
    }

    fn needs_round(&self) -> bool {
        !self.waiting_reads.is_empty() || self.stalled
    }

    /// True if a leader is known and can accept proposals. It is false while this member transfers its leadership,
    /// because raft would drop them.
    fn has_open_leader(&self) -> bool {
        self.knows_leader() && self.node.transferee().is_none()
    }

    fn may_propose(&self) -> bool {
        let has_room = !self.held && self.node.uncommitted_bytes() < self.bytes_max;
        // A new proposal must not overtake one from an earlier term, which may be lost and have to be proposed again.
        has_room && self.has_open_leader() && !self.proposals.in_flight.has_earlier_than(self.status().term)
    }

    /// Queues a configuration change; false when too many wait.
    pub fn propose_conf_change(&mut self, change: raftpb::ConfChange) -> bool {
        if self.changes.len() >= CHANGES_QUEUED_MAX {
            return false;
        }
        self.changes.push(change);
        true
    }

    /// Queues a linearizable read, identified by `token`, for the next ReadIndex round.
    pub fn read(&mut self, token: u64) {
        self.waiting_reads.push(token);
    }

    pub fn persisted(&mut self, number: u64) {
        self.node.persisted(number);
    }

    /// True if another call of [`Consensus::turn`] would make progress without new input.
    pub fn has_queued(&self) -> bool {
        let changes = !self.changes.is_empty() && self.has_open_leader();
        let reads = self.round.is_none() && self.needs_round();
        reads || changes || self.has_proposals() && self.may_propose() || self.node.has_output()
    }

    /// Runs raft until it has no more output.
    pub fn turn(&mut self, now: Time) -> Turn {
        let mut turn = Turn::default();
        self.set_time(now);
        self.submit(&mut turn);

        let overdue = self.round.as_ref().filter(|round| now >= round.retry_at);
        turn.retried = overdue.and_then(|round| round.contexts.last().copied());
        self.begin_round(now);

        loop {
            while let Some(output) = self.node.poll() {
                self.proposals.observe(&output);
                if let Some(job) = output.persist {
                    turn.persist.push(job);
                }
                append(&mut turn.messages, output.messages);
                append(&mut turn.committed, output.committed);
                self.end_round(&output.reads, &mut turn);
            }
            self.track_status(&mut turn);

            // Run raft again if a ReadIndex request can be sent now. That is the case if reads were waiting for the
            // previous request to end. It is also the case once the first entry of the term is committed, because a
            // leader ignores ReadIndex requests before that.
            if !self.committed_in_term && self.node.committed_in_term() {
                self.committed_in_term = true;
                if let Some(round) = &mut self.round {
                    round.retry_at = now;
                }
            }
            if !self.begin_round(now) {
                return turn;
            }
        }
    }

    fn submit(&mut self, turn: &mut Turn) {
        if !self.has_open_leader() {
            return;
        }

        if self.has_proposals() && self.may_propose() {
            self.proposals.submit(&mut self.node, self.queued_bytes_max, turn);
        }

        // Unlike a write, a configuration change is not proposed again if a leader change loses it. The change was
        // checked to leave the cluster a quorum, but that check counted the old leader as available.
        for change in std::mem::take(&mut self.changes) {
            let is_accepted = if self.proposals.can_tag(&self.node) {
                self.node.propose_conf_change_tagged(&change)
            } else {
                self.node.propose_conf_change(&change)
            };
            if !is_accepted {
                turn.dropped.push(change.id());
            }
        }
    }

    /// Sends one ReadIndex request for all waiting reads, or repeats an overdue request. Returns true if it sent one.
    fn begin_round(&mut self, now: Time) -> bool {
        let needed = self.needs_round();
        match &mut self.round {
            Some(round) if now < round.retry_at => return false,
            Some(round) => round.retry_at = now + READ_RETRY_MS,
            None if !needed => return false,
            None => {
                let tokens = std::mem::take(&mut self.waiting_reads);
                let retry_at = now + READ_RETRY_MS;
                self.round = Some(Round { tokens, contexts: Vec::new(), retry_at, ends_stall: self.stalled });
            }
        }

        let context = self.contexts.draw();
        let round = self.round.as_mut().expect("a round was just set");
        round.contexts.push(context);
        self.node.read_index(context);
        true
    }

    fn end_round(&mut self, reads: &[ReadIndex], turn: &mut Turn) {
        for read in reads {
            if let Some(round) = self.round.take_if(|round| round.contexts.contains(&read.context)) {
                if round.ends_stall {
                    self.stalled = false;
                }
                turn.rounds.push(ReadRound { index: read.index, tokens: round.tokens });
            }
        }
    }

    fn track_status(&mut self, turn: &mut Turn) {
        let now = self.node.status();
        let before = self.status;
        self.status = now;
        if (now.role, now.term, now.leader) == (before.role, before.term, before.leader) {
            return;
        }

        turn.changed.push((before, now));
        self.committed_in_term = false;
        self.stalled = false;

        // A read that was sent to one leader must not be confirmed by another.
        if now.leader != before.leader
            && before.leader != MemberId::NONE
            && let Some(round) = self.round.take()
        {
            turn.cut_off.extend(round.tokens);
        }
    }

    /// Drops reads whose callers no longer wait.
    pub fn forget_reads(&mut self, gone: impl Fn(u64) -> bool) {
        self.waiting_reads.retain(|token| !gone(*token));
        if let Some(round) = &mut self.round {
            round.tokens.retain(|token| !gone(*token));
            if round.tokens.is_empty() && !round.ends_stall {
                self.round = None;
            }
        }
    }

    /// Drops the proposals whose callers no longer wait: both the queued ones, and the copies of uncommitted ones that
    /// are kept for a retry after a leader change.
    pub fn forget_proposals(&mut self, gone: impl Fn(u64) -> bool) {
        self.proposals.queue.forget(&gone);
        self.proposals.in_flight.forget(&gone);
        self.changes.retain(|change| !gone(change.id()));
    }

    /// Drops what is older than `timeout_ms`: the queued proposals that peers have forwarded, and the copies of this
    /// member's uncommitted proposals that are kept for a retry after a leader change.
    pub fn expire(&mut self, timeout_ms: u64) {
        let cutoff = self.now.saturating_sub(timeout_ms);
        self.proposals.queue.expire_forwarded(cutoff);
        self.proposals.in_flight.expire(cutoff);
    }

    /// Request IDs of the proposals that are queued because there is no leader, and that were never passed to raft.
    pub fn unproposed(&self) -> impl Iterator<Item = u64> {
        let (proposals, changes): (&[Proposal], &[raftpb::ConfChange]) =
            if self.status().leader == MemberId::NONE {
                (self.proposals.queue.own(), &self.changes)
            } else {
                (&[], &[])
            };

        let first_attempts = proposals.iter().filter(|proposal| !proposal.is_repeat);
        first_attempts.map(|proposal| proposal.request_id).chain(changes.iter().map(|change| change.id()))
    }

    pub fn is_leader(&self) -> bool {
        self.status().role == Role::Leader
    }
}

#[cfg(test)]
mod tests;
