//! Turns changes, from an applied entry or from history, into the events of each watcher.
//!
//! This runs on the main loop, so it builds events only if they are few and their rows are in memory. Other events
//! become [`StoredEvents`], which a reader thread loads later.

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

/// Maximum number of events that the main loop builds in memory for one watcher at a time; a reader thread loads longer
/// lists. The limit exceeds the number of changes that lagging watchers usually read from history at once.
pub const LOADED_EVENTS_MAX: usize = 2048;

/// Maximum total bytes of several events that the main loop builds in memory for one watcher. They are sent as a single
/// watch response, so this must be below the size limit for responses, [`super::RESPONSE_BYTES_MAX`].
const LOADED_BYTES_MAX: usize = 512 << 10;

/// Maximum bytes of `prev_kv` values that the main loop loads for one list of changes, for all watchers together. A
/// reader thread loads the rest.
const PREVIOUS_BYTES_MAX: usize = 512 << 10;

#[derive(Clone)]
enum Previous {
    Absent,
    Loaded(Bytes),
    Stored,
}

pub(super) struct Changes<'a> {
    pub all: &'a [Change],
    /// True if `all` has only the changes of some keys, so that other rows may lie between any two of them.
    pub is_sparse: bool,
    mvcc: &'a Mvcc,
    buffer: &'a mut Buffer,
    /// The database snapshot from which a reader thread later loads the events that are not built in memory
    /// ([`StoredEvents`]). It is taken when first needed.
    pub view: Option<Arc<View>>,
    /// For each change, the row that holds its `prev_kv`. It is computed only once a watcher with `prev_kv` has events that
    /// a reader thread must load.
    pub previous_rows: Option<Arc<Vec<PreviousRow>>>,
    /// The `prev_kv` values looked up so far, by the index of their change in `all`.
    previous: FxHashMap<usize, Previous>,
    previous_bytes: usize,
}

impl<'a> Changes<'a> {
    pub fn new(all: &'a [Change], mvcc: &'a Mvcc, buffer: &'a mut Buffer) -> Changes<'a> {
        Changes {
            all,
            is_sparse: false,
            mvcc,
            buffer,
            view: None,
            previous_rows: None,
            previous: FxHashMap::default(),
            previous_bytes: 0,
        }
    }

    /// Returns a watcher's events for the changes at `indexes`, or `None` if its filters leave none. `indexes` must
    /// ascend, and must not skip a change in the watcher's key range.
    ///
    /// If the events of several revisions are too large for one response, returns only those of the first revisions, and
    /// the revision at which the others begin.
    #[inline]
    pub fn events(
        &mut self,
        selection: &Selection,
        indexes: impl ExactSizeIterator<Item = usize> + Clone,
    ) -> (Option<Events>, Option<i64>) {
        match self.load(selection, indexes.clone()) {
            Some((events, rest)) => ((!events.is_empty()).then_some(Events::Loaded(events)), rest),
            None => (self.stored(selection, indexes), None),
        }
    }

    /// Builds the events in memory. Returns `None` if they are too many, if those of the first revision are too large, or
    /// if one needs a `prev_kv` from the disk, so that a reader thread must load them.
    #[inline]
    fn load(
        &mut self,
        selection: &Selection,
        indexes: impl ExactSizeIterator<Item = usize>,
    ) -> Option<(Vec<Event>, Option<i64>)> {
        if indexes.len() > LOADED_EVENTS_MAX {
            return None;
        }

        let mut events = Vec::with_capacity(indexes.len());
        let mut bytes = 0;
        // The current revision, and the number of events before it.
        let (mut revision, mut earlier) = (0, 0);
        for index in indexes {
            let change = &self.all[index];
            if !selection.filters.allow(change) {
                continue;
            }
            if change.revision.main != revision {
                (revision, earlier) = (change.revision.main, events.len());
            }

            let previous = if selection.prev_kv { self.previous(index) } else { Previous::Absent };
            let event = match previous {
                Previous::Absent => Event::new(change, None),
                Previous::Loaded(row) => Event::new(change, Some(row)),
                Previous::Stored => return None,
            };
            bytes += event.encoded_len();
            if bytes > LOADED_BYTES_MAX && !events.is_empty() {
                events.truncate(earlier);
                return (earlier > 0).then_some((events, Some(revision)));
            }
            events.push(event);
        }
        Some((events, None))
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

    /// Like [`Changes::events`], but builds no event in memory: a reader thread later loads them all from the database.
    #[cold]
    pub fn stored(&mut self, selection: &Selection, indexes: impl Iterator<Item = usize>) -> Option<Events> {
        let view = self.view.get_or_insert_with(|| Arc::new(self.buffer.view())).clone();
        let find_all =
            || Arc::new(self.all.iter().map(|change| PreviousRow::find(change, self.mvcc)).collect());
        let previous = selection.prev_kv.then(|| self.previous_rows.get_or_insert_with(find_all).clone());

        let events = StoredEvents::new(view, selection.clone(), previous, self.all, self.is_sparse, indexes)?;
        Some(Events::Stored(Box::new(events)))
    }
}
