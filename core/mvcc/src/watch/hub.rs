//! The watch hub: tracks watchers and queues their responses. A *synced* watcher gets changes as they are applied. A
//! watcher that has fallen behind gets them from a *pass over history*, which reads past changes from the backend.

mod catch_up;

use self::catch_up::Passes;
use super::{
    Delivery, Events, Filters, StreamId,
    changes::Changes,
    ranges::Ranges,
    selection::Selection,
    stream::{Behind, Position, QUEUED_BYTES_MAX, Stream},
};
use crate::{Change, KeyRange, Mvcc, RangeEnd};
use backend::Buffer;
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, btree_map};

/// Maximum number of watchers that one call of [`Hub::remove_closed`] or [`Hub::catch_up`] handles, about a
/// millisecond of work.
pub const WATCHERS_PER_SLICE: usize = 1024;

/// Closing a watch stream frees its watchers immediately if they take at most this many bytes, as those of a typical
/// stream do. Otherwise [`Hub::remove_closed`] frees them later.
const BYTES_PER_CLOSE: usize = 16 * WATCHER_BYTES;

/// Limits the (watcher, change) pairs that are collected for one applied entry to this many (4 MB), plus one per change.
/// Without a limit, a large delete under a prefix with many watchers would need one pair for every key and every watcher.
const MATCHES_MAX: usize = 1 << 18;

/// Maximum bytes of events queued for all streams together between two calls of [`Hub::take`]. The limit per stream,
/// [`QUEUED_BYTES_MAX`], is not enough with thousands of streams. The purpose is to bound how much the main loop copies.
/// Large events are shared between streams instead of copied, so they do not count.
pub const ALL_QUEUED_BYTES_MAX: usize = 16 << 20;

/// Approximate limit on the bytes of events that one read of history queues for all lagging watchers together. Sending
/// that much takes a few milliseconds.
pub const PASS_QUEUED_BYTES_MAX: usize = 2 << 20;

/// Estimated bytes of memory per watcher, excluding its range.
const WATCHER_BYTES: usize = 500;

/// A validated request to create a watcher.
#[derive(Clone, Debug)]
pub struct Create {
    pub range: KeyRange,
    /// The first revision to watch; 0 means the revision after the current one.
    pub start_revision: i64,
    /// The ID that the client chose; with 0, the hub assigns the stream's next unused ID.
    pub watch_id: i64,
    pub prev_kv: bool,
    pub fragment: bool,
    pub progress_notify: bool,
    pub filters: Filters,
}

/// Why a watcher is not created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    #[error("mvcc: watcher range is empty")]
    EmptyRange,
    #[error("mvcc: duplicate watch ID provided on the WatchStream")]
    DuplicateId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WatcherState {
    /// Gets changes as they are applied.
    Synced,
    /// The watcher has missed changes (etcd's "unsynced"), and waits to get them from history, starting at its revision `next`.
    Behind,
    /// The watcher has been told that its next revision is compacted, and gets no more events.
    Compacted,
}

#[derive(Debug)]
struct Watcher {
    stream: StreamId,
    watch_id: i64,
    selection: Selection,
    /// The first revision that the watcher has not seen.
    next: i64,
    /// The start revision that the client has requested, or 0. The watcher gets no progress notifications until the store
    /// reaches it.
    start: i64,
    /// The lowest revision from which the client may resume this watcher, judged by the responses for this watcher alone.
    resumes_at: i64,
    fragment: bool,
    progress_notify: bool,
    state: WatcherState,
    /// True if events were queued for the watcher since the last round of periodic progress notifications.
    sent: bool,
}

impl Create {
    /// Approximate bytes of memory that the watcher will use.
    pub fn bytes(&self) -> usize {
        bytes(&self.range)
    }
}

fn bytes(range: &KeyRange) -> usize {
    let end = if let RangeEnd::Before(end) = &range.end { end.len() } else { 0 };
    WATCHER_BYTES + range.key.len() + end
}

