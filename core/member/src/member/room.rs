//! Starts automatic defragmentations, and defers the NOSPACE alarm after a replay. `state::space` has the rules.

use super::Member;
use crate::outputs::Outputs;
use backend::{Abandoned, ReadTx};
use proto::etcdserverpb::AlarmType;
use state::space::{Deferral, FileState};

impl Member {
    /// Call this when a replay begins: at a start, and after a snapshot.
    pub(super) fn defer_alarm(&mut self) {
        self.space.deferral = Some(Deferral::Replaying);
    }

    pub(super) fn consider_defragmentation(&mut self, out: &mut Outputs) {
        let is_compacting = match self.space.deferral {
            Some(Deferral::MakingRoom { revision }) => !self.compaction.has_finished(revision),
            _ => self.compaction.is_active(),
        };
        let read_tx = self.state.read_tx();
        let file = FileState {
            size: read_tx.size(),
            used: read_tx.size_in_use(),
            is_changing: is_compacting || self.snapshots.installing(),
            has_alarm: self.state.alarms().any(AlarmType::Nospace),
        };

        out.return_space |= self.space.begin_defragmentation(file, self.now);
        if let Some(deferral) = self.space.deferral {
            self.space.deferral = self.next_deferral(deferral, file);
        }
    }

    fn next_deferral(&self, deferral: Deferral, file: FileState) -> Option<Deferral> {
        let has_caught_up = self.is_published() && !self.consensus.node().is_behind_after_snapshot();
        match deferral {
            // A leader never defers the alarm, so that one member always guards the quota.
            _ if self.consensus.is_leader() => None,
            Deferral::Replaying if !has_caught_up => Some(deferral),
            _ if !self.space.expects_room(file) => None,
            Deferral::Replaying => {
                Some(Deferral::MakingRoom { revision: self.state.mvcc().compact_revision() })
            }
            Deferral::MakingRoom { .. } => Some(deferral),
        }
    }

    /// Has the database defragmented once, as soon as the usual pause allows.
    pub fn want_defragmentation(&mut self) {
        self.space.want_copy();
    }

    /// Switches reads to `read_tx`, a read transaction on the defragmented file. The content is unchanged.
    pub fn defragmented(&mut self, read_tx: ReadTx) {
        self.state.reopened(read_tx);
    }

    /// Takes the result of a defragmentation job, and returns it without the read transaction.
    pub fn defragmentation_ended(&mut self, result: Result<ReadTx, Abandoned>) -> Result<(), Abandoned> {
        // One attempt ends the deferral, unless it has succeeded before the compaction could free the space.
        let has_compacted = match self.space.deferral {
            Some(Deferral::MakingRoom { revision }) => self.compaction.has_finished(revision),
            _ => false,
        };
        if result.is_err() || has_compacted {
            self.space.deferral = None;
        }

        let free_bytes = result.as_ref().map_or(0, |read_tx| read_tx.size() - read_tx.size_in_use());
        self.space.end_defragmentation(free_bytes);
        result.map(|read_tx| self.defragmented(read_tx))
    }
}
