//! Events that a reader thread loads from the database, as fast as their client reads.
//!
//! A message begins with its length, so the rows are walked twice: to measure a message, and to send it. Both walks
//! must see the same rows. A view guarantees that, and so does any later view until a compaction reaches them.

use super::{Event, selection::Selection};
use crate::{Change, Error, Length, Mvcc, Revision, history, json_len, store::scan::missing};
use backend::{RowCursor, View};
use bytes::Bytes;
use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering::Relaxed},
};

/// Limit on the bytes of a response with several revisions. Many clients accept 4 MB, which a single revision rarely exceeds.
pub const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// The fields before a response's events take fewer bytes than this.
const HEAD_BYTES_MAX: usize = 128;

/// The bytes of rows that one job may read, a millisecond or two of work.
const READ_BYTES_MAX: usize = 2 << 20;

/// A shorter row counts as this many bytes of work.
const ROW_BYTES_MIN: usize = 512;

/// Limit on the changes of a [`StoredEvents::is_short`] delivery, as in a small transaction.
const SHORT_CHANGES_MAX: usize = 16;

/// A walk seeks past this many unwanted rows or more. Fewer are cheaper to read.
const GAP_ROWS_MIN: usize = 32;

/// The place of a change's previous value. All watchers of the change share it.
#[derive(Debug)]
pub(super) struct PreviousRow {
    at: Option<Revision>,
    /// The row's [`Length`], each part 0 until it is known. Only the first watcher reads the row to measure it.
    protobuf_len: AtomicU32,
    json_len: AtomicU32,
}

impl PreviousRow {
    pub fn find(change: &Change, mvcc: &Mvcc) -> PreviousRow {
        let at =
            if has_previous(change, mvcc) { mvcc.row(change.key(), change.revision.main - 1) } else { None };
        PreviousRow { at, protobuf_len: AtomicU32::new(0), json_len: AtomicU32::new(0) }
    }

    fn known_length(&self) -> Option<Length> {
        let protobuf = self.protobuf_len.load(Relaxed) as usize;
        let json = self.json_len.load(Relaxed) as usize;
        (protobuf > 0 && json > 0).then_some(Length { protobuf, json })
    }

    fn measure(&self, row: &[u8]) -> Length {
        let length = Length { protobuf: row.len(), json: json_len::row(row) };
        self.protobuf_len.store(length.protobuf.try_into().unwrap_or(0), Relaxed);
        self.json_len.store(length.json.try_into().unwrap_or(0), Relaxed);
        length
    }
}

/// False if the change has created its key, or if the revision before it is compacted.
pub(super) fn has_previous(change: &Change, mvcc: &Mvcc) -> bool {
    !change.created && change.revision.main > mvcc.compact_revision()
}

/// The bytes that a job may still read and return. Its last event may exceed them.
#[derive(Debug)]
pub struct Allowance {
    read_bytes: usize,
    event_bytes: usize,
}

impl Allowance {
    pub fn new(event_bytes: usize) -> Allowance {
        Allowance { read_bytes: READ_BYTES_MAX, event_bytes }
    }

    fn is_spent(&self) -> bool {
        self.read_bytes == 0 || self.event_bytes == 0
    }

    fn count_row(&mut self, row: &[u8]) {
        self.read_bytes = self.read_bytes.saturating_sub(row.len().max(ROW_BYTES_MIN));
    }
}

/// A part of a response.
#[derive(Debug)]
pub enum Part {
    /// A message begins, whose events have this length. If it is a fragment, another message follows.
    Begin {
        length: Length,
        is_fragment: bool,
        /// The revision for the message's header, if later revisions of the delivery may follow.
        cut_after: Option<i64>,
    },
    Events(Vec<Event>),
}

/// A place among consecutive changes.
#[derive(Clone, Copy, Debug)]
struct Cursor {
    /// The next row is the first one at or after this revision.
    at: Revision,
    index: usize,
}

/// Changes outside the watcher's range. Without skipping them, each of many narrow watchers would walk a whole large revision.
#[derive(Debug)]
struct Gap {
    first_index: usize,
    end: Cursor,
}

/// The first events of a message.
#[derive(Clone, Copy, Debug, Default)]
struct Extent {
    length: Length,
    /// The revision of the last of them.
    revision: i64,
}

impl Extent {
    fn is_empty(self) -> bool {
        self.length.protobuf == 0
    }
}

/// A message that is being measured.
#[derive(Clone, Copy, Debug)]
struct Draft {
    next: Cursor,
    all: Extent,
    /// The events before the newest revision.
    earlier: Extent,
    /// Clients join fragments into one response, so the last fragment of a revision must end with it.
    follows_fragment: bool,
}

