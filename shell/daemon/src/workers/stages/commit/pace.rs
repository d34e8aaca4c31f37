//! The size of a defragmentation's steps, and the rests between them.
//!
//! While clients use the member, each step copies one chunk, and a rest leaves the volume to them. An idle member does not rest. It also
//! saves syncs with larger steps, as long as those are so quick that a client who arrives does not notice.

use member::Demand;
use std::time::{Duration, Instant};
use units::Time;

/// The pause between two steps of freeing the old database file. It also caps the duration of a step, from which the rest after that
/// step is computed.
pub const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Nobody waits for an automatic defragmentation, so it rests this many times as long as it works.
const AUTOMATIC_REST_FACTOR: u32 = 4;

/// The steps of an idle member aim to take at most this long.
const IDLE_STEP: Duration = Duration::from_millis(16);

#[derive(Debug)]
pub struct Pace {
    pub started: Instant,
    /// The size of the next step.
    pub chunks: usize,
    rest_factor: u32,
    demand: Demand,
}

impl Pace {
    pub fn new(is_automatic: bool, request_count: u64) -> Pace {
        let mut demand = Demand::default();
        demand.is_busy(request_count, Time::ZERO);
        let rest_factor = if is_automatic { AUTOMATIC_REST_FACTOR } else { 1 };
        Pace { started: Instant::now(), chunks: 1, rest_factor, demand }
    }

    /// Plans the next step after one that `took` so long.
    pub fn rest_after(&mut self, took: Duration, request_count: u64) -> Duration {
        if self.demand.is_busy(request_count, Time(self.started.elapsed().as_millis() as u64)) {
            self.chunks = 1;
            return took.min(PAUSE_MAX) * self.rest_factor;
        }

        let fitting = (self.chunks as f64 * IDLE_STEP.div_duration_f64(took)) as usize;
        self.chunks = fitting.clamp(1, bolt::STEP_CHUNKS_MAX.min(2 * self.chunks));
        Duration::ZERO
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_idle_member_with_a_fast_volume_takes_large_steps() {
        let mut pace = Pace::new(true, 7);
        let mut step = |took_ms, request_count| {
            let rest = pace.rest_after(Duration::from_millis(took_ms), request_count);
            (pace.chunks, rest.as_millis())
        };

        assert_eq!([1, 2, 4, 8].map(|ms| step(ms, 7)), [(2, 0), (4, 0), (8, 0), (8, 0)]);
        assert_eq!([300, 40].map(|ms| step(ms, 7)), [(1, 0), (1, 0)]);
        assert_eq!([step(1, 7), step(2, 8), step(1, 8)], [(2, 0), (1, 8), (1, 4)]);
    }
}
