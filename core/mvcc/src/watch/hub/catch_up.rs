//! Serves lagging watchers from history, one short pass at a time.
//!
//! A *pass* reads a span of past revisions from the database. It serves every watcher whose next revision lies in that span,
//! so watchers that reach the same revision share their later passes. Three rules ([`Rule`]) take turns to choose the
//! revision at which a pass begins, because any single rule would starve some watcher.

use super::{Hub, PASS_QUEUED_BYTES_MAX, WATCHERS_PER_SLICE, Watcher, WatcherState};
use crate::{
    Change, Mvcc,
    watch::{
        CatchUp, Delivery, Events, History, LOADED_EVENTS_MAX, QUEUED_BYTES_MAX, StreamId, changes::Changes,
        stored::PreviousRow,
    },
};
use backend::Buffer;
use std::{
    collections::{BTreeSet, VecDeque},
    ops::{Range, RangeInclusive},
    sync::Arc,
};

/// Maximum number of lagging watchers that are served in one turn of the main loop, a few milliseconds of work. Any further
/// watchers wait until history is read again, unless the read has returned very many changes ([`History::is_long`]).
const WATCHERS_PER_TURN_MAX: usize = 2048;

/// Maximum number of lagging watchers served from one read of history that has returned very many changes
/// ([`History::is_long`]). Such a read is costly to repeat, so its result is used over several turns of the main loop.
const WATCHERS_PER_LONG_PASS_MAX: usize = 32 << 10;

/// Maximum number of (watcher, change) pairs that catching up examines in one turn of the main loop, about a millisecond of work.
const MATCHES_PER_TURN_MAX: usize = 1 << 19;

#[derive(Clone, Copy, Debug, Default)]
enum Rule {
    /// Read history for the watcher that is closest to the current revision. A lock's watcher, or a watch that follows
    /// a list, then catches up after a single read.
    #[default]
    Nearest,
    /// Read history for the stream that has waited longest, so that each stream makes progress however many others lag.
    LongestWaiting,
    /// Move through history in a *sweep*: successive reads go from the revision of the watcher furthest behind up to the
    /// current revision. Each lagging watcher is served once the sweep reaches its revision. A new watcher whose start
    /// revision the sweep has already passed waits for the next sweep.
    Sweep,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Idle,
    Reading,
    /// A long piece of history has been read, and more watchers are served from it in the next turn of the main loop.
    Serving(Serving),
}

#[derive(Debug)]
struct Serving {
    history: Box<History>,
    /// The keys in `Hub::watchers` of the watchers that are still to be served from `history`.
    keys: VecDeque<usize>,
    previous_rows: Option<Arc<Vec<PreviousRow>>>,
}

#[derive(Debug, Default)]
pub(super) struct Passes {
    rule: Rule,
    stage: Stage,
    /// The revisions that the current oldest-to-newest sweep through history ([`Rule::Sweep`]) has yet to read. The end is
    /// fixed when the sweep begins, because continuous writes could otherwise keep it from ever finishing.
    sweep: Range<i64>,
}

impl Hub {
    /// True if [`Hub::catch_up`] has work.
    #[inline]
    pub fn may_catch_up(&self) -> bool {
        match self.passes.stage {
            Stage::Idle => self.behind.has_due() && self.room() > 0,
            Stage::Reading => false,
            Stage::Serving(_) => true,
        }
    }

    /// Does a bounded amount of work for lagging watchers. If it returns a job, the caller must run [`CatchUp::read`]
    /// and pass the result to [`Hub::caught_up`].
    pub fn catch_up(&mut self, mvcc: &Mvcc, buffer: &mut Buffer) -> Option<CatchUp> {
        if !self.may_catch_up() {
            return None;
        }
        if let Stage::Serving(serving) = std::mem::take(&mut self.passes.stage) {
            self.serve_slice(serving, mvcc, buffer);
            return None;
        }

        for _ in 0..WATCHERS_PER_SLICE {
            if !self.settle_one(mvcc) {
                let (from, stream) = self.choose_start(mvcc.revision())?;
                self.passes.stage = Stage::Reading;
                let mut pass =
                    CatchUp { from, to: mvcc.revision(), only: None, stream, next_key: self.next_key };
                let waiting = self.lagging(stream, from..=pass.to).take(WATCHERS_PER_TURN_MAX);
                pass.narrow_to(waiting.map(|key| &self.watchers[&key].selection.range), mvcc);
                return Some(pass);
            }
        }
        None
    }