impl Draft {
    fn new(next: Cursor, follows_fragment: bool) -> Draft {
        Draft { next, all: Extent::default(), earlier: Extent::default(), follows_fragment }
    }
}

/// The place at which a message ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    WithinRevision,
    BetweenRevisions,
    OfDelivery,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Measuring(Draft),
    Sending { remaining: usize, end: End },
    Finished,
}

/// One watcher's events among consecutive changes. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct StoredEvents {
    view: Arc<View>,
    selection: Selection,
    /// One item for each change, if the watcher wants previous values.
    previous: Option<Arc<Vec<PreviousRow>>>,
    unsent: Cursor,
    last: Cursor,
    gaps: Arc<[Gap]>,
    /// The number of revisions after the first in which the watcher has events.
    further_revisions: usize,
    /// A message with several events has fewer bytes of them than this.
    fragment_bytes: usize,
    phase: Phase,
}

impl StoredEvents {
    /// `indexes` ascend, and name the `changes` in the watcher's range. Returns `None` if there are none.
    pub(super) fn new(
        view: Arc<View>,
        selection: Selection,
        previous: Option<Arc<Vec<PreviousRow>>>,
        changes: &[Change],
        mut indexes: impl Iterator<Item = usize>,
    ) -> Option<StoredEvents> {
        let cursor = |index: usize| Cursor { at: changes[index].revision, index };
        let first = cursor(indexes.next()?);

        let mut gaps = Vec::new();
        let mut further_revisions = 0;
        let mut last = first.index;
        for index in indexes {
            if index - last > GAP_ROWS_MIN {
                gaps.push(Gap { first_index: last + 1, end: cursor(index) });
            }
            further_revisions += usize::from(changes[index].revision.main != changes[last].revision.main);
            last = index;
        }

        Some(StoredEvents {
            view,
            selection,
            previous,
            unsent: first,
            last: cursor(last),
            gaps: gaps.into(),
            further_revisions,
            fragment_bytes: usize::MAX,
            phase: Phase::Measuring(Draft::new(first, false)),
        })
    }

    pub fn set_fragment_bytes(&mut self, bytes: usize) {
        self.fragment_bytes = bytes;
    }

    /// True if only a few rows are left, as when one previous value is not in memory.
    pub fn is_short(&self) -> bool {
        self.last.index < self.unsent.index + SHORT_CHANGES_MAX
    }

    pub fn is_finished(&self) -> bool {
        matches!(self.phase, Phase::Finished)
    }

    /// The bytes that count towards the stream's limits. The size of a revision does not matter: its rows take no
    /// memory yet, and a stream that is read at once must not lose its next events to a compaction because of them.
    pub fn weight(&self) -> usize {
        size_of::<StoredEvents>() + self.further_revisions * ROW_BYTES_MIN
    }

    /// The bytes of memory in use, with an equal part of the shared ones.
    pub fn memory_bytes(&self) -> usize {
        let share = |rows: &Arc<Vec<PreviousRow>>| {
            rows.capacity() * size_of::<PreviousRow>() / Arc::strong_count(rows)
        };
        size_of::<StoredEvents>() + size_of_val(&*self.gaps) + self.previous.as_ref().map_or(0, share)
    }

    pub fn view(&self) -> &View {
        &self.view
    }

    /// Moves on to the store's current view, so that the pages of the old one can be reused. Returns false if a
    /// compaction may have removed rows that are still needed.
    pub fn renew_view(&mut self, view: &Arc<View>, mvcc: &Mvcc) -> bool {
        let has_all_rows = mvcc.compact_revision() < self.unsent.at.main;
        if has_all_rows {
            self.view = view.clone();
        }
        has_all_rows
    }

    /// Returns the next parts, or none while a long message is measured. Runs on any thread.
    pub fn read(&mut self, allowance: &mut Allowance) -> Result<Vec<Part>, Error> {
        let mut parts = Vec::new();
        while !allowance.is_spent() {
            self.phase = match self.phase {
                Phase::Measuring(draft) => self.measure(draft, allowance, &mut parts)?,
                Phase::Sending { remaining, end } => self.load(remaining, end, allowance, &mut parts)?,
                Phase::Finished => break,
            };
        }
        Ok(parts)
    }

