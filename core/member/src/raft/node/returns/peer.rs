//! The steps by which a leader brings one follower back into its log in memory, and the choice between WAL and snapshot.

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

/// The member's conditions for sending entries from the WAL.
#[derive(Clone, Copy, Debug)]
pub struct WalPolicy {
    /// The limit on the missed entries, at most the size of a snapshot. `None` if the operator has limited catching up.
    pub bytes_max: Option<u64>,
    /// The entries up to this index must not be replayed.
    pub floor: Index,
    /// The size of one read, and of one message.
    pub chunk_bytes: usize,
}

/// A follower's rejection of the leader's last entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct Answer {
    last: Index,
    /// `None` from a follower that makes no remarks: Go etcd, or an earlier build.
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
    /// True if raft can take over. A follower that takes no new entries would reject those in flight, and return at once.
    pub fn is_complete(&self, matched: Index, compacted: Index) -> bool {
        let is_taking = matched > self.answer.last;
        self.feed.has_matched()
            && (matched >= compacted || is_taking && self.feed.last_sent().index >= compacted)
    }
}

#[derive(Default)]
pub(super) enum Step {
    /// Raft serves the follower. In all other steps, it sends only heartbeats.
    #[default]
    InRaft,
    /// Empty appends ask where the follower's log ends. The first one was at the index `since`.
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
    /// True once an answer has shown that. The next one may not, if acknowledgements are lost meanwhile.
    pub has_snapshot_arrived: bool,
    /// True while the follower says that it absorbs a snapshot, which may be an earlier leader's.
    absorbs_snapshot: bool,
    /// The follower's last entry, as far as it has told.
    pub position: Index,
    pub silent_ticks: usize,
}

impl Peer {
    /// True from a snapshot until the follower has caught up. No limit on the log applies to it meanwhile.
    pub fn is_receiver(&self) -> bool {
        self.snapshot.is_some() || self.absorbs_snapshot
    }

    /// `matched` is raft's record from before this response, and `compacted` the last entry that has left the memory.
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
            // An answer from before the follower's last acknowledgement is out of date.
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

    /// Chooses the entry after which sending begins. The follower is known to have had this log up to `matched`.
    pub fn choose_start(&mut self, answer: Answer, matched: Index, compacted: Index) -> Index {
        // A snapshot may be delivered, and then lost in a crash.
        self.snapshot.take_if(|index| match answer.commit {
            Some(commit) => commit < *index,
            None if self.has_snapshot_arrived || matched >= *index => answer.last < *index,
            None => answer.last != *index,
        });
        self.has_snapshot_arrived = self.snapshot.is_some();

        let start = match answer.commit {
            Some(commit) if commit > compacted => commit.saturating_sub(OVERLAP_ENTRIES).max(compacted),
            Some(commit) => commit.saturating_sub(OVERLAP_ENTRIES),
            // Go etcd compares no entries, and diverged logs often have the same terms. So its answer is not enough.
            None => matched.min(compacted.saturating_sub(1)),
        };
        start.max(self.snapshot.unwrap_or(Index::ZERO))
    }

    /// Returns the step that sends the entries after `start`, unless there is a reason against it that needs no reading.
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
            // A replay outruns the compactions in it, and should not take the follower's file past its quota.
            let room = answer.remarks.room.unwrap_or(0);
            Some(policy.bytes_max.ok_or(SnapshotCause::Limited)?.min(room / GROWTH_FACTOR))
        };

        let files = files.ok_or(SnapshotCause::Purged)?.clone();
        let reader = LogReader::new(files, start, policy.chunk_bytes, dry_run_bytes_max);
        let feed = Feed::new(start, answer.commit.unwrap_or(Index::ZERO), policy.chunk_bytes);
        Ok(Step::Sending(Box::new(Sending { answer, feed, reading: Reading::Idle(Box::new(reader)) })))
    }
}
