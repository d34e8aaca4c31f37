//! Measures for how long each kind of work has waited for memory, by a sample at each tick.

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

    /// The time during which some work of this kind has waited, since the start.
    pub fn total_ms(&self, work: Work) -> u64 {
        self.total_ms[work as usize]
    }

    /// The time since the last tick at which no work of this kind waited.
    pub fn current_ms(&self, work: Work) -> u64 {
        self.current_ms[work as usize]
    }
}
