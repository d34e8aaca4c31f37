//! Records the time, on the member's clock, at which each peer connected. The owner of the peer transport reports every
//! connect and disconnect.

use std::collections::BTreeMap;
use units::{MemberId, Time};

#[derive(Debug, Default)]
pub struct Connected {
    active_since: BTreeMap<MemberId, Time>,
}

impl Connected {
    /// Marks a peer as connected. A peer that is already connected keeps its earlier time.
    pub fn active(&mut self, id: MemberId, now: Time) {
        self.active_since.entry(id).or_insert(now);
    }

    /// Marks a peer as disconnected or removed.
    pub fn inactive(&mut self, id: MemberId) {
        self.active_since.remove(&id);
    }

    pub fn is_active(&self, id: MemberId) -> bool {
        self.active_since.contains_key(&id)
    }

    pub fn active_count(&self) -> usize {
        self.active_since.len()
    }

    /// True if the peer has been connected without interruption since before `since`.
    pub fn is_connected_since(&self, id: MemberId, since: Time) -> bool {
        self.active_since.get(&id).is_some_and(|at| *at < since)
    }

    /// Counts the members of `ids` that have been connected since before `since`. The local member always counts.
    pub fn connected_since(&self, local_id: MemberId, ids: &[MemberId], since: Time) -> usize {
        ids.iter().filter(|id| **id == local_id || self.is_connected_since(**id, since)).count()
    }

    /// Returns the member of `ids` that has been connected longest.
    pub fn longest_active(&self, ids: &[MemberId]) -> Option<MemberId> {
        let active = ids.iter().filter_map(|id| Some((self.active_since.get(id)?, id)));
        active.min().map(|(_, id)| *id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_uninterrupted_connections_count() {
        let mut connected = Connected::default();
        connected.active(MemberId(2), Time(100));
        connected.active(MemberId(3), Time(50));
        connected.active(MemberId(2), Time(900));
        assert_eq!(
            connected.connected_since(
                MemberId(1),
                &[MemberId(1), MemberId(2), MemberId(3), MemberId(4)],
                Time(101)
            ),
            3
        );
        assert_eq!(
            connected.connected_since(
                MemberId(1),
                &[MemberId(1), MemberId(2), MemberId(3), MemberId(4)],
                Time(100)
            ),
            2,
            "since before, not since then"
        );
        assert_eq!(
            connected.longest_active(&[MemberId(1), MemberId(2), MemberId(3), MemberId(4)]),
            Some(MemberId(3))
        );
        connected.inactive(MemberId(3));
        assert_eq!(
            (connected.longest_active(&[MemberId(1), MemberId(2), MemberId(3)]), connected.active_count()),
            (Some(MemberId(2)), 1)
        );
        connected.active(MemberId(3), Time(1000));
        assert!(!connected.is_connected_since(MemberId(3), Time(1000)), "it begins anew");
        assert_eq!(connected.longest_active(&[MemberId(1), MemberId(4)]), None);
    }
}
