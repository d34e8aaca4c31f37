//! Charges the buffered bytes of an incomplete request to the memory budget.

use call::{Budget, Charge};

/// Bytes that a request may buffer even when the budget is exhausted.
const BYTES_MIN: usize = 64 << 10;

#[derive(Debug)]
pub(crate) struct RequestCharge {
    budget: Budget,
    charge: Charge,
}

impl RequestCharge {
    pub(crate) fn new(budget: &Budget) -> RequestCharge {
        RequestCharge { budget: budget.clone(), charge: budget.charge(0) }
    }

    /// Resizes the charge. Returns false if the request must be rejected for lack of memory.
    pub(crate) fn set(&mut self, bytes: usize) -> bool {
        self.charge.set(bytes);
        bytes <= BYTES_MIN || self.budget.remaining() > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_little_is_always_allowed() {
        let budget = Budget::new(0);
        let mut charge = RequestCharge::new(&budget);
        assert!(charge.set(BYTES_MIN) && !charge.set(BYTES_MIN + 1));
        assert_eq!(budget.used(), BYTES_MIN + 1);
        drop(charge);
        assert_eq!(budget.used(), 0);
    }
}
