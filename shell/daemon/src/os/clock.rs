//! The source of time for the server.

use std::time::{Instant, SystemTime, UNIX_EPOCH};
use units::Time;

/// Provides monotonic time since startup and wall-clock time, both in milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: Instant,
}

impl Clock {
    pub fn start() -> Clock {
        Clock { start: Instant::now() }
    }

    /// Monotonic milliseconds since [`Clock::start`].
    pub fn now(&self) -> Time {
        Time(self.start.elapsed().as_millis() as u64)
    }

    pub fn unix_ms(&self) -> u64 {
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis() as u64)
    }
}
