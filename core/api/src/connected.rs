//! Records the time, on the member's clock, at which each peer connected. The owner of the peer transport reports every
//! connect and disconnect.

use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct Connected {
    active_since_ms: BTreeMap<u64, u64>,
}

impl Connected {
    /// Marks a peer as connected. A peer that is already connected keeps its earlier time.
    pub fn active(&mut self, id: u64, now_ms: u64) {
        self.active_since_ms.entry(id).or_insert(now_ms);
    }

    /// Marks a peer as disconnected or removed.
    pub fn inactive(&mut self, id: u64) {
        self.active_since_ms.remove(&id);
    }

    pub fn is_active(&self, id: u64) -> bool {
        self.active_since_ms.contains_key(&id)
    }

    pub fn active_count(&self) -> usize {
        self.active_since_ms.len()
    }

    /// True if the peer has been connected without interruption since before `since_ms`.
    pub fn is_connected_since(&self, id: u64, since_ms: u64) -> bool {
        self.active_since_ms.get(&id).is_some_and(|at| *at < since_ms)
    }

    /// Counts the members of `ids` that have been connected since before `since_ms`. The local member always counts.
    pub fn connected_since(&self, local_id: u64, ids: &[u64], since_ms: u64) -> usize {
        ids.iter().filter(|id| **id == local_id || self.is_connected_since(**id, since_ms)).count()
    }

    /// Returns the member of `ids` that has been connected longest.
    pub fn longest_active(&self, ids: &[u64]) -> Option<u64> {
        let active = ids.iter().filter_map(|id| Some((self.active_since_ms.get(id)?, id)));
        active.min().map(|(_, id)| *id)
    }
}

pub(crate) fn quorum(members: usize) -> usize {
    members / 2 + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_uninterrupted_connections_count() {
        let mut connected = Connected::default();
        connected.active(2, 100);
        connected.active(3, 50);
        connected.active(2, 900);
        assert_eq!(connected.connected_since(1, &[1, 2, 3, 4], 101), 3);
        assert_eq!(connected.connected_since(1, &[1, 2, 3, 4], 100), 2, "since before, not since then");
        assert_eq!(connected.longest_active(&[1, 2, 3, 4]), Some(3));
        connected.inactive(3);
        assert_eq!((connected.longest_active(&[1, 2, 3]), connected.active_count()), (Some(2), 1));
        connected.active(3, 1000);
        assert!(!connected.is_connected_since(3, 1000), "it begins anew");
        assert_eq!(connected.longest_active(&[1, 4]), None);
    }
}
