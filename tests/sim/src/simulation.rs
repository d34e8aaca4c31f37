//! The part that both simulations share: machines, the network, the event loop, faults and the closing.
//!
//! Every action is a scheduled event and every choice comes from the seed, so the same seed gives the same trace. A
//! simulation owns an [`Environment`] and implements [`Simulation`]. A `slot` is the index of a machine. An `incarnation`
//! identifies one run of a machine's program, so that a restart can be detected.
//!
//! `world` has static members, and `auto` has hosts. They share the planted bugs too. Only `world` has lying disks and
//! damaged transfers, because the checks of `auto` assume that stored entries are durable.

pub(crate) mod closing;
pub mod fault;
mod requests;

use self::fault::{Fault, Timer};
use crate::{
    boot::Boot,
    evidence::Evidence,
    exemption::Exemption,
    machine::{DiskFault, Machine, power_loss},
    network::{LinkQuality, Network},
    plan::Common,
    plant::Bug,
    process::{Cx, Due, Effect, Process},
    report::{Count, Report},
    schedule::{MS, Micros, SECOND, Schedule},
    stages::DiskPace,
    starting::StartError,
    trace::Trace,
};
use call::peer::{ReceivedResponse, RequestError, RequestId};
use disk::sim::Crash;
use member::{Member, Notice, raft::Role};
use seeded::Rng;
use server::PeerEvent;
use std::{collections::BTreeMap, fmt};

/// A run fails if it has not ended after this many steps.
const STEPS_MAX: u64 = 3_000_000;

/// The time between two tests of an awaited condition.
pub(crate) const LOOK_INTERVAL: Micros = 20 * MS;

#[derive(Debug)]
pub(crate) enum Scheduled<E> {
    /// An input of one program. It is dropped if that program has ended.
    Due {
        slot: usize,
        incarnation: u64,
        due: Due,
    },
    Start(usize),
    /// An HTTP request between members ends.
    Response(RequestId, Result<ReceivedResponse, RequestError>),
    Fault(Timer),
    Own(E),
}

/// The state that both simulations have. `E` is the type of a simulation's own events.
#[derive(Debug)]
pub(crate) struct Environment<E> {
    pub now: Micros,
    pub schedule: Schedule<Scheduled<E>>,
    /// The seeded random number generator.
    pub draw: Rng,
    pub trace: Trace,
    pub bug: Option<Bug>,
    pub network: Network,
    pub machines: Vec<Machine>,
    pub evidence: Evidence,
    pub report: Report,
    /// The total duration of the snapshot transfers that do not count against the limit of a wait.
    pub copying: Micros,
    /// True once no further fault may start.
    pub closing: bool,
    /// True if an exemption has ended the run.
    pub has_ended_early: bool,
    requests: BTreeMap<RequestId, requests::InFlight>,
    requests_made: u64,
}

impl<E> Environment<E> {
    pub fn new(plan: &Common, bug: Option<Bug>, draw: Rng, trace: Trace) -> Environment<E> {
        Environment {
            now: 0,
            schedule: Schedule::default(),
            draw,
            trace,
            bug,
            network: Network::new(plan.link_quality),
            machines: Vec::new(),
            evidence: Evidence::default(),
            report: Report::default(),
            copying: 0,
            closing: false,
            has_ended_early: false,
            requests: BTreeMap::new(),
            requests_made: 0,
        }
    }

    pub fn at(&mut self, time: Micros, event: E) {
        self.schedule.at(time, Scheduled::Own(event));
    }

    /// Draws a time between `earliest` and `latest` from now.
    pub fn later(&mut self, earliest: Micros, latest: Micros) -> Micros {
        self.now + self.draw.between(earliest, latest)
    }

    pub fn after(&mut self, earliest: Micros, latest: Micros, event: E) {
        let time = self.later(earliest, latest);
        self.at(time, event);
    }

    pub fn start_after(&mut self, earliest: Micros, latest: Micros, slot: usize) {
        let time = self.later(earliest, latest);
        self.schedule.at(time, Scheduled::Start(slot));
    }

    /// Schedules an input for the program that now runs on `slot`.
    pub fn due_at(&mut self, time: Micros, slot: usize, due: Due) {
        self.schedule.at(time, Scheduled::Due { slot, incarnation: self.machines[slot].incarnation, due });
    }

    pub fn tell(&self, sentence: fmt::Arguments<'_>) {
        self.trace.tell(self.now, sentence);
    }

    pub fn record(&mut self, numbers: &[u64], text: impl FnOnce() -> String) {
        self.trace.step(self.now, numbers, text);
    }

    pub fn count(&mut self, count: Count) {
        self.report.add(count, 1);
    }

    /// Reports a violation, which ends the run.
    pub fn fail(&mut self, violation: impl ToString) {
        self.evidence.report_violation(violation);
    }

    pub fn exempt(&mut self, exemption: Exemption) {
        if !self.has_ended_early {
            self.tell(format_args!("The exemption {exemption:?} applies."));
            self.count(Count::Exempt(exemption));
            self.has_ended_early = exemption != Exemption::WriteOfLostMajority;
        }
    }

