//! The table of a connection's open streams, which charges them to the memory budget.

use super::{
    flow::{Inbound, Outbound},
    queue::{Queue, Size},
    stream_index::StreamIndex,
};
use call::{Budget, CHARGE_STEP_BYTES, Charge, Purpose};
use slab::Slab;
use std::time::Instant;

/// The slot of an open stream; valid until the stream ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Key(usize);

#[derive(Debug)]
pub(super) struct Stream<T> {
    pub(super) id: u32,
    /// The memory that the stream takes here and in the application.
    pub(super) bytes: u32,
    /// The application's state. `None` once the application has finished the stream, though payload may still be
    /// queued.
    pub(super) state: Option<T>,
    /// The peer has sent END_STREAM.
    pub(super) remote_closed: bool,
    /// The response headers were sent.
    pub(super) is_answered: bool,
    pub(super) inbound: Inbound,
    pub(super) outbound: Outbound,
    /// The stream is in the backlog's ready queue. Any other stream with queued payload is in the blocked set.
    pub(super) waiting: bool,
    /// State that few streams need, allocated on demand.
    pub(super) extras: Option<Box<Extras>>,
}

#[derive(Debug, Default)]
pub(super) struct Extras {
    /// Body bytes still expected, if the request had a `content-length`.
    pub(super) content_length: Option<u64>,
    /// Payload that could not be sent yet.
    pub(super) queue: Queue,
    /// The first check since the last sent frame that found the stream's window closed.
    pub(super) unread_since: Option<Instant>,
    /// Header block to end the stream with once the queue is empty.
    pub(super) trailers: Option<Vec<u8>>,
}

impl<T> Stream<T> {
    pub(super) fn extras(&mut self) -> &mut Extras {
        self.extras.get_or_insert_default()
    }

    /// Bytes of queued payload.
    pub(super) fn queued(&self) -> usize {
        self.queue_size().total
    }

    pub(super) fn queue_size(&self) -> Size {
        self.extras.as_ref().map_or(Size::default(), |extras| extras.queue.size())
    }
}

#[derive(Debug)]
pub(super) struct Streams<T> {
    slots: Slab<Stream<T>>,
    index: StreamIndex,
    /// The last lookup. Consecutive frames often belong to one stream.
    recent: Lookup,
    /// The sum of the streams' `bytes`.
    bytes: usize,
    charge: Charge,
}

#[derive(Debug)]
struct Lookup {
    id: u32,
    slot: usize,
}

impl Lookup {
    /// No stream has the ID 0.
    const NONE: Lookup = Lookup { id: 0, slot: 0 };
}

impl<T> Streams<T> {
    pub(super) fn new(budget: &Budget) -> Streams<T> {
        let charge = budget.charge_for(Purpose::Streams, 0);
        Streams { slots: Slab::new(), index: StreamIndex::default(), recent: Lookup::NONE, bytes: 0, charge }
    }

    /// The memory of all streams. A table that has grown counts too, because it does not shrink while a stream is open.
    #[inline]
    pub(super) fn bytes(&self) -> usize {
        self.bytes + self.slots.capacity().saturating_sub(SLOTS_KEPT) * size_of::<Stream<T>>()
    }

    #[inline]
    fn update_charge(&mut self) {
        let bytes = self.bytes();
        self.charge.set(bytes - bytes % CHARGE_STEP_BYTES);
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn find(&mut self, id: u32) -> Option<Key> {
        if self.recent.id != id {
            self.recent = Lookup { id, slot: self.index.get(id)? };
        }
        Some(Key(self.recent.slot))
    }

    pub(super) fn get(&self, key: Key) -> &Stream<T> {
        &self.slots[key.0]
    }

    pub(super) fn get_mut(&mut self, key: Key) -> &mut Stream<T> {
        &mut self.slots[key.0]
    }

    pub(super) fn insert(&mut self, stream: Stream<T>) -> Key {
        let id = stream.id;
        self.bytes += stream.bytes as usize;
        let slot = self.slots.insert(stream);
        self.update_charge();

        self.index.push(id, slot);
        self.recent = Lookup { id, slot };
        Key(slot)
    }

    pub(super) fn remove(&mut self, key: Key) -> Stream<T> {
        let stream = self.slots.remove(key.0);
        self.index.remove(stream.id);
        self.recent = Lookup::NONE;

        if self.slots.is_empty() && self.slots.capacity() > SLOTS_KEPT {
            self.slots = Slab::new();
            self.index = StreamIndex::default();
        }

        self.bytes -= stream.bytes as usize;
        self.update_charge();
        stream
    }

    pub(super) fn drain(&mut self) -> impl Iterator<Item = Stream<T>> + use<T> {
        self.index = StreamIndex::default();
        self.recent = Lookup::NONE;
        self.bytes = 0;
        self.charge.set(0);
        std::mem::take(&mut self.slots).into_iter().map(|(_, stream)| stream)
    }
}

/// When its last stream ends, a table with capacity for more streams than this frees its memory.
const SLOTS_KEPT: usize = 64;
