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
mod mistake;
mod peers;
mod plan;
mod plant;
mod recovery;
mod requests;
mod reservations;
mod resizing;
mod restore;
mod safety;
mod scenarios;
mod source;
mod transport;

pub use plan::Fault;
pub use plant::Bug;
pub use scenarios::Scenario;

use self::{
    clients::Clients, hosts::Host, plan::Plan, requests::InFlight, safety::Cluster, transport::Sender,
};
use crate::{
    network::Network,
    process::Due,
    schedule::{MS, Micros, SECOND, Schedule},
    trace::{Print, Trace},
    transfer::Transfer,
};
use auto::{Addresses, StepKind};
use call::peer::{Request, RequestId};
use proto::raftpb;
use seeded::Rng;
use std::{collections::BTreeMap, fmt};

/// The election timeout of all hosts.
const ELECTION: Micros = SECOND;

/// An occurrence that a run counts, to show how much it has exercised.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Count {
    /// The first founder has started a cluster, which may never elect a leader.
    Founding,
    Election,
    Snapshot,
    Write,
    SetAside,
    AbandonedFounding,
    /// Power failed in the middle of a disk operation.
    InterruptedWrite,
    StopAllowed,
    StopRefused,
    Recovery,
    /// An operator has run `etcdctl cluster keep`.
    Kept,
    Step(StepKind),
    Fault(Fault),
    Exempt(Exemption),
}

/// A situation in which a promise does not hold, because no host can know enough.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exemption {
    /// The source listed enough empty hosts for a second cluster, and none that could know of the first. The run ends.
    BlindFounding,
    /// As many hosts as a majority vanished before the first election, and the rest waits for an operator. The run ends.
    FoundersLost,
    /// A write was acknowledged, but the survivor of a lost majority did not know it as committed.
    WriteOfLostMajority,
}

/// The result of one seed.
#[derive(Clone, Debug, Default)]
pub struct Report {
    pub violation: Option<String>,
    /// The hash of all steps, which is equal for two runs of one seed.
    pub trace: u64,
    pub counts: BTreeMap<Count, u64>,
    /// Milliseconds from the end of all faults until a write succeeded.
    pub writable_after_ms: u64,
    /// Milliseconds from the end of all faults until the cluster had its full size.
    pub whole_after_ms: u64,
}

/// An input of one process. It is dropped if that process has ended.
#[derive(Debug)]
enum Input {
    Due(Due),
    /// A newcomer's heartbeat interval has passed.
    Tick,
    Addresses(Addresses),
    Message(Sender, Box<raftpb::Message>),
    Request(RequestId, Box<Request>),
    Response(u64, requests::Response),
}

/// A scheduled event. A `usize` is the index of a host.
#[derive(Debug)]
enum Event {
    Input {
        slot: usize,
        incarnation: u64,
        input: Input,
    },
    Snapshot {
        sender: Sender,
        to: Option<usize>,
        transfer: Box<Transfer>,
    },
    Response(RequestId, requests::Response),
    Start(usize),
    /// A host that was taken out of service comes back with its disk.
    Return(usize),
    /// All members dial their peers.
    Dial,
    Write,
    /// The time for the next random fault has come.
    NextFault,
    Fault(Fault, usize),
    /// The next crash of the loop that began at this time.
    CrashAgain(usize, Micros),
    /// A member that stands for Go etcd restarts with `auto`.
    Convert(usize),
    Heal,
    Recover,
}

#[derive(Debug)]
struct AutoWorld {
    plan: Plan,
    bug: Option<Bug>,
    now: Micros,
    schedule: Schedule<Event>,
    draw: Rng,
    trace: Trace,
    network: Network,
    hosts: Vec<Host>,
    /// The last ailment of each host, which may have ended.
    ailments: BTreeMap<usize, ailments::Ailment>,
    addresses_made: u64,
    requests: BTreeMap<RequestId, InFlight>,
    requests_made: u64,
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
    /// The total duration of all snapshot transfers that had a recipient.
    copying: Micros,
    /// True once all faults have ended.
    closing: bool,
    /// True after a violation, or an exemption that ends the run.
    is_over: bool,
    report: Report,
}

/// Runs one seed to its end. A `scenario` replaces the random faults.
pub fn run(seed: u64, scenario: Option<Scenario>, bug: Option<Bug>, print: Print) -> Report {
    let mut draw = Rng::new(seed);
    let scenario = scenario.or(Scenario::of_seed(seed, bug));
    let mut plan = if scenario.is_some() { Plan::calm(&mut draw) } else { Plan::draw(&mut draw) };
    if let (Some(bug), None) = (bug, scenario) {
        plan.provoke(bug);
    }
    let mut world = AutoWorld::new(plan, bug, draw, Trace::new(print));
    match scenario {
        Some(scenario) => world.play(scenario),
        None => {
            world.launch();
            world.after(0, world.plan.pause_between_faults, Event::NextFault);
            world.run_for(world.plan.duration);
        }
    }
    world.close();
    world.tell(format_args!("Violation: {}.", world.report.violation.as_deref().unwrap_or("none")));
    Report { trace: world.trace.hash(), ..world.report }
}

fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

impl AutoWorld {
    fn new(plan: Plan, bug: Option<Bug>, draw: Rng, mut trace: Trace) -> AutoWorld {
        trace.step(0, &[], || format!("{plan:?} {bug:?}"));
        let mut schedule = Schedule::default();
        schedule.at(0, Event::Dial);
        schedule.at(0, Event::Write);
        AutoWorld {
            network: Network::new(plan.link_quality),
            plan,
            bug,
            now: 0,
            schedule,
            draw,
            trace,
            hosts: Vec::new(),
            ailments: BTreeMap::new(),
            addresses_made: 0,
            requests: BTreeMap::new(),
            requests_made: 0,
            clients: Clients::default(),
            clusters: BTreeMap::new(),
            current: None,
            founders_lost: 0,
            recovery: recovery::Recovery::NotNeeded,
            split: None,
            copying: 0,
            closing: false,
            is_over: false,
            report: Report::default(),
        }
    }

    /// Creates the first hosts and schedules their starts.
    fn launch(&mut self) {
        let Plan { size, spares, replace_after, start_spread, .. } = self.plan;
        self.tell(format_args!(
            "Size: {size}. Spares: {spares}. Replacement after {} ms.",
            replace_after / MS
        ));
        for _ in 0..size + spares {
            let slot = self.add_host(None, None);
            self.after(0, start_spread, Event::Start(slot));
        }
        if self.plan.lists_differ {
            self.distort_lists();
        }
    }

    fn after(&mut self, earliest: Micros, latest: Micros, event: Event) {
        self.schedule.at(self.now + self.draw.between(earliest, latest), event);
    }

    /// Schedules an input for the process that now runs on `slot`.
    fn input_at(&mut self, time: Micros, slot: usize, input: Input) {
        self.schedule.at(time, Event::Input { slot, incarnation: self.hosts[slot].incarnation, input });
    }

    fn tell(&self, sentence: fmt::Arguments<'_>) {
        self.trace.tell(self.now, sentence);
    }

    fn count(&mut self, count: Count) {
        *self.report.counts.entry(count).or_default() += 1;
    }

    fn counted(&self, count: Count) -> u64 {
        self.report.counts.get(&count).copied().unwrap_or(0)
    }

    fn check(&mut self, result: Result<(), String>) {
        if !self.is_over && result.is_err() {
            (self.is_over, self.report.violation) = (true, result.err());
        }
    }

    fn exempt(&mut self, exemption: Exemption) {
        self.tell(format_args!("The exemption {exemption:?} applies."));
        self.count(Count::Exempt(exemption));
        self.is_over |= matches!(exemption, Exemption::BlindFounding | Exemption::FoundersLost);
    }

    fn run_for(&mut self, duration: Micros) {
        let end = self.now + duration;
        while self.now < end && !self.is_over {
            self.step();
        }
    }

    /// Runs until `done` succeeds. Fails once `limit` has passed, not counting up to as much time for copying snapshots.
    fn until(
        &mut self,
        limit: Micros,
        mut done: impl FnMut(&mut AutoWorld) -> Result<(), String>,
    ) -> Result<(), String> {
        let (end, copied) = (self.now + limit, self.copying);
        while !self.is_over
            && let Err(missing) = done(self)
        {
            if self.now > end + limit.min(self.copying - copied) {
                return Err(format!("after {} election timeouts, {missing}", limit / ELECTION));
            }
            self.run_for(50 * MS);
        }
        Ok(())
    }

    fn step(&mut self) {
        let (time, made, event) = self.schedule.pop().expect("dialling never ends");
        self.now = time;
        match event {
            Event::Input { slot, incarnation, .. } if self.hosts[slot].incarnation != incarnation => {}
            Event::Input { slot, .. } if self.hosts[slot].paused_until > time => {
                self.schedule.postpone(self.hosts[slot].paused_until, made, event)
            }
            Event::Input { slot, ref input, .. } if self.is_stuck(slot, input) => {
                self.schedule.postpone(time + ELECTION / 10, made, event)
            }
            Event::Input { slot, input, .. } => self.input(slot, input),
            Event::Snapshot { sender, to, transfer } => self.end_snapshot(sender, to, *transfer),
            Event::Response(id, response) => self.end_request(id, response),
            Event::Start(slot) => self.start(slot),
            Event::Return(slot) => self.bring_back(slot),
            Event::Dial => self.dial_all(),
            Event::Write => self.write(),
            Event::NextFault => self.next_fault(),
            Event::Fault(fault, slot) => self.inject(fault, slot),
            Event::CrashAgain(slot, since) => self.crash_again(slot, since),
            Event::Convert(slot) => self.convert(slot),
            Event::Heal => self.heal(),
            Event::Recover => self.recover(),
        }
    }
}
