//! Makes disks lie, and checks that no member acts on a log that has lost something.
//!
//! A machine is *suspect* from its damage until it has started again and serves. Most plans keep the suspects to a
//! minority, and the cluster must then recover by itself. The others only must not be wrong.

use super::{Ending, Event, World};
use crate::{
    lie::{self, Exemption, Lie},
    machine::{Debt, DiskFault, power_loss},
    schedule::{MS, SECOND},
};
use disk::sim::{Crash, Fault, FaultOn};
use proto::raftpb::{self, MessageType};
use std::io::{self, ErrorKind};
use upkeep::repair::Step;

impl World {
    /// Makes one disk lie, and schedules the next lie.
    pub(super) fn lie(&mut self) {
        let Some(lie) = self.draw.try_pick(&self.plan.lies).copied().filter(|_| !self.closing) else {
            return;
        };
        self.schedule.at(self.now + self.draw.between(300 * MS, 3 * SECOND), Event::Lie);
        let any = self.draw.below(self.machines.len() as u64) as usize;
        let slot = self.leader().filter(|_| self.draw.percent(25)).unwrap_or(any);
        let copy = self.machines[slot].disk.fork();
        copy.crash(Crash::DropUnsynced);
        if self.may_damage(slot) {
            self.trace.step(self.now, &[41, lie as u64, slot as u64], || format!("lie: {lie:?} m{slot}"));
            match self.inject_lie(lie, slot) {
                Ok(()) => *self.report.lies.entry(lie).or_default() += 1,
                // The file is gone, or has a bad sector already.
                Err(error) => self.trace.step(self.now, &[42], || format!("the lie fails: {error}")),
            }
        }
        if self.machines[slot].has_served && self.draw.percent(50) {
            self.machines[slot].earlier_disk = Some(copy);
        }
    }

    fn may_damage(&mut self, slot: usize) -> bool {
        let machine = &self.machines[slot];
        if machine.removed || machine.disk_fault.is_some() || machine.earlier_disk.is_none() {
            return false;
        }
        let others = self.machines.iter().enumerate().filter(|(at, other)| *at != slot && other.is_suspect());
        let suspects_max = if self.plan.reconfigures { 1 } else { self.plan.initial_members / 2 };
        let exceeds = others.count() >= suspects_max;
        self.has_lost_majority |= exceeds && self.plan.damages_majority;
        !exceeds || self.plan.damages_majority
    }

    fn inject_lie(&mut self, lie: Lie, slot: usize) -> io::Result<()> {
        if let Lie::FailedRead | Lie::FailedSync = lie {
            self.fail_call(if lie == Lie::FailedRead { FaultOn::Read } else { FaultOn::Sync }, slot);
            return Ok(());
        }
        let down = self.draw.between(1, 1500) * MS;
        if matches!(lie, Lie::OlderDatabase | Lie::OlderVolume | Lie::FlippedBitAfterGo)
            || self.draw.percent(50)
        {
            let crash = if self.draw.percent(50) { Crash::Killed } else { power_loss(&mut self.draw) };
            self.stop_if_up(slot, crash, down);
        }
        let machine = &mut self.machines[slot];
        let (incarnation, is_running) = (machine.incarnation, machine.process.is_some());
        let earlier = machine.earlier_disk.clone().expect("checked before");
        (machine.damaged_in, machine.was_damaged) = (Some(incarnation), true);
        if is_running {
            // Most damage shows only at a start.
            let at = self.now + self.draw.between(1, 3000) * MS;
            self.schedule.at(at, Event::Stop { slot, incarnation, crash: Crash::Killed, down });
        }
        if lie == Lie::FlippedBitAfterGo {
            lie::remove_checksums(&machine.disk)?;
        }
        let (what, exemption) = match lie {
            Lie::OlderVolume => {
                machine.disk = earlier.fork();
                (String::new(), Some(Exemption::OlderVolume))
            }
            Lie::OlderDatabase => {
                lie::restore_database(&machine.disk, &earlier).map(|()| (String::new(), None))?
            }
            _ => match lie::harm_file(lie, (&machine.disk, &earlier), is_running, &mut self.draw)? {
                Some(harm) => (format!(" at byte {} of {}", harm.at, harm.path.display()), harm.exemption),
                None => return Ok(()),
            },
        };
        self.trace.tell(self.now, format_args!("The disk of m{slot} lies: {lie:?}{what}."));
        match exemption {
            Some(page @ (Exemption::StalePage | Exemption::UncheckedPage)) => {
                self.end_early(Ending::Exempt(page))
            }
            // Later writes make the damage evident, unless they go to a deleted file.
            Some(_) if machine.excuse.is_some_and(|(excuse, _)| excuse == Exemption::OlderVolume) => {}
            Some(exemption) => {
                machine.excuse = Some((exemption, (lie != Lie::Deleted).then(|| machine.promise())))
            }
            None => {}
        }
        Ok(())
    }

