//! The state that the watch hub keeps for one watch stream, and the order in which lagging watchers are served.
//!
//! A stream may have hundreds of thousands of watchers, so no operation here visits them all. Invariant: [`Behind`] lists
//! exactly the *due* streams: those that have lagging watchers and are not blocked.

use super::{Events, SHARED_BYTES_MIN, StreamId};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

/// Estimated bytes of memory per queued watch response, excluding its events.
const DELIVERY_BYTES: usize = 100;

/// Limit on the bytes of events queued for one stream between two calls of [`super::Hub::take`]. Beyond it, the stream's
/// watchers fall behind and later read from history. The limit is needed because thousands of watchers on a stream could
/// each match every change that is applied in one turn of the main loop.
pub const QUEUED_BYTES_MAX: usize = 1 << 20;

/// One read of history also serves streams whose watchers lag at several revisions. This is the maximum number of such
/// streams that are examined per read. The others are not starved, because history is also read for each waiting stream in
/// rotation.
const SPREAD_STREAMS_MAX: usize = 1024;

/// A watcher at a revision. Positions are ordered by revision first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub revision: i64,
    /// The watcher's key in `Hub::watchers`.
    pub key: usize,
}

/// The bytes queued for a stream since the last `Hub::take`. `epoch` is the hub's number of `take` calls when the bytes were
/// counted. A count with an older `epoch` is treated as 0, so `take` need not visit each stream to reset it.
#[derive(Debug, Default)]
struct Queued {
    epoch: u64,
    bytes: usize,
}

#[derive(Debug, Default)]
pub(super) struct Stream {
    id: StreamId,
    /// Maps each watch ID that the client sees to the watcher's key in `Hub::watchers`.
    pub watchers: BTreeMap<i64, usize>,
    /// Approximate bytes of memory of the watchers.
    pub bytes: usize,
    /// The number of watchers that get changes as they are applied.
    pub synced_count: usize,
    /// The requested start revisions that lay in the future when their watchers were created.
    pub future_starts: BTreeSet<Position>,
    /// The revision of the last progress notification for the whole stream. It applies to the watchers below its key.
    pub reported: Option<Position>,
    /// The lagging watchers, which wait for past events. They are ordered by the next revision that they need.
    behind: BTreeSet<Position>,
    next_id: i64,
    is_blocked: bool,
    queued: Queued,
    /// While the member is short of memory, past events are queued for this stream only up to this many bytes, instead
    /// of [`QUEUED_BYTES_MAX`].
    pub paced_bytes: usize,
    /// True if the stream's transport copies every event, so that even large events cannot share their encoding with
    /// other streams.
    pub copies_events: bool,
    /// The stream's sequence number in [`Behind::line`], the queue of streams that wait for history. The lowest is served first.
    turn: u64,
    /// The revision at which the last read of history on behalf of this stream began.
    turn_from: i64,
}

/// The sort keys of one stream in [`Behind`], the index of unblocked streams that have lagging watchers.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Due {
    /// The lowest and the highest next revision among the stream's lagging watchers.
    ends: [i64; 2],
    turn: u64,
}

impl Stream {
    pub fn new(id: StreamId, behind: &Behind) -> Stream {
        Stream { id, turn: behind.turns, paced_bytes: QUEUED_BYTES_MAX, ..Stream::default() }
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
            && self.future_starts.last().is_none_or(|start| start.revision <= revision)
    }

    /// How many more bytes of events may be queued for the stream under `limit`. Only bytes queued in `epoch`, that is
    /// since the last `Hub::take`, count.
    #[inline]
    pub fn room(&self, epoch: u64, limit: usize) -> usize {
        limit.saturating_sub(if self.queued.epoch == epoch { self.queued.bytes } else { 0 })
    }

    /// Counts `events` towards the stream's queued bytes. Returns how many bytes the main loop may have to copy to send
    /// them.
    #[inline]
    pub fn queue(&mut self, epoch: u64, events: &Events) -> usize {
        if self.queued.epoch != epoch {
            self.queued = Queued { epoch, bytes: 0 };
        }
        self.queued.bytes += DELIVERY_BYTES;

        let mut copied = DELIVERY_BYTES;
        match events {
            Events::Stored(stored) => self.queued.bytes += stored.weight(),
            Events::Loaded(events) => {
                for event in events {
                    let len = event.encoded_len();
                    self.queued.bytes += len;
                    copied += if len < SHARED_BYTES_MIN || self.copies_events { len } else { DELIVERY_BYTES };
                }
            }
        }
        copied
    }

    /// The lagging watchers whose next revision is among `revisions`.
    pub fn lagging(&self, revisions: RangeInclusive<i64>) -> impl Iterator<Item = Position> {
        let first = Position { revision: *revisions.start(), key: 0 };
        let last = Position { revision: *revisions.end(), key: usize::MAX };
        self.behind.range(first..=last).copied()
    }

