//! Measures how long each kind of work has been held back by the memory budget. The state is sampled at each tick.

use call::Work;
use units::Time;

#[derive(Debug, Default)]
pub struct MemoryWaits {
    sampled_at: Option<Time>,
    total_ms: [u64; Work::ALL.len()],
    current_ms: [u64; Work::ALL.len()],
}

impl MemoryWaits {
    pub(crate) fn sample(&mut self, now: Time, is_waiting: impl Fn(Work) -> bool) {
        let elapsed_ms = now - self.sampled_at.replace(now).unwrap_or(now);
        for work in Work::ALL {
            if is_waiting(work) {
                self.total_ms[work as usize] += elapsed_ms;
                self.current_ms[work as usize] += elapsed_ms;
            } else {
                self.current_ms[work as usize] = 0;
            }
        }
    }

    /// Total milliseconds for which some work of this kind has waited for memory since the member started.
    pub fn total_ms(&self, work: Work) -> u64 {
        self.total_ms[work as usize]
    }

    /// Milliseconds for which work of this kind has been waiting for memory without a break; 0 if none waited at the
    /// last tick.
    pub fn current_ms(&self, work: Work) -> u64 {
        self.current_ms[work as usize]
    }
}