impl Watcher {
    /// Sets the watcher's next revision. It must not decrease, or the watcher would get events twice.
    #[inline]
    fn advance_to(&mut self, next: i64) {
        assert!(next >= self.next, "a watcher's next revision never falls");
        self.next = next;
    }

    /// Wraps `events` in a response for this watcher, and advances the watcher past `revision`. `events` must be all of the
    /// watcher's unsent events up to that revision.
    #[inline]
    fn receive(&mut self, events: Events, revision: i64) -> Delivery {
        self.advance_to(revision + 1);
        self.sent = true;
        // clientv3 resumes after its last event, which may lie below `revision`.
        if let Events::Loaded(events) = &events
            && let Some(last) = events.last()
        {
            self.resumes_at = last.revision() + 1;
        }
        Delivery::Events {
            stream: self.stream,
            watch_id: self.watch_id,
            revision,
            fragment: self.fragment,
            events,
        }
    }

    /// Returns a progress notification for this watcher, which must be synced.
    fn report(&mut self, revision: i64) -> Delivery {
        self.resumes_at = revision + 1;
        Delivery::Progress { stream: self.stream, watch_id: self.watch_id, revision }
    }

    /// Marks a synced watcher as lagging: it reads from history, starting at `revision` or at its own next revision if
    /// that is later. The caller must remove it from the synced watchers' [`Ranges`].
    fn fall_behind(&mut self, key: usize, revision: i64, stream: &mut Stream, behind: &mut Behind) {
        self.state = WatcherState::Behind;
        self.next = self.next.max(revision);
        stream.synced_count -= 1;
        behind.add(stream, self.next, key);
    }

    /// Adds the watcher to the synced watchers if it has seen the store's current `revision`, and to the lagging ones
    /// (`behind`) otherwise. It must not be in either yet.
    fn register(
        &mut self,
        key: usize,
        revision: i64,
        stream: &mut Stream,
        synced: &mut Ranges,
        behind: &mut Behind,
    ) {
        if self.next > revision {
            self.state = WatcherState::Synced;
            stream.synced_count += 1;
            synced.insert(&self.selection.range, key);
        } else {
            self.state = WatcherState::Behind;
            behind.add(stream, self.next, key);
        }
    }
}

/// A change that lies in the key range of a synced watcher. Sorting these values groups them by watcher, and keeps each
/// watcher's changes in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Match {
    watcher_key: usize,
    change_index: usize,
}

/// All watchers of a member. Each is identified by a number, its *watcher key*. These numbers are never reused.
#[derive(Debug, Default)]
pub struct Hub {
    watchers: BTreeMap<usize, Watcher>,
    /// Approximate bytes of memory of all watchers.
    bytes: usize,
    streams: FxHashMap<StreamId, Stream>,
    /// For each closed stream, the keys in `watchers` that are still to be freed by [`Hub::remove_closed`]. These
    /// watchers get no events.
    closed: Vec<btree_map::IntoValues<i64, usize>>,
    synced: Ranges,
    behind: Behind,
    next_key: usize,
    /// All watchers that were created with a start revision beyond the store's next revision have a key in `watchers` below
    /// this value. See [`Hub::future_mark`].
    future_mark: usize,
    /// The queued watch responses, which the next [`Hub::take`] returns.
    out: Vec<Delivery>,
    passes: Passes,
    /// The number of [`Hub::take`] calls so far. Each stream tags its count of queued bytes with this number, so
    /// incrementing it resets all those counts at once.
    epoch: u64,
    /// Bytes of the events in `out`, excluding large events whose encoding is shared between streams.
    queued: usize,
    /// A buffer that [`Hub::notify`] reuses.
    matched: Vec<Match>,
    /// For lack of memory, the hub may queue this many bytes of events fewer than its normal limit,
    /// [`ALL_QUEUED_BYTES_MAX`]. Set by [`Hub::set_room`].
    withheld: usize,
    is_memory_short: bool,
}

