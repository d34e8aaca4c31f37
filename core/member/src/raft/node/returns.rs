//! Catches up a follower that needs entries older than the leader's in-memory log. Such a catch-up is called a *return*.
//!
//! Raft would send such a follower a snapshot. Instead the leader asks where the follower's log ends, and sends the missed
//! entries from the WAL if it can. After a snapshot it asks again, and sends what was written meanwhile. All these are
//! ordinary appends of committed entries, so the follower may be Go etcd. But Go replays far more slowly than it installs a
//! snapshot, and commits once for each revoked lease. So it gets the WAL only after a snapshot.
//!
//! The raft crate needs the terms of all its entries without delay, so it cannot read entries from a disk itself. During a
//! return, the follower's progress is therefore kept in the snapshot state, in which the crate sends no appends but still
//! counts acknowledgements. The crate takes over again when the follower reaches the in-memory log.

mod feed;
mod peer;

pub use peer::WalPolicy;

use super::{Node, conflict::OVERLAP_ENTRIES, convert, extension::Extension};
use crate::log_reader::{LogChunk, LogFiles, LogRead, SnapshotCause};
use feed::Append;
use messages::log::EntryId;
use notation::hex;
use peer::{Peer, Reading, Step};
use raft::{
    Progress, ProgressState, SnapshotStatus, StateRole,
    eraftpb::{Message, MessageType},
};
use std::{collections::BTreeMap, mem};
use units::{Index, MemberId, Term};

/// The leader abandons a follower's catch-up, and frees the memory for it, once the follower has been silent for this many
/// election timeouts.
const SILENT_TIMEOUTS_MAX: usize = 10;

/// The progress of a follower that is catching up from the WAL or a snapshot, as shown to operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Return {
    pub peer: MemberId,
    pub stage: ReturnStage,
    /// The number of committed entries that the follower has not acknowledged.
    pub missing_entries: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReturnStage {
    FromLog,
    AwaitsSnapshot,
    ReceivesSnapshot,
    AfterSnapshot,
}

impl ReturnStage {
    /// The name of this stage in a metric's label.
    pub fn label(self) -> &'static str {
        match self {
            ReturnStage::FromLog => "from_wal",
            ReturnStage::AwaitsSnapshot => "awaits_snapshot",
            ReturnStage::ReceivesSnapshot => "receives_snapshot",
            ReturnStage::AfterSnapshot => "after_snapshot",
        }
    }
}

#[derive(Default)]
pub(super) struct Returns {
    files: Option<LogFiles>,
    /// The term in which this node, as the leader, recorded `peers`. They are dropped when the term changes.
    term: Term,
    peers: BTreeMap<MemberId, Peer>,
    reads_begun: u64,
    /// Set after this node has received a snapshot: it counts as catching up until it has applied this index. See `remarks.rs`.
    pub absorbs_until: Option<Index>,
    /// The bytes by which this member's database may grow until it reaches its quota.
    pub room: u64,
}

impl Returns {
    pub fn new(files: Option<LogFiles>) -> Returns {
        Returns { files, ..Returns::default() }
    }

    /// Records that a snapshot has replaced this node's own log, so that it reports to the leader that it is catching up.
    pub fn on_restored(&mut self) {
        self.absorbs_until = Some(Index::MAX);
    }
}

impl Node {
    #[inline]
    pub fn has_returns(&self) -> bool {
        !self.returns.peers.is_empty()
    }

    /// Sets the bytes by which this member's database may grow until it reaches its quota.
    pub fn set_room(&mut self, bytes: u64) {
        self.returns.room = bytes;
    }

    /// Starts the catch-up of a follower for which raft wants to send a snapshot, by asking where the follower's log ends.
    pub fn begin_return(&mut self, id: MemberId) {
        self.drop_stale_returns();
        let Some(progress) = self.led_mut(id).filter(|peer| peer.state == ProgressState::Snapshot) else {
            return;
        };

        // Set the pending snapshot index to one that the follower can never acknowledge. Raft then sends it no appends
        // until the catch-up ends.
        progress.become_snapshot(u64::MAX);
        self.ask(id);
    }

    fn ask(&mut self, id: MemberId) {
        self.returns.peers.entry(id).or_default().step = Step::Asking { since: self.last_index() };
        self.send_question(id, self.last_entry());
    }

