//! Frees the memory of clients that have stopped: in the middle of a request, or with unread output.
//!
//! A stream whose own window is closed is reset alone, so that the other calls on its connection go on.

use super::ConnectionWorker;
use crate::Limits;
use call::CHARGE_STEP_BYTES;
use link::remote_text;
use std::time::{Duration, Instant};

/// Output that has moved within this time is evicted only if the excess keeps growing.
const MOVING: Duration = Duration::from_secs(1);

/// The time for which a client may seem not to read. It is long unless others would wait, because a slow reader's socket
/// takes data in steps of about 100 kB, and looks stopped between them.
fn patience(own_bytes: usize, Limits { stall_timeout, budget, .. }: &Limits) -> Duration {
    if own_bytes >= CHARGE_STEP_BYTES && budget.overhang_excess() > 0 {
        *stall_timeout / 60
    } else if budget.is_short() {
        *stall_timeout
    } else {
        Duration::MAX
    }
}

impl ConnectionWorker {
    /// Evicts what the client has stopped reading, if memory is short. Returns true if that has closed the connection.
    /// Call it at each sweep.
    pub(super) fn evict_if_stalled(&mut self, slot: usize, now: Instant) -> bool {
        // The kernel calls a socket writable only when a third of its buffer is free, for which a slow reader needs minutes.
        // A write shows its progress sooner.
        if std::mem::take(&mut self.connections[slot].flags.blocked) {
            self.write(slot);
        }

        let connection = &mut self.connections[slot];
        let unsent = connection.unsent();
        let patience = patience(unsent.all.own, &self.service.limits);
        let closes = connection.stall.is_stalled(unsent.sendable() > 0, patience, now);
        if closes {
            let peer = remote_text(connection.peer());
            log::warn!(peer:%, bytes = unsent.all.total; "memory for clients is short; closed one that does not read");
            self.evict(slot);
        } else if unsent.blocked.total > 0 {
            self.evict_streams(slot, patience, now);
        }
        closes
    }

    /// Evicts the output that has been unread longest, while there is a [`call::Budget::excess`].
    pub(super) fn evict_excess(&mut self, now: Instant) {
        if self.service.limits.budget.excess() == 0 {
            return;
        }

        let mut holders = Vec::new();
        let mut largest = 0;
        for (slot, connection) in &mut self.connections {
            if let Some(since) = connection.unread_since() {
                largest = largest.max(connection.unsent().all.own);
                holders.push((since, slot));
            }
        }
        holders.sort_unstable();
        // A single response may be as large as the whole budget. A client that holds more asks faster than it reads.
        let tolerated = largest.min(self.service.limits.budget.response_bytes_max() / 2);

        for (since, slot) in holders {
            let age = now.saturating_duration_since(since);

            // Other threads need a moment to free their part, or to evict their own stopped clients.
            let budget = &self.service.limits.budget;
            let margin = if age >= MOVING { 0 } else { budget.response_bytes_max() / 8 };
            if budget.excess() <= tolerated + margin {
                break;
            }

            // The age may belong to single streams rather than to the connection. Then only those are reset.
            if self.evict_streams(slot, age, now) {
                continue;
            }

            let unsent = self.connections[slot].unsent();
            if unsent.blocked.total > unsent.sendable() {
                self.evict_streams(slot, Duration::ZERO, now);
            } else {
                let peer = remote_text(self.connections[slot].peer());
                log::warn!(peer:%, bytes = unsent.all.total; "memory for clients is exhausted; closed the one that has not read for longest");
                self.evict(slot);
            }
        }
    }

    fn evict(&mut self, slot: usize) {
        self.service.evicted();
        self.close_slot(slot);
    }

    /// Returns true if a stream has been unread for `patience`.
    fn evict_streams(&mut self, slot: usize, patience: Duration, now: Instant) -> bool {
        let bytes = self.with_context(slot, now, |connection, cx| connection.reset_unread(patience, cx));
        if bytes > 0 {
            let peer = remote_text(self.connections[slot].peer());
            log::warn!(peer:%, bytes; "memory for clients is short; reset the streams that one does not read");
            self.service.evicted();
            self.schedule(slot);
        }
        bytes > 0
    }

    /// Keeps room for new requests by failing the incomplete ones that have been silent longest. Otherwise the newest
    /// request would fail, although its client is the most likely to finish.
    pub(super) fn drop_stale_requests(&mut self, now: Instant) {
        let Limits { budget, message_bytes_max, .. } = &self.service.limits;
        let reserve = message_bytes_max.saturating_mul(2).min(budget.limit() / 4);
        if budget.remaining() >= reserve {
            return;
        }

        // A worker that holds less than the reserve is not the cause.
        let mut held: usize =
            self.connections.iter().map(|(_, connection)| connection.incomplete_bytes()).sum();
        if held <= reserve {
            return;
        }

        let mut requests = Vec::new();
        for (slot, connection) in &self.connections {
            requests
                .extend(connection.incomplete_requests().into_iter().map(|(stream, at)| (at, slot, stream)));
        }
        requests.sort_unstable();

        for (_, slot, stream) in requests {
            if held <= reserve || self.service.limits.budget.remaining() >= reserve {
                break;
            }

            held -= self.connections[slot].incomplete_bytes();
            self.with_context(slot, now, |connection, cx| connection.drop_incomplete(stream, cx));
            held += self.connections[slot].incomplete_bytes();
            self.schedule(slot);
        }
    }
}
