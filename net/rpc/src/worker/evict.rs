//! Closes connections for the memory that their output holds. A client that reads waits for its turn instead, which the API decides.

use super::ConnectionWorker;
use crate::Limits;
use call::Work;
use link::remote_text;
use std::time::{Duration, Instant};

/// Closing a connection with fewer bytes of output does not help against an excess.
const HELD_BYTES_MIN: usize = 64 << 10;

/// The time for which a client may seem not to read. It shrinks with the harm to others, because a slow reader's socket
/// takes data in steps of about 100 kB, and looks stopped between them.
pub(super) fn patience(held_bytes: usize, Limits { stall_timeout, budget, .. }: &Limits) -> Duration {
    if held_bytes > budget.response_bytes_max() {
        *stall_timeout / 60
    } else if budget.room(Work::Watchers) == 0 {
        *stall_timeout / 4
    } else if budget.is_short() {
        *stall_timeout
    } else {
        Duration::MAX
    }
}

impl ConnectionWorker {
    /// Closes the connection, and returns true, if memory is short and its client has stopped reading. Call it at each sweep.
    pub(super) fn evict_if_stalled(&mut self, slot: usize, now: Instant) -> bool {
        // The kernel calls a socket writable only when a third of its buffer is free, for which a slow reader needs minutes.
        // A write shows its progress sooner.
        if std::mem::take(&mut self.connections[slot].flags.blocked) {
            self.write(slot, 1);
        }
        let connection = &mut self.connections[slot];
        let bytes = connection.unsent_bytes();
        let evicts = connection.stall.is_stalled(bytes > 0, patience(bytes, &self.service.limits), now);
        if evicts {
            log::warn!(peer:% = remote_text(connection.peer()), bytes; "memory for clients is short; closed one that does not read");
            self.evict(slot);
        }
        evicts
    }

    /// Closes the connections with the most unread output, while there is a [`call::Budget::excess`].
    pub(super) fn evict_excess(&mut self) {
        if self.service.limits.budget.excess() == 0 {
            return;
        }
        let blocked = self.connections.iter().filter(|(_, connection)| connection.waits_for_client());
        let holders = blocked.map(|(slot, connection)| (connection.unsent_bytes(), slot));
        let mut holders: Vec<(usize, usize)> =
            holders.filter(|(bytes, _)| *bytes >= HELD_BYTES_MIN).collect();
        holders.sort_unstable();
        // A single message may be larger than the whole budget, such as the events of a large deletion.
        let largest = holders.last().map_or(0, |(bytes, _)| *bytes);
        while self.service.limits.budget.excess() > largest
            && let Some((bytes, slot)) = holders.pop()
        {
            let peer = remote_text(self.connections[slot].peer());
            log::warn!(peer:%, bytes; "memory for clients is exhausted; closed the one with the most unread responses");
            self.evict(slot);
        }
    }

    fn evict(&mut self, slot: usize) {
        self.service.evicted();
        self.close_slot(slot);
    }
}
