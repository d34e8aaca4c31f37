//! The event queue, ordered by time and then by insertion.

use std::collections::BTreeMap;

/// Simulated microseconds: a duration, or a time counted from the start of the simulation.
pub type Micros = u64;

pub const MS: Micros = 1000;
pub const SECOND: Micros = 1_000_000;

#[derive(Debug)]
pub struct Schedule<E> {
    events: BTreeMap<(Micros, u64), E>,
    /// The number of events scheduled so far, which is also the sequence number of the newest event.
    made: u64,
}

impl<E> Default for Schedule<E> {
    fn default() -> Self {
        Schedule { events: BTreeMap::new(), made: 0 }
    }
}

impl<E> Schedule<E> {
    pub fn at(&mut self, time: Micros, event: E) {
        self.made += 1;
        self.events.insert((time, self.made), event);
    }

    /// Returns the next event with its time and sequence number.
    pub fn pop(&mut self) -> Option<(Micros, u64, E)> {
        self.events.pop_first().map(|((time, made), event)| (time, made, event))
    }

    /// Cancels the events for which `keeps` returns false.
    pub fn retain(&mut self, keeps: impl Fn(&E) -> bool) {
        self.events.retain(|_, event| keeps(event));
    }

    /// Requeues a popped event at a later time, with its original sequence number.
    pub fn postpone(&mut self, time: Micros, made: u64, event: E) {
        self.events.insert((time, made), event);
    }
}