impl Hub {
    pub fn open(&mut self, stream: StreamId) {
        self.streams.entry(stream).or_insert_with(|| Stream::new(stream, &self.behind));
    }

    /// Ends a watch stream. If it has many watchers, later calls of [`Hub::remove_closed`] free them.
    pub fn close(&mut self, stream: StreamId) {
        let Some(mut closed) = self.streams.remove(&stream) else { return };
        self.behind.remove_all(&mut closed);

        let keys = closed.watchers.into_values();
        if closed.bytes <= BYTES_PER_CLOSE {
            keys.for_each(|key| self.drop_watcher(key));
        } else {
            self.closed.push(keys);
        }
    }

    pub fn has_closed(&self) -> bool {
        !self.closed.is_empty()
    }

    /// Frees up to [`WATCHERS_PER_SLICE`] watchers of closed streams, and fewer if their keys take long to compare.
    pub fn remove_closed(&mut self) {
        let bytes_before = self.bytes;
        for _ in 0..WATCHERS_PER_SLICE {
            if bytes_before - self.bytes >= WATCHERS_PER_SLICE * WATCHER_BYTES {
                return;
            }
            let Some(keys) = self.closed.last_mut() else { return };
            match keys.next() {
                Some(key) => self.drop_watcher(key),
                None => drop(self.closed.pop()),
            }
        }
    }

    /// Limits the bytes of events that wait for [`Hub::take`]; the last response queued may exceed the limit. A watcher
    /// whose events do not fit falls behind, and reads them from history later. With a limit of 0, no read of history
    /// starts.
    pub fn set_room(&mut self, bytes: usize) {
        self.withheld = ALL_QUEUED_BYTES_MAX.saturating_sub(bytes);
    }

    /// Sets whether the member is short of memory. If so, a lagging stream gets past events only as fast as its client has
    /// been reading (see [`Hub::set_pace`]). Live events are exempt: an idle stream has not yet shown how fast its client
    /// reads, and would fall behind needlessly.
    pub fn set_memory_short(&mut self, is_short: bool) {
        self.is_memory_short = is_short;
    }

    /// Sets how many bytes of past events may be queued for the stream between two calls of [`Hub::take`] while memory
    /// is short. `bytes` must be above 0.
    pub fn set_pace(&mut self, stream: StreamId, bytes: usize) {
        if let Some(stream) = self.streams.get_mut(&stream) {
            stream.paced_bytes = bytes;
        }
    }

    /// Notes that the stream's transport copies every event instead of sharing its encoding. Large events for this stream
    /// then count towards the limit on queued bytes for all streams, [`ALL_QUEUED_BYTES_MAX`].
    pub fn set_copies_events(&mut self, stream: StreamId) {
        if let Some(stream) = self.streams.get_mut(&stream) {
            stream.copies_events = true;
        }
    }

    fn room(&self) -> usize {
        ALL_QUEUED_BYTES_MAX - self.withheld
    }

    /// True if lagging watchers could catch up, but must wait for memory: the limit on queued events is 0 (see
    /// [`Hub::set_room`]).
    #[inline]
    pub fn lacks_room(&self) -> bool {
        self.room() == 0 && self.behind.has_due()
    }

    /// Sets whether a stream is blocked because its client reads too slowly. The watchers of a blocked stream get no live
    /// events, and later read what they have missed from history.
    pub fn set_blocked(&mut self, stream: StreamId, blocked: bool) {
        if let Some(stream) = self.streams.get_mut(&stream) {
            self.behind.set_blocked(stream, blocked);
        }
    }

    pub fn watcher_count(&self) -> usize {
        self.watchers.len()
    }

    /// Approximate bytes of memory of all watchers.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Number of watchers that are behind the current revision and wait for past events (etcd's "slow watchers").
    pub fn slow_count(&self) -> usize {
        self.behind.count()
    }

