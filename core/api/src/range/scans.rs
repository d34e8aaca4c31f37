//! The reads that walk the index, and those that wait for the memory to do so.
//!
//! The keys that scans have found share half of the memory budget. A scan's need is unknown until it ends, so each one
//! just begins. If it outgrows what the others leave, it drops its keys and waits, to begin again with twice the memory
//! reserved. A waiting scan holds no keys, so the others can always finish. The largest scans are the first to wait, and
//! the last to go on. A waiting scan gives its revision up to a compaction, or history would fill the quota.

use crate::{call_queue::CallQueue, env::Env, slow::CallTiming, status};
use call::{Budget, CallId, Charge, Purpose};
use state::{RangeTask, State, kv::RangeStream};
use std::collections::BTreeMap;

/// A scan of up to this many bytes never waits. It is a page of 2,000 keys with their values.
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

    /// Releases the revision of an abandoned task.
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
    /// Covers the keys found so far, or the reservation if that is larger.
    pub charge: Charge,
}

/// The position of a waiting scan: the smallest goes first, and the oldest among equals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    /// The memory to reserve when the scan begins again.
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

/// True if a scan may hold `bytes` beside the `others` of all other scans. It must leave three times as much for smaller ones,
/// unless the others are so few that it counts as alone. The lists that are being sent have a limit of their own, because their
/// clients may be slow. Smaller scans may go beyond it, so that a page does not wait for whole lists.
fn fits(bytes: usize, others: usize, budget: &Budget) -> bool {
    let share = budget.limit() / 2;
    let has_room = others <= share / 2 || others + 4 * bytes <= share;
    let lists_max = budget.limit().saturating_add(share.saturating_sub(16 * bytes));

    bytes <= SMALL_BYTES || has_room && budget.used_for(Purpose::Lists) <= lists_max
}

impl Scans {
    /// Queues a scan for its next step.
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

    /// Moves the waiting scans past the last compaction, and fails those that cannot move. A waiting stream pins no revision.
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

    /// Lets the smallest waiting scan begin again, if it fits.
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
