//! Serves lagging watchers from history, one short pass at a time.
//!
//! A pass serves every watcher whose next revision it has read, so watchers that meet go on together. The choice of
//! where a pass begins rotates among three rules ([`Rule`]), because each of them alone lets some watcher starve.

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
    ops::Range,
    sync::Arc,
};

/// Maximum number of watchers that a pass serves in one turn, a few milliseconds of work. A short pass ends then.
const WATCHERS_PER_TURN_MAX: usize = 2048;

/// A long pass is costly to repeat, so it serves this many watchers, in several turns.
const WATCHERS_PER_LONG_PASS_MAX: usize = 32 << 10;

/// Limit on the matches between watchers and changes that one turn examines, about a millisecond of work.
const MATCHES_PER_TURN_MAX: usize = 1 << 19;

#[derive(Clone, Copy, Debug, Default)]
enum Rule {
    /// The watcher nearest to the head. A lock, or a watch that follows a list, needs only one such pass.
    #[default]
    Nearest,
    /// The stream that has waited longest. It makes progress however many other streams fall behind.
    LongestWaiting,
    /// The next watcher of a sweep from the furthest one to the head. The watchers that the sweep reaches join it. A new
    /// watcher that starts behind the sweep waits for the next one.
    Sweep,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Idle,
    Reading,
    /// The pass is long, and needs another turn.
    Serving(Serving),
}

#[derive(Debug)]
struct Serving {
    history: Box<History>,
    /// The watchers that are still to be served.
    keys: VecDeque<usize>,
    previous_rows: Option<Arc<Vec<PreviousRow>>>,
}

#[derive(Debug, Default)]
pub(super) struct Passes {
    rule: Rule,
    stage: Stage,
    /// The revisions that the sweep has yet to cover. It ends at the head of its start, or it could follow writes for ever.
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

    /// Does a slice of work for lagging watchers. The caller reads a returned pass, and then calls [`Hub::caught_up`].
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
                return Some(CatchUp { from, to: mvcc.revision(), stream, next_key: self.next_key });
            }
        }
        None
    }

    /// Handles a lagging watcher whose next revision is compacted, or has yet to be written. False if there is none.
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
        self.behind.streams_at(&revisions).take(1).chain(self.behind.spread()).filter_map(first_of).min()
    }

    /// Completes a pass. Watchers that have now seen the store's revision become synced.
    pub fn caught_up(&mut self, history: Box<History>, mvcc: &Mvcc, buffer: &mut Buffer) {
        self.passes.stage = Stage::Idle;
        if history.pass.from == self.passes.sweep.start {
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

        // The first watcher is served whatever the turn has queued, so that every pass makes progress.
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
                // A long pass is costly to repeat, so it continues in the next turn. A short one leaves the watcher to
                // a later pass.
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

    /// The keys of the watchers that a pass can serve, those of its own stream first.
    fn watchers_of(&self, history: &History) -> VecDeque<usize> {
        let revisions = history.pass.from..=history.next - 1;
        let mut seen = BTreeSet::new();

        std::iter::once(history.pass.stream)
            .chain(self.behind.streams_at(&revisions))
            .chain(self.behind.spread())
            .filter(|id| seen.insert(*id))
            .filter_map(|id| self.streams.get(&id).filter(|stream| !stream.is_blocked()))
            .flat_map(|stream| stream.lagging(revisions.clone()))
            .take(if history.is_long() { WATCHERS_PER_LONG_PASS_MAX } else { WATCHERS_PER_TURN_MAX })
            .map(|position| position.key)
            .filter(|key| *key < history.pass.next_key)
            .collect()
    }

    /// Moves a watcher through a pass, as far as its stream has room. Returns the number of matches that it has examined.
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

        // Only the fixed limit skips a watcher. If the pace did, the watchers of one stream would end at different
        // revisions, and each would need its own passes.
        if stream.room(self.epoch, QUEUED_BYTES_MAX) == 0 && !matches.is_empty() && !history.is_long() {
            return 0;
        }

        self.behind.remove(stream, watcher.next, key);
        let (events, next) = select(watcher, matches, changes, room, history.next);
        if let Some(events) = events {
            self.queued += stream.queue(self.epoch, &events);
            // Clients resume after the header's revision, so it must not be the store's.
            self.out.push(watcher.receive(events, next - 1));
        }

        // A pass that serves all watchers of a stream counts as its turn. Otherwise, streams that share their passes
        // would stay in line ahead of those that still wait.
        if stream.lags_only_at(next) {
            self.behind.move_to_back(stream);
        }
        watcher.next = next;
        watcher.register(key, revision, stream, &mut self.synced, &mut self.behind);
        matches.len()
    }
}

/// Returns about `room` bytes of the watcher's events, and its next revision after them. Stored events need no room.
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

    // The changes of a range deletion are in key order already. The sort then takes linear time.
    indexes.sort();
    if room == 0 || indexes.len() > LOADED_EVENTS_MAX {
        return (changes.stored(&watcher.selection, indexes.into_iter()), end);
    }

    let (taken, left) = indexes.split_at(count_within(room, &indexes, changes.all));
    let next = left.first().map_or(end, |index| changes.all[*index].revision.main);
    (changes.events(&watcher.selection, taken.iter().copied()), next)
}

/// Counts the changes of the whole revisions that begin within `room` bytes.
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