    fn send_question(&mut self, to: MemberId, after: EntryId) {
        self.send_append(to, Append { after, entries: Vec::new() });
    }

    fn send_append(&mut self, to: MemberId, Append { after, entries }: Append) {
        let raft = &mut self.raw.raft;
        let message = Message {
            msg_type: MessageType::MsgAppend,
            to: to.0,
            from: raft.id,
            term: raft.term,
            index: after.index.0,
            log_term: after.term.0,
            entries: entries.into(),
            commit: raft.raft_log.committed,
            ..Message::default()
        };
        raft.msgs.push(message);
    }

    /// Raft's record of a member's progress, if this node leads.
    fn led_mut(&mut self, id: MemberId) -> Option<&mut Progress> {
        if self.raw.raft.state != StateRole::Leader {
            return None;
        }
        self.raw.raft.mut_prs().get_mut(id.0)
    }

    fn drop_stale_returns(&mut self) {
        let raft = &self.raw.raft;
        let is_current = self.returns.term == self.term() && raft.state == StateRole::Leader;
        self.returns.term = self.term();
        self.returns.peers.retain(|id, _| is_current && raft.prs().get(id.0).is_some());
    }

    /// Calls `act` for each follower that is catching up, and forgets those that have finished.
    fn for_each_return(&mut self, mut act: impl FnMut(&mut Node, MemberId, &mut Peer)) {
        self.drop_stale_returns();
        let mut peers = mem::take(&mut self.returns.peers);
        peers.retain(|id, peer| {
            act(self, *id, peer);
            peer.is_receiver() || !matches!(peer.step, Step::InRaft)
        });
        self.returns.peers = peers;
    }

    /// Updates the catch-up state from a validated message, before raft sees it.
    #[inline]
    pub(super) fn observe_return(&mut self, message: &Message) {
        match message.msg_type {
            MessageType::MsgAppend => self.observe_leaders_commit(Index(message.commit)),
            MessageType::MsgAppendResponse if self.has_returns() || Extension::read(message).is_some() => {
                self.observe_response(message)
            }
            MessageType::MsgHeartbeatResponse if self.has_returns() => {
                if let Some(peer) = self.returns.peers.get_mut(&MemberId(message.from)) {
                    peer.silent_ticks = 0;
                }
            }
            _ => {}
        }
    }

    fn observe_response(&mut self, response: &Message) {
        self.drop_stale_returns();
        if response.term != self.raw.raft.term {
            return;
        }
        let id = MemberId(response.from);
        let Some(matched) = self.led_mut(id).map(|peer| Index(peer.matched)) else { return };

        let peer = self.returns.peers.entry(id).or_default();
        peer.silent_ticks = 0;
        peer.on_response(response, matched, self.raw.store().compacted());
    }

    pub(super) fn tick_returns(&mut self) {
        let election_ticks = self.election_ticks();
        self.for_each_return(|node, id, peer| {
            peer.silent_ticks += 1;
            let is_absent = peer.silent_ticks >= SILENT_TIMEOUTS_MAX * election_ticks;
            match &mut peer.step {
                // A snapshot transfer needs no timeout here, because the transport reports its end.
                Step::Transferring => peer.silent_ticks = 0,
                Step::InRaft if is_absent => *peer = Peer::default(),
                // Abandon the catch-up. Raft asks for a snapshot again when it next hears from the follower.
                _ if is_absent => node.resume_probing(id, peer, Index::ZERO),
                Step::Asking { .. } => node.send_question(id, node.last_entry()),
                Step::Sending(sending) => {
                    if let Some(entry) = sending.feed.tick(election_ticks, node.last_entry()) {
                        node.send_question(id, entry);
                    }
                }
                Step::InRaft | Step::Answered(_) | Step::NeedsSnapshot(_) => {}
            }
        });
    }

    /// True if entries read from the WAL are ready to send to a lagging follower, so that [`Node::advance_returns`] should
    /// be called again at once.
    #[inline]
    pub fn has_wal_entries_to_send(&self) -> bool {
        let can_send = |peer: &Peer| matches!(&peer.step, Step::Sending(sending) if sending.feed.can_send());
        self.has_returns() && self.returns.peers.values().any(can_send)
    }