    /// Handles one lagging watcher for which no history needs to be read. If its next revision is compacted, it gets a
    /// "compacted" response. If that revision is still in the future, the watcher becomes synced. Returns false if there is
    /// no such watcher.
    fn settle_one(&mut self, mvcc: &Mvcc) -> bool {
        let revision = mvcc.revision();
        let compact_revision = mvcc.compact_revision();
        let compacted = self.behind.furthest().filter(|(next, _)| *next < compact_revision);
        let current = self.behind.nearest().filter(|(next, _)| *next > revision);
        let Some((next, stream_id)) = compacted.or(current) else { return false };

        let stream = self.streams.get_mut(&stream_id).expect("a closed stream does not lag");
        let key = stream.lagging(next..=next).next().expect("the stream lags there").key;
        let watcher = self.watchers.get_mut(&key).expect("a lagging watcher exists");
        self.behind.remove(stream, next, key);

        if compacted.is_some() {
            watcher.state = WatcherState::Compacted;
            self.out.push(Delivery::Compacted {
                stream: stream_id,
                watch_id: watcher.watch_id,
                compact_revision,
            });
        } else {
            watcher.register(key, revision, stream, &mut self.synced, &mut self.behind);
        }
        true
    }

    fn choose_start(&mut self, revision: i64) -> Option<(i64, StreamId)> {
        match self.passes.rule {
            Rule::Nearest => {
                self.passes.rule = Rule::LongestWaiting;
                self.behind.nearest()
            }
            Rule::LongestWaiting => {
                self.passes.rule = Rule::Sweep;
                let id = self.behind.first_in_line()?;
                let stream = self.streams.get_mut(&id)?;
                self.behind.move_to_back(stream);
                Some((stream.begin_turn(), id))
            }
            Rule::Sweep => {
                self.passes.rule = Rule::Nearest;
                let (from, stream) = self.next_in_sweep().or_else(|| {
                    self.passes.sweep.end = revision + 1;
                    self.behind.furthest()
                })?;
                self.passes.sweep.start = from;
                Some((from, stream))
            }
        }
    }

    fn next_in_sweep(&self) -> Option<(i64, StreamId)> {
        let Range { start, end } = self.passes.sweep;
        if start >= end {
            return None;
        }

        let revisions = start..=end - 1;
        let first_of = |id| Some((self.streams[&id].lagging(revisions.clone()).next()?.revision, id));
        self.behind
            .streams_at(revisions.clone())
            .take(1)
            .chain(self.behind.spread())
            .filter_map(first_of)
            .min()
    }

    /// Queues events for lagging watchers from the history that [`CatchUp::read`] has loaded. Watchers that reach the
    /// store's current revision become synced.
    pub fn caught_up(&mut self, history: Box<History>, mvcc: &Mvcc, buffer: &mut Buffer) {
        self.passes.stage = Stage::Idle;
        if history.pass.from == self.passes.sweep.start && history.pass.only.is_none() {
            self.passes.sweep.start = history.next;
        }

        let keys = self.watchers_of(&history);
        self.serve_slice(Serving { history, keys, previous_rows: None }, mvcc, buffer);
    }

    fn serve_slice(&mut self, mut serving: Serving, mvcc: &Mvcc, buffer: &mut Buffer) {
        let Serving { history, keys, previous_rows } = &mut serving;
        let mut changes = Changes::new(&history.changes, mvcc, buffer);
        changes.view = Some(history.view.clone());
        changes.previous_rows = previous_rows.clone();
        changes.is_sparse = history.pass.only.is_some();

        // Leave room for at least one more byte of events, even if the hub's queue is full, so that every read of history
        // serves at least one watcher.
        let queued_max = self.queued + self.room().clamp(1, PASS_QUEUED_BYTES_MAX);
        let mut examined = 0;
        for _ in 0..WATCHERS_PER_TURN_MAX {
            let Some(key) = keys.pop_front() else { break };
            let Some(watcher) = self.watchers.get(&key) else { continue };
            let matches = history.within(&watcher.selection.range);
            let has_time = self.queued < queued_max && examined < MATCHES_PER_TURN_MAX;
            let lacks_previous = history.is_long() && watcher.selection.prev_kv && previous_rows.is_none();

            if matches.is_empty() || (has_time && !lacks_previous) {
                examined += self.serve(key, matches, &mut changes, history, mvcc.revision());
            } else if history.is_long() {
                // This watcher cannot be served in this turn of the main loop. The loaded history is long and costly to read
                // again, so keep it and serve the watcher in the next turn. (If it were short, the watcher would wait for a
                // later read.)
                keys.push_front(key);
                if lacks_previous {
                    *previous_rows = history.find_previous_rows(mvcc);
                }
                break;
            }
        }

        if !keys.is_empty() {
            self.passes.stage = Stage::Serving(serving);
        }
    }

