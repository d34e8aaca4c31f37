//! Makes disks lie, and checks that no member acts on a log that has lost something.
//!
//! A machine is *suspect* from its damage until it has started again and serves. Most plans keep the suspects to a
//! minority, and the cluster must then recover by itself. The others only must not be wrong.

use super::{Event, World, host::Debt};
use crate::{
    exemption::Exemption,
    lie::{self, Lie},
    machine::power_loss,
    report::Count,
    schedule::{MS, SECOND},
    simulation::{Simulation, fault::Timer},
};
use disk::sim::{Crash, FaultOn};
use proto::raftpb::{self, MessageType};
use std::io;
use upkeep::repair::Step;

impl World {
    /// Makes one disk lie, and schedules the next lie.
    pub(super) fn lie(&mut self) {
        let Some(lie) = self.env.draw.try_pick(&self.plan.lies).copied().filter(|_| !self.env.closing) else {
            return;
        };
        self.env.after(300 * MS, 3 * SECOND, Event::Lie);
        let any = self.any_machine();
        let slot = self.leader().filter(|_| self.env.draw.percent(25)).unwrap_or(any);
        let copy = self.env.machines[slot].disk.fork();
        copy.crash(Crash::DropUnsynced);
        if self.may_damage(slot) {
            self.env.record(&[41, lie as u64, slot as u64], || format!("lie: {lie:?} m{slot}"));
            match self.inject_lie(lie, slot) {
                Ok(()) => self.env.count(Count::Lie(lie)),
                // The file is gone, or has a bad sector already.
                Err(error) => self.env.record(&[42], || format!("the lie fails: {error}")),
            }
        }
        if self.hosts[slot].has_served && self.env.draw.percent(50) {
            self.hosts[slot].earlier_disk = Some(copy);
        }
    }

    fn may_damage(&mut self, slot: usize) -> bool {
        let (host, machine) = (&self.hosts[slot], &self.env.machines[slot]);
        if host.removed || machine.disk_fault.is_some() || host.earlier_disk.is_none() {
            return false;
        }
        let others = self.hosts.iter().enumerate().filter(|(at, other)| *at != slot && other.is_suspect());
        let suspects_max = if self.plan.reconfigures { 1 } else { self.plan.initial_members / 2 };
        let exceeds = others.count() >= suspects_max;
        self.has_lost_majority |= exceeds && self.plan.damages_majority;
        !exceeds || self.plan.damages_majority
    }

