//! A queue in which parties take turns, so that one with many items cannot starve another.
//!
//! Items leave in *rounds*. A round has at most one item of each party, in the order of their arrival.

use std::collections::{BTreeMap, BTreeSet};

/// Identifies an item of a [`FairQueue`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    round: u64,
    arrival: u64,
    party: u64,
}

#[derive(Debug)]
pub struct FairQueue<T> {
    items: BTreeMap<Place, T>,
    /// The party and the round of each item.
    taken: BTreeSet<(u64, u64)>,
    /// The round of the item that has left last.
    round: u64,
    arrivals: u64,
}

impl<T> Default for FairQueue<T> {
    fn default() -> FairQueue<T> {
        FairQueue { items: BTreeMap::new(), taken: BTreeSet::new(), round: 0, arrivals: 0 }
    }
}

impl<T> FairQueue<T> {
    pub fn push(&mut self, party: u64, item: T) -> Place {
        let last = self.taken.range((party, 0)..=(party, u64::MAX)).next_back();
        let place =
            Place { round: last.map_or(self.round, |(_, round)| *round) + 1, arrival: self.arrivals, party };
        self.arrivals += 1;
        self.taken.insert((party, place.round));
        self.items.insert(place, item);
        place
    }

    pub fn pop(&mut self) -> Option<T> {
        let place = *self.items.first_key_value()?.0;
        self.round = place.round;
        self.remove(place)
    }

    pub fn remove(&mut self, place: Place) -> Option<T> {
        self.items.remove(&place).inspect(|_| _ = self.taken.remove(&(place.party, place.round)))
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
        assert!(queue.taken.is_empty());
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
