//! Limits how many clients [catch up](super::catch_up) at once, since each of them can fill a receive window.
//!
//! Clients that read slowly have turns of their own, so that a fast client never queues behind them. A client counts as fast until a
//! turn shows otherwise, and again after a turn in which it has kept up.

use std::{
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::Instant,
};

/// How many fast clients catch up at once, and how many slow ones.
const TURNS: usize = 8;
/// A turn ends after this time if another client waits. The events that were fetched ahead are then lost.
const TURN_TIME: Duration = Duration::from_secs(2);
/// A client is slow once it is behind this pace. It starts each turn with a small lead, and can build up a larger one for a short stall.
const FAST_BYTES_PER_SECOND: f64 = 2e6;
const FIRST_LEAD_SECONDS: f64 = 0.15;
const LEAD_SECONDS_MAX: f64 = 1.0;

struct Queue {
    free: Semaphore,
    waiting: AtomicUsize,
}

impl Default for Queue {
    fn default() -> Queue {
        Queue { free: Semaphore::new(TURNS), waiting: AtomicUsize::new(0) }
    }
}

#[derive(Default)]
pub struct Turns {
    fast: Queue,
    slow: Queue,
}

impl Turns {
    /// `was_slow` is the [`Turn::is_slow`] of the client's last turn.
    pub async fn take(&self, was_slow: bool) -> Turn<'_> {
        struct Waiting<'a>(&'a AtomicUsize);
        impl Drop for Waiting<'_> {
            fn drop(&mut self) {
                self.0.fetch_sub(1, Relaxed);
            }
        }

        let queue = if was_slow { &self.slow } else { &self.fast };
        queue.waiting.fetch_add(1, Relaxed);
        let _waiting = Waiting(&queue.waiting);
        let permit = queue.free.acquire().await.expect("the semaphore is never closed");
        Turn {
            turns: self,
            permit,
            is_among_slow: was_slow,
            end: Instant::now() + TURN_TIME,
            lead_seconds: FIRST_LEAD_SECONDS,
        }
    }
}

pub struct Turn<'a> {
    turns: &'a Turns,
    permit: SemaphorePermit<'a>,
    is_among_slow: bool,
    end: Instant,
    lead_seconds: f64,
}

impl Turn<'_> {
    /// Counts the bytes that the client has read, and the time for which it has had no room meanwhile.
    pub fn count(&mut self, read_bytes: u64, waited: Duration) {
        let gain = read_bytes as f64 / FAST_BYTES_PER_SECOND - waited.as_secs_f64();
        self.lead_seconds = (self.lead_seconds + gain).min(LEAD_SECONDS_MAX);
    }

    pub fn is_slow(&self) -> bool {
        self.lead_seconds < 0.0
    }

    /// Returns false if the turn must go to another client.
    pub fn may_go_on(&mut self) -> bool {
        let Turns { fast, slow } = self.turns;
        if self.is_slow()
            && !self.is_among_slow
            && let Ok(permit) = slow.free.try_acquire()
        {
            self.permit = permit;
            self.is_among_slow = true;
        }

        let queue = if self.is_among_slow { slow } else { fast };
        let is_entitled = Instant::now() < self.end && (self.is_among_slow || !self.is_slow());
        is_entitled || queue.waiting.load(Relaxed) == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        pin::{Pin, pin},
        task::{Context, Poll, Waker},
    };

    fn poll<T>(future: Pin<&mut impl Future<Output = T>>) -> Option<T> {
        match future.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(output) => Some(output),
            Poll::Pending => None,
        }
    }

    #[test]
    fn a_fast_client_does_not_wait_for_the_turns_of_slow_ones() {
        let turns = Turns::default();
        let trickle = |_| {
            let mut turn = poll(pin!(turns.take(false))).unwrap();
            turn.count(50_000, Duration::from_secs(1));
            assert!(turn.is_slow() && turn.may_go_on(), "nobody waits");
            turn
        };
        let mut holders: Vec<Turn<'_>> = (0..2 * TURNS).map(trickle).collect();

        let mut slow = pin!(turns.take(true));
        let mut fast = pin!(turns.take(false));
        assert!(poll(slow.as_mut()).is_none() && poll(fast.as_mut()).is_none());
        assert!(!holders.pop().unwrap().may_go_on());
        assert!(poll(slow.as_mut()).is_none());

        let mut turn = poll(fast).unwrap();
        turn.count(50_000_000, Duration::from_secs(1));
        turn.count(0, Duration::from_millis(600));
        assert!(!turn.is_slow(), "a short stall is forgiven");
        turn.count(0, Duration::from_millis(600));
        assert!(turn.is_slow());
    }
}
