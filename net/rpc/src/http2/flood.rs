//! Budgets for frames that cost the peer nothing and us something. They never count what a call needs, nor what
//! follows from frames of ours: a stream of any length is paid for by itself.

use std::time::{Duration, Instant};

/// Resets (the peer's, or ours after its errors) in a burst; every answered call earns one back.
const RESETS_BURST: u64 = 10_000;
/// Frames in a burst that carry neither a request nor a byte of one (SETTINGS, PING, PRIORITY, WINDOW_UPDATE, empty
/// DATA, what we do not know).
const CONTROL_BURST: u64 = 20_000;
/// How many of them one DATA frame of ours allows: it opens a window of the stream and of the connection again, and
/// makes some clients measure the way with a ping.
pub(super) const CONTROL_PER_DATA: u64 = 3;
/// Both budgets regain this many a second.
const REFILL_PER_SECOND: u64 = 1_000;

/// The rate limits of one connection.
#[derive(Debug)]
pub(super) struct FloodLimits {
    pub(super) resets: Budget,
    pub(super) control: Budget,
}

impl FloodLimits {
    pub(super) fn new(now: Instant) -> FloodLimits {
        FloodLimits { resets: Budget::new(RESETS_BURST, now), control: Budget::new(CONTROL_BURST, now) }
    }
}

#[derive(Debug)]
pub(super) struct Budget {
    left: u64,
    burst: u64,
    refilled: Instant,
}

impl Budget {
    fn new(burst: u64, now: Instant) -> Budget {
        Budget { left: burst, burst, refilled: now }
    }

    /// Gives one back of those spent.
    pub(super) fn refund(&mut self) {
        if self.left < self.burst {
            self.left += 1;
        }
    }

    /// Allows more frames, whenever they come: those of a peer that reads late come all at once.
    pub(super) fn allow(&mut self, frames: u64) {
        self.left += frames;
    }

    /// False: nothing is left.
    #[must_use]
    pub(super) fn spend(&mut self, now: Instant) -> bool {
        if self.left == 0 {
            let elapsed = now.saturating_duration_since(self.refilled).min(Duration::from_secs(3600));
            self.left = self.burst.min(elapsed.as_millis() as u64 * REFILL_PER_SECOND / 1000);
            self.refilled = now;
        }
        let some = self.left > 0;
        self.left = self.left.saturating_sub(1);
        some
    }
}
