//! The steps by which a leader catches one follower up to its in-memory log, and the choice between the WAL and a snapshot.

use super::feed::Feed;
use crate::{
    log_reader::{LogFiles, LogReader, SnapshotCause},
    raft::node::{
        conflict::OVERLAP_ENTRIES,
        extension::{Extension, Remarks},
    },
};
use raft::eraftpb::Message;
use units::Index;

/// A small put and its later tombstone take up to about this many times as much room in the database as in the log.
const GROWTH_FACTOR: u64 = 4;

/// The limits on catching up a follower with entries from the WAL instead of a snapshot.
#[derive(Clone, Copy, Debug)]
pub struct WalPolicy {
    /// The most bytes of missed entries to send from the WAL. It is the database's size, above which a snapshot is
    /// cheaper. `None` if the operator allows catching up only from memory.
    pub bytes_max: Option<u64>,
    /// Entries up to this index must not be sent from the WAL, because the follower might apply them with other permission
    /// checks than the cluster did.
    pub floor: Index,
    /// The size in bytes of one WAL read, and of one append message.
    pub chunk_bytes: usize,
}

/// A follower's rejection of the leader's last entry, which tells where the follower's log ends.
#[derive(Clone, Copy, Debug)]
pub(super) struct Answer {
    last: Index,
    /// The follower's commit index; `None` for Go etcd, which does not report it.
    commit: Option<Index>,
    pub remarks: Remarks,
}

pub(super) enum Reading {
    Idle(Box<LogReader>),
    Running { number: u64, through: Index },
}

pub(super) struct Sending {
    answer: Answer,
    pub feed: Feed,
    pub reading: Reading,
}

impl Sending {
    /// True if the catch-up from the WAL is done, so that raft can take over replication to the follower. Unacknowledged
    /// entries count as delivered only if the follower is accepting new entries. Otherwise it would reject them, and need
    /// another catch-up at once.
    pub fn is_complete(&self, matched: Index, compacted: Index) -> bool {
        let is_taking = matched > self.answer.last;
        self.feed.has_matched()
            && (matched >= compacted || is_taking && self.feed.last_sent().index >= compacted)
    }
}

#[derive(Default)]
pub(super) enum Step {
    /// Raft replicates to the follower as usual. In all other steps, raft sends it only heartbeats.
    #[default]
    InRaft,
    /// The leader sends empty appends to find out where the follower's log ends. `since` is the log index in the first of them.
    Asking {
        since: Index,
    },
    Answered(Answer),
    Sending(Box<Sending>),
    NeedsSnapshot(SnapshotCause),
    Transferring,
}

#[derive(Default)]
pub(super) struct Peer {
    pub step: Step,
    /// The index of the snapshot that this leader has sent.
    pub snapshot: Option<Index>,
    /// True once a response has shown that the follower has installed `snapshot`. It is remembered, because a later
    /// response may not show it if acknowledgements are lost meanwhile.
    pub has_snapshot_arrived: bool,
    /// True once the follower has reported that it is catching up after a snapshot, which may be from an earlier leader.
    absorbs_snapshot: bool,
    /// The index of the follower's last entry, according to its responses.
    pub position: Index,
    pub silent_ticks: usize,
}

impl Peer {
    /// True from the sending of a snapshot until the follower has caught up. Meanwhile it gets WAL entries without a size limit.
    pub fn is_receiver(&self) -> bool {
        self.snapshot.is_some() || self.absorbs_snapshot
    }

    /// Handles the follower's append response. `matched` is raft's match index from before this response, and
    /// `compacted` is the last index that was compacted out of the in-memory log.
    pub fn on_response(&mut self, response: &Message, matched: Index, compacted: Index) {
        let remarks = match Extension::read(response) {
            Some(Extension::AppendResponse(remarks)) => remarks,
            _ => Remarks::default(),
        };
        self.absorbs_snapshot |= remarks.absorbs_snapshot;
        if response.reject {
            self.on_rejection(response, remarks, matched);
            return;
        }

        let index = Index(response.index);
        self.position = self.position.max(index);
        let has_caught_up = index >= compacted.max(self.snapshot.unwrap_or(Index::ZERO));
        match &mut self.step {
            Step::Sending(sending) => sending.feed.on_acknowledged(index),
            Step::NeedsSnapshot(_) if index > matched => self.step = Step::Asking { since: compacted },
            Step::InRaft if has_caught_up && !remarks.absorbs_snapshot => *self = Peer::default(),
            _ => {}
        }
    }