    fn inject_lie(&mut self, lie: Lie, slot: usize) -> io::Result<()> {
        if let Lie::FailedRead | Lie::FailedSync = lie {
            self.env.fail_call(slot, if lie == Lie::FailedRead { FaultOn::Read } else { FaultOn::Sync });
            return Ok(());
        }
        let down = self.env.draw.between(1, 1500) * MS;
        if matches!(lie, Lie::OlderDatabase | Lie::OlderVolume | Lie::FlippedBitAfterGo)
            || self.env.draw.percent(50)
        {
            let crash =
                if self.env.draw.percent(50) { Crash::Killed } else { power_loss(&mut self.env.draw) };
            self.stop_if_up(slot, crash, down);
        }
        let (incarnation, is_running) = (self.env.machines[slot].incarnation, self.is_up(slot));
        let host = &mut self.hosts[slot];
        let earlier = host.earlier_disk.clone().expect("checked before");
        (host.damaged_in, host.was_damaged) = (Some(incarnation), true);
        if is_running {
            // Most damage shows only at a start.
            let delay = self.env.draw.between(1, 3000) * MS;
            self.env.set_timer(delay, Timer::Stop { slot, incarnation, crash: Crash::Killed, down });
        }
        let machine = &mut self.env.machines[slot];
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
            _ => match lie::harm_file(lie, (&machine.disk, &earlier), is_running, &mut self.env.draw)? {
                Some(harm) => (format!(" at byte {} of {}", harm.at, harm.path.display()), harm.exemption),
                None => return Ok(()),
            },
        };
        self.env.tell(format_args!("The disk of m{slot} lies: {lie:?}{what}."));
        match exemption {
            Some(page @ (Exemption::StalePage | Exemption::UncheckedPage)) => self.env.exempt(page),
            // Later writes make the damage evident, unless they go to a deleted file.
            Some(_) if host.excuse.is_some_and(|(excuse, _)| excuse == Exemption::OlderVolume) => {}
            Some(exemption) => {
                host.excuse =
                    Some((exemption, (lie != Lie::Deleted).then(|| host.promise(&self.env.machines[slot]))))
            }
            None => {}
        }
        Ok(())
    }

    /// Compares the log with which a process has started to what its machine had promised.
    pub(super) fn check_start(&mut self, slot: usize) {
        let host = &mut self.hosts[slot];
        let Some(process) = self.env.process(slot) else { return };
        let (found, promised, step) = (process.promise(), host.last_promise, process.repair_step());
        if step.is_some() && !host.was_damaged {
            return self.env.fail(format!("m{slot} repairs itself, though nothing was damaged"));
        }
        let excuse = host.excuse.take().filter(|(_, valid_at)| valid_at.is_none_or(|at| at == promised));
        if found.lacks_entries_of(&promised) || found.lacks_vote_of(&promised) {
            if excuse.is_none() && step != Some(Step::AwaitsMajority) {
                let text = format!("m{slot} had {promised:?}, but starts with {found:?} and notices nothing");
                return self.env.fail(text);
            }
            let promise = host.debt.map_or(promised, |debt| debt.promise.join(promised));
            host.debt = Some(Debt { promise, exemption: excuse.map(|(exemption, _)| exemption) });
        }
        match (&mut host.debt, step, excuse) {
            (Some(debt), Some(Step::AwaitsMajority), _) => debt.exemption = None,
            // The mark has gone with the newer volume.
            (Some(debt), _, Some((Exemption::OlderVolume, _))) => {
                debt.exemption = Some(Exemption::OlderVolume)
            }
            _ => {}
        }
        let may_disturb = !self.env.closing && self.plan.scenario.is_none();
        if matches!(step, Some(Step::RefillsLog | Step::FetchesDatabase)) && may_disturb {
            self.disturb_repair(slot);
        }
    }

    /// A repair is short, so random faults would rarely meet it. This forces an election or a restart meanwhile.
    fn disturb_repair(&mut self, slot: usize) {
        if self.env.draw.percent(25) {
            let (incarnation, crash) = (self.env.machines[slot].incarnation, power_loss(&mut self.env.draw));
            let (delay, down) = (self.env.draw.between(1, 400) * MS, self.env.draw.between(1, 300) * MS);
            self.env.set_timer(delay, Timer::Stop { slot, incarnation, crash, down });
        }
        if let Some(leader) = self.leader().filter(|_| self.env.draw.percent(40)) {
            self.env.cut_off(leader, true, true, None);
        }
    }

    /// Checks a message that the member on `slot` sends against what that member has forgotten.
    pub(super) fn check_debt(&mut self, slot: usize, message: &raftpb::Message) {
        let (host, machine) = (&mut self.hosts[slot], &self.env.machines[slot]);
        let (Some(Debt { promise: owed, exemption }), now) = (host.debt, host.promise(machine)) else {
            return;
        };
        let votes =
            matches!(message.r#type(), MessageType::MsgVote | MessageType::MsgVoteResp) && !message.reject();
        let acknowledges =
            matches!(message.r#type(), MessageType::MsgAppResp | MessageType::MsgHeartbeatResp);
        let lacks_entries = votes && now.lacks_entries_of(&owed);
        let lacks_vote = votes && message.term() <= owed.term || acknowledges && message.term() < owed.term;
        match exemption {
            Some(exemption) if lacks_entries || lacks_vote => self.env.exempt(exemption),
            None if lacks_entries => {
                self.env.fail(format!("m{slot} votes with {now:?}, though it once had {owed:?}"))
            }
            _ if !now.lacks_entries_of(&owed) && now.term > owed.term => host.debt = None,
            _ => {}
        }
    }

    /// Restarts the machines that still run on a damaged disk, so that they find what they have not read yet.
    pub(super) fn reveal_damage(&mut self) {
        for slot in 0..self.env.machines.len() {
            if self.hosts[slot].damaged_in == Some(self.env.machines[slot].incarnation) {
                self.stop_if_up(slot, Crash::Killed, MS);
            }
        }
    }
}
