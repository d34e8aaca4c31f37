//! The hub's state of one watch stream, and the order in which lagging watchers are served.
//!
//! A stream may have hundreds of thousands of watchers, so no operation here visits them all. Invariant: [`Behind`] has
//! one item for each stream that is not blocked and has lagging watchers, and that item names the one furthest behind.

use super::{Event, StreamId, delivery};
use std::collections::{BTreeMap, BTreeSet};

/// Limit on the bytes of events queued for one stream between two calls of [`super::Hub::take`]. Beyond it, the
/// stream's watchers fall behind and later read from history. The limit is needed because thousands of watchers on a
/// stream could each match every change of a turn.
pub const QUEUED_BYTES_MAX: usize = 1 << 20;

/// A revision and a watcher key.
type Position = (i64, usize);

#[derive(Debug, Default)]
pub(super) struct Stream {
    id: StreamId,
    /// Maps each watch ID to its watcher key, in ID order.
    pub watchers: BTreeMap<i64, usize>,
    /// The number of watchers that get changes as they are applied.
    pub synced_count: usize,
    /// The requested start revisions that lay in the future when their watchers were created.
    pub future_starts: BTreeSet<Position>,
    /// The watchers that wait for history, by their next revision.
    behind: BTreeSet<Position>,
    next_id: i64,
    is_blocked: bool,
    /// The hub's epoch in which events were last queued for this stream, and the bytes queued in that epoch.
    queued: (u64, usize),
}

impl Stream {
    pub fn new(id: StreamId) -> Stream {
        Stream { id, ..Stream::default() }
    }

    pub fn is_blocked(&self) -> bool {
        self.is_blocked
    }

    /// Returns the next watch ID that is not in use.
    pub fn assign_id(&mut self) -> i64 {
        while self.watchers.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// True if the stream has watchers, and all of them are synced and start at or before `revision`.
    pub fn has_reached(&self, revision: i64) -> bool {
        !self.watchers.is_empty()
            && self.synced_count == self.watchers.len()
            && self.future_starts.last().is_none_or(|(start, _)| *start <= revision)
    }

    /// Whether [`QUEUED_BYTES_MAX`] bytes have been queued for the stream in this epoch.
    pub fn is_full(&self, epoch: u64) -> bool {
        self.queued.0 == epoch && self.queued.1 >= QUEUED_BYTES_MAX
    }

    /// Adds the size of a delivery of `events` to the stream's queued bytes, and returns that size.
    #[inline]
    pub fn queue(&mut self, epoch: u64, events: &[Event]) -> usize {
        if self.queued.0 != epoch {
            self.queued = (epoch, 0);
        }
        let bytes = delivery::bytes(events);
        self.queued.1 += bytes;
        bytes
    }

    fn first_due(&self) -> Option<(Position, StreamId)> {
        self.behind.first().filter(|_| !self.is_blocked).map(|first| (*first, self.id))
    }
}

/// The watchers that wait for history.
#[derive(Debug, Default)]
pub(super) struct Behind {
    due: BTreeSet<(Position, StreamId)>,
    /// The number of waiting watchers, including those of blocked streams.
    count: usize,
}

impl Behind {
    pub fn count(&self) -> usize {
        self.count
    }

    /// Returns the next revision and the key of the watcher that is furthest behind on a stream that is not blocked.
    pub fn first(&self) -> Option<Position> {
        self.due.first().map(|(position, _)| *position)
    }

    pub fn add(&mut self, stream: &mut Stream, next: i64, key: usize) {
        self.change(stream, |stream| _ = stream.behind.insert((next, key)));
    }

    pub fn remove(&mut self, stream: &mut Stream, next: i64, key: usize) {
        self.change(stream, |stream| _ = stream.behind.remove(&(next, key)));
    }

    pub fn remove_all(&mut self, stream: &mut Stream) {
        self.change(stream, |stream| stream.behind.clear());
    }

    pub fn set_blocked(&mut self, stream: &mut Stream, is_blocked: bool) {
        self.change(stream, |stream| stream.is_blocked = is_blocked);
    }

    fn change(&mut self, stream: &mut Stream, change: impl FnOnce(&mut Stream)) {
        let (old_first, old_count) = (stream.first_due(), stream.behind.len());
        change(stream);
        self.count = self.count - old_count + stream.behind.len();
        let first = stream.first_due();
        if first != old_first {
            if let Some(old_first) = old_first {
                self.due.remove(&old_first);
            }
            self.due.extend(first);
        }
    }
}