    pub fn watcher_count_of(&self, stream: StreamId) -> usize {
        self.streams.get(&stream).map_or(0, |stream| stream.watchers.len())
    }

    /// Approximate bytes of memory of a stream's watchers.
    pub fn bytes_of(&self, stream: StreamId) -> usize {
        self.streams.get(&stream).map_or(0, |stream| stream.bytes)
    }

    pub fn stream_count(&self) -> usize {
        self.streams.len()
    }

    /// The IDs and ranges of a stream's watchers, ascending from the ID `first`.
    pub fn ranges(&self, stream: StreamId, first: i64) -> impl Iterator<Item = (i64, &KeyRange)> {
        let keys =
            self.streams.get(&stream).into_iter().flat_map(move |stream| stream.watchers.range(first..));
        keys.map(|(watch_id, key)| (*watch_id, &self.watchers[key].selection.range))
    }

    /// The IDs of a stream's synced watchers: those for which all events up to the store's current `revision` have been
    /// queued.
    pub fn synced(&self, stream: StreamId, revision: i64) -> impl Iterator<Item = i64> {
        let keys = self.streams.get(&stream).into_iter().flat_map(|stream| stream.watchers.values());
        keys.map(|key| &self.watchers[key])
            .filter(move |watcher| watcher.state == WatcherState::Synced && revision >= watcher.start)
            .map(|watcher| watcher.watch_id)
    }

    /// Takes the queued watch responses. Those of each stream are in the order in which they must be sent.
    pub fn take(&mut self) -> Vec<Delivery> {
        self.epoch += 1;
        self.queued = 0;
        std::mem::take(&mut self.out)
    }

    /// Adds a watcher; `revision` is the store's current one.
    pub fn create(&mut self, stream_id: StreamId, request: Create, revision: i64) -> Result<i64, Refused> {
        if let RangeEnd::Before(end) = &request.range.end
            && *end <= request.range.key
        {
            return Err(Refused::EmptyRange);
        }

        let Some(stream) = self.streams.get_mut(&stream_id) else { return Err(Refused::EmptyRange) };
        let watch_id = match request.watch_id {
            0 => stream.assign_id(),
            id if stream.watchers.contains_key(&id) => return Err(Refused::DuplicateId),
            id => id,
        };
        let key = self.next_key;
        self.next_key += 1;
        stream.watchers.insert(watch_id, key);

        let start = if request.start_revision == 0 { revision + 1 } else { request.start_revision };
        if request.start_revision > revision {
            stream.future_starts.insert(Position { revision: start, key });
        }
        if start > revision + 1 {
            self.future_mark = self.next_key;
        }

        self.bytes += request.bytes();
        stream.bytes += request.bytes();
        let mut watcher = Watcher {
            stream: stream_id,
            watch_id,
            selection: Selection { range: request.range, filters: request.filters, prev_kv: request.prev_kv },
            next: start,
            start: request.start_revision,
            resumes_at: if request.start_revision == 0 { revision } else { start },
            fragment: request.fragment,
            progress_notify: request.progress_notify,
            state: WatcherState::Behind,
            sent: false,
        };

        watcher.register(key, revision, stream, &mut self.synced, &mut self.behind);
        self.watchers.insert(key, watcher);
        self.out.push(Delivery::Created { stream: stream_id, watch_id, revision });
        Ok(watch_id)
    }

    /// Removes a watcher; an unknown ID is silently ignored, as etcd does.
    pub fn cancel(&mut self, stream_id: StreamId, watch_id: i64, revision: i64) {
        let Some(stream) = self.streams.get_mut(&stream_id) else { return };
        let Some(key) = stream.watchers.remove(&watch_id) else { return };
        self.drop_watcher(key);
        self.out.push(Delivery::Canceled { stream: stream_id, watch_id, revision });
    }