    pub fn is_over(&self) -> bool {
        self.evidence.violation().is_some() || self.has_ended_early
    }

    pub fn process(&self, slot: usize) -> Option<&Process> {
        self.machines[slot].process.as_ref()
    }

    pub fn member(&self, slot: usize) -> Option<&Member> {
        self.process(slot).map(Process::member)
    }

    /// Starts a member's process, and returns its first effects.
    pub fn start_process(&mut self, slot: usize, boot: &Boot) -> Result<Vec<Effect>, StartError> {
        let machine = &mut self.machines[slot];
        let disk = machine.seen_disk();
        let mut cx = Cx::new(self.now, &mut self.draw, &mut machine.plant);
        let mut process = Process::start(&disk, boot, machine.wall_error_ms, &mut cx)?;
        if machine.pace != DiskPace::default() {
            process.set_pace(machine.pace, &mut cx);
        }
        machine.process = Some(process);
        Ok(cx.effects)
    }

    /// Records and counts a member's notice.
    pub fn note(&mut self, slot: usize, notice: &Notice) {
        self.record(&[23, slot as u64], || format!("m{slot} {notice:?}"));
        match notice {
            Notice::RaftStatusChanged { now, .. } if now.role == Role::Leader => {
                self.tell(format_args!("m{slot} becomes the leader of term {}.", now.term));
                self.count(Count::Election);
            }
            Notice::SnapshotInstalled { index } => {
                self.tell(format_args!("m{slot} installs the leader's snapshot at index {index}."));
                self.count(Count::Snapshot);
            }
            Notice::MembersChanged(_) => self.count(Count::MemberChange),
            _ => {}
        }
    }

    pub fn finish(mut self) -> Report {
        let violation = self.evidence.violation().cloned();
        self.tell(format_args!("Violation: {}.", violation.as_deref().unwrap_or("none")));
        self.report.add(Count::Event, self.trace.steps());
        Report { violation, trace: self.trace.hash(), ..self.report }
    }
}

/// An event loop over an [`Environment`]. The required methods are the points at which the simulations differ.
pub(crate) trait Simulation: Sized {
    type Event;

    fn env(&mut self) -> &mut Environment<Self::Event>;
    fn plan(&self) -> &Common;
    /// The machine whose pause delays this event.
    fn recipient(event: &Self::Event) -> Option<usize>;
    fn handle(&mut self, event: Self::Event);

    fn leader(&self) -> Option<usize>;
    /// Draws a machine that is in service.
    fn any_machine(&mut self) -> usize;
    /// True if a program runs on the machine.
    fn is_up(&self, slot: usize) -> bool;
    /// Starts the machine's program, unless it runs or must stay down.
    fn start(&mut self, slot: usize);
    /// Delivers an input to the running program.
    fn due(&mut self, slot: usize, due: Due);
    fn carry_out(&mut self, slot: usize, effect: Effect);
    /// Called just before [`Simulation::stop`] ends the program.
    fn stopping(&mut self, slot: usize);
    /// Tells the member on `slot`, after `delay`, that `peer` has closed its connections and refuses new ones.
    fn refuse(&mut self, slot: usize, peer: usize, delay: Micros);
    /// Injects the fault, if the simulation's checks allow it now.
    fn inject(&mut self, fault: Fault, slot: usize);

    fn step(&mut self) {
        let env = self.env();
        if env.trace.steps() > STEPS_MAX {
            return env.fail("the simulation finds no end");
        }
        let Some((time, made, event)) = env.schedule.pop() else {
            return env.fail("nothing will ever happen again");
        };
        env.now = env.now.max(time);
        let recipient = match &event {
            Scheduled::Due { slot, .. } => Some(*slot),
            Scheduled::Own(event) => Self::recipient(event),
            _ => None,
        };
        let paused_until = recipient.map_or(0, |slot| env.machines[slot].paused_until);
        match event {
            _ if paused_until > env.now => env.schedule.postpone(paused_until, made, event),
            Scheduled::Due { slot, incarnation, .. } if env.machines[slot].incarnation != incarnation => {}
            Scheduled::Due { slot, due, .. } => self.due(slot, due),
            Scheduled::Start(slot) => self.start(slot),
            Scheduled::Response(id, result) => env.end_request(id, result),
            Scheduled::Fault(timer) => fault::effects::fire(self, timer),
            Scheduled::Own(event) => self.handle(event),
        }
    }

    fn run_for(&mut self, duration: Micros) {
        let end = self.env().now + duration;
        while self.env().now < end && !self.env().is_over() {
            self.step();
        }
    }

    /// Runs until `done` succeeds. Fails once `limit` has passed, not counting up to as much time for copying snapshots.
    ///
    /// On the worst links the members must only be safe, so the limit begins again on healed ones. An election by three of
    /// five members needs eight messages in a row, and a resync needs more.
    fn until(
        &mut self,
        limit: Micros,
        mut done: impl FnMut(&mut Self) -> Result<(), String>,
    ) -> Result<(), String> {
        let result = self.within(limit, &mut done);
        let quality = self.env().network.link_quality();
        if result.is_ok() || quality.lost_permille <= 100 {
            return result;
        }

        self.env().network.set_link_quality(LinkQuality::RELIABLE);
        let result = self.within(limit, done);
        self.env().network.set_link_quality(quality);
        result
    }

