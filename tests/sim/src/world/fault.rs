//! Fault injection.

use super::{Event, World};
use crate::{
    machine::{DiskFault, power_loss},
    network::Slow,
    plan::{FaultKind, Plan},
    schedule::{MS, SECOND},
};
use disk::sim::{Crash, Fault, FaultOn};
use member::raft::Role;
use std::io::ErrorKind;

/// The duration of [`FaultKind::LongIsolation`]. The isolated member has time to notice that its leader is gone, and
/// then to spend three election timeouts without a leader.
const LONG_ISOLATION: u64 = 7 * SECOND;

impl World {
    /// Injects a fault and schedules the next one.
    pub(super) fn fault(&mut self) {
        let Some(fault) = self.draw.try_pick(&self.plan.faults).copied().filter(|_| !self.closing) else {
            return;
        };
        let pause = match fault {
            FaultKind::LongIsolation => LONG_ISOLATION,
            _ => self.draw.between(self.plan.pause_between_faults / 4, self.plan.pause_between_faults),
        };
        self.schedule.at(self.now + pause, Event::Fault);
        let slot = self.draw.below(self.machines.len() as u64) as usize;
        *self.report.faults.entry(fault).or_default() += 1;
        self.trace.step(self.now, &[40, fault as u64, slot as u64], || format!("fault: {fault:?} m{slot}"));
        self.inject(fault, slot);
    }

    fn inject(&mut self, fault: FaultKind, slot: usize) {
        let (down, leader) = (self.draw.between(1, 3000) * MS, self.leader().unwrap_or(slot));
        let inwards = self.draw.percent(50);
        match fault {
            FaultKind::Kill => self.stop_if_up(slot, Crash::Killed, down),
            FaultKind::Shutdown => self.shut_down(slot),
            FaultKind::PowerLoss => {
                let crash = power_loss(&mut self.draw);
                self.stop_if_up(slot, crash, down);
            }
            FaultKind::PowerLossEverywhere => {
                for slot in 0..self.machines.len() {
                    let (crash, down) = (power_loss(&mut self.draw), self.draw.between(1, 1000) * MS);
                    self.stop_if_up(slot, crash, down);
                }
            }
            FaultKind::PowerLossWhileWriting => {
                self.machines[slot].disk_fault = Some(DiskFault::PowerLoss);
                self.machines[slot].disk.halt_after(self.draw.below(30));
            }
            FaultKind::Partition => self.partition(),
            FaultKind::BrokenLink => self.break_link(slot),
            FaultKind::OneWay => self.cut_off(slot, inwards, !inwards),
            FaultKind::IsolateLeader => {
                let ways = self.draw.below(3);
                self.cut_off(leader, ways != 1, ways != 2);
            }
            FaultKind::LongIsolation => {
                self.cut_links(slot, true, true);
                self.schedule.at(self.now + LONG_ISOLATION - MS, Event::Heal);
            }
            FaultKind::SlowLinks => self.slow_links(slot, inwards),
            FaultKind::LateAndMute => {
                self.trace.tell(self.now, format_args!("Messages to m{leader} arrive later and later."));
                for other in 0..self.machines.len() {
                    self.network.slow_down((other, leader), Slow::More { since: self.now });
                }
                self.schedule.at(self.now + self.draw.between(4, 7) * SECOND, Event::Mute(leader));
            }
            FaultKind::Pause => {
                let pause_ms = self.draw.between(50, 4000);
                self.trace.tell(self.now, format_args!("m{slot} is paused for {pause_ms} ms."));
                let until = &mut self.machines[slot].paused_until;
                *until = (self.now + pause_ms * MS).max(*until);
            }
            FaultKind::FalseRefusal => self.feign_death(leader),
            FaultKind::FullDisk => self.fill_disk(slot),
            FaultKind::HangingDisk => self.hang_disk(leader),
            FaultKind::LinkQuality => {
                let link_quality = Plan::link_quality(&mut self.draw);
                let lost = link_quality.lost_permille / 10;
                self.trace.tell(self.now, format_args!("The network now loses {lost} % of all messages."));
                self.network.set_link_quality(link_quality);
            }
        }
    }

    fn shut_down(&mut self, slot: usize) {
        if let Some(process) = &mut self.machines[slot].process {
            self.trace.tell(self.now, format_args!("m{slot} gets SIGTERM."));
            process.server.shut_down();
        }
    }

