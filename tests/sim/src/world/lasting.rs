//! The part of a liveness run in which faults stay, and the probes of the healthy members must make progress.
//!
//! It lies between the passing faults and the final checks. The other actors go on, and so do all checks of safety.

use super::{Event, World};
use crate::{
    liveness::{Ailment, Liveness, Trouble},
    network::Slow,
    report::{Count, Measure},
    scene::Actor,
    schedule::{MS, Micros, SECOND},
    simulation::{LOOK_INTERVAL, Simulation, closing::Closing, fault::Fault},
    stages::{DiskPace, Pace},
};
use disk::sim::Crash;
use proto::etcdserverpb::AlarmType;
use std::collections::BTreeSet;
use units::{MemberId, Term};

/// For this long after a slow sync of its log, a member takes its whole disk for slow, and gives its database more time.
const SLOW_SYNC_REMEMBERED: Micros = 10 * SECOND;

/// The members whose clients must make progress, and the bound on their waits.
#[derive(Debug)]
struct Demand {
    slots: BTreeSet<usize>,
    /// Time before this moment does not count as waiting.
    from: Micros,
    wait_max: Micros,
    makes_room: bool,
}

impl World {
    pub(super) fn check_liveness(&mut self, liveness: &Liveness) {
        if self.env.is_over() {
            return;
        }
        let mut demand = Demand {
            slots: (0..self.env.machines.len()).collect(),
            from: self.end_passing_faults(),
            wait_max: liveness.wait_max(),
            makes_room: liveness.makes_room(),
        };
        if liveness.begins_calm {
            self.demand_writes(&demand, demand.from + SECOND);
        }
        match &liveness.trouble {
            Trouble::Minority(ailments) => {
                let mut unharmed = demand.slots.clone();
                for (n, ailment) in ailments.iter().enumerate() {
                    if n > 0 && self.env.draw.percent(50) {
                        let next = self.env.now + self.env.draw.below(5 * SECOND);
                        self.demand_writes(&demand, next);
                    }
                    if self.env.is_over() {
                        return;
                    }
                    self.afflict(*ailment, &mut unharmed, &mut demand);
                }
                self.demand_writes(&demand, self.env.now + liveness.duration);
            }
            Trouble::SlowDisks(sync) => self.check_slow_disks(*sync, liveness, &mut demand),
        }
    }

    /// Heals everything, and returns the time by which the paused processes run and the delayed messages have arrived.
    fn end_passing_faults(&mut self) -> Micros {
        self.env.tell(format_args!("The passing faults end."));
        self.env.cancel_faults();
        self.plan.common.voters_die = false;
        self.operator.moves_leader = false;
        self.heal();
        self.env.now.max(self.env.disturbed_until())
    }

    /// Gives the ailment to one of the `unharmed` members, more often than not to the leader.
    fn afflict(&mut self, ailment: Ailment, unharmed: &mut BTreeSet<usize>, demand: &mut Demand) {
        let any = *self.env.draw.pick(&Vec::from_iter(unharmed.iter().copied()));
        let slot =
            self.leader().filter(|slot| unharmed.contains(slot) && self.env.draw.percent(60)).unwrap_or(any);
        unharmed.remove(&slot);
        demand.slots.remove(&slot);
        demand.from = demand.from.max(self.env.now);
        self.env.count(Count::Ailment(ailment));
        self.env.record(&[43, ailment as u64, slot as u64], || format!("{ailment:?} m{slot}"));
        self.env.tell(format_args!("m{slot} gets a fault that stays: {ailment:?}."));
        let hang = self.env.machines[slot].longest_hang;
        if hang > 0 && matches!(ailment, Ailment::HungDatabase | Ailment::SlowDatabase) {
            demand.wait_max += hang + SLOW_SYNC_REMEMBERED;
        }
        let slow = Pace::Slow(self.env.draw.between(300 * MS, 2500 * MS));
        let pace = |log, database| DiskPace { log, database };
        match ailment {
            Ailment::HungLog => self.set_pace(slot, pace(Pace::Hung, Pace::Fast)),
            Ailment::SlowLog => self.set_pace(slot, pace(slow, Pace::Fast)),
            Ailment::HungDatabase => self.set_pace(slot, pace(Pace::Fast, Pace::Hung)),
            Ailment::SlowDatabase => self.set_pace(slot, pace(Pace::Fast, slow)),
            Ailment::HungDisk => self.set_pace(slot, pace(Pace::Hung, Pace::Hung)),
            Ailment::CannotSend => self.env.cut_links(slot, false, true),
            Ailment::CannotReceive => self.env.cut_links(slot, true, false),
            Ailment::OneWayLink => {
                // If one end leads, the other cannot serve its clients, and raft sees no reason for an election. So
                // neither end counts as healthy.
                let other = *self.env.draw.pick(&Vec::from_iter(unharmed.iter().copied()));
                let link = if self.env.draw.percent(50) { (slot, other) } else { (other, slot) };
                self.env.tell(format_args!("m{} cannot reach m{}.", link.0, link.1));
                self.env.network.cut(link);
                demand.slots.remove(&other);
            }
            Ailment::FarBehind => {
                let delay = self.env.draw.between(2 * SECOND, 6 * SECOND);
                self.env.delay_links(slot, true, Slow::By(delay));
            }
            Ailment::Killed => self.stop(slot, Crash::Killed, None),
            Ailment::LostHost => self.stop(slot, Crash::DropUnsynced, None),
        }
    }

