//! Watch events that a reader thread loads from the database, no faster than the client reads them.
//!
//! A gRPC message begins with its length, so the rows are read twice: to measure the message, and to send it. Both reads
//! must see the same rows. An immutable view (read snapshot) of the database guarantees that, and so does any later view
//! until a compaction reaches the rows.

use super::{Event, selection::Selection};
use crate::{Change, Error, Length, Mvcc, Revision, history, json_len, store::scan::missing};
use backend::{RowCursor, View};
use bytes::Bytes;
use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering::Relaxed},
};

/// Maximum bytes of a watch response that spans several revisions. Many clients accept at most 4 MB. A single revision
/// is not bound by this limit, but rarely exceeds 4 MB.
pub const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Upper bound on the bytes of a `WatchResponse`'s fields other than `events`.
const HEAD_BYTES_MAX: usize = 128;

/// Maximum bytes of rows that one job on a reader thread reads, a millisecond or two of work.
const READ_BYTES_MAX: usize = 2 << 20;

/// Each row counts as at least this many bytes against the limits on work, because even a tiny row has a fixed cost.
const ROW_BYTES_MIN: usize = 512;

/// Loading a watcher's events counts as a short job if at most this many changes are left to read, as in a small
/// transaction.
const SHORT_CHANGES_MAX: usize = 16;

/// If at least this many consecutive rows lie outside the watcher's key range, the reader seeks past them. A shorter run is
/// cheaper to read and discard.
const GAP_ROWS_MIN: usize = 32;

