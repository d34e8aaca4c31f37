//! Simulates hosts under `--initial-cluster-state=auto`, which found and repair their cluster without an operator.
//!
//! Unlike `world`, this simulation knows no member in advance. Messages are routed by address, and hosts, disks and addresses
//! come and go. The only workload is a few writes. `safety` has the checks that hold at all times, and `closing` those
//! that hold after the last fault.

mod ailments;
mod clients;
mod cloning;
mod closing;
mod conversion;
mod faults;
mod hosts;
mod lost_disks;
mod mistake;
mod peers;
mod plan;
mod plant;
mod recovery;
mod region;
mod reservations;
mod resizing;
mod restore;
mod safety;
mod scenarios;
mod source;
mod strangers;
mod transport;

pub use scenarios::Scenario;

use self::{
    clients::Clients,
    hosts::{Host, Presence},
    plan::Plan,
    safety::Cluster,
    transport::Sender,
};
use crate::{
    plan::Common,
    plant::Bug,
    process::{Due, Effect},
    report::{Count, Report},
    schedule::{MS, Micros, SECOND},
    simulation::{
        Environment, Simulation,
        closing::Closing,
        fault::{Fault, Timer},
    },
    trace::Trace,
    transfer::Transfer,
};
use proto::raftpb;
use seeded::Rng;
use std::collections::BTreeMap;

/// The election timeout of all hosts.
const ELECTION: Micros = SECOND;

/// A scheduled event. A `usize` is the index of a host.
#[derive(Debug)]
enum Event {
    Message {
        sender: Sender,
        to: usize,
        incarnation: u64,
        message: Box<raftpb::Message>,
    },
    Snapshot {
        sender: Sender,
        to: Option<usize>,
        transfer: Box<Transfer>,
    },
    /// A host that was taken out of service comes back with its disk.
    Return(usize),
    /// All members dial their peers.
    Dial,
    Write,
    Fault(Fault, usize),
    /// The next crash of the loop that began at this time.
    CrashAgain(usize, Micros),
    /// A host's ailment may have ended.
    Convalesce(usize),
    /// A member that stands for Go etcd restarts with `auto`.
    Convert(usize),
    Recover,
}

#[derive(Debug)]
struct AutoWorld {
    plan: Plan,
    env: Environment<Event>,
    /// One for each machine.
    hosts: Vec<Host>,
    /// The last ailment of each host, which may have ended.
    ailments: BTreeMap<usize, ailments::Ailment>,
    addresses_made: u64,
    clients: Clients,
    /// All clusters that a host has started, by ID.
    clusters: BTreeMap<u64, Cluster>,
    /// The ID of the one cluster that has had a leader and was not superseded by a recovery.
    current: Option<u64>,
    /// The number of hosts that were lost before the first election.
    founders_lost: usize,
    recovery: recovery::Recovery,
    /// Set after a recovery.
    split: Option<recovery::Split>,
}

/// Runs one seed to its end. A `scenario` replaces the random faults.
pub fn run(seed: u64, scenario: Option<Scenario>, bug: Option<Bug>, trace: Trace) -> Report {
    let mut draw = Rng::new(seed);
    let scenario = scenario.or(Scenario::of_seed(seed, bug));
    let mut plan = if scenario.is_some() { Plan::calm(&mut draw) } else { Plan::draw(&mut draw) };
    if let (Some(bug), None) = (bug, scenario) {
        plan.provoke(bug);
    }
    let mut world = AutoWorld::new(plan, bug, draw, trace);
    match scenario {
        Some(scenario) => world.play(scenario),
        None => {
            world.launch();
            let pause = world.env.draw.below(world.plan.common.pause_between_faults);
            world.env.set_timer(pause, Timer::Next);
            world.run_for(world.plan.common.duration);
        }
    }
    world.close();
    world.env.finish()
}

impl AutoWorld {
    fn new(plan: Plan, bug: Option<Bug>, draw: Rng, mut trace: Trace) -> AutoWorld {
        trace.step(0, &[], || format!("{plan:?} {bug:?}"));
        let mut env = Environment::new(&plan.common, bug, draw, trace);
        env.network.has_loopback = true;
        env.at(0, Event::Dial);
        env.at(0, Event::Write);
        AutoWorld {
            plan,
            env,
            hosts: Vec::new(),
            ailments: BTreeMap::new(),
            addresses_made: 0,
            clients: Clients::default(),
            clusters: BTreeMap::new(),
            current: None,
            founders_lost: 0,
            recovery: recovery::Recovery::NotNeeded,
            split: None,
        }
    }

