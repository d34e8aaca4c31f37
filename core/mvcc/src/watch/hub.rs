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
use std::collections::btree_map;

/// Maximum number of watchers that one call of [`Hub::remove_closed`] or [`Hub::catch_up`] handles, about a
/// millisecond of work.
pub const WATCHERS_PER_SLICE: usize = 1024;

/// [`Hub::close`] removes this many watchers itself, so that a typical stream needs no further turn.
const WATCHERS_PER_CLOSE: usize = 16;

/// Limit on the matches between one entry's changes and watchers, beyond one for each change. They take 4 MB. A large
/// deletion under a prefix with many watchers would otherwise need memory for the product of the two numbers.
const MATCHES_MAX: usize = 1 << 18;

/// Like [`QUEUED_BYTES_MAX`], but for all streams together, because there may be thousands of streams. It
/// limits the work of a turn, so shared bytes do not count.
pub const ALL_QUEUED_BYTES_MAX: usize = 16 << 20;

/// Approximate limit on the bytes of events that one pass over history queues for all its watchers. Sending that much
/// takes a few milliseconds.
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
    /// Waits for history from `next` on.
    Behind,
    /// Was sent [`Delivery::Compacted`], and gets no more events.
    Compacted,
}

#[derive(Debug)]
struct Watcher {
    stream: StreamId,
    watch_id: i64,
    selection: Selection,
    /// The first revision that the watcher has not seen.
    next: i64,
    /// The requested start revision, or 0. No progress is reported below it.
    start: i64,
    fragment: bool,
    progress_notify: bool,
    state: WatcherState,
    /// True if events were queued for the watcher since the last [`Hub::progress_tick`].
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
    /// Records that the watcher is sent `events`, which are all that it wants up to `revision`.
    #[inline]
    fn receive(&mut self, events: Events, revision: i64) -> Delivery {
        self.next = revision + 1;
        self.sent = true;
        Delivery::Events {
            stream: self.stream,
            watch_id: self.watch_id,
            revision,
            fragment: self.fragment,
            events,
        }
    }

    /// Makes a synced watcher read history, from `revision` at the earliest. The caller removes it from [`Ranges`].
    fn fall_behind(&mut self, key: usize, revision: i64, stream: &mut Stream, behind: &mut Behind) {
        self.state = WatcherState::Behind;
        self.next = self.next.max(revision);
        stream.synced_count -= 1;
        behind.add(stream, self.next, key);
    }

    /// Makes a watcher that is in neither table synced if it has seen `revision`, and lagging otherwise.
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

/// A change in the range of a synced watcher. Sorting groups the matches by watcher, and keeps its changes in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Match {
    watcher_key: usize,
    change_index: usize,
}

/// All watchers of a member. Each is identified by a number, its *watcher key*. These numbers are never reused.
#[derive(Debug, Default)]
pub struct Hub {
    watchers: FxHashMap<usize, Watcher>,
    /// Approximate bytes of memory of all watchers.
    bytes: usize,
    streams: FxHashMap<StreamId, Stream>,
    /// The watcher keys of closed streams. These watchers get no events, and wait for [`Hub::remove_closed`].
    closed: Vec<btree_map::IntoValues<i64, usize>>,
    synced: Ranges,
    behind: Behind,
    next_key: usize,
    /// The deliveries that wait for [`Hub::take`].
    out: Vec<Delivery>,
    passes: Passes,
    /// Number of [`Hub::take`] calls so far.
    epoch: u64,
    /// Bytes of events in `out` that are not shared.
    queued: usize,
    /// A buffer that [`Hub::notify`] reuses.
    matched: Vec<Match>,
    /// The part of [`ALL_QUEUED_BYTES_MAX`] for which there is no memory; see [`Hub::set_room`].
    withheld: usize,
    is_memory_short: bool,
}

impl Hub {
    pub fn open(&mut self, stream: StreamId) {
        self.streams.entry(stream).or_insert_with(|| Stream::new(stream, &self.behind));
    }

