//! Charges output that has not been sent: each connection's own bytes, and the bytes that connections share.

use crate::{Budget, Charge, Purpose};
use std::{ops::Deref, sync::Arc};

/// The most bytes of [`Purpose::Responses`] that one connection holds: a stream's backlog and a large value.
const CONNECTION_BYTES: usize = 2 << 20;

/// Charges are rounded down to a multiple of this many bytes, so that small calls do not touch the shared counters.
pub const CHARGE_STEP_BYTES: usize = 16 << 10;

/// Encoded watch events. They are charged once, until the last stream has sent them.
#[derive(Debug)]
pub struct SharedBytes {
    bytes: Vec<u8>,
    _charge: Charge,
}

impl SharedBytes {
    pub fn new(bytes: Vec<u8>, budget: &Budget) -> Arc<SharedBytes> {
        let _charge = budget.charge_for(Purpose::Events, size_of::<SharedBytes>() + bytes.capacity());
        Arc::new(SharedBytes { bytes, _charge })
    }
}

impl Deref for SharedBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The charge for the output that one connection owns.
///
/// Other clients may wait for [`Purpose::Responses`], so that covers only what is likely to leave. The *standing queue*
/// does not: it is the level below which the output has not fallen for a whole interval. Unlike a count of written
/// bytes, that level also shows an unread stream among busy ones.
#[derive(Debug)]
pub struct OutputCharge {
    responses: Charge,
    overhang: Charge,
    /// The lowest level in the current interval.
    lowest: usize,
    /// The lowest level since the interval before it began.
    standing: usize,
}

impl OutputCharge {
    pub fn new(budget: &Budget) -> OutputCharge {
        OutputCharge {
            responses: budget.charge_for(Purpose::Responses, 0),
            overhang: budget.charge_for(Purpose::Overhang, 0),
            lowest: 0,
            standing: 0,
        }
    }

    #[inline]
    pub fn set(&mut self, bytes: usize) {
        let bytes = bytes - bytes % CHARGE_STEP_BYTES;
        self.lowest = self.lowest.min(bytes);
        self.standing = self.standing.min(bytes);

        let leaving = (bytes - self.standing).min(CONNECTION_BYTES);
        self.responses.set(leaving);
        self.overhang.set(bytes - leaving);
    }

    pub fn begin_interval(&mut self) {
        let bytes = self.responses.bytes() + self.overhang.bytes();
        self.standing = std::mem::replace(&mut self.lowest, bytes);
        self.set(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_that_stands_for_an_interval_becomes_overhang() {
        let budget = Budget::new(usize::MAX);
        let used = || [Purpose::Responses, Purpose::Overhang].map(|purpose| budget.used_for(purpose) >> 20);
        let mut charge = OutputCharge::new(&budget);

        charge.set(2 << 20);
        charge.begin_interval();
        assert_eq!(used(), [2, 0]);

        charge.set(1 << 20);
        charge.set(2 << 20);
        charge.begin_interval();
        assert_eq!(used(), [1, 1]);

        charge.set(0);
        charge.set(5 << 20);
        assert_eq!(used(), [2, 3]);
    }
}