    /// Sends at most one append to each follower that is catching up, and returns the jobs that read more of the WAL.
    /// Call it before the in-memory log is trimmed.
    pub fn advance_returns(&mut self, policy: WalPolicy) -> Vec<LogRead> {
        let mut reads = Vec::new();
        self.for_each_return(|node, id, peer| reads.extend(node.advance_return(id, peer, policy)));
        reads
    }

    fn advance_return(&mut self, id: MemberId, peer: &mut Peer, policy: WalPolicy) -> Option<LogRead> {
        let matched = Index(self.led_mut(id)?.matched);
        let compacted = self.raw.store().compacted();
        if matched >= compacted && !matches!(peer.step, Step::InRaft | Step::Sending(_)) {
            self.resume_replicating(id, peer, matched);
        }

        if let Step::Answered(answer) = peer.step {
            let start = peer.choose_start(answer, matched, compacted);
            if start >= compacted {
                self.resume_probing(id, peer, start);
                self.raw.raft.send_append(id.0);
            } else {
                peer.step = peer
                    .plan(answer, start, self.returns.files.as_ref(), policy)
                    .unwrap_or_else(Step::NeedsSnapshot);
            }
        }

        let Step::Sending(sending) = &mut peer.step else { return None };
        if let Some(append) = sending.feed.next_append() {
            self.send_append(id, append);
        }

        if sending.is_complete(matched, compacted) {
            let sent = sending.feed.last_sent().index.max(matched);
            log::info!("remote-peer-id":% = hex(id), "last-index" = sent; "sent a member its missed entries from the WAL");
            self.resume_replicating(id, peer, sent);
            return None;
        }
        if sending.feed.wants_entries(compacted) { self.begin_read(&mut sending.reading) } else { None }
    }

    fn begin_read(&mut self, reading: &mut Reading) -> Option<LogRead> {
        let index = self.applied_index();
        let through = EntryId { term: self.term_of(index)?, index };
        let number = self.returns.reads_begun + 1;

        match mem::replace(reading, Reading::Running { number, through: index }) {
            Reading::Idle(reader) => {
                self.returns.reads_begun = number;
                Some(LogRead { number, reader: *reader, through })
            }
            running => {
                *reading = running;
                None
            }
        }
    }

    /// Handles the result of a WAL read from [`Node::advance_returns`]. It is dropped if its follower's catch-up has ended.
    pub fn log_read(&mut self, chunk: LogChunk) {
        for peer in self.returns.peers.values_mut() {
            let Step::Sending(sending) = &mut peer.step else { continue };
            if !matches!(sending.reading, Reading::Running { number, .. } if number == chunk.number) {
                continue;
            }

            let convert = |entry: &_| convert::entry_in(entry).map_err(|_| SnapshotCause::Gap);
            match chunk.entries.and_then(|entries| entries.iter().map(convert).collect()) {
                Ok(entries) => {
                    sending.feed.extend(chunk.reader.start_term().unwrap_or(Term::ZERO), entries);
                    sending.reading = Reading::Idle(Box::new(chunk.reader));
                }
                Err(cause) => peer.step = Step::NeedsSnapshot(cause),
            }
            return;
        }
    }

    /// Hands the follower back to raft in the probe state, so that raft checks whether it has the entry at `index`.
    fn resume_probing(&mut self, id: MemberId, peer: &mut Peer, index: Index) {
        peer.step = Step::InRaft;
        let index = index.min(self.last_index());
        if let Some(progress) = self.led_mut(id) {
            // Go through the snapshot state, because raft then probes after the snapshot's index, here `index`, rather than
            // after `matched`.
            progress.become_snapshot(index.0);
            progress.become_probe();
        }
    }

    /// Hands the follower back to raft in the replicate state, continuing after the entry at `sent`.
    fn resume_replicating(&mut self, id: MemberId, peer: &mut Peer, sent: Index) {
        peer.step = Step::InRaft;
        if let Some(progress) = self.led_mut(id) {
            progress.become_replicate();
            progress.optimistic_update(sent.0);
        }

        // Send the remaining entries at once. Raft would wait for the next acknowledgement, and they might be compacted by then.
        let last = self.last_index();
        while self
            .led_mut(id)
            .is_some_and(|progress| Index(progress.next_idx) <= last && !progress.is_paused())
        {
            self.raw.raft.send_append(id.0);
        }
    }