    /// Returns a number that identifies the watchers created so far with a future start revision (one beyond the store's
    /// next revision). Passing it to [`Hub::cancel_future`] later cancels only those watchers, and none created after this
    /// call.
    #[inline]
    pub fn future_mark(&self) -> usize {
        self.future_mark
    }

    /// Cancels the watchers whose start revision is above `revision + 1`, and tells their clients that it is compacted.
    /// After a restore has lowered the store's revision, such watchers would silently miss writes. Only watchers that
    /// existed when [`Hub::future_mark`] returned `mark` are canceled.
    pub fn cancel_future(&mut self, mark: usize, revision: i64) {
        let first = Position { revision: revision + 2, key: 0 };
        let future = self.streams.values().flat_map(|stream| stream.future_starts.range(first..));
        let mut keys: Vec<usize> = future.map(|start| start.key).filter(|key| *key < mark).collect();
        keys.sort_unstable();

        for key in keys {
            let Watcher { stream, watch_id, .. } = self.watchers[&key];
            self.cancel_as_compacted(stream, watch_id, revision);
        }
    }

    /// Removes a watcher, and tells its client that the history before `compact_revision` is gone.
    pub fn cancel_as_compacted(&mut self, stream: StreamId, watch_id: i64, compact_revision: i64) {
        let Some(key) = self.streams.get_mut(&stream).and_then(|it| it.watchers.remove(&watch_id)) else {
            return;
        };
        self.drop_watcher(key);
        self.out.push(Delivery::Compacted { stream, watch_id, compact_revision });
    }

    fn drop_watcher(&mut self, key: usize) {
        let Some(watcher) = self.watchers.remove(&key) else { return };
        self.bytes -= bytes(&watcher.selection.range);
        if watcher.state == WatcherState::Synced {
            self.synced.remove(&watcher.selection.range, key);
        }

        // The stream may be gone: closing a stream removes it at once, and frees its watchers later.
        let Some(stream) = self.streams.get_mut(&watcher.stream) else { return };
        stream.bytes -= bytes(&watcher.selection.range);
        stream.future_starts.remove(&Position { revision: watcher.start, key });
        match watcher.state {
            WatcherState::Synced => stream.synced_count -= 1,
            WatcherState::Behind => self.behind.remove(stream, watcher.next, key),
            WatcherState::Compacted => {}
        }
    }

    /// Responds to a progress request. The request is dropped if the stream is blocked, has no watchers, or has a
    /// watcher that is not synced or starts after `revision`.
    pub fn progress(&mut self, stream_id: StreamId, revision: i64) {
        let Some(stream) = self.streams.get_mut(&stream_id) else { return };
        if !stream.is_blocked() && stream.has_reached(revision) {
            stream.reported = Some(Position { revision, key: self.next_key });
            self.out.push(Delivery::Progress { stream: stream_id, watch_id: -1, revision });
        }
    }

    /// Queues the stream's periodic progress notifications. A watcher gets a notification if it set `progress_notify`,
    /// is synced, and has had no events since the last tick. A blocked stream gets no notifications.
    pub fn progress_tick(&mut self, stream_id: StreamId, revision: i64) {
        let Some(stream) = self.streams.get(&stream_id) else { return };
        for key in stream.watchers.values() {
            let Some(watcher) = self.watchers.get_mut(key) else { continue };
            let quiet = !std::mem::take(&mut watcher.sent);
            let due =
                watcher.progress_notify && watcher.state == WatcherState::Synced && revision >= watcher.start;

            if due && quiet && !stream.is_blocked() {
                self.out.push(watcher.report(revision));
            }
        }
    }

