//! Faults of disks that change no stored byte. The faults that do are in [`crate::lie`].

use super::Timer;
use crate::{machine::DiskFault, schedule::MS, simulation::Environment};
use disk::sim::{Fault, FaultOn};
use std::io::ErrorKind;

impl<E> Environment<E> {
    /// Cuts the power within the next `calls` operations that change the disk.
    pub fn halt_disk(&mut self, slot: usize, calls: u64) {
        self.machines[slot].disk_fault = Some(DiskFault::PowerLoss);
        self.machines[slot].disk.halt_after(self.draw.below(calls));
    }

    pub(super) fn hang_disk(&mut self, slot: usize) {
        let machine = &mut self.machines[slot];
        if let Some(process) = &mut machine.process {
            let hang_ms = self.draw.between(500, 5000);
            process.hang_log(hang_ms * MS);
            machine.longest_hang = machine.longest_hang.max(hang_ms * MS);
            self.tell(format_args!("The disk of m{slot} hangs for {hang_ms} ms."));
        }
    }

    pub(super) fn fill_disk(&mut self, slot: usize, longest_ms: u64) {
        self.tell(format_args!("The disk of m{slot} fills up."));
        let after = self.draw.below(20);
        let full = Fault { on: FaultOn::Write, after, error: ErrorKind::StorageFull, lasting: true };
        self.disturb_disk(slot, DiskFault::Full, full, longest_ms);
    }

    pub fn fail_call(&mut self, slot: usize, on: FaultOn) {
        self.tell(format_args!("One {on:?} call will fail on the disk of m{slot}."));
        let failure = Fault { on, after: self.draw.below(10), error: ErrorKind::Other, lasting: false };
        self.disturb_disk(slot, DiskFault::Failing, failure, 3000);
    }

    /// Makes one read, a few, or all reads of some seconds fail as at a bad sector.
    pub fn fail_reads(&mut self, slot: usize) {
        self.tell(format_args!("Reads will fail for a while on the disk of m{slot}."));
        let first = self.draw.below(40);
        let count = *self.draw.pick(&[1, 1, 5, 1 << 40]);
        self.machines[slot].disk.fail_reads(first..first + count);
        self.mend_later(slot, DiskFault::Failing, 8000);
    }

    fn disturb_disk(&mut self, slot: usize, kind: DiskFault, fault: Fault, longest_ms: u64) {
        self.machines[slot].disk.inject(fault);
        self.mend_later(slot, kind, longest_ms);
    }

    fn mend_later(&mut self, slot: usize, kind: DiskFault, longest_ms: u64) {
        self.machines[slot].disk_fault = Some(kind);
        let duration = self.draw.between(500, longest_ms) * MS;
        self.set_timer(duration, Timer::MendDisk(slot));
    }

    pub fn mend_disk(&mut self, slot: usize) {
        self.machines[slot].disk.clear_faults();
        self.machines[slot].disk_fault = None;
    }
}
