//! Encodes events once for all streams that send them, whether they get them live or from history.
//!
//! The table holds only weak references. The streams own the encodings, so each is freed when its last stream has sent it.

use call::{Budget, SharedBytes};
use mvcc::watch::{Event, EventId, SHARED_BYTES_MIN};
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

/// The table of shared event encodings is purged of dead entries when its length reaches twice its length after the last
/// purge, plus this constant.
const PURGE_STEP: usize = 64;

#[derive(Debug)]
struct Encoding {
    /// The IDs of the encoded events after the first. A lookup must compare them, because two watchers may select
    /// different events that begin with the same one.
    rest: Vec<EventId>,
    bytes: Weak<SharedBytes>,
}

#[derive(Debug, Default)]
pub struct Encodings {
    /// The known encodings, keyed by the ID of their first event and their number of events.
    table: BTreeMap<(EventId, usize), Encoding>,
    len_after_purge: usize,
}

impl Encodings {
    /// Returns the protobuf encoding of `events` as buffers that are shared between watch streams. Each large event gets its
    /// own buffer, so that watchers can share it even if the events around it differ.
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

        // Copy the events. Their data is a slice of a database page or of a larger buffer, which sharing would keep
        // alive. A copy keeps only itself alive, so the memory budget counts it exactly.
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
