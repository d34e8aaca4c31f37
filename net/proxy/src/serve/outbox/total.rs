//! The limit on the memory of all queues of responses together. A shared response counts once.
//!
//! When a new response exceeds the limit, the streams with the oldest queued responses are ended, until a quarter of the
//! limit is free. They belong to the clients that have stopped, or are furthest behind.

use std::{
    collections::BTreeMap,
    sync::{
        Mutex, MutexGuard, PoisonError, Weak,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
};

/// It is global, because a process runs only one proxy.
pub static TOTAL: Total = Total::new(128 << 20);

/// One response counts for at most this fraction of the limit. The events of one revision have any size, and a response
/// that exceeded the limit on its own could never be delivered.
const LARGEST_SHARE: usize = 4;

pub(super) trait Evictable: Send + Sync {
    /// The serial number of the first queued response.
    fn oldest(&self) -> Option<u64>;
    fn evict(&self);
}

#[derive(Debug)]
pub struct Total {
    limit: usize,
    bytes: AtomicUsize,
    /// The next serial number of a response, or ID of a queue.
    next: AtomicU64,
    queues: Mutex<BTreeMap<u64, Weak<dyn Evictable>>>,
}

impl Total {
    pub(super) const fn new(limit: usize) -> Total {
        Total {
            limit,
            bytes: AtomicUsize::new(0),
            next: AtomicU64::new(0),
            queues: Mutex::new(BTreeMap::new()),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// True while half of the limit is in use. The rest is then kept for short queues.
    pub(super) fn is_short(&self) -> bool {
        self.bytes() > self.limit / 2
    }

    pub(super) fn register(&'static self, queue: Weak<dyn Evictable>) -> Registration {
        let id = self.next.fetch_add(1, Relaxed);
        self.queues().insert(id, queue);
        Registration { total: self, id }
    }

    /// Counts a new response, and returns its serial number. The caller must hold no queue's lock.
    pub(super) fn admit(&'static self, bytes: usize) -> (u64, Charge) {
        let mut charge = Charge::new(self);
        charge.set(bytes.min(self.limit / LARGEST_SHARE));
        if self.bytes() > self.limit {
            self.evict();
        }
        (self.next.fetch_add(1, Relaxed), charge)
    }

    fn evict(&self) {
        let queues: Vec<_> = self.queues().values().filter_map(Weak::upgrade).collect();
        let mut backlogs: Vec<_> = queues.iter().filter_map(|queue| Some((queue.oldest()?, queue))).collect();
        backlogs.sort_unstable_by_key(|(oldest, _)| *oldest);

        for (_, queue) in backlogs {
            if self.bytes() <= self.limit - self.limit / 4 {
                return;
            }
            queue.evict();
        }
    }

    fn queues(&self) -> MutexGuard<'_, BTreeMap<u64, Weak<dyn Evictable>>> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Keeps a queue in the total's list until it is dropped.
#[derive(Debug)]
pub(super) struct Registration {
    pub total: &'static Total,
    pub id: u64,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.total.queues().remove(&self.id);
    }
}

/// Bytes that count towards the total until this is dropped.
#[derive(Debug)]
pub(super) struct Charge {
    total: &'static Total,
    bytes: usize,
}

impl Charge {
    pub fn new(total: &'static Total) -> Charge {
        Charge { total, bytes: 0 }
    }

    pub fn set(&mut self, bytes: usize) {
        if bytes != self.bytes {
            self.total.bytes.fetch_add(bytes.wrapping_sub(self.bytes), Relaxed);
            self.bytes = bytes;
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}