    fn measure(
        &self,
        mut draft: Draft,
        allowance: &mut Allowance,
        parts: &mut Vec<Part>,
    ) -> Result<Phase, Error> {
        let several_bytes_max = self.fragment_bytes.min(RESPONSE_BYTES_MAX - HEAD_BYTES_MAX);
        let mut rows = self.view.rows(draft.next.at.main, draft.next.at.sub)?;
        while draft.next.index <= self.last.index {
            if allowance.is_spent() {
                return Ok(Phase::Measuring(draft));
            }
            let index = draft.next.index;
            let Some(change) = self.select_next(&mut rows, &mut draft.next, allowance)? else { continue };

            let revision = change.revision.main;
            if revision != draft.all.revision {
                draft.earlier = draft.all;
            }
            let length = draft.all.length + Event::measure(&change, self.previous_len(index, allowance)?);

            let is_full = length.protobuf >= several_bytes_max || draft.follows_fragment;
            if is_full && !draft.earlier.is_empty() {
                return Ok(self.begin(draft.earlier, End::BetweenRevisions, parts));
            }
            // A fragment has at least one event, however large that is.
            if length.protobuf >= self.fragment_bytes && !draft.all.is_empty() {
                return Ok(self.begin(draft.all, End::WithinRevision, parts));
            }
            draft.all = Extent { length, revision };
        }

        // The filters may have left nothing.
        Ok(if draft.all.is_empty() { Phase::Finished } else { self.begin(draft.all, End::OfDelivery, parts) })
    }

    fn begin(&self, Extent { length, revision }: Extent, end: End, parts: &mut Vec<Part>) -> Phase {
        let cut_after = (end != End::OfDelivery && revision < self.last.at.main).then_some(revision);
        parts.push(Part::Begin { length, is_fragment: end == End::WithinRevision, cut_after });
        Phase::Sending { remaining: length.protobuf, end }
    }

    fn load(
        &mut self,
        mut remaining: usize,
        end: End,
        allowance: &mut Allowance,
        parts: &mut Vec<Part>,
    ) -> Result<Phase, Error> {
        let mut next = self.unsent;
        let mut rows = self.view.rows(next.at.main, next.at.sub)?;
        let mut events = Vec::new();
        while remaining > 0 && !allowance.is_spent() {
            let index = next.index;
            let Some(change) = self.select_next(&mut rows, &mut next, allowance)? else { continue };

            let event = Event::new(&change, self.previous_row(index, allowance)?);
            remaining = remaining.checked_sub(event.encoded_len()).expect("these rows were measured");
            allowance.event_bytes = allowance.event_bytes.saturating_sub(event.encoded_len());
            events.push(event);
        }

        self.unsent = next;
        if !events.is_empty() {
            parts.push(Part::Events(events));
        }
        Ok(match remaining {
            0 if end == End::OfDelivery => Phase::Finished,
            0 => Phase::Measuring(Draft::new(next, end == End::WithinRevision)),
            _ => Phase::Sending { remaining, end },
        })
    }

    /// Advances by one change, and returns it if the watcher wants it.
    fn select_next(
        &self,
        rows: &mut RowCursor,
        next: &mut Cursor,
        allowance: &mut Allowance,
    ) -> Result<Option<Change>, Error> {
        let (at, row) = rows.next()?.ok_or_else(|| missing(next.at))?;
        allowance.count_row(&row);
        *next = Cursor { at: Revision { main: at.main, sub: at.sub + 1 }, index: next.index + 1 };
        if let Ok(gap) = self.gaps.binary_search_by_key(&next.index, |gap| gap.first_index) {
            *next = self.gaps[gap].end;
            *rows = self.view.rows(next.at.main, next.at.sub)?;
        }

        let change = history::change(at, row)?;
        let Selection { range, filters, .. } = &self.selection;
        Ok((range.contains(change.key()) && filters.allow(&change)).then_some(change))
    }

    fn previous_len(&self, index: usize, allowance: &mut Allowance) -> Result<Option<Length>, Error> {
        let Some(previous) = self.previous.as_ref().map(|rows| &rows[index]) else { return Ok(None) };
        match previous.known_length() {
            None => Ok(self.previous_row(index, allowance)?.map(|row| previous.measure(&row))),
            known => Ok(known),
        }
    }

    fn previous_row(&self, index: usize, allowance: &mut Allowance) -> Result<Option<Bytes>, Error> {
        let Some(PreviousRow { at: Some(at), .. }) = self.previous.as_ref().map(|rows| &rows[index]) else {
            return Ok(None);
        };

        let row = self.view.row((*at).into())?.ok_or_else(|| missing(*at))?;
        allowance.count_row(&row);
        Ok(Some(row))
    }
}
