//! Starts automatic defragmentations, and tells which size counts against the quota. `state::space` has the rules.

use super::{Confirmation, Member, Settings};
use crate::outputs::Outputs;
use backend::{Abandoned, ReadTx};
use proto::etcdserverpb::AlarmType;
use state::space::{CopyEnd, Crowding, FileState, Space, Views};
use units::Time;

/// The steps by which a new leader comes to guard the quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Guard {
    Following,
    /// Waits for this batch and this compaction, which complete the work of earlier terms.
    Settling {
        batch: u64,
        revision: i64,
    },
    /// Waits for a defragmentation that began after that.
    Copying,
    Guarding,
}

#[derive(Debug)]
pub(super) struct Room {
    pub space: Space,
    pub views: Views,
    /// Until then, a proposal of the NOSPACE alarm is in flight. It can be lost without any sign.
    pub alarm_again_at: Time,
    guard: Guard,
    /// While the size is in doubt, a defragmentation waits only for the compactions up to this revision. Later ones may
    /// follow one another without a pause.
    compacts_to: Option<i64>,
    /// The round that shows when this follower has caught up, and the file's size before that round.
    check: Option<(Confirmation, u64)>,
}

impl Room {
    pub fn new(settings: &Settings) -> Room {
        let space = Space::new(settings.quota_bytes, settings.free_bytes_min);
        Room {
            space,
            views: Views::new(settings.quota_bytes),
            alarm_again_at: Time::ZERO,
            guard: Guard::Following,
            compacts_to: None,
            check: None,
        }
    }
}

impl Member {
    #[inline]
    pub(super) fn counted_bytes(&self) -> u64 {
        match self.room.guard {
            Guard::Guarding => self.state.read_tx().size(),
            _ => self.room.space.unguarded_bytes(self.compaction.is_active()),
        }
    }

    /// Call this at each tick for each view that a response holds.
    pub fn report_view(&mut self, view: &ReadTx) -> Crowding {
        self.room.views.report(view, self.state.read_tx())
    }

    pub(super) fn manage_room(&mut self, out: &mut Outputs) {
        let read_tx = self.state.read_tx();
        let size = read_tx.size();
        let room = &mut self.room;
        let is_in_doubt = room.space.observe_size(size, room.guard == Guard::Guarding);
        room.compacts_to =
            is_in_doubt.then(|| room.compacts_to.unwrap_or(self.state.mvcc().compact_revision()));

        let is_compacting = self.compaction.is_active();
        let has_compacted = room.compacts_to.is_some_and(|revision| self.compaction.has_finished(revision));
        let file = FileState {
            size,
            used: read_tx.size_in_use(),
            is_changing: (is_compacting && !has_compacted) || self.snapshots.installing(),
            is_compacting,
            has_alarm: self.state.alarms().any(AlarmType::Nospace),
        };
        let begins_copy = room.space.begin_defragmentation(file, self.now);
        out.return_space |= begins_copy;

        let expects_copy = is_in_doubt && room.space.expects_copy();
        let check = room.check.take();
        if is_in_doubt && !expects_copy && !is_compacting && !self.consensus.is_leader() {
            let (round, size_before) = check.unwrap_or((self.next_confirmation(), size));
            match self.awaits_catch_up(round) {
                true => self.room.check = Some((round, size_before)),
                false => self.room.space.accept_size(size.min(size_before)),
            }
        }
        self.room.guard = self.next_guard(expects_copy, begins_copy);
    }

    fn next_guard(&self, expects_copy: bool, begins_copy: bool) -> Guard {
        let has_settled =
            |batch, revision| self.batches.committed() >= batch && self.compaction.has_finished(revision);
        match self.room.guard {
            _ if !self.is_settled_leader() => Guard::Following,
            Guard::Following if self.consensus.node().leads_alone() => Guard::Guarding,
            Guard::Following => Guard::Settling {
                batch: self.batches.sealed() + u64::from(self.state.buffer_pending() > 0),
                revision: self.state.mvcc().compact_revision(),
            },
            Guard::Settling { batch, revision } if !has_settled(batch, revision) => self.room.guard,
            Guard::Settling { .. } if !expects_copy => Guard::Guarding,
            Guard::Settling { .. } if begins_copy => Guard::Copying,
            other => other,
        }
    }

    /// Has the database defragmented once, as soon as the usual pause allows.
    pub fn want_defragmentation(&mut self) {
        self.room.space.want_copy();
    }

    /// Switches reads to `read_tx`, a read transaction on the defragmented file. The content is unchanged.
    pub fn defragmented(&mut self, read_tx: ReadTx) {
        self.state.reopened(read_tx);
    }

    /// Takes the result of a defragmentation job, and returns it without the read transaction.
    pub fn defragmentation_ended(&mut self, result: Result<ReadTx, Abandoned>) -> Result<(), Abandoned> {
        if self.room.guard == Guard::Copying {
            self.room.guard = Guard::Guarding;
        }
        self.room.compacts_to = None;
        self.room.space.end_defragmentation(CopyEnd::of(&result, self.state.read_tx()));
        result.map(|read_tx| self.defragmented(read_tx))
    }
}
