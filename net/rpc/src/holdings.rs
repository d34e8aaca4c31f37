//! The memory that one connection holds: its charges to the budget, and what the API knows of its unread output.

use call::{Budget, CONNECTION_BYTES, Charge, Purpose, Unread};

/// Charges are rounded down to a multiple of this many bytes, so that small calls do not touch the shared counters.
const CHARGE_STEP_BYTES: usize = 16 << 10;
/// Output of more than this many bytes is [`Unread::Much`].
const MUCH_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct Holdings {
    input: Charge,
    output: Charge,
    overhang: Charge,
    reported: Unread,
}

impl Holdings {
    pub(crate) fn new(budget: &Budget) -> Holdings {
        let output = budget.charge_for(Purpose::Responses, 0);
        let overhang = budget.charge_for(Purpose::Overhang, 0);
        Holdings { input: budget.charge(0), output, overhang, reported: Unread::Nothing }
    }

    /// Takes the buffered bytes, and whether the output waits for the client. Returns the amount to report, if it has changed.
    #[inline]
    pub(crate) fn update(&mut self, input: usize, output: usize, is_blocked: bool) -> Option<Unread> {
        self.input.set(input - input % CHARGE_STEP_BYTES);
        self.output.set((output - output % CHARGE_STEP_BYTES).min(CONNECTION_BYTES));
        self.overhang.set(output.saturating_sub(CONNECTION_BYTES));
        let amount = match output {
            0 => Unread::Nothing,
            1..=MUCH_BYTES if is_blocked => Unread::Little,
            1..=MUCH_BYTES => self.reported.min(Unread::Little),
            _ => Unread::Much,
        };
        (std::mem::replace(&mut self.reported, amount) != amount).then_some(amount)
    }
}
