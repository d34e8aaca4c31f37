//! A queue in which parties take turns, so that one with many items cannot starve another.
//!
//! A party is the owner of items, such as a connection. Parties are served round-robin: the first in line yields its
//! oldest item, and goes to the end. A party that is *set aside* keeps its items, but is skipped until it is resumed.

use std::collections::BTreeMap;

/// Identifies an item of a [`FairQueue`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    party: u64,
    arrival: u64,
}

#[derive(Debug)]
pub struct FairQueue<T> {
    items: BTreeMap<Place, T>,
    /// The round-robin order in which the owners of items (*parties*, such as connections) are served. Maps an increasing
    /// turn number to a party. A party is absent if it has no items, or has been set aside by [`FairQueue::pop_unless`].
    line: BTreeMap<u64, u64>,
    /// The inverse of `line`: maps each party (an owner of items) that is waiting to be served to its position in the
    /// round-robin order.
    turns: BTreeMap<u64, u64>,
    /// A counter that numbers both the items, in order of arrival, and the positions in the round-robin order.
    counter: u64,
}

impl<T> Default for FairQueue<T> {
    fn default() -> FairQueue<T> {
        FairQueue { items: BTreeMap::new(), line: BTreeMap::new(), turns: BTreeMap::new(), counter: 0 }
    }
}

impl<T> FairQueue<T> {
    /// Queues an item behind the other items of its owner, `party`. If [`FairQueue::pop_unless`] had taken that party out
    /// of the round-robin order, it rejoins.
    pub fn push(&mut self, party: u64, item: T) -> Place {
        self.counter += 1;
        let place = Place { party, arrival: self.counter };
        self.items.insert(place, item);
        self.resume(party);
        place
    }

    /// True if [`FairQueue::pop`] would return an item. The queue can hold items even if this is false, because
    /// [`FairQueue::pop_unless`] suspends their owners.
    pub fn has_turns(&self) -> bool {
        !self.line.is_empty()
    }

    pub fn pop(&mut self) -> Option<T> {
        self.pop_unless(|_| false)
    }

    /// Goes through the owners of items (*parties*) in round-robin order, and takes the oldest item of the first party for
    /// which `must_wait` is false. The skipped parties are set aside: they keep their items, but are not served until
    /// [`FairQueue::resume`].
    pub fn pop_unless(&mut self, mut must_wait: impl FnMut(u64) -> bool) -> Option<T> {
        while let Some((_, party)) = self.line.pop_first() {
            self.turns.remove(&party);
            if !must_wait(party) {
                let item = self.items.remove(&self.oldest(party).expect("a party in line has items"));
                self.resume(party);
                return item;
            }
        }

        None
    }

    /// Puts `party`, an owner of items, at the end of the round-robin order. Does nothing if it has no items or is already
    /// in that order.
    pub fn resume(&mut self, party: u64) {
        if !self.turns.contains_key(&party) && self.oldest(party).is_some() {
            self.counter += 1;
            self.turns.insert(party, self.counter);
            self.line.insert(self.counter, party);
        }
    }

    pub fn remove(&mut self, place: Place) -> Option<T> {
        let item = self.items.remove(&place)?;
        if self.oldest(place.party).is_none()
            && let Some(turn) = self.turns.remove(&place.party)
        {
            self.line.remove(&turn);
        }
        Some(item)
    }

    /// Visits all items, including those whose owners [`FairQueue::pop_unless`] has suspended.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.items.values_mut()
    }

    fn oldest(&self, party: u64) -> Option<Place> {
        let (place, _) = self.items.range(Place { party, arrival: 0 }..).next()?;
        (place.party == party).then_some(*place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_party_does_not_wait_for_a_backlog() {
        let mut queue = FairQueue::default();
        let places = ['a', 'b', 'c', 'd', 'e'].map(|item| queue.push(1, item));
        assert_eq!((queue.pop(), queue.remove(places[3])), (Some('a'), Some('d')));
        for (party, item) in [(2, 'X'), (2, 'Y'), (0, '!')] {
            queue.push(party, item);
        }
        assert_eq!(std::iter::from_fn(|| queue.pop()).collect::<String>(), "bX!cYe");
        assert!(queue.turns.is_empty());
    }

    #[test]
    fn a_party_that_is_set_aside_keeps_its_items_in_order() {
        let mut queue = FairQueue::default();
        for (party, item) in [(1, 'a'), (1, 'b'), (2, 'X')] {
            queue.push(party, item);
        }
        assert_eq!(queue.pop_unless(|party| party == 1), Some('X'));
        assert!(!queue.has_turns() && queue.pop().is_none());
        [1, 1, 2].into_iter().for_each(|party| queue.resume(party));
        assert_eq!(std::iter::from_fn(|| queue.pop()).collect::<String>(), "ab");
    }

    #[test]
    fn a_party_that_always_returns_gets_only_its_share() {
        let mut queue = FairQueue::default();
        for party in [1, 1, 1, 2] {
            queue.push(party, party);
        }
        let turns = [(); 8].map(|()| queue.pop().inspect(|party| _ = queue.push(*party, *party)).unwrap());
        assert_eq!(turns, [1, 2, 1, 2, 1, 2, 1, 2]);
    }
}
