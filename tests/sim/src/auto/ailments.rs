//! Faults that leave a host reachable but useless: a hung disk and a crash loop. They outlast restarts.

use super::{AutoWorld, ELECTION, Event, Fault, Input, hosts::Presence};
use crate::{
    process::Due,
    schedule::{MS, Micros},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ailment {
    pub fault: Fault,
    pub since: Micros,
    pub until: Micros,
}

impl AutoWorld {
    /// The ailment that the host has now.
    pub(super) fn ailment(&self, slot: usize) -> Option<Ailment> {
        self.ailments.get(&slot).copied().filter(|ailment| self.now < ailment.until)
    }

    pub(super) fn afflict(&mut self, slot: usize, fault: Fault, duration: Micros) {
        self.tell(format_args!("h{slot} has the fault {fault:?} for {} ms.", duration / MS));
        self.ailments.insert(slot, Ailment { fault, since: self.now, until: self.now + duration });
        if fault == Fault::CrashLoop {
            self.crash_again(slot, self.now);
        }
    }

    /// Ends the ailment at once, but keeps its record.
    pub(super) fn cure(&mut self, slot: usize) {
        if let Some(ailment) = self.ailments.get_mut(&slot) {
            ailment.until = ailment.until.min(self.now);
        }
    }

    /// True if the input is the end of a write to a disk that hangs.
    pub(super) fn is_stuck(&self, slot: usize, input: &Input) -> bool {
        matches!(
            (self.ailment(slot).map(|ailment| ailment.fault), input),
            (Some(Fault::HungLog), Input::Due(Due::Log))
                | (Some(Fault::HungDatabase), Input::Due(Due::Commit))
        )
    }

    /// Continues the crash loop that began at `since`. The host is never down for long enough to count as unreachable.
    pub(super) fn crash_again(&mut self, slot: usize, since: Micros) {
        let continues = self.ailment(slot).is_some_and(|ailment| ailment.since == since);
        if continues && self.hosts[slot].presence == Presence::Present {
            self.stop(slot);
            self.after(ELECTION / 2, ELECTION, Event::Start(slot));
            self.after(3 * ELECTION / 2, 3 * ELECTION, Event::CrashAgain(slot, since));
        }
    }

    /// True if the member's disk has hung for `duration`, and still did so at `since`.
    pub(super) fn has_hung(&self, id: u64, duration: Micros, since: Micros) -> bool {
        let mut own = self.ailments.iter().filter(|(slot, _)| self.hosts[**slot].identity.member == id);
        own.any(|(_, ailment)| {
            ailment.fault != Fault::CrashLoop
                && ailment.until >= since
                && ailment.until.min(self.now) - ailment.since >= duration
        })
    }
}
