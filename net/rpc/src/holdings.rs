//! The memory that one connection holds: its charges to the budget, and what the API knows of its unread output.

use crate::http2::Size;
use call::{Budget, CHARGE_STEP_BYTES, CONGESTED_BYTES, Charge, OutputCharge};

/// The output of a connection.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Unsent {
    pub(crate) all: Size,
    /// The part that waits for its own stream's window. It holds up no other stream.
    pub(crate) blocked: Size,
}

impl Unsent {
    /// The bytes that wait only for the connection.
    pub(crate) fn sendable(self) -> usize {
        self.all.total - self.blocked.total
    }
}

#[derive(Debug)]
pub(crate) struct Holdings {
    input: Charge,
    output: OutputCharge,
    is_congested: bool,
    /// The number of sweeps since the connection last had no output.
    sweeps_with_output: u8,
}

impl Holdings {
    pub(crate) fn new(budget: &Budget) -> Holdings {
        Holdings {
            input: budget.charge(0),
            output: OutputCharge::new(budget),
            is_congested: false,
            sweeps_with_output: 0,
        }
    }

    /// Takes the buffered bytes. Returns whether the connection is congested, if that has changed.
    #[inline]
    pub(crate) fn update(&mut self, input: usize, output: Unsent) -> Option<bool> {
        self.input.set(input - input % CHARGE_STEP_BYTES);
        self.output.set(output.all.own);
        if output.all.total == 0 {
            self.sweeps_with_output = 0;
        }

        let is_congested = output.all.own - output.blocked.own > CONGESTED_BYTES;
        (std::mem::replace(&mut self.is_congested, is_congested) != is_congested).then_some(is_congested)
    }

    /// Call this at each sweep, and then [`Holdings::update`].
    pub(crate) fn on_sweep(&mut self) {
        self.output.begin_interval();
        self.sweeps_with_output = self.sweeps_with_output.saturating_add(1);
    }

    /// True if the connection has had output for the whole time between two sweeps, and ever since.
    pub(crate) fn is_lagging(&self) -> bool {
        self.sweeps_with_output >= 2
    }
}