    /// Creates the first hosts and schedules their starts.
    fn launch(&mut self) {
        let Plan { size, spares, replace_after, start_spread, .. } = self.plan;
        self.env.tell(format_args!(
            "Size: {size}. Spares: {spares}. Replacement after {} ms.",
            replace_after / MS
        ));
        for _ in 0..size + spares {
            let slot = self.add_host(None, None);
            self.env.start_after(0, start_spread, slot);
        }
        if self.plan.lists_differ {
            self.distort_lists();
        }
    }

    fn counted(&self, count: Count) -> u64 {
        self.env.report.counted(count)
    }

    fn check(&mut self, result: Result<(), String>) {
        if let (Err(violation), false) = (result, self.env.is_over()) {
            self.env.fail(violation);
        }
    }
}

impl Simulation for AutoWorld {
    type Event = Event;

    fn env(&mut self) -> &mut Environment<Event> {
        &mut self.env
    }

    fn plan(&self) -> &Common {
        &self.plan.common
    }

    fn recipient(event: &Event) -> Option<usize> {
        if let Event::Message { to, .. } = event { Some(*to) } else { None }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Message { to, incarnation, .. } if self.env.machines[to].incarnation != incarnation => {}
            Event::Message { sender, to, message, .. } => self.receive(sender, to, *message),
            Event::Snapshot { sender, to, transfer } => self.end_snapshot(sender, to, *transfer),
            Event::Return(slot) => self.bring_back(slot),
            Event::Dial => self.dial_all(),
            Event::Write => self.write(),
            Event::Fault(fault, slot) => self.inject(fault, slot),
            Event::CrashAgain(slot, since) => self.crash_again(slot, since),
            Event::Convalesce(slot) => self.update_pace(slot),
            Event::Convert(slot) => self.convert(slot),
            Event::Recover => self.recover(),
        }
    }

    fn leader(&self) -> Option<usize> {
        let term = |slot: usize| {
            let consensus = self.env.member(slot)?.consensus();
            let is_current = Some(self.hosts[slot].identity.cluster) == self.current;
            (is_current && consensus.is_leader()).then(|| (consensus.status().term, slot))
        };
        self.present().filter_map(term).max().map(|(_, slot)| slot)
    }

    fn any_machine(&mut self) -> usize {
        let present: Vec<usize> = self.present().collect();
        *self.env.draw.pick(&present)
    }

    fn is_up(&self, slot: usize) -> bool {
        self.hosts[slot].newcomer.is_some() || self.env.process(slot).is_some()
    }

    fn start(&mut self, slot: usize) {
        if !self.is_up(slot)
            && self.hosts[slot].presence == Presence::Present
            && let Err(error) = self.try_start(slot)
        {
            self.failed(slot, &error);
        }
    }

    fn due(&mut self, slot: usize, due: Due) {
        if self.hosts[slot].newcomer.is_some() {
            return self.run_newcomer(slot, due).unwrap_or_else(|error| self.failed(slot, &error));
        }
        self.plant_surrender(slot, &due);
        self.plant_removal(slot, &due);
        match self.run_process(slot, due) {
            Ok(true) => self.observe(slot),
            Ok(false) => {}
            Err(fault) => self.failed(slot, &fault),
        }
    }

    fn carry_out(&mut self, slot: usize, effect: Effect) {
        match effect {
            Effect::After(delay, due) => self.env.due_at(self.env.now + delay, slot, due),
            Effect::Send(message) => self.send(slot, message),
            Effect::SendSnapshot(job) => self.send_snapshot(slot, job),
            Effect::Transmit(call, frame) => self.on_frame(call, frame),
            Effect::PeerRequest(request) => self.send_request(slot, request),
            Effect::Respond(id, response) => self.env.respond(slot, id, response),
            Effect::Refused(refused) => {
                self.check(Err(format!("m{slot} refuses a correct message: {refused}")))
            }
            Effect::HashMismatch => self.check(Err(format!("m{slot} reports a hash mismatch"))),
            Effect::Notice(notice) => self.notice(slot, &notice),
            Effect::Auto(event) => self.auto_event(slot, event),
            Effect::Exit(exit) => self.exited(slot, exit),
        }
    }

    fn stopping(&mut self, slot: usize) {
        let host = &mut self.hosts[slot];
        host.newcomer = None;
        host.transport = Default::default();
        host.stopped = self.env.now;
    }

    fn refuse(&mut self, slot: usize, peer: usize, delay: Micros) {
        let id = self.hosts[peer].identity.member;
        let url = self.hosts[peer].url.clone();
        if let Some(peer) = self.hosts[slot].transport.peers.get_mut(&id).filter(|peer| peer.url == url) {
            peer.refused_at = Some(self.env.now + delay);
        }
    }

    fn inject(&mut self, fault: Fault, slot: usize) {
        if self.is_possible(fault, slot) {
            self.env.count_fault(fault, slot);
            self.strike(fault, slot);
        }
    }
}

/// The checks have their own formula, so that they would notice a mistake in the product's.
fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}
