//! The *scans*: range reads that collect their keys from the index over several turns, and those that wait for the
//! memory to do so.
//!
//! The keys that scans have collected share half of the memory budget. The memory that a scan needs is unknown until it
//! ends, so each one starts without a reservation. If it outgrows what the other scans leave, it drops its keys and waits.
//! It later restarts with twice that memory reserved. A waiting scan holds no keys, so the running ones can always finish.
//! The largest scans are the first to wait, and the last to restart. A waiting scan does not block the compaction of its
//! revision, because old revisions would otherwise fill the quota.

use crate::{call_queue::CallQueue, env::Env, slow::CallTiming, status};
use call::{Budget, CallId, Charge, Purpose};
use state::{RangeTask, State, kv::RangeStream};
use std::collections::BTreeMap;

/// A scan whose keys take at most this many bytes never waits for memory. That is enough for a paginated read of 2,000
/// keys with their values.
const SMALL_BYTES: usize = 32 << 10;

#[derive(Debug)]
pub enum Task {
    Unary(Box<RangeTask>),
    /// A RangeStream that collects the keys of its next message.
    Stream(Box<RangeStream>),
}

impl Task {
    pub fn bytes(&self) -> usize {
        match self {
            Task::Unary(task) => task.bytes(),
            Task::Stream(stream) => stream.bytes(),
        }
    }

    /// Releases the revision that an abandoned scan has pinned against compaction.
    pub fn end(self, state: &mut State) {
        match self {
            Task::Unary(mut task) => state.end_range(&mut task),
            Task::Stream(mut stream) => state.end_stream(&mut stream),
        }
    }
}

#[derive(Debug)]
pub struct Scan {
    pub task: Task,
    pub timing: CallTiming,
    /// The scan's charge against the memory budget: the size of the keys found so far. A scan that has restarted after
    /// waiting for memory is charged at least the amount reserved for it.
    pub charge: Charge,
}

/// The sort key of a scan in the queue of those that wait for memory. The scan that needs least goes first; among equals,
/// the oldest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    /// The bytes of memory to reserve for the scan when it restarts: twice what it held when it had to stop.
    bytes: usize,
    arrival: u64,
}

#[derive(Debug, Default)]
pub struct Scans {
    running: CallQueue<Scan>,
    waiting: BTreeMap<Place, (CallId, Scan)>,
    places: BTreeMap<CallId, Place>,
    arrivals: u64,
}

/// True if a scan may hold `bytes` of keys while all other scans together hold `others`.
///
/// All scans together get half of the memory budget. Once the other scans use more than half of that, a scan must leave
/// three times its own size free for smaller scans. A scan must also wait while the responses that are being sent to
/// possibly slow clients ([`Purpose::Lists`]) exceed a separate memory limit. That limit is higher for smaller scans, so
/// that a paginated read does not wait behind reads of whole ranges.
fn fits(bytes: usize, others: usize, budget: &Budget) -> bool {
    let share = budget.limit() / 2;
    let has_room = others <= share / 2 || others + 4 * bytes <= share;
    let lists_max = budget.limit().saturating_add(share.saturating_sub(16 * bytes));

    bytes <= SMALL_BYTES || has_room && budget.used_for(Purpose::Lists) <= lists_max
}

impl Scans {
    /// Queues a scan of the key index for its next step. If the keys found so far do not fit the available memory, the scan
    /// discards them and waits for memory, to start over later.
    pub fn push(&mut self, id: CallId, mut scan: Scan, state: &mut State, budget: &Budget) {
        let bytes = scan.task.bytes();
        let charged = scan.charge.bytes();
        let must_wait = bytes > charged && !fits(bytes, budget.used_for(Purpose::Scans) - charged, budget);
        match &mut scan.task {
            Task::Unary(task) if must_wait && !task.is_walked() => task.rewind(),
            Task::Stream(stream) if must_wait => state.end_stream(stream),
            _ => {
                scan.charge.set(bytes.max(charged));
                self.running.push(id, scan);
                return;
            }
        }

        scan.charge.set(0);
        self.arrivals += 1;
        let place = Place { bytes: (2 * bytes).min(budget.limit()), arrival: self.arrivals };
        self.places.insert(id, place);
        self.waiting.insert(place, (id, scan));
    }

    /// Keeps the scans that wait for memory from blocking a compaction. If a scan's pinned revision has been compacted, the
    /// pin is released and the scan restarts at the current revision. It fails instead if it is a transaction or has asked
    /// for that revision. A waiting `RangeStream` pins no revision, and is left alone.
    pub fn renew_waiting(&mut self, env: &mut Env<'_>) {
        self.waiting.retain(|place, (id, scan)| {
            let Task::Unary(task) = &mut scan.task else { return true };
            let status = match env.member.state_mut().renew_range(task) {
                Ok(true) => return true,
                Ok(false) => status::response_waits_for_memory(),
                Err(reject) => status::of_reject(&reject),
            };

            assert_eq!(self.places.remove(id), Some(*place));
            env.timer.current = scan.timing;
            env.timer.count_failed_read(env.member, env.now);
            env.fail(*id, &status);
            false
        });
    }

    /// Restarts the smallest scan that waits for memory, if its reservation fits the budget.
    pub fn admit(&mut self, budget: &Budget) {
        if self.may_admit(budget)
            && let Some((Place { bytes, .. }, (id, mut scan))) = self.waiting.pop_first()
        {
            self.places.remove(&id);
            scan.charge.set(bytes);
            self.running.push(id, scan);
        }
    }

    #[inline]
    fn may_admit(&self, budget: &Budget) -> bool {
        let first = self.waiting.first_key_value();
        first.is_some_and(|(place, _)| fits(place.bytes, budget.used_for(Purpose::Scans), budget))
    }

    pub fn pop(&mut self) -> Option<(CallId, Scan)> {
        self.running.pop()
    }

    pub fn remove(&mut self, id: CallId) -> Option<Scan> {
        if let Some(scan) = self.running.remove(id) {
            return Some(scan);
        }

        let place = self.places.remove(&id)?;
        self.waiting.remove(&place).map(|(_, scan)| scan)
    }

    /// Drops all scans, and returns their calls.
    pub fn take_calls(&mut self) -> impl Iterator<Item = CallId> + use<> {
        let Scans { mut running, places, .. } = std::mem::take(self);
        std::iter::from_fn(move || running.pop()).map(|(id, _)| id).chain(places.into_keys())
    }

    pub fn running_count(&self) -> usize {
        self.running.len()
    }

    pub fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    #[inline]
    pub fn has_work(&self, budget: &Budget) -> bool {
        !self.running.is_empty() || self.may_admit(budget)
    }

    pub fn is_empty(&self) -> bool {
        self.running.is_empty() && self.waiting.is_empty()
    }
}
