//! The memory budget for clients (`--quorate-client-memory-bytes`): incomplete requests, responses being built, unread
//! output, and history read for watchers.
//!
//! The budget only counts bytes; it neither frees memory nor blocks. A [`Charge`] counts bytes against the budget until
//! it is dropped. A caller whose charge is refused fails the request or retries later. Short responses and watch events
//! may exceed the limit by an allowance, the *overdraft*. Beyond that, watch delivery pauses, and the connection
//! workers evict clients that do not read.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// The minimum overdraft in bytes: enough for the watch events of two turns of the main loop, however small the budget.
const OVERDRAFT_BYTES_MIN: usize = 32 << 20;

#[derive(Debug)]
struct Account {
    limit: usize,
    used: AtomicUsize,
}

/// The process-wide memory budget. Clones share one counter.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Account>);

impl Budget {
    pub fn new(limit: usize) -> Budget {
        Budget(Arc::new(Account { limit, used: AtomicUsize::new(0) }))
    }

    pub fn limit(&self) -> usize {
        self.0.limit
    }

    pub fn used(&self) -> usize {
        self.0.used.load(Relaxed)
    }

    /// Bytes still available; 0 if usage exceeds the limit.
    pub fn remaining(&self) -> usize {
        self.0.limit.saturating_sub(self.used())
    }

    /// True if less than half of the budget remains. Large responses then wait, and stalled clients are evicted.
    pub fn is_low(&self) -> bool {
        self.remaining() < self.limit() / 2
    }

    /// The overdraft: the bytes by which usage may exceed the limit. It leaves room for short responses and watch
    /// events, which are charged unconditionally.
    fn overdraft(&self) -> usize {
        self.limit().max(OVERDRAFT_BYTES_MIN)
    }

    /// True if usage exceeds the limit plus the overdraft. Watch events then wait, and clients that do not read time
    /// out sooner.
    pub fn is_overdrawn(&self) -> bool {
        self.used().saturating_sub(self.limit()) > self.overdraft()
    }

    /// Bytes by which usage exceeds `limit + 2 * overdraft`. This much must be freed immediately.
    pub fn excess(&self) -> usize {
        self.used().saturating_sub(self.limit()).saturating_sub(self.overdraft().saturating_mul(2))
    }

    /// Charges memory that is already allocated, even beyond the limit.
    pub fn charge(&self, bytes: usize) -> Charge {
        self.0.used.fetch_add(bytes, Relaxed);
        Charge { budget: self.clone(), bytes }
    }

    /// Charges `bytes` only if they fit within the limit.
    pub fn try_charge(&self, bytes: usize) -> Option<Charge> {
        let mut charge = self.charge(0);
        charge.try_set(bytes).then_some(charge)
    }
}

/// Bytes that count against the budget until this value is dropped.
#[derive(Debug)]
pub struct Charge {
    budget: Budget,
    bytes: usize,
}

impl Charge {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Resizes the charge, even beyond the limit.
    pub fn set(&mut self, bytes: usize) {
        let used = &self.budget.0.used;
        if bytes >= self.bytes {
            used.fetch_add(bytes - self.bytes, Relaxed);
        } else {
            used.fetch_sub(self.bytes - bytes, Relaxed);
        }
        self.bytes = bytes;
    }

    /// Like [`Charge::set`], but returns false and changes nothing if the increase does not fit.
    pub fn try_set(&mut self, bytes: usize) -> bool {
        let more = bytes.saturating_sub(self.bytes);
        if more > 0 {
            let Account { limit, used } = &*self.budget.0;
            let fits = |now: usize| now.checked_add(more).filter(|then| then <= limit);
            if used.fetch_update(Relaxed, Relaxed, fits).is_err() {
                return false;
            }
            self.bytes = bytes;
        } else {
            self.set(bytes);
        }
        true
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_charge_counts_until_it_is_dropped() {
        let budget = Budget::new(100);
        let mut first = budget.try_charge(60).expect("there is room");
        assert!(budget.try_charge(41).is_none());
        let second = budget.try_charge(40).expect("just enough");
        assert!(!first.try_set(61) && first.bytes() == 60);
        drop(second);
        assert!(first.try_set(100) && budget.remaining() == 0);
        // An unconditional charge may exceed the limit.
        let third = budget.charge(50);
        assert_eq!((budget.used(), budget.remaining()), (150, 0));
        assert!(first.try_set(10), "less is always possible");
        drop((first, third));
        assert_eq!(budget.used(), 0);
    }
}
