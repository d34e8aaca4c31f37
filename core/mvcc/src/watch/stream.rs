//! The hub's state of one watch stream, and the order in which lagging watchers are served.
//!
//! A stream may have hundreds of thousands of watchers, so no operation here visits them all. Invariant: [`Behind`] lists
//! exactly the *due* streams: those that have lagging watchers and are not blocked.

use super::{Events, SHARED_BYTES_MIN, StreamId};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

/// Estimated bytes of memory per delivery, excluding its events.
const DELIVERY_BYTES: usize = 100;

/// Limit on the bytes of events queued for one stream between two calls of [`super::Hub::take`]. Beyond it, the
/// stream's watchers fall behind and later read from history. The limit is needed because thousands of watchers on a
/// stream could each match every change of a turn.
pub const QUEUED_BYTES_MAX: usize = 1 << 20;

/// Limit on the streams that a pass searches for watchers between their ends. The others still have their own turns.
const SPREAD_STREAMS_MAX: usize = 1024;

/// A watcher at a revision. Positions are ordered by revision first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub revision: i64,
    /// The watcher key.
    pub key: usize,
}

/// The bytes that were queued for a stream in one epoch of the hub. They do not count in a later epoch, so the hub need
/// not visit each stream to reset them.
#[derive(Debug, Default)]
struct Queued {
    epoch: u64,
    bytes: usize,
}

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
    queued: Queued,
    /// The bytes that replace [`QUEUED_BYTES_MAX`] for history while memory is short.
    pub paced_bytes: usize,
    /// The stream's receiver copies all events, so sharing them saves nothing.
    pub copies_events: bool,
    /// The stream's place in [`Behind::line`].
    turn: u64,
    /// The revision at which the stream's last turn began.
    turn_from: i64,
}

/// The entries of a due stream in [`Behind`].
#[derive(Clone, Copy, PartialEq, Eq)]
struct Due {
    /// The next revisions of its furthest and its nearest watcher.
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

    /// The bytes of events that may still be queued for the stream in this epoch.
    #[inline]
    pub fn room(&self, epoch: u64, limit: usize) -> usize {
        limit.saturating_sub(if self.queued.epoch == epoch { self.queued.bytes } else { 0 })
    }

    /// Adds a delivery to the stream's queued bytes. Returns the bytes that the main loop may have to copy for it.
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

    /// True if no watcher lags anywhere else than at `revision`.
    pub fn lags_only_at(&self, revision: i64) -> bool {
        self.due().is_none_or(|due| due.ends == [revision; 2])
    }

    /// Chooses the revision at which the stream's turn begins. Successive turns move down through its watchers, and
    /// served watchers move up, so each gets a turn.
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

/// The watchers that wait for history.
#[derive(Debug, Default)]
pub(super) struct Behind {
    /// Both [`Due::ends`] of each due stream.
    ends: BTreeSet<(i64, StreamId)>,
    /// The due streams, the one that has waited longest first.
    line: BTreeSet<(u64, StreamId)>,
    /// The due streams whose ends differ. They may have watchers at any revision in between.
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

    /// The next revision and the stream of the watcher that is nearest to the head.
    pub fn nearest(&self) -> Option<(i64, StreamId)> {
        self.ends.last().copied()
    }

    pub fn first_in_line(&self) -> Option<StreamId> {
        self.line.first().map(|(_, stream)| *stream)
    }

    /// The streams whose furthest or nearest watcher is among `revisions`. A stream may appear twice.
    pub fn streams_at(&self, revisions: &RangeInclusive<i64>) -> impl Iterator<Item = StreamId> {
        self.ends
            .range((*revisions.start(), 0)..=(*revisions.end(), StreamId::MAX))
            .map(|(_, stream)| *stream)
    }

    /// Streams that [`Behind::streams_at`] may miss, since it sees only their ends.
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

    /// Applies `change` to a stream, and updates the stream's entries here to match.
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