    /// Ends a stream. If it has many watchers, [`Hub::remove_closed`] frees them in slices.
    pub fn close(&mut self, stream: StreamId) {
        let Some(mut closed) = self.streams.remove(&stream) else { return };
        self.behind.remove_all(&mut closed);

        let mut keys = closed.watchers.into_values();
        for key in keys.by_ref().take(WATCHERS_PER_CLOSE) {
            self.drop_watcher(key);
        }
        if keys.len() > 0 {
            self.closed.push(keys);
        }
    }

    pub fn has_closed(&self) -> bool {
        !self.closed.is_empty()
    }

    /// Frees up to [`WATCHERS_PER_SLICE`] watchers of closed streams.
    pub fn remove_closed(&mut self) {
        for _ in 0..WATCHERS_PER_SLICE {
            let Some(keys) = self.closed.last_mut() else { return };
            match keys.next() {
                Some(key) => self.drop_watcher(key),
                None => drop(self.closed.pop()),
            }
        }
    }

    /// Limits the bytes of events that wait for [`Hub::take`]; the last delivery may exceed the limit. Watchers for which there
    /// is no room fall behind. With no room at all, no pass over history starts.
    pub fn set_room(&mut self, bytes: usize) {
        self.withheld = ALL_QUEUED_BYTES_MAX.saturating_sub(bytes);
    }

    /// While memory is short, a turn queues only as much history for a stream as [`Hub::set_pace`] allows. Live events
    /// are exempt: an idle stream has no pace yet, and would fall behind although its client reads.
    pub fn set_memory_short(&mut self, is_short: bool) {
        self.is_memory_short = is_short;
    }

    /// `bytes` must be above 0.
    pub fn set_pace(&mut self, stream: StreamId, bytes: usize) {
        if let Some(stream) = self.streams.get_mut(&stream) {
            stream.paced_bytes = bytes;
        }
    }

    /// Notes that the stream's receiver copies its events, so that large ones count towards the limits of a turn too.
    pub fn set_copies_events(&mut self, stream: StreamId) {
        if let Some(stream) = self.streams.get_mut(&stream) {
            stream.copies_events = true;
        }
    }

    fn room(&self) -> usize {
        ALL_QUEUED_BYTES_MAX - self.withheld
    }

    /// True if watchers would catch up with more room.
    #[inline]
    pub fn lacks_room(&self) -> bool {
        self.room() == 0 && self.behind.has_due()
    }

    /// Sets whether a stream is blocked by backpressure. The watchers of a blocked stream fall behind.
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

    /// Number of watchers that are waiting for a pass over history.
    pub fn slow_count(&self) -> usize {
        self.behind.count()
    }

    pub fn stream_count(&self) -> usize {
        self.streams.len()
    }

    /// Takes the queued deliveries, in order for each stream.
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

        self.bytes += request.bytes();
        let mut watcher = Watcher {
            stream: stream_id,
            watch_id,
            selection: Selection { range: request.range, filters: request.filters, prev_kv: request.prev_kv },
            next: start,
            start: request.start_revision,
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

    fn drop_watcher(&mut self, key: usize) {
        let Some(watcher) = self.watchers.remove(&key) else { return };
        self.bytes -= bytes(&watcher.selection.range);
        if watcher.state == WatcherState::Synced {
            self.synced.remove(&watcher.selection.range, key);
        }

        // A closed stream is removed before its watchers are.
        let Some(stream) = self.streams.get_mut(&watcher.stream) else { return };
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
        let Some(stream) = self.streams.get(&stream_id) else { return };
        if !stream.is_blocked() && stream.has_reached(revision) {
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
                let watch_id = watcher.watch_id;
                self.out.push(Delivery::Progress { stream: stream_id, watch_id, revision });
            }
        }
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
                // These watchers read the revision from history instead, which bounds the memory for matches.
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

    /// Makes a watcher read history from `revision` on, if it is synced. The watcher of a closed stream is freed.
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

    /// Queues one watcher's events of a revision. If they cannot be queued now, the watcher falls back to history.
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
        if let Some(events) = changes.events(&watcher.selection, indexes) {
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
