//! One account for the memory of everything that waits for a client: replies being built, output not yet taken,
//! history read for watchers.
//!
//! It never frees anything and never waits: who is refused says so to the client, or comes again. What is held is
//! counted by [`Charge`]s, which give back what they hold when they are dropped. Sizes in bytes.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// Even a small account may be exceeded by this much: two turns of watch events.
const OVERDRAFT_BYTES_MIN: usize = 32 << 20;

#[derive(Debug)]
struct Account {
    limit: usize,
    used: AtomicUsize,
}

/// The process's account; clones share it.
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

    /// What may still be taken; 0 if more is held than there should be.
    pub fn left(&self) -> usize {
        self.0.limit.saturating_sub(self.used())
    }

    /// Less than half is left: large answers wait, and those who do not take theirs make room.
    pub fn is_short(&self) -> bool {
        self.left() < self.limit() / 2
    }

    /// Short answers and events are charged whether they fit or not; this is how far beyond the limit they may go.
    fn overdraft(&self) -> usize {
        self.limit().max(OVERDRAFT_BYTES_MIN)
    }

    /// The overdraft is used up: watch events wait, and clients that do not read get little time.
    pub fn is_overdrawn(&self) -> bool {
        self.used().saturating_sub(self.limit()) > self.overdraft()
    }

    /// What is held beyond twice the overdraft, and must be freed at once.
    pub fn excess(&self) -> usize {
        self.used().saturating_sub(self.limit()).saturating_sub(self.overdraft().saturating_mul(2))
    }

    /// Counts memory that is held already, whether it fits or not.
    pub fn charge(&self, bytes: usize) -> Charge {
        self.0.used.fetch_add(bytes, Relaxed);
        Charge { budget: self.clone(), bytes }
    }

    /// Takes so much if it is left.
    pub fn try_charge(&self, bytes: usize) -> Option<Charge> {
        let mut charge = self.charge(0);
        charge.try_set(bytes).then_some(charge)
    }
}

/// Memory that is held, until this is dropped.
#[derive(Debug)]
pub struct Charge {
    budget: Budget,
    bytes: usize,
}

impl Charge {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// So much is held now, whether it fits or not.
    pub fn set(&mut self, bytes: usize) {
        let used = &self.budget.0.used;
        if bytes >= self.bytes {
            used.fetch_add(bytes - self.bytes, Relaxed);
        } else {
            used.fetch_sub(self.bytes - bytes, Relaxed);
        }
        self.bytes = bytes;
    }

    /// As [`Charge::set`], but false and unchanged if it would grow beyond what is left.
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
        assert!(first.try_set(100) && budget.left() == 0);
        // What is there already is counted also beyond the limit.
        let third = budget.charge(50);
        assert_eq!((budget.used(), budget.left()), (150, 0));
        assert!(first.try_set(10), "less is always possible");
        drop((first, third));
        assert_eq!(budget.used(), 0);
    }
}