    /// One attempt of [`Simulation::until`].
    fn within(
        &mut self,
        limit: Micros,
        mut done: impl FnMut(&mut Self) -> Result<(), String>,
    ) -> Result<(), String> {
        let end = self.env().now + limit;
        let copied = self.env().copying;
        while !self.env().is_over()
            && let Err(missing) = done(self)
        {
            if self.env().now > end + limit.min(self.env().copying - copied) {
                return Err(format!("after {} s, {missing}", limit / SECOND));
            }
            self.run_for(LOOK_INTERVAL);
        }
        Ok(())
    }

    /// Runs `act` on the member's process, if there is one, and carries out its effects.
    fn with_process<R>(
        &mut self,
        slot: usize,
        act: impl FnOnce(&mut Process, &mut Cx<'_>) -> R,
    ) -> Option<R> {
        let env = self.env();
        let Machine { process, plant, .. } = &mut env.machines[slot];
        let mut cx = Cx::new(env.now, &mut env.draw, plant);
        let result = act(process.as_mut()?, &mut cx);
        let effects = cx.effects;
        self.effects(slot, effects);
        Some(result)
    }

    fn effects(&mut self, slot: usize, effects: Vec<Effect>) {
        let incarnation = self.env().machines[slot].incarnation;
        for effect in effects {
            // An earlier effect may have stopped the process: a disk error while reading a snapshot to send is fatal.
            if self.env().machines[slot].incarnation == incarnation {
                self.carry_out(slot, effect);
            }
        }
    }

    fn peer_event(&mut self, slot: usize, event: PeerEvent) {
        self.with_process(slot, |process, cx| process.on_peer_event(event, cx));
    }

    fn set_pace(&mut self, slot: usize, pace: DiskPace) {
        if std::mem::replace(&mut self.env().machines[slot].pace, pace) != pace {
            self.with_process(slot, |process, cx| process.set_pace(pace, cx));
        }
    }

    /// Passes an input to the member's process, and returns true if that has made a turn.
    fn run_process(&mut self, slot: usize, due: Due) -> Result<bool, member::Fault> {
        let env = self.env();
        if env.process(slot).is_none_or(|process| process.is_obsolete(&due)) {
            return Ok(false);
        }
        let name = due.name();
        let is_turn = matches!(due, Due::Turn(_));
        let incarnation = env.machines[slot].incarnation;
        env.record(&[10, slot as u64, name.as_bytes()[0].into()], || format!("m{slot} {name}"));
        match self.with_process(slot, |process, cx| process.due(due, cx)) {
            // One of the step's effects met the same disk fault, and has already stopped the process.
            Some(Err(_)) if self.env().machines[slot].incarnation != incarnation => Ok(false),
            Some(Err(fault)) => Err(fault),
            _ => Ok(is_turn),
        }
    }

    /// Ends the program, and schedules a restart after `down`.
    fn stop(&mut self, slot: usize, crash: Crash, down: Option<Micros>) {
        let env = self.env();
        env.record(&[2, slot as u64], || format!("m{slot} stops: {crash:?}"));
        let how = match crash {
            Crash::Killed => "stops; its disk keeps all writes",
            Crash::KeepUnsynced => "loses power; its disk happens to keep all writes",
            Crash::DropUnsynced => "loses power, and with it all writes that were not synced",
            Crash::Torn { .. } => "loses power; the writes that were not synced are torn",
        };
        env.tell(format_args!("m{slot} {how}."));
        if let Some(down) = down {
            env.schedule.at(env.now + down, Scheduled::Start(slot));
        }
        self.stopping(slot);
        let machine = &mut self.env().machines[slot];
        machine.end_program();
        machine.disk.crash(crash);
        match crash {
            Crash::Killed => fault::processes::report_death(self, slot),
            _ => machine.disk_fault = None,
        }
    }

    fn stop_if_up(&mut self, slot: usize, crash: Crash, down: Micros) {
        if self.is_up(slot) {
            self.stop(slot, crash, Some(down));
        }
    }

    /// Handles a fatal error of a program. It is a violation unless a disk fault was injected.
    fn failed(&mut self, slot: usize, why: &dyn fmt::Display) {
        let env = self.env();
        let Some(fault) = env.machines[slot].disk_fault else {
            return env.fail(format!("m{slot} stopped: {why}"));
        };
        let has_power = fault != DiskFault::PowerLoss && env.draw.percent(70);
        let crash = if has_power { Crash::Killed } else { power_loss(&mut env.draw) };
        env.report.add(Count::InterruptedWrite, (fault == DiskFault::PowerLoss).into());
        env.tell(format_args!("m{slot} cannot use its disk ({why})."));
        let down = env.draw.between(10, 2000) * MS;
        self.stop(slot, crash, Some(down));
    }
}
