//! The end of a run: all faults end, the cluster must recover, and it must do so again after a power loss.

use super::{Environment, Scheduled, Simulation, fault::Timer};
use crate::{
    network::LinkQuality,
    schedule::{Micros, SECOND},
    stages::DiskPace,
};
use disk::sim::Crash;

pub trait Closing: Simulation {
    /// Ends the simulation's own faults, and calls [`Closing::heal`].
    fn end_faults(&mut self);
    /// Waits until the cluster has converged, and checks its data.
    fn check_recovery(&mut self, is_after_power_loss: bool);

    fn close(&mut self) {
        self.env().closing = true;
        if self.env().is_over() {
            return;
        }
        self.env().tell(format_args!("All faults end. The cluster must recover."));
        self.end_faults();
        self.check_recovery(false);
        if self.env().is_over() {
            return;
        }
        self.env().tell(format_args!("The members were checked. All data must now survive a power loss."));
        for slot in 0..self.env().machines.len() {
            self.stop_if_up(slot, Crash::DropUnsynced, SECOND);
        }
        self.check_recovery(true);
    }

    /// Ends the faults of links and disks, and starts all machines.
    fn heal(&mut self) {
        self.env().network.heal();
        self.env().network.set_link_quality(LinkQuality::RELIABLE);
        for slot in 0..self.env().machines.len() {
            self.env().mend_disk(slot);
            self.set_pace(slot, DiskPace::default());
            self.start(slot);
        }
    }
}

impl<E> Environment<E> {
    /// Cancels the scheduled faults and restarts.
    pub fn cancel_faults(&mut self) {
        self.schedule.retain(|event| {
            matches!(event, Scheduled::Fault(Timer::MendDisk(_)))
                || !matches!(event, Scheduled::Fault(_) | Scheduled::Start(_))
        });
    }

    /// The time by which the paused processes run and the delayed messages have arrived.
    pub fn disturbed_until(&self) -> Micros {
        self.machines.iter().map(|machine| machine.paused_until).fold(self.network.delayed_until, Micros::max)
    }

    pub fn is_any_shutting_down(&self) -> bool {
        self.machines
            .iter()
            .flat_map(|machine| &machine.process)
            .any(|process| process.server.is_shutting_down())
    }
}
