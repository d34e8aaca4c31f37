//! The gets that have read etcd's revision, and wait until one cache's watch reaches it.
//!
//! The time until the API server's next progress request is not part of a get's latency. All time after that request is,
//! also if etcd ignores it.

use super::slow::Period;
use std::{collections::VecDeque, time::Duration};

/// The least time between two progress requests of a cache: `progressRequestPeriod` in k8s.io/apiserver 0.38.
const PROGRESS_PERIOD: Duration = Duration::from_millis(100);
/// A get fails after waiting this long for its cache: `blockTimeout` in k8s.io/apiserver 0.38.
const WAIT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub struct Get {
    pub revision: u64,
    /// From the scheduled time to the response with the revision.
    pub read: Period,
    /// The time of the first progress request after `read`.
    requested: Option<Duration>,
}

impl Get {
    pub fn new(revision: u64, read: Period) -> Get {
        Get { revision, read, requested: None }
    }

    /// The time that a get that ends `now` has waited for etcd.
    pub fn latency(&self, now: Duration) -> Duration {
        (self.read.end - self.read.start) + (now - self.requested.unwrap_or(now))
    }
}

#[derive(Debug, Default)]
pub struct WaitingGets {
    /// Sorted by revision.
    gets: VecDeque<Get>,
    next_request: Duration,
}

impl WaitingGets {
    pub fn count(&self) -> usize {
        self.gets.len()
    }

    pub fn push(&mut self, get: Get) {
        self.gets.insert(self.gets.partition_point(|other| other.revision <= get.revision), get);
    }

    /// Removes a get that a cache at `revision` can serve, or that has timed out.
    pub fn pop(&mut self, revision: u64, now: Duration) -> Option<Get> {
        self.gets.front().filter(|get| get.revision <= revision || now >= get.read.end + WAIT_TIMEOUT)?;
        self.gets.pop_front()
    }

    /// Returns true if the caller must send a progress request now.
    pub fn request_progress(&mut self, now: Duration) -> bool {
        if self.gets.is_empty() || now < self.next_request {
            return false;
        }
        self.next_request = now + PROGRESS_PERIOD;
        for get in &mut self.gets {
            get.requested.get_or_insert(now);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_wait_for_the_first_progress_request_is_left_out() {
        let ms = Duration::from_millis;
        let mut gets = WaitingGets::default();
        assert!(!gets.request_progress(ms(1)));
        gets.push(Get::new(5, ms(0)..ms(2)));
        assert!(gets.request_progress(ms(2)) && gets.pop(4, ms(3)).is_none());
        assert_eq!(gets.pop(5, ms(3)).unwrap().latency(ms(3)), ms(3));
        for revision in [9, 8, 7, 6] {
            gets.push(Get::new(revision, ms(10)..ms(12)));
        }
        for (revision, now, is_requested, latency) in
            [(6, 50, false, 2), (7, 102, true, 3), (8, 202, true, 103)]
        {
            assert_eq!(gets.request_progress(ms(now)), is_requested);
            assert_eq!(gets.pop(revision, ms(now + 1)).unwrap().latency(ms(now + 1)), ms(latency));
        }
        assert!(gets.pop(8, ms(3011)).is_none() && gets.pop(8, ms(3012)).is_some());
    }
}
