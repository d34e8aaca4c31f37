//! Encodes events once for all streams that send them, whether they get them live or from history.
//!
//! The table only finds encodings. The streams own them, so each is freed when its last stream has sent it.

use call::{Budget, SharedBytes};
use mvcc::watch::{Event, EventId, SHARED_BYTES_MIN};
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

/// The table is purged when it has doubled, and has grown by this many entries.
const PURGE_STEP: usize = 64;

#[derive(Debug)]
struct Encoding {
    /// The events after the first. Different watchers may select different ones.
    rest: Vec<EventId>,
    bytes: Weak<SharedBytes>,
}

#[derive(Debug, Default)]
pub struct Encodings {
    /// Keyed by the first event and the number of events.
    table: BTreeMap<(EventId, usize), Encoding>,
    len_after_purge: usize,
}

impl Encodings {
    /// Returns the encoding of `events` in pieces. A large event is a piece of its own, so that watchers share it even
    /// if they differ in the events around it.
    pub fn pieces(&mut self, events: &[Event], budget: &Budget) -> impl Iterator<Item = Arc<SharedBytes>> {
        let is_small = |event: &Event| event.encoded_len() < SHARED_BYTES_MIN;
        events.chunk_by(move |a, b| is_small(a) && is_small(b)).map(|run| self.piece(run, budget))
    }

    fn piece(&mut self, events: &[Event], budget: &Budget) -> Arc<SharedBytes> {
        let key = (events[0].id(), events.len());
        let rest = events[1..].iter().map(Event::id);
        if let Some(known) = self.table.get(&key)
            && rest.clone().eq(known.rest.iter().copied())
            && let Some(bytes) = known.bytes.upgrade()
        {
            return bytes;
        }

        // A row is a slice of a page or of a larger block. A copy keeps only itself alive, so its charge is exact.
        let mut bytes = Vec::with_capacity(events.iter().map(Event::encoded_len).sum());
        for event in events {
            event.encode(&mut bytes);
        }
        let bytes = SharedBytes::new(bytes, budget);

        if self.table.len() >= 2 * self.len_after_purge + PURGE_STEP {
            self.purge();
        }
        self.table.insert(key, Encoding { rest: rest.collect(), bytes: Arc::downgrade(&bytes) });
        bytes
    }

    /// Forgets the encodings that have been freed.
    fn purge(&mut self) {
        self.table.retain(|_, encoding| encoding.bytes.strong_count() > 0);
        self.len_after_purge = self.table.len();
    }
}
