//! The memory that one connection holds: its charges to the budget, and what the API knows of its unread output.

use crate::http2::Size;
use call::{Budget, CHARGE_STEP_BYTES, CONGESTED_BYTES, Charge, OutputCharge};
use std::time::Instant;

/// A write of fewer bytes shows no progress. A client's library reads the answers to its pings even if the client has stopped.
const PROGRESS_BYTES_MIN: usize = 1 << 10;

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
    /// The time since which output has waited without progress.
    pub(crate) waiting_since: Option<Instant>,
}

impl Holdings {
    pub(crate) fn new(budget: &Budget) -> Holdings {
        Holdings {
            input: budget.charge(0),
            output: OutputCharge::new(budget),
            is_congested: false,
            waiting_since: None,
        }
    }

    /// Takes the buffered bytes. Returns whether the connection is congested, if that has changed.
    #[inline]
    pub(crate) fn update(&mut self, input: usize, output: Unsent) -> Option<bool> {
        self.input.set(input - input % CHARGE_STEP_BYTES);
        self.output.set(output.all.own);
        if output.all.total == 0 {
            self.waiting_since = None;
        } else {
            self.waiting_since.get_or_insert_with(Instant::now);
        }

        let is_congested = output.all.own - output.blocked.own > CONGESTED_BYTES;
        let has_changed = self.is_congested != is_congested;
        self.is_congested = is_congested;
        has_changed.then_some(is_congested)
    }

    pub(crate) fn on_sweep(&mut self) {
        self.output.begin_interval();
    }

    pub(crate) fn on_written(&mut self, bytes: usize) {
        if bytes >= PROGRESS_BYTES_MIN {
            self.waiting_since = None;
        }
    }
}
