//! Turns consecutive changes, of an entry or from history, into the events of each watcher.
//!
//! This runs on the main loop, so it loads only small deliveries whose rows are in memory. The rest becomes
//! [`StoredEvents`].

use super::{
    Event, Events, StoredEvents,
    selection::Selection,
    stored::{PreviousRow, has_previous},
};
use crate::{Change, Mvcc};
use backend::{Buffer, View};
use bytes::Bytes;
use rustc_hash::FxHashMap;
use std::sync::Arc;

/// Limit on the loaded events of one delivery. It is above the usual size of a pass over history.
pub const LOADED_EVENTS_MAX: usize = 2048;

/// Limit on the bytes of a loaded delivery with several events. Only stored events are cut into several responses, so this
/// must be below [`super::RESPONSE_BYTES_MAX`].
const LOADED_BYTES_MAX: usize = 512 << 10;

/// Limit on the bytes of previous values that are looked up for all watchers together.
const PREVIOUS_BYTES_MAX: usize = 512 << 10;

#[derive(Clone)]
enum Previous {
    Absent,
    Loaded(Bytes),
    Stored,
}

pub(super) struct Changes<'a> {
    pub all: &'a [Change],
    mvcc: &'a Mvcc,
    buffer: &'a mut Buffer,
    /// The view for stored events. It is taken when the first of them needs it.
    pub view: Option<Arc<View>>,
    /// The places of all previous values, also found on demand.
    pub previous_rows: Option<Arc<Vec<PreviousRow>>>,
    /// The results of the lookups so far, by the index of their change.
    previous: FxHashMap<usize, Previous>,
    previous_bytes: usize,
}

impl<'a> Changes<'a> {
    pub fn new(all: &'a [Change], mvcc: &'a Mvcc, buffer: &'a mut Buffer) -> Changes<'a> {
        Changes {
            all,
            mvcc,
            buffer,
            view: None,
            previous_rows: None,
            previous: FxHashMap::default(),
            previous_bytes: 0,
        }
    }

    /// Returns the events for the changes at `indexes`, or `None` if the filters leave none. The indexes ascend, and
    /// skip no change in the watcher's range.
    #[inline]
    pub fn events(
        &mut self,
        selection: &Selection,
        indexes: impl ExactSizeIterator<Item = usize> + Clone,
    ) -> Option<Events> {
        if let Some(events) = self.load(selection, indexes.clone()) {
            return (!events.is_empty()).then_some(Events::Loaded(events));
        }
        self.stored(selection, indexes)
    }

    /// Returns `None` if the events must be left to a reader thread.
    #[inline]
    fn load(
        &mut self,
        selection: &Selection,
        indexes: impl ExactSizeIterator<Item = usize>,
    ) -> Option<Vec<Event>> {
        if indexes.len() > LOADED_EVENTS_MAX {
            return None;
        }

        let mut events = Vec::with_capacity(indexes.len());
        let mut bytes = 0;
        for index in indexes {
            let change = &self.all[index];
            if !selection.filters.allow(change) {
                continue;
            }

            let previous = if selection.prev_kv { self.previous(index) } else { Previous::Absent };
            let event = match previous {
                Previous::Absent => Event::new(change, None),
                Previous::Loaded(row) => Event::new(change, Some(row)),
                Previous::Stored => return None,
            };
            bytes += event.encoded_len();
            if bytes > LOADED_BYTES_MAX && !events.is_empty() {
                return None;
            }
            events.push(event);
        }
        Some(events)
    }

    fn previous(&mut self, index: usize) -> Previous {
        let change = &self.all[index];
        if !has_previous(change, self.mvcc) {
            return Previous::Absent;
        }
        if let Some(known) = self.previous.get(&index) {
            return known.clone();
        }
        if self.previous_bytes >= PREVIOUS_BYTES_MAX || self.previous.len() >= LOADED_EVENTS_MAX {
            return Previous::Stored;
        }

        let previous = self.look_up(change);
        if let Previous::Loaded(row) = &previous {
            self.previous_bytes += row.len();
        }
        self.previous.insert(index, previous.clone());
        previous
    }

    fn look_up(&self, change: &Change) -> Previous {
        if let Some(row) = self.mvcc.replaced_row(change.revision) {
            return Previous::Loaded(row.clone());
        }
        match self.mvcc.row(change.key(), change.revision.main - 1) {
            Some(at) => self.buffer.row_without_waiting(at.into()).map_or(Previous::Stored, Previous::Loaded),
            None => Previous::Absent,
        }
    }

    /// Like [`Changes::events`], but leaves all loading to a reader thread.
    #[cold]
    pub fn stored(&mut self, selection: &Selection, indexes: impl Iterator<Item = usize>) -> Option<Events> {
        let view = self.view.get_or_insert_with(|| Arc::new(self.buffer.view())).clone();
        let find_all =
            || Arc::new(self.all.iter().map(|change| PreviousRow::find(change, self.mvcc)).collect());
        let previous = selection.prev_kv.then(|| self.previous_rows.get_or_insert_with(find_all).clone());

        let events = StoredEvents::new(view, selection.clone(), previous, self.all, indexes)?;
        Some(Events::Stored(Box::new(events)))
    }
}