/// Where the `prev_kv` of a change is stored, and its length. All watchers of the change share this value.
#[derive(Debug)]
pub(super) struct PreviousRow {
    at: Option<Revision>,
    /// The row's length as protobuf and, in the next field, as JSON; 0 until known. Only the first watcher that needs the
    /// length reads the row to measure it.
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

/// Whether the event for a change can have a `prev_kv`. It cannot if the change created its key, or if the revision
/// before the change is compacted.
pub(super) fn has_previous(change: &Change, mvcc: &Mvcc) -> bool {
    !change.created && change.revision.main > mvcc.compact_revision()
}

/// The budget of one job on a reader thread: the bytes of rows that it may still read, and of events that it may still
/// return. The job's last event may exceed the budget.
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

/// A piece of a watch response that is sent incrementally: the start of a message, or some of its events.
#[derive(Debug)]
pub enum Part {
    /// A new `WatchResponse` begins, whose events have `length` bytes in total. If `is_fragment`, the next message continues it.
    Begin {
        length: Length,
        is_fragment: bool,
        /// Set if the watcher's events are split over several messages, and this message ends before their last revision. It
        /// is the last revision in this message, which goes into the message's header.
        cut_after: Option<i64>,
    },
    Events(Vec<Event>),
}

/// A position in a list of changes, both as a revision and as an index into the list.
#[derive(Clone, Copy, Debug)]
struct Cursor {
    /// The next row is the first one at or after this revision.
    at: Revision,
    index: usize,
}

/// A run of changes outside the watcher's key range, which is skipped when the watcher's events are read from the database.
/// Otherwise every watcher of a few keys would read all rows of a large revision.
#[derive(Debug)]
struct Gap {
    first_index: usize,
    end: Cursor,
}

/// The total length and the last revision of the events measured so far for one message.
#[derive(Clone, Copy, Debug, Default)]
struct Extent {
    length: Length,
    /// The main revision of the last measured event.
    revision: i64,
}

impl Extent {
    fn is_empty(self) -> bool {
        self.length.protobuf == 0
    }
}

/// The progress of measuring one `WatchResponse`, whose length must be known before it is sent.
#[derive(Clone, Copy, Debug)]
struct Draft {
    next: Cursor,
    all: Extent,
    /// The events measured so far, except those of the latest revision among them. If that revision does not fit into the
    /// message, the message contains only these events.
    earlier: Extent,
    /// True if the previous message was a fragment. This message must then contain only the rest of that fragment's
    /// revision, because clients join fragments into one response.
    follows_fragment: bool,
}

impl Draft {
    fn new(next: Cursor, follows_fragment: bool) -> Draft {
        Draft { next, all: Extent::default(), earlier: Extent::default(), follows_fragment }
    }
}

/// Where a `WatchResponse` ends: inside a revision (as a fragment), between two revisions, or after the last of the events
/// that are being loaded.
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

/// One watcher's events that are not in memory, and that [`StoredEvents::read`] loads from the database piece by piece.
/// Cloning is cheap.
#[derive(Clone, Debug)]
pub struct StoredEvents {
    view: Arc<View>,
    selection: Selection,
    /// Where the `prev_kv` of each change is stored; `None` if the watcher did not ask for `prev_kv`.
    previous: Option<Arc<Vec<PreviousRow>>>,
    unsent: Cursor,
    last: Cursor,
    gaps: Arc<[Gap]>,
    /// The number of distinct revisions in which the watcher has events here, minus one.
    further_revisions: usize,
    /// A response is split into fragments before its events reach this many bytes, unless it has only one event.
    /// `usize::MAX` disables fragments.
    fragment_bytes: usize,
    phase: Phase,
}

impl StoredEvents {
    /// Prepares the events for the `changes` at `indexes`, which must be those in the watcher's key range, in ascending
    /// order. Returns `None` if `indexes` is empty. Unless `is_sparse`, `changes` must be consecutive rows.
    pub(super) fn new(
        view: Arc<View>,
        selection: Selection,
        previous: Option<Arc<Vec<PreviousRow>>>,
        changes: &[Change],
        is_sparse: bool,
        mut indexes: impl Iterator<Item = usize>,
    ) -> Option<StoredEvents> {
        let cursor = |index: usize| Cursor { at: changes[index].revision, index };
        let first = cursor(indexes.next()?);

        let mut gaps = Vec::new();
        let mut further_revisions = 0;
        let mut last = first.index;
        for index in indexes {
            if is_sparse || index - last > GAP_ROWS_MIN {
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

    /// True if only a few rows are left to read. That is typical when the events were left to a reader thread only because
    /// one `prev_kv` was not in memory.
    pub fn is_short(&self) -> bool {
        self.last.index < self.unsent.index + SHORT_CHANGES_MAX
    }

    pub fn is_finished(&self) -> bool {
        matches!(self.phase, Phase::Finished)
    }

    /// The bytes that these events count towards the limit on their stream's queued bytes. The result depends on the number
    /// of revisions, not on the size of the rows, which are not in memory yet. If their size counted, one large revision
    /// would make a fast client's watchers fall behind, and a compaction could cancel them.
    pub fn weight(&self) -> usize {
        size_of::<StoredEvents>() + self.further_revisions * ROW_BYTES_MIN
    }

    /// Approximate bytes of memory in use. The `prev_kv` list that several watchers share is divided equally among them.
    pub fn memory_bytes(&self) -> usize {
        let share = |rows: &Arc<Vec<PreviousRow>>| {
            rows.capacity() * size_of::<PreviousRow>() / Arc::strong_count(rows)
        };
        size_of::<StoredEvents>() + size_of_val(&*self.gaps) + self.previous.as_ref().map_or(0, share)
    }

    pub fn view(&self) -> &View {
        &self.view
    }

    /// Switches to `view`, a newer snapshot of the database, so that the pages of the old one can be reused. Keeps the
    /// old view and returns false if a compaction may have removed rows that are still to be sent.
    pub fn renew_view(&mut self, view: &Arc<View>, mvcc: &Mvcc) -> bool {
        let has_all_rows = mvcc.compact_revision() < self.unsent.at.main;
        if has_all_rows {
            self.view = view.clone();
        }
        has_all_rows
    }

    /// Loads the next parts of the watcher's responses from the database, until the job's byte budget `allowance` is spent.
    /// The result is empty while a long message is still being measured. Runs on any thread.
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

        // If the watcher's filters have rejected every remaining change, there is no message to send.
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

    /// Reads the next row and advances `next`. Returns the change if it is in the watcher's key range and passes its filters.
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