    fn fail_call(&mut self, on: FaultOn, slot: usize) {
        self.trace.tell(self.now, format_args!("One {on:?} call will fail on the disk of m{slot}."));
        let machine = &mut self.machines[slot];
        machine.disk_fault = Some(DiskFault::Failing);
        machine.disk.inject(Fault {
            on,
            after: self.draw.below(10),
            error: ErrorKind::Other,
            lasting: false,
        });
        self.schedule.at(self.now + self.draw.between(500, 3000) * MS, Event::SpaceFreed(slot));
    }

    /// Compares the log with which a process has started to what its machine had promised.
    pub(super) fn check_start(&mut self, slot: usize) {
        let machine = &mut self.machines[slot];
        let Some(process) = &machine.process else { return };
        let (found, promised, step) = (process.promise(), machine.last_promise, process.repair_step());
        if step.is_some() && !machine.was_damaged {
            return self
                .evidence
                .report_violation(format!("m{slot} repairs itself, though nothing was damaged"));
        }
        let excuse = machine.excuse.take().filter(|(_, valid_at)| valid_at.is_none_or(|at| at == promised));
        if found.lacks_entries_of(&promised) || found.lacks_vote_of(&promised) {
            if excuse.is_none() && step != Some(Step::AwaitsMajority) {
                let text = format!("m{slot} had {promised:?}, but starts with {found:?} and notices nothing");
                return self.evidence.report_violation(text);
            }
            let promise = machine.debt.map_or(promised, |debt| debt.promise.join(promised));
            machine.debt = Some(Debt { promise, exemption: excuse.map(|(exemption, _)| exemption) });
        }
        match (&mut machine.debt, step, excuse) {
            (Some(debt), Some(Step::AwaitsMajority), _) => debt.exemption = None,
            // The mark has gone with the newer volume.
            (Some(debt), _, Some((Exemption::OlderVolume, _))) => {
                debt.exemption = Some(Exemption::OlderVolume)
            }
            _ => {}
        }
        if matches!(step, Some(Step::RefillsLog | Step::FetchesDatabase)) && !self.closing {
            self.disturb_repair(slot);
        }
    }

    /// A repair is short, so random faults would rarely meet it. This forces an election or a restart meanwhile.
    fn disturb_repair(&mut self, slot: usize) {
        if self.draw.percent(25) {
            let (incarnation, crash) = (self.machines[slot].incarnation, power_loss(&mut self.draw));
            let (at, down) = (self.now + self.draw.between(1, 400) * MS, self.draw.between(1, 300) * MS);
            self.schedule.at(at, Event::Stop { slot, incarnation, crash, down });
        }
        if let Some(leader) = self.leader().filter(|_| self.draw.percent(40)) {
            self.cut_off(leader, true, true);
        }
    }

    /// Checks a message that the member on `slot` sends against what that member has forgotten.
    pub(super) fn check_debt(&mut self, slot: usize, message: &raftpb::Message) {
        let machine = &mut self.machines[slot];
        let (Some(Debt { promise: owed, exemption }), now) = (machine.debt, machine.promise()) else {
            return;
        };
        let votes =
            matches!(message.r#type(), MessageType::MsgVote | MessageType::MsgVoteResp) && !message.reject();
        let acknowledges =
            matches!(message.r#type(), MessageType::MsgAppResp | MessageType::MsgHeartbeatResp);
        let lacks_entries = votes && now.lacks_entries_of(&owed);
        let lacks_vote = votes && message.term() <= owed.term || acknowledges && message.term() < owed.term;
        match exemption {
            Some(exemption) if lacks_entries || lacks_vote => self.end_early(Ending::Exempt(exemption)),
            None if lacks_entries => self
                .evidence
                .report_violation(format!("m{slot} votes with {now:?}, though it once had {owed:?}")),
            _ if !now.lacks_entries_of(&owed) && now.term > owed.term => machine.debt = None,
            _ => {}
        }
    }

    /// Restarts the machines that still run on a damaged disk, so that they find what they have not read yet.
    pub(super) fn reveal_damage(&mut self) {
        for slot in 0..self.machines.len() {
            if self.machines[slot].damaged_in == Some(self.machines[slot].incarnation) {
                self.stop_if_up(slot, Crash::Killed, MS);
            }
        }
    }
}