    /// Queues a progress notification for each of a stream's synced watchers whose client would resume it below `compacted`.
    /// Visits at most [`WATCHERS_PER_SLICE`] watchers from the ID `first` on, and returns the ID at which to continue.
    pub fn report_if_compacted(
        &mut self,
        id: StreamId,
        first: i64,
        compacted: i64,
        revision: i64,
    ) -> Option<i64> {
        let stream = self.streams.get(&id)?;
        let mut keys = stream.watchers.range(first..);
        for (_, key) in keys.by_ref().take(WATCHERS_PER_SLICE) {
            let Some(watcher) = self.watchers.get_mut(key) else { continue };
            let by_stream = stream.reported.filter(|it| *key < it.key).map_or(0, |it| it.revision + 1);
            if watcher.state == WatcherState::Synced && watcher.resumes_at.max(by_stream) < compacted {
                self.out.push(watcher.report(revision));
            }
        }
        keys.next().map(|(watch_id, _)| *watch_id)
    }

    /// Queues the changes of one applied entry, which share a revision, for the synced watchers that match them.
    pub fn notify(&mut self, changes: &[Change], mvcc: &Mvcc, buffer: &mut Buffer) {
        let Some(revision) = changes.first().map(|c| c.revision.main) else { return };
        if self.synced.is_empty() {
            return;
        }

        let mut matched = std::mem::take(&mut self.matched);
        for (change_index, change) in changes.iter().enumerate() {
            self.synced.lookup(change.key(), |watcher_key| matched.push(Match { watcher_key, change_index }));
            if matched.len() > MATCHES_MAX + changes.len() {
                // The list of (watcher, change) pairs has reached its memory limit. Mark the watchers in it as lagging, so
                // that they read this revision from history instead.
                for Match { watcher_key, .. } in matched.drain(..) {
                    self.unsync(watcher_key, revision);
                }
            }
        }
        matched.sort_unstable();

        let mut changes = Changes::new(changes, mvcc, buffer);
        for group in matched.chunk_by(|a, b| a.watcher_key == b.watcher_key) {
            self.deliver(group, &mut changes, revision);
        }

        matched.clear();
        self.matched = matched;
    }

    /// If the watcher is synced, makes it lag and read history from `revision` on. If its stream is closed, frees it instead.
    #[cold]
    fn unsync(&mut self, key: usize, revision: i64) {
        let is_synced = |watcher: &&mut Watcher| watcher.state == WatcherState::Synced;
        let Some(watcher) = self.watchers.get_mut(&key).filter(is_synced) else { return };
        let Some(stream) = self.streams.get_mut(&watcher.stream) else {
            self.drop_watcher(key);
            return;
        };

        watcher.fall_behind(key, revision, stream, &mut self.behind);
        self.synced.remove(&watcher.selection.range, key);
    }

    /// Queues one watcher's events of a revision. If the queue is full or the stream is blocked, the watcher is marked as
    /// lagging and reads them from history later.
    fn deliver(&mut self, group: &[Match], changes: &mut Changes<'_>, revision: i64) {
        let key = group[0].watcher_key;
        let is_full = self.queued >= self.room();

        // A watcher that starts at a future revision is synced, but wants no events yet.
        let Some(watcher) = self.watchers.get_mut(&key).filter(|watcher| watcher.next <= revision) else {
            return;
        };
        let Some(stream) = self.streams.get_mut(&watcher.stream) else { return };

        if is_full || stream.is_blocked() || stream.room(self.epoch, QUEUED_BYTES_MAX) == 0 {
            self.unsync(key, revision);
            return;
        }

        let indexes = group.iter().map(|matched| matched.change_index);
        if let (Some(events), _) = changes.events(&watcher.selection, indexes) {
            self.queued += stream.queue(self.epoch, &events);
            self.out.push(watcher.receive(events, revision));
        }
    }

    /// Called when a snapshot has replaced the store: all synced watchers read the revisions after `seen` from history.
    pub fn fall_behind(&mut self, seen: i64) {
        self.synced = Ranges::default();
        for (key, watcher) in &mut self.watchers {
            if watcher.state == WatcherState::Synced
                && let Some(stream) = self.streams.get_mut(&watcher.stream)
            {
                watcher.fall_behind(*key, seen + 1, stream, &mut self.behind);
            }
        }
    }
}
