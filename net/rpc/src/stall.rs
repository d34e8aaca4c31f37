//! Detects clients that have stopped reading their output.

use std::time::{Duration, Instant};

/// A client that reads fewer bytes than this within [`crate::Limits::stall_timeout`] is stalled. It is more than the
/// answers to pings amount to, which a client's library reads even if the client has stopped.
const BYTES_MIN: u64 = 4 << 10;

#[derive(Debug)]
pub(crate) struct StallDetector {
    /// Bytes written to the socket since `since`.
    written: u64,
    since: Instant,
}

impl StallDetector {
    pub(crate) fn new(now: Instant) -> StallDetector {
        StallDetector { written: 0, since: now }
    }

    pub(crate) fn record_write(&mut self, bytes: usize) {
        self.written += bytes as u64;
    }

    /// Returns true if output has been pending for `timeout` without enough progress. Call it periodically.
    pub(crate) fn is_stalled(&mut self, has_output: bool, timeout: Duration, now: Instant) -> bool {
        if !has_output || self.written >= BYTES_MIN {
            *self = StallDetector::new(now);
        }
        now.saturating_duration_since(self.since) >= timeout
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unread_output_counts_as_a_stall() {
        let timeout = Duration::from_secs(30);
        let begun = Instant::now();
        let at = |seconds| begun + Duration::from_secs(seconds);
        let mut stall = StallDetector::new(begun);
        assert!(!stall.is_stalled(false, timeout, at(100)), "no output is pending");
        assert!(!stall.is_stalled(true, timeout, at(129)));
        stall.record_write(BYTES_MIN as usize);
        assert!(!stall.is_stalled(true, timeout, at(131)), "the client has read enough");
        stall.record_write(BYTES_MIN as usize - 1);
        assert!(!stall.is_stalled(true, timeout, at(160)));
        assert!(stall.is_stalled(true, timeout, at(161)));
    }
}