    /// The keys of the lagging watchers that `history` can serve.
    fn watchers_of(&self, history: &History) -> VecDeque<usize> {
        self.lagging(history.pass.stream, history.pass.from..=history.next - 1)
            .take(if history.is_long() { WATCHERS_PER_LONG_PASS_MAX } else { WATCHERS_PER_TURN_MAX })
            .filter(|key| *key < history.pass.next_key && history.covers(&self.watchers[key].selection.range))
            .collect()
    }

    /// The keys of the lagging watchers whose next revision is among `revisions`. Those of the stream `first` come first.
    fn lagging(&self, first: StreamId, revisions: RangeInclusive<i64>) -> impl Iterator<Item = usize> {
        let mut seen = BTreeSet::new();
        std::iter::once(first)
            .chain(self.behind.streams_at(revisions.clone()))
            .chain(self.behind.spread())
            .filter(move |id| seen.insert(*id))
            .filter_map(|id| self.streams.get(&id).filter(|stream| !stream.is_blocked()))
            .flat_map(move |stream| stream.lagging(revisions.clone()))
            .map(|position| position.key)
    }

    /// Queues one watcher's events from `history`, as many as its stream's limit allows, and advances the watcher.
    /// `matches` are the indexes of the changes in its key range. Returns how many of them were examined.
    fn serve(
        &mut self,
        key: usize,
        matches: &[usize],
        changes: &mut Changes<'_>,
        history: &History,
        revision: i64,
    ) -> usize {
        let watcher = self.watchers.get_mut(&key).expect("a lagging watcher exists");
        let Some(stream) = self.streams.get_mut(&watcher.stream) else { return 0 };
        let limit = if self.is_memory_short { stream.paced_bytes } else { QUEUED_BYTES_MAX };
        let room = if stream.is_blocked() { 0 } else { stream.room(self.epoch, limit) };

        // Skip the watcher only if its stream has reached the normal limit on queued bytes, not the lower limit that applies
        // while memory is short. Otherwise the watchers of one stream would end up at different revisions, and each would
        // need its own reads of history.
        if stream.room(self.epoch, QUEUED_BYTES_MAX) == 0 && !matches.is_empty() && !history.is_long() {
            return 0;
        }

        self.behind.remove(stream, watcher.next, key);
        let (events, next) = select(watcher, matches, changes, room, history.next);
        if let Some(events) = events {
            self.queued += stream.queue(self.epoch, &events);
            // Put into the response header the last revision that this watcher has been served, not the store's current
            // revision, because clients resume a watch after the header's revision.
            self.out.push(watcher.receive(events, next - 1));
        }

        // If all lagging watchers of the stream have been served, move it to the back of the queue of streams that wait for
        // history. Otherwise a stream that has benefited from another stream's read would stay ahead of streams that have
        // got nothing yet.
        if stream.lags_only_at(next) {
            self.behind.move_to_back(stream);
        }
        watcher.advance_to(next);
        watcher.register(key, revision, stream, &mut self.synced, &mut self.behind);
        matches.len()
    }
}

/// Returns about `room` bytes of the watcher's events among `changes`, and the watcher's next revision after them (`end` if none
/// are left). If `room` is 0 or the events are many, returns all of them as `Events::Stored`, which holds no rows in memory.
fn select(
    watcher: &Watcher,
    matches: &[usize],
    changes: &mut Changes<'_>,
    room: usize,
    end: i64,
) -> (Option<Events>, i64) {
    let first_unseen = changes.all.partition_point(|change| change.revision.main < watcher.next);
    let mut indexes = Vec::from_iter(matches.iter().copied().filter(|index| *index >= first_unseen));
    if indexes.is_empty() {
        return (None, end);
    }

    // Sort the changes from key order into revision order. For a range delete the two orders agree, and `sort` takes linear time.
    indexes.sort();
    if room == 0 || indexes.len() > LOADED_EVENTS_MAX {
        return (changes.stored(&watcher.selection, indexes.into_iter()), end);
    }

    let (taken, left) = indexes.split_at(count_within(room, &indexes, changes.all));
    let next = left.first().map_or(end, |index| changes.all[*index].revision.main);
    let (events, rest) = changes.events(&watcher.selection, taken.iter().copied());
    (events, rest.unwrap_or(next))
}

/// How many of the changes at `indexes` to send within `room` bytes. A revision is never split, so the last one may
/// exceed `room`.
fn count_within(room: usize, indexes: &[usize], changes: &[Change]) -> usize {
    let mut count = 0;
    let mut bytes = 0;
    for revision in indexes.chunk_by(|a, b| changes[*a].revision.main == changes[*b].revision.main) {
        if bytes >= room {
            break;
        }
        count += revision.len();
        bytes += revision.iter().map(|index| changes[*index].kv.len()).sum::<usize>();
    }
    count
}
