//! Whether a client takes what is held for it. It never closes a connection: it only tells who stands in the way.

use std::time::{Duration, Instant};

/// Who takes fewer bytes than this in [`crate::Limits::stall_timeout`] counts as taking nothing.
const BYTES_MIN: u64 = 64 << 10;

#[derive(Debug)]
pub(crate) struct Uptake {
    /// Bytes written to the socket since `since`.
    taken: u64,
    since: Instant,
}

impl Uptake {
    pub(crate) fn new(now: Instant) -> Uptake {
        Uptake { taken: 0, since: now }
    }

    pub(crate) fn took(&mut self, bytes: usize) {
        self.taken += bytes as u64;
    }

    pub(crate) fn since(&self) -> Instant {
        self.since
    }

    /// Call periodically: true if something is held (`waits`) and has been for `timeout` without being taken.
    pub(crate) fn is_stalled(&mut self, waits: bool, timeout: Duration, now: Instant) -> bool {
        if !waits || self.taken >= BYTES_MIN {
            *self = Uptake::new(now);
        }
        now.saturating_duration_since(self.since) >= timeout
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_who_leaves_it_standing_is_stalled() {
        let timeout = Duration::from_secs(30);
        let begun = Instant::now();
        let at = |seconds| begun + Duration::from_secs(seconds);
        let mut uptake = Uptake::new(begun);
        assert!(!uptake.is_stalled(false, timeout, at(100)), "nothing is held for it");
        assert!(!uptake.is_stalled(true, timeout, at(129)));
        uptake.took(BYTES_MIN as usize);
        assert!(!uptake.is_stalled(true, timeout, at(131)), "it has taken its share");
        uptake.took(BYTES_MIN as usize - 1);
        assert!(!uptake.is_stalled(true, timeout, at(160)));
        assert!(uptake.is_stalled(true, timeout, at(161)));
    }
}
