//! Counts unsent responses against the memory budget: each connection's own bytes, and the bytes that connections share.

use crate::{Budget, Charge, Purpose};
use std::{ops::Deref, sync::Arc};

/// The most unsent bytes of one connection that the memory budget counts as about to be sent ([`Purpose::Responses`]). It
/// is enough for one stream's backlog and a large value. Further bytes count as waiting for a slow client
/// ([`Purpose::Overhang`]).
const CONNECTION_BYTES: usize = 2 << 20;

/// A connection's unsent bytes are rounded down to a multiple of this before they count against the memory budget, so that
/// small responses do not touch the counters that all threads share.
pub const CHARGE_STEP_BYTES: usize = 16 << 10;

/// Encoded watch events that several streams can send. They count against the memory budget once, until the last of
/// those streams has sent them.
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

/// Counts one connection's unsent responses against the memory budget.
///
/// Bytes that are likely to be sent soon count as [`Purpose::Responses`]; other clients may be made to wait until that
/// memory is freed. Bytes that are stuck count as [`Purpose::Overhang`] instead. They are measured as the *standing queue*:
/// the minimum of the unsent bytes over a whole interval (at most a second). Unlike a count of sent bytes, that minimum
/// also reveals an unread stream on a connection whose other streams are busy.
#[derive(Debug)]
pub struct OutputCharge {
    responses: Charge,
    overhang: Charge,
    /// The lowest number of unsent bytes since the last [`OutputCharge::begin_interval`].
    lowest: usize,
    /// The connection's unsent bytes that count as stuck: their minimum over the current and the previous measuring
    /// interval. [`OutputCharge::begin_interval`] starts each interval.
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
