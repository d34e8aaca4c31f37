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
use disk::sim::{Crash, FaultOn, SimDisk};
use messages::log::EntryId;
use proto::raftpb::{self, MessageType};
use std::io;
use upkeep::repair::Step;

/// A pre-vote changes no term, so the stale candidate can ask in one that no real election reaches.
const STALE_TERMS_AHEAD: u64 = 1000;

impl World {
    /// Makes one disk lie, and schedules the next lie.
    pub(super) fn lie(&mut self) {
        let Some(&lie) = self.env.draw.try_pick(&self.plan.lies) else { return };
        if self.env.closing {
            return;
        }

        self.env.after(300 * MS, 3 * SECOND, Event::Lie);
        let any = self.any_machine();
        let slot = match self.leader() {
            Some(leader) if self.env.draw.percent(25) => leader,
            _ => any,
        };
        let copy = self.env.machines[slot].disk.fork();
        copy.crash(Crash::DropUnsynced);
        if lie == Lie::PassingReadError {
            self.fail_reads();
        } else if self.may_damage(slot) {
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

    /// Shared storage fails the reads of several machines at once. That damages nothing, so it needs no majority to spare.
    fn fail_reads(&mut self) {
        self.env.count(Count::Lie(Lie::PassingReadError));
        for slot in 0..self.hosts.len() {
            if self.env.machines[slot].disk_fault.is_none() && self.env.draw.percent(65) {
                self.env.fail_reads(slot);
                self.hosts[slot].was_damaged = true;
                // A running member reads little, and a start reads everything.
                if self.env.draw.percent(60) {
                    self.stop_if_up(slot, Crash::Killed, MS);
                }
            }
        }
    }

    /// The number of suspects beside which the cluster must recover by itself.
    pub(super) fn suspects_max(&self) -> usize {
        if self.plan.reconfigures { 1 } else { self.plan.initial_members / 2 }
    }

    fn may_damage(&mut self, slot: usize) -> bool {
        let host = &self.hosts[slot];
        let machine = &self.env.machines[slot];
        if host.removed || machine.disk_fault.is_some() || host.earlier_disk.is_none() {
            return false;
        }
        let others = self.hosts.iter().enumerate().filter(|(at, other)| *at != slot && other.is_suspect());
        let exceeds = others.count() >= self.suspects_max();
        self.has_lost_majority |= exceeds && self.plan.damages_majority;
        !exceeds || self.plan.damages_majority
    }

    fn inject_lie(&mut self, lie: Lie, slot: usize) -> io::Result<()> {
        if let Lie::FailedRead | Lie::FailedSync = lie {
            self.env.fail_call(slot, if lie == Lie::FailedRead { FaultOn::Read } else { FaultOn::Sync });
            return Ok(());
        }
        let down = self.env.draw.between(1, 1500) * MS;
        if matches!(
            lie,
            Lie::OlderDatabase | Lie::OlderVolume | Lie::FlippedBitAfterGo | Lie::Emptied | Lie::WrongValue
        ) || self.env.draw.percent(50)
        {
            let crash =
                if self.env.draw.percent(50) { Crash::Killed } else { power_loss(&mut self.env.draw) };
            self.stop_if_up(slot, crash, down);
        }
        let incarnation = self.env.machines[slot].incarnation;
        let is_running = self.is_up(slot);
        let host = &mut self.hosts[slot];
        let earlier = host.earlier_disk.clone().expect("checked before");
        host.damaged_in = Some(incarnation);
        host.was_damaged = true;
        if is_running {
            // Most damage shows only at a start.
            let delay = self.env.draw.between(1, 3000) * MS;
            self.env.set_timer(delay, Timer::Stop { slot, incarnation, crash: Crash::Killed, down });
        }
        let machine = &mut self.env.machines[slot];
        if lie == Lie::FlippedBitAfterGo {
            lie::remove_checksums(&machine.disk)?;
        }
        let mut is_wrong = host.wrongness.was_wrong && matches!(lie, Lie::OlderVolume | Lie::OlderDatabase);
        let (what, exemption) = match lie {
            Lie::Emptied => {
                machine.disk = SimDisk::new();
                host.boot.state = start::InitialState::Existing;
                (String::new(), None)
            }
            Lie::WrongValue => {
                is_wrong = lie::change_value(&machine.disk, &mut self.env.draw).map_err(io::Error::other)?;
                (String::new(), None)
            }
            Lie::OlderVolume => {
                machine.disk = earlier.fork();
                (String::new(), Some(Exemption::OlderVolume))
            }
            Lie::OlderDatabase => {
                lie::restore_database(&machine.disk, &earlier).map(|()| (String::new(), None))?
            }
            _ => match lie::harm_file(lie, (&machine.disk, &earlier), is_running, &mut self.env.draw)? {
                Some(harm) => {
                    is_wrong = harm.changes_keys;
                    (format!(" at byte {} of {}", harm.at, harm.path.display()), harm.exemption)
                }
                None => return Ok(()),
            },
        };
        self.env.tell(format_args!("The disk of m{slot} lies: {lie:?}{what}."));
        match exemption {
            Some(page @ (Exemption::StalePage | Exemption::UncheckedMetadata)) => self.env.exempt(page),
            // Later writes make the damage evident, unless they go to a deleted file.
            Some(_) if host.excuse.is_some_and(|(excuse, _)| excuse == Exemption::OlderVolume) => {}
            Some(exemption) => {
                host.excuse =
                    Some((exemption, (lie != Lie::Deleted).then(|| host.promise(&self.env.machines[slot]))))
            }
            None => {}
        }
        if is_wrong {
            self.make_wrong(slot);
        }
        Ok(())
    }

    /// Compares the log with which a process has started to what its machine had promised.
    pub(super) fn check_start(&mut self, slot: usize) {
        let host = &mut self.hosts[slot];
        let Some(process) = self.env.process(slot) else { return };
        let found = process.promise();
        let promised = host.last_promise;
        let step = process.repair_step();
        // A failed read leaves no mark, so the next start may miss damage that this one could not look for.
        let is_marked = step == Some(Step::AwaitsMajority) && !process.has_failed_read();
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
            let earlier = host.debt.and_then(|debt| debt.exemption);
            host.debt = Some(Debt { promise, exemption: excuse.map(|(exemption, _)| exemption).or(earlier) });
        }
        match (&mut host.debt, is_marked, excuse) {
            (Some(debt), true, _) => debt.exemption = None,
            // The mark has gone with the newer volume.
            (Some(debt), _, Some((gone @ (Exemption::OlderVolume | Exemption::UnseenRun), _))) => {
                debt.exemption = Some(gone)
            }
            _ => {}
        }
        if step != Some(Step::AwaitsMajority) && host.debt.is_some_and(|debt| debt.exemption.is_none()) {
            self.ask_for_stale_candidate(slot);
        }
        let may_disturb = !self.env.closing && self.plan.scenario.is_none();
        if matches!(step, Some(Step::RefillsLog | Step::FetchesDatabase)) && may_disturb {
            self.disturb_repair(slot);
        }
    }

    /// Sends the member a request for a pre-vote, as from a member that was cut off since the founding.
    fn ask_for_stale_candidate(&mut self, to: usize) {
        let message = raftpb::Message {
            r#type: Some(MessageType::MsgPreVote as i32),
            from: Some(self.hosts[usize::from(to == 0)].member_id.0),
            to: Some(self.hosts[to].member_id.0),
            term: Some(self.highest_term().0 + STALE_TERMS_AHEAD),
            log_term: Some(1),
            index: Some(1),
            ..Default::default()
        };
        self.env.at(self.env.now + MS, Event::Message { to, message: Box::new(message) });
    }

    /// Remembers the log of a candidate that asks the member on `slot` for its vote.
    pub(super) fn note_candidate(&mut self, slot: usize, request: &raftpb::Message) {
        if matches!(request.r#type(), MessageType::MsgVote | MessageType::MsgPreVote) {
            let last =
                self.hosts[slot].candidates.entry((request.sender(), request.raft_term())).or_default();
            *last = EntryId { term: request.entry_term(), index: request.raft_index() }.max(*last);
        }
    }

    /// A repair is short, so random faults would rarely meet it. This forces an election or a restart meanwhile.
    fn disturb_repair(&mut self, slot: usize) {
        if self.env.draw.percent(25) {
            let incarnation = self.env.machines[slot].incarnation;
            let crash = power_loss(&mut self.env.draw);
            let delay = self.env.draw.between(1, 400) * MS;
            let down = self.env.draw.between(1, 300) * MS;
            self.env.set_timer(delay, Timer::Stop { slot, incarnation, crash, down });
        }
        if let Some(leader) = self.leader()
            && self.env.draw.percent(40)
        {
            self.env.cut_off(leader, true, true, None);
        }
    }

    /// Checks a message that the member on `slot` sends against what that member has forgotten.
    pub(super) fn check_debt(&mut self, slot: usize, message: &raftpb::Message) {
        let host = &mut self.hosts[slot];
        let machine = &self.env.machines[slot];
        let (Some(Debt { promise: owed, exemption }), now) = (host.debt, host.promise(machine)) else {
            return;
        };
        let votes =
            matches!(message.r#type(), MessageType::MsgVote | MessageType::MsgVoteResp) && !message.reject();
        let acknowledges =
            matches!(message.r#type(), MessageType::MsgAppResp | MessageType::MsgHeartbeatResp);
        let lacks_entries = votes && now.lacks_entries_of(&owed);
        let lacks_vote =
            votes && message.raft_term() <= owed.term || acknowledges && message.raft_term() < owed.term;
        // The member may vote for a candidate that has the entries which it has lost itself.
        let is_grant = matches!(message.r#type(), MessageType::MsgVoteResp | MessageType::MsgPreVoteResp)
            && !message.reject();
        let candidate =
            if is_grant { host.candidates.get(&(message.receiver(), message.raft_term())) } else { None };
        let elects_short_log = candidate.map_or(lacks_entries, |last| now.last.max(*last) < owed.last);
        match exemption {
            Some(exemption) if lacks_entries || lacks_vote => self.env.exempt(exemption),
            None if elects_short_log => {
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