    fn on_rejection(&mut self, response: &Message, remarks: Remarks, matched: Index) {
        let index = Index(response.index);
        let last = Index(response.reject_hint);

        match &mut self.step {
            // Accept only a current rejection. One from before the follower's last acknowledgement is stale.
            Step::Asking { since } if index >= *since && last >= matched => {
                self.position = last;
                self.step = Step::Answered(Answer {
                    last,
                    commit: remarks.room.is_some().then_some(Index(response.commit)),
                    remarks,
                });
            }
            Step::Sending(sending) => {
                sending.feed.on_rejected(index);
                if sending.feed.is_contradicted() {
                    self.step = Step::NeedsSnapshot(SnapshotCause::Contradicted);
                }
            }
            _ => {}
        }
    }

    /// Chooses the index after which to send entries. The follower's log is known to have matched the leader's up to `matched`.
    pub fn choose_start(&mut self, answer: Answer, matched: Index, compacted: Index) -> Index {
        // Forget the sent snapshot if the follower does not have it. It may have been delivered, and then lost in a crash.
        self.snapshot.take_if(|index| match answer.commit {
            Some(commit) => commit < *index,
            None if self.has_snapshot_arrived || matched >= *index => answer.last < *index,
            None => answer.last != *index,
        });
        self.has_snapshot_arrived = self.snapshot.is_some();

        let start = match answer.commit {
            Some(commit) if commit > compacted => commit.saturating_sub(OVERLAP_ENTRIES).max(compacted),
            Some(commit) => commit.saturating_sub(OVERLAP_ENTRIES),
            // Go etcd compares no entries, and diverged logs often have the same terms. So trust only what it has acknowledged.
            None => matched.min(compacted.saturating_sub(1)),
        };
        start.max(self.snapshot.unwrap_or(Index::ZERO))
    }

    /// Returns the step that sends the entries after `start` from the WAL, or the reason why the follower needs a
    /// snapshot. Reading the WAL may reveal further reasons later.
    pub fn plan(
        &self,
        answer: Answer,
        start: Index,
        files: Option<&LogFiles>,
        policy: WalPolicy,
    ) -> Result<Step, SnapshotCause> {
        let dry_run_bytes_max = if self.snapshot.is_some() {
            None
        } else if answer.last == Index::ZERO {
            return Err(SnapshotCause::Empty);
        } else if answer.commit.is_none() {
            return Err(SnapshotCause::GoFollower);
        } else if start == Index::ZERO || answer.remarks.cannot_compare {
            return Err(SnapshotCause::Incomparable);
        } else if self.absorbs_snapshot {
            Some(u64::MAX)
        } else if answer.commit.unwrap_or(start) < policy.floor {
            return Err(SnapshotCause::OtherChecks);
        } else {
            // A follower replays writes faster than it compacts them, so limit the replay to what fits under its quota.
            let room = answer.remarks.room.unwrap_or(0);
            Some(policy.bytes_max.ok_or(SnapshotCause::Limited)?.min(room / GROWTH_FACTOR))
        };

        let files = files.ok_or(SnapshotCause::Purged)?.clone();
        let reader = LogReader::new(files, start, policy.chunk_bytes, dry_run_bytes_max);
        let feed = Feed::new(start, answer.commit.unwrap_or(Index::ZERO), policy.chunk_bytes);
        Ok(Step::Sending(Box::new(Sending { answer, feed, reading: Reading::Idle(Box::new(reader)) })))
    }
}