    /// Restarts the catch-up of a follower that has lost its log. Returns false if raft replicates to that follower as usual.
    pub(super) fn restart_return(&mut self, id: MemberId) -> bool {
        self.drop_stale_returns();

        match self.returns.peers.get(&id).map(|peer| &peer.step) {
            None | Some(Step::InRaft) => return false,
            Some(Step::Transferring) => {}
            Some(_) => self.ask(id),
        }
        true
    }

    /// Records that the snapshot at `index` is being sent to a follower. Returns false if that follower does not need a snapshot.
    pub fn begin_transfer(&mut self, id: MemberId, index: Index) -> bool {
        self.drop_stale_returns();
        let Some(peer) = self.returns.peers.get_mut(&id) else { return false };
        let Step::NeedsSnapshot(cause) = &peer.step else { return false };

        log::info!("remote-peer-id":% = hex(id), "last-index" = peer.position, reason:% = cause; "a member needs a snapshot");
        peer.step = Step::Transferring;
        peer.snapshot = Some(index);
        peer.has_snapshot_arrived = false;
        true
    }

    /// Records the end of a snapshot transfer. The transfer may have begun in an earlier term, or have replaced a
    /// corrupted database without raft's knowledge.
    pub fn report_snapshot(&mut self, id: MemberId, delivered: bool) {
        self.drop_stale_returns();

        match self.returns.peers.get_mut(&id) {
            None | Some(Peer { step: Step::InRaft, .. }) => {
                self.raw.report_snapshot(
                    id.0,
                    if delivered { SnapshotStatus::Finish } else { SnapshotStatus::Failure },
                );
            }
            Some(peer @ Peer { step: Step::Transferring | Step::NeedsSnapshot(_), .. }) => {
                // Forget the snapshot if its transfer has failed, unless the follower has acknowledged it. In that case the
                // snapshot arrived, and only the response to the transfer was lost.
                let matched =
                    self.raw.raft.prs().get(id.0).map_or(Index::ZERO, |progress| Index(progress.matched));
                peer.snapshot.take_if(|index| !delivered && matched < *index);
                self.ask(id);
            }
            Some(_) => {}
        }
    }

    /// Returns the lowest index at which a running WAL read for a follower ends. The entries after it should stay in
    /// memory, so that there is no gap between the entries read and the in-memory log.
    pub fn read_limit(&self) -> Option<Index> {
        let limit = |peer: &Peer| match &peer.step {
            Step::Sending(sending) => match sending.reading {
                Reading::Running { through, .. } => Some(through),
                Reading::Idle(_) => None,
            },
            _ => None,
        };
        self.returns.peers.values().filter_map(limit).min()
    }

    /// The oldest WAL entry that a follower may still need to catch up after its snapshot; `None` if there is no such follower.
    pub fn needed_by_receivers(&self) -> Option<Index> {
        let needed = |(id, peer): (&MemberId, &Peer)| {
            // Go etcd reports no commit index, so use its last acknowledged entry.
            let progress = self.progress_of(*id)?;
            let known =
                Index(if progress.committed_index > 0 { progress.committed_index } else { progress.matched });
            let is_served = peer.is_receiver() && !matches!(peer.step, Step::NeedsSnapshot(_));
            is_served.then(|| known.saturating_sub(OVERLAP_ENTRIES).max(peer.snapshot.unwrap_or(Index::ZERO)))
        };
        self.returns.peers.iter().filter_map(needed).min()
    }

    /// True if this node leads, and the follower may need entries that are compacted out of the in-memory log.
    pub fn is_behind_memory(&self, id: MemberId) -> bool {
        let raft = &self.raw.raft;
        raft.state == StateRole::Leader
            && self.progress_of(id).is_some_and(|peer| Index(peer.matched) < raft.store().compacted())
    }

    pub fn returns(&self) -> impl Iterator<Item = Return> {
        self.returns.peers.iter().filter_map(|(id, peer)| {
            let stage = match peer.step {
                Step::NeedsSnapshot(_) => ReturnStage::AwaitsSnapshot,
                Step::Transferring => ReturnStage::ReceivesSnapshot,
                _ if peer.is_receiver() => ReturnStage::AfterSnapshot,
                Step::InRaft => return None,
                Step::Asking { .. } | Step::Answered(_) | Step::Sending(_) => ReturnStage::FromLog,
            };

            let position = Index(self.progress_of(*id)?.matched).max(peer.position);
            Some(Return { peer: *id, stage, missing_entries: self.commit().since(position) })
        })
    }
}