    fn hang_disk(&mut self, slot: usize) {
        if let Some(process) = &mut self.machines[slot].process {
            let hang_ms = self.draw.between(500, 5000);
            self.trace.tell(self.now, format_args!("The disk of m{slot} hangs for {hang_ms} ms."));
            process.hang_log(hang_ms * MS);
            let longest = &mut self.machines[slot].longest_hang;
            *longest = (hang_ms * MS).max(*longest);
        }
    }

    fn break_link(&mut self, slot: usize) {
        let other = self.draw.below(self.machines.len() as u64) as usize;
        if other != slot {
            self.trace.tell(self.now, format_args!("The link between m{slot} and m{other} breaks."));
        }
        self.network.cut((slot, other));
        self.network.cut((other, slot));
        self.heal_later();
    }

    fn slow_links(&mut self, slot: usize, inwards: bool) {
        let (delay_ms, direction) = (self.draw.between(100, 3000), if inwards { "to" } else { "from" });
        self.trace.tell(self.now, format_args!("Messages {direction} m{slot} are delayed by {delay_ms} ms."));
        for other in 0..self.machines.len() {
            self.network
                .slow_down(if inwards { (other, slot) } else { (slot, other) }, Slow::By(delay_ms * MS));
        }
        self.heal_later();
    }

    pub(super) fn stop_if_up(&mut self, slot: usize, crash: Crash, down: u64) {
        if self.machines[slot].process.is_some() {
            self.stop(slot, crash, Some(down));
        }
    }

    pub(super) fn leader(&self) -> Option<usize> {
        let leads = |machine: &crate::machine::Machine| {
            let process = machine.process.as_ref();
            process.map(|process| process.member().consensus().status())
        };
        let leaders = self.machines.iter().enumerate().filter_map(|(slot, machine)| {
            leads(machine)
                .filter(|standing| standing.role == Role::Leader)
                .map(|standing| (standing.term, slot))
        });
        leaders.max().map(|(_, slot)| slot)
    }

    fn heal_later(&mut self) {
        let at = self.now + self.draw.between(300 * MS, 4 * SECOND);
        self.schedule.at(at, Event::Heal);
    }

    fn partition(&mut self) {
        let sides: Vec<bool> = (0..self.machines.len()).map(|_| self.draw.percent(50)).collect();
        let names: Vec<String> =
            (0..sides.len()).filter(|n| sides[*n] != sides[0]).map(|n| format!("m{n}")).collect();
        if !names.is_empty() {
            self.trace
                .tell(self.now, format_args!("A partition separates {} from the others.", names.join(", ")));
        }
        for from in 0..sides.len() {
            for to in 0..sides.len() {
                if sides[from] != sides[to] {
                    self.network.cut((from, to));
                }
            }
        }
        self.heal_later();
    }

    pub(super) fn cut_off(&mut self, slot: usize, inwards: bool, outwards: bool) {
        self.cut_links(slot, inwards, outwards);
        self.heal_later();
    }

    pub(super) fn cut_links(&mut self, slot: usize, inwards: bool, outwards: bool) {
        let lost = match (inwards, outwards) {
            (true, true) => "send or receive",
            (true, false) => "receive",
            (false, _) => "send",
        };
        self.trace.tell(self.now, format_args!("m{slot} cannot {lost} messages."));
        for other in (0..self.machines.len()).filter(|other| *other != slot) {
            if inwards {
                self.network.cut((other, slot));
            }
            if outwards {
                self.network.cut((slot, other));
            }
        }
    }

    fn fill_disk(&mut self, slot: usize) {
        self.trace.tell(self.now, format_args!("The disk of m{slot} fills up."));
        self.machines[slot].disk_fault = Some(DiskFault::Full);
        let after = self.draw.below(20);
        let full = Fault { on: FaultOn::Write, after, error: ErrorKind::StorageFull, lasting: true };
        self.machines[slot].disk.inject(full);
        let at = self.now + self.draw.between(500, 3000) * MS;
        self.schedule.at(at, Event::SpaceFreed(slot));
    }

    pub(super) fn free_space(&mut self, slot: usize) {
        self.machines[slot].disk.clear_faults();
        self.machines[slot].disk_fault = None;
    }
}