    /// True if all lagging watchers of the stream have `revision` as their next revision. Also true if none lags, or
    /// the stream is blocked.
    pub fn lags_only_at(&self, revision: i64) -> bool {
        self.due().is_none_or(|due| due.ends == [revision; 2])
    }

    /// Chooses the revision at which a read of history on behalf of this stream begins. Successive calls go through the
    /// stream's lagging watchers, from the one closest to the current revision to the one furthest behind, and then start
    /// over. Watchers that have been served only move to higher revisions, so none is starved.
    pub fn begin_turn(&mut self) -> i64 {
        let below = self.behind.range(..Position { revision: self.turn_from, key: 0 }).next_back();
        self.turn_from = below.or(self.behind.last()).expect("the stream is due").revision;
        self.turn_from
    }

    fn due(&self) -> Option<Due> {
        let ends = [self.behind.first()?.revision, self.behind.last()?.revision];
        (!self.is_blocked).then_some(Due { ends, turn: self.turn })
    }
}

/// An index of the streams whose watchers lag and wait for history. It lists only *due* streams: those that are not blocked.
#[derive(Debug, Default)]
pub(super) struct Behind {
    /// For each unblocked stream with lagging watchers, the lowest and the highest next revision among those watchers.
    ends: BTreeSet<(i64, StreamId)>,
    /// The queue of unblocked streams with lagging watchers, by sequence number. The stream that has waited longest is first.
    line: BTreeSet<(u64, StreamId)>,
    /// The unblocked streams whose lagging watchers are at different revisions. `ends` lists only the lowest and the highest
    /// of those revisions, so it misses any in between.
    spread: BTreeSet<StreamId>,
    turns: u64,
    /// The number of waiting watchers, including those of blocked streams.
    count: usize,
}

impl Behind {
    pub fn count(&self) -> usize {
        self.count
    }

    #[inline]
    pub fn has_due(&self) -> bool {
        !self.line.is_empty()
    }

    /// The next revision and the stream of the watcher that is furthest behind.
    pub fn furthest(&self) -> Option<(i64, StreamId)> {
        self.ends.first().copied()
    }

    /// The next revision and the stream of the lagging watcher that is closest to the current revision.
    pub fn nearest(&self) -> Option<(i64, StreamId)> {
        self.ends.last().copied()
    }

    pub fn first_in_line(&self) -> Option<StreamId> {
        self.line.first().map(|(_, stream)| *stream)
    }

    /// The streams whose most lagging or least lagging watcher has its next revision in `revisions`. A stream may appear twice.
    pub fn streams_at(&self, revisions: RangeInclusive<i64>) -> impl Iterator<Item = StreamId> {
        self.ends
            .range((*revisions.start(), 0)..=(*revisions.end(), StreamId::MAX))
            .map(|(_, stream)| *stream)
    }

    /// Returns a bounded number of the streams whose lagging watchers are at different revisions. [`Behind::streams_at`] can
    /// miss them, because it checks only each stream's lowest and highest revision.
    pub fn spread(&self) -> impl Iterator<Item = StreamId> {
        self.spread.iter().copied().take(SPREAD_STREAMS_MAX)
    }

    pub fn move_to_back(&mut self, stream: &mut Stream) {
        self.turns += 1;
        let turn = self.turns;
        self.change(stream, |stream| stream.turn = turn);
    }

    pub fn add(&mut self, stream: &mut Stream, next: i64, key: usize) {
        self.change(stream, |stream| _ = stream.behind.insert(Position { revision: next, key }));
    }

    pub fn remove(&mut self, stream: &mut Stream, next: i64, key: usize) {
        self.change(stream, |stream| _ = stream.behind.remove(&Position { revision: next, key }));
    }

    pub fn remove_all(&mut self, stream: &mut Stream) {
        self.change(stream, |stream| stream.behind.clear());
    }

    pub fn set_blocked(&mut self, stream: &mut Stream, is_blocked: bool) {
        self.change(stream, |stream| stream.is_blocked = is_blocked);
    }

    /// Applies `change` to a stream, and updates the stream's entries in this index of lagging streams to match.
    fn change(&mut self, stream: &mut Stream, change: impl FnOnce(&mut Stream)) {
        let old_due = stream.due();
        let old_count = stream.behind.len();
        change(stream);
        self.count = self.count - old_count + stream.behind.len();

        let due = stream.due();
        if due == old_due {
            return;
        }

        if let Some(Due { ends, turn }) = old_due {
            for next in ends {
                self.ends.remove(&(next, stream.id));
            }
            self.line.remove(&(turn, stream.id));
            self.spread.remove(&stream.id);
        }
        if let Some(Due { ends, turn }) = due {
            self.ends.extend(ends.map(|next| (next, stream.id)));
            self.line.insert((turn, stream.id));
            if ends[0] != ends[1] {
                self.spread.insert(stream.id);
            }
        }
    }
}
