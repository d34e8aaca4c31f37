//! Limits on accepted connections. Non-members share one pool of slots, and each member has its own pool.
//!
//! When a pool is full, a new connection evicts the one whose latest request started earliest. Slow clients are
//! therefore evicted first, and a member can always reconnect.

use std::collections::BTreeMap;

/// Limit on connections from one member, excluding its streams.
const MEMBER_MAX: usize = 64;

/// The ID of the non-members' pool. No member has this ID.
pub(super) const STRANGERS: u64 = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    holder: u64,
    turn: u64,
}

#[derive(Debug)]
pub(super) struct Places {
    strangers_max: usize,
    /// The connection keys of each pool, ordered by sequence number.
    taken: BTreeMap<u64, BTreeMap<u64, usize>>,
    turns: u64,
}

impl Places {
    /// The argument limits the connections that have not identified themselves as a member.
    pub(super) fn new(strangers_max: usize) -> Places {
        Places { strangers_max, taken: BTreeMap::new(), turns: 0 }
    }

    /// Assigns the newest slot of a pool. If the pool was full, also returns the connection that the caller must close.
    pub(super) fn take(&mut self, holder: u64, key: usize) -> (Place, Option<usize>) {
        self.turns += 1;
        let places = self.taken.entry(holder).or_default();
        let places_max = if holder == STRANGERS { self.strangers_max } else { MEMBER_MAX };
        let oldest = (places.len() >= places_max).then(|| places.pop_first()).flatten();
        places.insert(self.turns, key);
        (Place { holder, turn: self.turns }, oldest.map(|(_, key)| key))
    }

    /// Releases a slot. Does nothing if its connection was evicted.
    pub(super) fn leave(&mut self, place: Place) {
        if let Some(places) = self.taken.get_mut(&place.holder) {
            places.remove(&place.turn);
            if places.is_empty() {
                self.taken.remove(&place.holder);
            }
        }
    }

    /// Returns the non-member connection that would be evicted next.
    pub(super) fn oldest_stranger(&self) -> Option<usize> {
        self.taken.get(&STRANGERS)?.first_key_value().map(|(_, key)| *key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_makes_room_among_its_own() {
        let mut places = Places::new(10);
        let taken: Vec<Place> = (0..10).map(|key| places.take(STRANGERS, key).0).collect();
        assert_eq!(places.take(7, 5000).1, None, "a member has places of its own");
        // The first connection starts another request.
        places.leave(taken[0]);
        assert_eq!(places.take(STRANGERS, 0).1, None);
        assert_eq!(places.oldest_stranger(), Some(1));
        assert_eq!(places.take(STRANGERS, 6000).1, Some(1));
        places.leave(taken[1]);
        assert_eq!(places.take(STRANGERS, 6001).1, Some(2), "a place that was lost is not given back twice");
        for key in 0..MEMBER_MAX - 1 {
            assert_eq!(places.take(7, key).1, None);
        }
        assert_eq!(places.take(7, 9).1, Some(5000));
    }
}
