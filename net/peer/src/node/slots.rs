//! Limits on accepted connections. Non-members share one pool of slots, and each member has its own pool.
//!
//! When a pool is full, a new connection evicts the connection that has gone longest without starting a request. Slow
//! clients are therefore evicted first, and a member can always reconnect.

use std::collections::BTreeMap;
use units::MemberId;

/// Limit on connections from one member, excluding its streams.
const MEMBER_MAX: usize = 64;

/// The ID of the non-members' pool. No member has this ID.
pub(super) const NON_MEMBERS: MemberId = MemberId::NONE;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Slot {
    pool: MemberId,
    sequence: u64,
}

#[derive(Debug)]
pub(super) struct Slots {
    non_members_max: usize,
    /// The connection keys of each pool, ordered by sequence number.
    assigned: BTreeMap<MemberId, BTreeMap<u64, usize>>,
    last_sequence: u64,
}

impl Slots {
    /// `non_members_max` limits the connections that have not identified themselves as coming from a member.
    pub(super) fn new(non_members_max: usize) -> Slots {
        Slots { non_members_max, assigned: BTreeMap::new(), last_sequence: 0 }
    }

    /// Assigns the newest slot of a pool. If the pool was full, also returns the connection that the caller must close.
    pub(super) fn acquire(&mut self, pool: MemberId, key: usize) -> (Slot, Option<usize>) {
        self.last_sequence += 1;
        let slots = self.assigned.entry(pool).or_default();
        let slots_max = if pool == NON_MEMBERS { self.non_members_max } else { MEMBER_MAX };
        let oldest = if slots.len() >= slots_max { slots.pop_first() } else { None };
        slots.insert(self.last_sequence, key);
        (Slot { pool, sequence: self.last_sequence }, oldest.map(|(_, key)| key))
    }

    /// Releases a slot. Does nothing if its connection was evicted.
    pub(super) fn release(&mut self, slot: Slot) {
        if let Some(slots) = self.assigned.get_mut(&slot.pool) {
            slots.remove(&slot.sequence);
            if slots.is_empty() {
                self.assigned.remove(&slot.pool);
            }
        }
    }

    /// Returns the non-member connection that would be evicted next.
    pub(super) fn oldest_non_member(&self) -> Option<usize> {
        self.assigned.get(&NON_MEMBERS)?.first_key_value().map(|(_, key)| *key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_pool_evicts_its_oldest_connection() {
        let mut slots = Slots::new(10);
        let assigned: Vec<Slot> = (0..10).map(|key| slots.acquire(NON_MEMBERS, key).0).collect();
        assert_eq!(slots.acquire(MemberId(7), 5000).1, None, "a member has its own pool");
        // The first connection starts another request.
        slots.release(assigned[0]);
        assert_eq!(slots.acquire(NON_MEMBERS, 0).1, None);
        assert_eq!(slots.oldest_non_member(), Some(1));
        assert_eq!(slots.acquire(NON_MEMBERS, 6000).1, Some(1));
        slots.release(assigned[1]);
        assert_eq!(slots.acquire(NON_MEMBERS, 6001).1, Some(2), "an evicted slot is not released twice");
        for key in 0..MEMBER_MAX - 1 {
            assert_eq!(slots.acquire(MemberId(7), key).1, None);
        }
        assert_eq!(slots.acquire(MemberId(7), 9).1, Some(5000));
    }
}
