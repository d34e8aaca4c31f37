//! Follows the rules of `quorate move`: restarts the leases of a prefix that is no longer frozen, and asks for a raft snapshot.
//!
//! Go etcd would apply the entries of a move differently. So each member takes a snapshot past them, and a new member never
//! gets the log from its first entry.

use super::Member;
use bytes::Bytes;
use std::collections::BTreeSet;
use units::Index;

/// The rules as the member has last seen them.
#[derive(Debug, Default)]
pub(super) struct SeenMoves {
    edition: i64,
    frozen: BTreeSet<Bytes>,
    /// The rules have not changed after this entry.
    pub index: Index,
}

impl Member {
    /// Call this whenever the state has changed.
    #[inline]
    pub(super) fn follow_moves(&mut self) {
        if self.moves.edition != self.state.moves().edition() {
            self.moves_changed();
        }
    }

    #[cold]
    fn moves_changed(&mut self) {
        let moves = self.state.moves();
        // No client could renew these leases while their prefix was frozen.
        for prefix in self.moves.frozen.difference(moves.frozen()) {
            for lease in self.state.leases().iter().filter(|lease| lease.has_key_under(prefix)) {
                self.expiry.deadlines.restart(lease.id, self.expiry.clock.now());
            }
        }

        let index = self.state.consistent_index();
        self.moves = SeenMoves { edition: moves.edition(), frozen: moves.frozen().clone(), index };
    }

    /// True if the log may have entries of a move. A revision above the number of entries shows a raise even if its rule
    /// has been deleted.
    pub(super) fn has_moved(&self) -> bool {
        self.moves.edition != 0 || self.state.revision().unsigned_abs() > self.state.consistent_index().0 + 1
    }

    /// True if a restart would replay no entry of a move.
    pub fn has_snapshot_past_moves(&self) -> bool {
        self.markers.has_written(self.moves.index)
    }
}
