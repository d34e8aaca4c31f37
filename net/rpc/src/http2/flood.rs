//! Token buckets for frames that are cheap to send but cost the server work.
//!
//! Frames that carry a request cost no token. A peer reacts to the server's DATA frames with control frames such as
//! WINDOW_UPDATE, so each sent DATA frame adds tokens. A well-behaved peer therefore never runs out of tokens, even
//! during a very long response.
//!
//! Cancelling a stream that was answered, or has been open for a while, costs no token either. A connection may have
//! many more of those than a burst allows, and the limit on open streams already bounds their rate.

use std::time::{Duration, Instant};

/// Burst size for stream resets, sent by the peer or caused by its errors. Each finished call refunds one token.
const RESETS_BURST: u64 = 10_000;
/// Burst size for frames without request data: SETTINGS, PING, PRIORITY, WINDOW_UPDATE, empty DATA and unknown types.
const CONTROL_BURST: u64 = 20_000;
/// Tokens added to the `control` bucket for each DATA frame that the server sends. They pay for one WINDOW_UPDATE for
/// the stream, one for the connection, and the PING with which some clients measure the link.
pub(super) const CONTROL_PER_DATA: u64 = 3;
/// Tokens that each bucket regains per second.
const REFILL_PER_SECOND: u64 = 1_000;
/// A stream that has been open this long was not opened only to be reset.
const ESTABLISHED_AFTER: Duration = Duration::from_secs(1);

/// The rate limits of one connection.
#[derive(Debug)]
pub(super) struct FloodLimits {
    pub(super) resets: Budget,
    pub(super) control: Budget,
    /// The streams up to this ID were opened at least [`ESTABLISHED_AFTER`] ago.
    established_stream: u32,
    /// The ID of the newest stream at the time `noted_at`.
    noted_stream: u32,
    noted_at: Instant,
}

impl FloodLimits {
    pub(super) fn new(now: Instant) -> FloodLimits {
        FloodLimits {
            resets: Budget::new(RESETS_BURST, now),
            control: Budget::new(CONTROL_BURST, now),
            established_stream: 0,
            noted_stream: 0,
            noted_at: now,
        }
    }

    /// Ages the streams. `last_stream` is the ID of the newest.
    pub(super) fn tick(&mut self, last_stream: u32, now: Instant) {
        if now.saturating_duration_since(self.noted_at) >= ESTABLISHED_AFTER {
            self.established_stream = std::mem::replace(&mut self.noted_stream, last_stream);
            self.noted_at = now;
        }
    }

    pub(super) fn is_established(&self, stream: u32) -> bool {
        stream <= self.established_stream
    }
}

/// A token bucket. It is unrelated to the memory budget.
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

    /// Puts one token back into the bucket, unless the bucket already holds its burst size.
    pub(super) fn refund(&mut self) {
        if self.left < self.burst {
            self.left += 1;
        }
    }

    /// Adds tokens, even beyond the burst size: a peer that reads late sends its control frames all at once.
    pub(super) fn allow(&mut self, frames: u64) {
        self.left += frames;
    }

    /// Takes a token. Returns false if none is left.
    #[must_use]
    pub(super) fn spend(&mut self, now: Instant) -> bool {
        if self.left == 0 {
            let elapsed = now.saturating_duration_since(self.refilled).min(Duration::from_secs(3600));
            self.left = self.burst.min(elapsed.as_millis() as u64 * REFILL_PER_SECOND / 1000);
            self.refilled = now;
        }

        let has_token = self.left > 0;
        self.left = self.left.saturating_sub(1);
        has_token
    }
}
