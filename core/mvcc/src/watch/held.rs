//! Holds back a stream's deliveries while a reader thread loads a previous value that is *cold*: not in memory. Writes
//! and other streams then do not wait for the disk.
//!
//! Beyond the limits below, the main loop reads the values itself. The size of a cold value is unknown, so that is what
//! bounds the memory.

use super::{Delivery, Event, StreamId, delivery, event::ColdRow};
use crate::{Change, Error, Mvcc};
use backend::Buffer;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Weak},
};

/// Limits on the held events with a cold value, and on the known bytes of all held deliveries.
const COLD_EVENTS_MAX: usize = 32;
const BYTES_MAX: usize = 4 << 20;

#[derive(Debug, Default)]
pub(super) struct Held {
    streams: BTreeMap<StreamId, VecDeque<Delivery>>,
    /// The rows that no reader has been asked for yet. A row is freed with its events, even if its read is still queued.
    pub unread: Vec<Weak<ColdRow>>,
    cold_events: usize,
    bytes: usize,
}

impl Held {
    /// Returns the change's event, with the key's previous value if `prev_kv` is set. `slot` keeps both forms for the
    /// next watcher.
    pub fn event(
        &mut self,
        prev_kv: bool,
        change: &Change,
        slot: &mut (Event, Option<Event>),
        mvcc: &Mvcc,
        buffer: &Buffer,
    ) -> Result<Event, Error> {
        let revision = change.revision.main - 1;
        if !prev_kv || change.created || revision < mvcc.compact_revision() {
            return Ok(slot.0.clone());
        }
        let may_hold = self.cold_events < COLD_EVENTS_MAX;
        let event = slot.1.get_or_insert_with(|| {
            if let Some(row) = mvcc.replaced_row(change.revision) {
                return slot.0.with_prev(Some(row.clone()));
            }
            let Some(at) = mvcc.row(change.key(), revision) else { return slot.0.clone() };
            if let Some(row) = buffer.row_without_waiting(at.into()) {
                return slot.0.with_prev(Some(row));
            }
            let row = Arc::new(ColdRow::new(buffer.committed_view(), at));
            self.unread.extend(may_hold.then(|| Arc::downgrade(&row)));
            slot.0.with_cold_prev(row)
        });
        match event.unloaded_row() {
            Some(_) if may_hold => self.cold_events += 1,
            Some(row) => row.load()?,
            None => {}
        }
        Ok(event.clone())
    }

    /// Returns the deliveries, held or `new`, that can be sent now. Each stream's order is kept.
    pub fn release(&mut self, new: Vec<Delivery>) -> Vec<Delivery> {
        if self.cold_events == 0 {
            return new;
        }
        let mut ready = Vec::new();
        for delivery in new {
            if is_loaded(&delivery) && !self.streams.contains_key(&delivery.stream()) {
                ready.push(delivery);
            } else {
                self.bytes += delivery::bytes(delivery.events());
                self.streams.entry(delivery.stream()).or_default().push_back(delivery);
            }
        }
        if self.bytes > BYTES_MAX {
            self.streams.keys().for_each(|stream| self.load(*stream));
        }
        let never_held = ready.len();
        self.streams.retain(|_, held| {
            let count = held.iter().take_while(|delivery| is_loaded(delivery)).count();
            ready.extend(held.drain(..count));
            !held.is_empty()
        });
        if self.streams.is_empty() {
            *self = Held::default();
        } else if ready.len() > never_held {
            let held = || self.streams.values().flatten().map(Delivery::events);
            self.cold_events = held().flatten().filter(|event| event.has_cold_prev()).count();
            self.bytes = held().map(delivery::bytes).sum();
        }
        ready
    }

    pub fn close(&mut self, stream: StreamId) {
        self.streams.remove(&stream);
    }

    /// Reads the stream's cold values on this thread.
    pub fn load(&self, stream: StreamId) {
        let events = self.streams.get(&stream).into_iter().flatten().flat_map(Delivery::events);
        for row in events.filter_map(Event::unloaded_row) {
            // After an error the delivery stays held. The row's reader thread then loads it or reports the fault.
            let _ = row.load();
        }
    }
}

fn is_loaded(delivery: &Delivery) -> bool {
    delivery.events().iter().all(|event| event.unloaded_row().is_none())
}
