//! Faults that leave a host reachable but useless: a hung or slow disk, and a crash loop. They outlast restarts.

use super::{AutoWorld, ELECTION, Event, Fault, hosts::Presence};
use crate::{
    schedule::{MS, Micros},
    simulation::Simulation,
    stages::{DiskPace, Pace},
};
use units::MemberId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ailment {
    pub fault: Fault,
    pub since: Micros,
    pub until: Micros,
}

impl AutoWorld {
    /// The ailment that the host has now.
    pub(super) fn ailment(&self, slot: usize) -> Option<Ailment> {
        self.ailments.get(&slot).copied().filter(|ailment| self.env.now < ailment.until)
    }

    pub(super) fn afflict(&mut self, slot: usize, fault: Fault, duration: Micros) {
        self.env.tell(format_args!("m{slot} has the fault {fault:?} for {} ms.", duration / MS));
        self.ailments.insert(slot, Ailment { fault, since: self.env.now, until: self.env.now + duration });
        self.env.at(self.env.now + duration, Event::Convalesce(slot));
        self.update_pace(slot);
        if fault == Fault::CrashLoop {
            self.crash_again(slot, self.env.now);
        }
    }

    /// Ends the ailment at once, but keeps its record.
    pub(super) fn cure(&mut self, slot: usize) {
        if let Some(ailment) = self.ailments.get_mut(&slot) {
            ailment.until = ailment.until.min(self.env.now);
        }
        self.update_pace(slot);
    }

    /// Sets the pace of the host's disk to match its ailment.
    pub(super) fn update_pace(&mut self, slot: usize) {
        let (log, database) = match self.ailment(slot).map(|ailment| ailment.fault) {
            Some(Fault::HungLog) => (Pace::Hung, Pace::Fast),
            Some(Fault::HungDatabase) => (Pace::Fast, Pace::Hung),
            Some(Fault::SlowDisk) => {
                let slow = Pace::Slow(self.env.draw.between(300 * MS, 2500 * MS));
                (slow, slow)
            }
            _ => (Pace::Fast, Pace::Fast),
        };
        self.set_pace(slot, DiskPace { log, database });
    }

    /// Continues the crash loop that began at `since`. The host is never down for long enough to count as unreachable.
    pub(super) fn crash_again(&mut self, slot: usize, since: Micros) {
        let continues = self.ailment(slot).is_some_and(|ailment| ailment.since == since);
        if continues && self.hosts[slot].presence == Presence::Present {
            self.crash(slot);
            self.env.start_after(ELECTION / 2, ELECTION, slot);
            self.env.after(3 * ELECTION / 2, 3 * ELECTION, Event::CrashAgain(slot, since));
        }
    }

    /// True if the member's disk has hung for `duration`, and still did so at `since`.
    pub(super) fn has_hung(&self, id: MemberId, duration: Micros, since: Micros) -> bool {
        let mut own = self.ailments.iter().filter(|(slot, _)| self.hosts[**slot].identity.member == id);
        own.any(|(_, ailment)| {
            matches!(ailment.fault, Fault::HungLog | Fault::HungDatabase)
                && ailment.until >= since
                && ailment.until.min(self.env.now) - ailment.since >= duration
        })
    }
}