    /// Slows all disks down. A leader that has served every member's clients must then stay.
    fn check_slow_disks(&mut self, sync: Micros, liveness: &Liveness, demand: &mut Demand) {
        self.env.tell(format_args!("Every sync now takes up to {} ms.", sync / MS));
        self.env.count(Count::AllDisksSlow);
        demand.from = demand.from.max(self.env.now);
        for slot in 0..self.env.machines.len() {
            self.set_pace(slot, DiskPace { log: Pace::Slow(sync), database: Pace::Slow(sync) });
        }
        if !liveness.begins_calm {
            if let Some(leader) = self.leader()
                && self.env.draw.percent(50)
            {
                let down = self.env.draw.between(MS, 3 * SECOND);
                self.stop(leader, Crash::Killed, Some(down));
            }
            self.demand_writes(demand, demand.from);
        }
        // A leader whose passing hang outlasts the other faults is right to hand over.
        let hang = self.env.machines.iter().map(|machine| machine.longest_hang).max().unwrap_or(0);
        if hang > 0 {
            self.demand_writes(demand, self.env.now + hang);
        }
        let term = self.highest_term();
        self.demand_writes(demand, self.env.now + liveness.duration);
        if !self.env.is_over() && self.highest_term() != term {
            let last = self.highest_term();
            self.env.fail(format!(
                "no stable leader while all disks are slow: the term rose from {term} to {last}"
            ));
        }
    }

    pub(super) fn highest_term(&self) -> Term {
        let processes = self.env.machines.iter().flat_map(|machine| &machine.process);
        processes.map(|process| process.member().consensus().status().term).max().unwrap_or_default()
    }

    /// Runs until each healthy member has completed a write that was called after `time`. It is a violation if a
    /// probe of such a member waits too long meanwhile.
    fn demand_writes(&mut self, demand: &Demand, time: Micros) {
        while !self.env.is_over() {
            demand.slots.iter().for_each(|slot| self.check_wait(*slot, demand));
            if demand.slots.iter().all(|slot| self.probes[*slot].wrote_at > time) {
                return;
            }
            self.run_for(LOOK_INTERVAL);
        }
    }

    fn check_wait(&mut self, slot: usize, demand: &Demand) {
        self.probes[slot].accepts_full = !demand.makes_room || self.has_lasting_alarm(slot, demand);
        let probe = &self.probes[slot];
        let wait = self.env.now.saturating_sub(probe.since.max(demand.from));
        self.env.report.measure(Measure::WaitPercent, 100 * wait / demand.wait_max);
        if wait > demand.wait_max {
            let last = probe.last_result.as_ref().map_or("none".into(), ToString::to_string);
            self.env.fail(format!(
                "no progress: a client of the healthy m{slot} has tried a {:?} for {} s; last result: {last}",
                probe.step(),
                wait / SECOND,
            ));
        }
    }

    /// True if the member on `slot` knows of a NOSPACE alarm of a faulty member. Only that member can end it.
    fn has_lasting_alarm(&self, slot: usize, demand: &Demand) -> bool {
        let Some(process) = &self.env.machines[slot].process else { return false };
        let alarms = process.member().state().alarms().list(AlarmType::Nospace as i32);
        alarms
            .iter()
            .filter_map(|alarm| self.slot_of(MemberId(alarm.member_id)))
            .any(|owner| !demand.slots.contains(&owner))
    }

    /// Runs the administrator's script to its end.
    pub(super) fn administer(&mut self) {
        self.wake(Actor::Administrator);
        self.await_state(60 * SECOND, "administered", |world| {
            world.administrator.pending().map_or(Ok(()), |request| Err(format!("{request:?} fails")))
        });
    }

    /// Sets the wall clock of one machine forwards or backwards, and schedules the next step.
    pub(super) fn step_wall_clock(&mut self) {
        if self.env.closing {
            return;
        }
        self.env.after(SECOND, 8 * SECOND, Event::StepWallClock);
        let slot = self.any_machine();
        self.env.count(Count::Fault(Fault::ClockStep));
        self.env.step_wall_clock(slot);
    }
}
