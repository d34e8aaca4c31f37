//! The simulated world: machines, network, clients and the event loop.
//!
//! Every action is a scheduled event and every choice comes from the seed, so the same seed gives the same trace.
//! Members interact only through the network.

mod actors;
mod calls;
mod closing;
mod duties;
mod fault;
mod lasting;
mod lies;
mod machines;
mod peer_requests;
mod refusals;
mod torn_commit;

use self::{calls::OpenCall, peer_requests::PeerRequest};
use crate::{
    client::Client,
    evidence::Evidence,
    keeper::{self, Keeper},
    lie::{Exemption, Lie},
    liveness::Ailment,
    machine::Machine,
    network::Network,
    operator::Operator,
    plan::{FaultKind, Plan},
    plant::Bug,
    probe::Probe,
    process::Due,
    rpc::{CallId, Frame},
    scene::Actor,
    schedule::{MS, Micros, SECOND, Schedule},
    trace::{Print, Trace},
    transfer::Transfer,
    users::Administrator,
    watcher::Watcher,
};
use call::peer::{ReceivedResponse, Request, RequestError, RequestId};
use disk::sim::Crash;
use history::{Keys, lock::Acquisition};
use proto::raftpb;
use seeded::Rng;
use std::collections::BTreeMap;

/// A run fails if it has not ended after this many events.
const EVENTS_MAX: u64 = 3_000_000;

/// A scheduled event. `slot`, `from` and `to` are indexes of machines. An `incarnation` identifies one run of a
/// machine's process, so that a restart can be detected.
#[derive(Debug)]
enum Event {
    Due {
        slot: usize,
        incarnation: u64,
        due: Due,
    },
    Message {
        to: usize,
        message: Box<raftpb::Message>,
    },
    Snapshot {
        from: usize,
        incarnation: u64,
        to: usize,
        transfer: Box<Transfer>,
    },
    /// An event of a client's call arrives at a member.
    Transmit {
        slot: usize,
        call: CallId,
        event: call::Event,
    },
    /// A part of a member's response arrives at the client.
    Frame {
        call: CallId,
        frame: Frame,
    },
    /// A call's timeout expires.
    GiveUp {
        call: CallId,
    },
    /// An HTTP request between members.
    PeerRequest {
        to: usize,
        id: RequestId,
        request: Box<Request>,
    },
    PeerResponse {
        id: RequestId,
        result: Result<ReceivedResponse, RequestError>,
    },
    Wake(Actor),
    Start(usize),
    Stop {
        slot: usize,
        incarnation: u64,
        crash: Crash,
        down: Micros,
    },
    SpaceFreed(usize),
    /// Cuts a machine's outgoing links.
    Mute(usize),
    Heal,
    Fault,
    Lie,
    StepWallClock,
    /// The time of the passing faults is over.
    Close,
}

/// The reason why a run ends before its final checks, without a violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ending {
    Exempt(Exemption),
    /// A majority of the copies was damaged, and the cluster stays unavailable.
    NoIntactMajority,
}

/// The result of one seed.
#[derive(Clone, Debug, Default)]
pub struct Report {
    pub violation: Option<String>,
    /// The hash of all steps, which is equal for two runs of one seed.
    pub trace: u64,
    pub steps: u64,
    pub operations: u64,
    pub answered: u64,
    /// Requests that a client library sent again.
    pub retries: u64,
    pub revisions: i64,
    /// The number of elections won.
    pub leaders: u64,
    /// The number of snapshots installed.
    pub installs: u64,
    /// The number of times that any member applied a membership change.
    pub changes: u64,
    pub leases_ended: u64,
    /// Locks that a client acquired after waiting.
    pub locks_passed_on: u64,
    pub commits_torn: u64,
    pub hash_requests: u64,
    pub chunked_responses: u64,
    /// Streams that ended because their member had no leader.
    pub streams_cut: u64,
    pub removals: u64,
    pub shutdowns: u64,
    /// Proposals that were made again after a change of leader, by processes that stopped later in the run.
    pub repeated_proposals: u64,
    pub faults: BTreeMap<FaultKind, u64>,
    pub lies: BTreeMap<Lie, u64>,
    /// Starts of a process with a damaged database, and with a new log after a damaged one.
    pub database_repairs: u64,
    pub log_repairs: u64,
    pub ending: Option<Ending>,
    pub ailments: BTreeMap<Ailment, u64>,
    /// 1 if all disks were slow.
    pub slow_runs: u64,
    /// The longest wait of a healthy member's probe, in percent of its bound.
    pub wait_percent_max: u64,
    pub logins: u64,
    /// Puts of probes that the quota refused.
    pub refused_puts: u64,
    /// Puts of probes that succeeded after a refused one.
    pub resumptions: u64,
    pub clock_steps: u64,
}

#[derive(Debug)]
pub struct World {
    plan: Plan,
    bug: Option<Bug>,
    now: Micros,
    /// When the actors started.
    started: Micros,
    schedule: Schedule<Event>,
    /// The seeded random number generator.
    draw: Rng,
    trace: Trace,
    machines: Vec<Machine>,
    cluster_id: u64,
    network: Network,
    clients: Vec<Client>,
    watchers: Vec<Watcher>,
    keepers: Vec<Keeper>,
    operator: Operator,
    probes: Vec<Probe>,
    administrator: Administrator,
    /// The tokens of the actors that log in. Root's latest token is the administrator's.
    tokens: BTreeMap<Actor, String>,
    evidence: Evidence,
    /// The client API's method table. Calls refer to methods by index.
    methods: Vec<call::Method>,
    calls: BTreeMap<CallId, OpenCall>,
    calls_made: u64,
    peer_requests: BTreeMap<RequestId, PeerRequest>,
    peer_requests_made: u64,
    /// True once the final checks have begun.
    closing: bool,
    has_lost_majority: bool,
    report: Report,
}

/// Runs one seed to its end.
pub fn run(seed: u64, bug: Option<Bug>, print: Print) -> Report {
    run_lying(seed, None, bug, print)
}

/// Like [`run`]. With a number of `voters`, the cluster starts with that many, and their disks lie.
pub fn run_lying(seed: u64, voters: Option<usize>, bug: Option<Bug>, print: Print) -> Report {
    let mut draw = Rng::new(seed);
    let mut plan = Plan::draw(&mut draw.fork());
    if let Some(voters) = voters {
        plan.add_lies(voters, &mut draw);
    }
    run_plan(plan, bug, draw, print)
}

/// Like [`run`], but some faults stay, and the clients of the healthy members must make progress.
pub fn run_liveness(seed: u64, bug: Option<Bug>, print: Print) -> Report {
    let mut draw = Rng::new(seed);
    let mut plan = Plan::draw(&mut draw.fork());
    plan.add_liveness(&mut draw);
    run_plan(plan, bug, draw, print)
}

fn run_plan(mut plan: Plan, bug: Option<Bug>, draw: Rng, print: Print) -> Report {
    if let Some(bug) = bug {
        plan.provoke(bug);
    }
    let mut world = World::new(plan, bug, draw, Trace::new(print));
    world.bootstrap();
    if world.plan.tears_commit {
        world.tear_commit();
    }
    world.run_passing_faults();
    if let Some(liveness) = world.plan.liveness.clone() {
        world.closing = false;
        world.check_liveness(&liveness);
        world.closing = true;
    }
    world.close();
    world.finish()
}

impl World {
    fn new(plan: Plan, bug: Option<Bug>, mut draw: Rng, mut trace: Trace) -> World {
        trace.step(0, &[], || format!("{plan:?} {bug:?}"));
        let fills = |id| if id == 0 { plan.filled } else { 0 };
        // Liveness runs are long, so their clients make fewer calls.
        let think_min = if plan.liveness.is_some() { 200 * MS } else { 0 };
        let probes = plan
            .liveness
            .iter()
            .flat_map(|liveness| (0..plan.initial_members).map(|slot| Probe::new(slot, liveness)))
            .collect();
        let clients = (0..plan.clients)
            .map(|id| Client::new(id + 1, fills(id), plan.filled_bytes, think_min, &mut draw))
            .collect();
        let watched = [Keys::all(), Keys::one("k1"), Keys::Between("k1".into(), "k4".into())];
        let watchers = (0..plan.watchers)
            .map(|n| {
                let keys = watched[draw.below(3) as usize].clone();
                Watcher::new(n + 1, keys, draw.below(3) as i64, plan.watch_pause)
            })
            .collect();
        World {
            bug,
            now: 0,
            started: 0,
            schedule: Schedule::default(),
            trace,
            machines: Vec::new(),
            cluster_id: 0,
            network: Network::new(plan.link_quality),
            clients,
            watchers,
            keepers: (0..plan.keepers).map(|n| Keeper::new(n + 100)).collect(),
            operator: Operator::new(plan.reconfigures, plan.compacts, plan.voters_min()),
            probes,
            administrator: Administrator::default(),
            tokens: BTreeMap::new(),
            evidence: Evidence::default(),
            methods: api::table(),
            calls: BTreeMap::new(),
            calls_made: 0,
            peer_requests: BTreeMap::new(),
            peer_requests_made: 0,
            closing: false,
            has_lost_majority: false,
            report: Report::default(),
            plan,
            draw,
        }
    }

    /// Starts the initial members, and schedules the actors and the first fault.
    fn bootstrap(&mut self) {
        let Plan { initial_members, clients, watchers, keepers, .. } = self.plan;
        self.trace.tell(
            0,
            format_args!(
                "Members: {initial_members}. Clients: {clients} use keys, {watchers} watch, {keepers} hold leases."
            ),
        );
        self.make_initial_members();
        for slot in 0..self.machines.len() {
            self.start(slot);
        }
        if self.has_users() {
            self.administrator.enable_authentication();
            self.administer();
        }
        let now = self.now;
        self.started = now;
        for n in 0..self.probes.len() {
            self.schedule.at(now, Event::Wake(Actor::Probe(n)));
        }
        if self.plan.liveness.is_some() && self.draw.percent(50) {
            self.schedule.at(now + SECOND, Event::StepWallClock);
        }
        for n in 0..self.clients.len() {
            self.schedule.at(now + self.draw.between(500, 1500) * MS, Event::Wake(Actor::Client(n)));
        }
        for n in 0..self.watchers.len() {
            self.schedule.at(now + self.draw.between(10, 3000) * MS, Event::Wake(Actor::Watcher(n)));
        }
        for n in 0..self.keepers.len() {
            let wait = keeper::first_wait(&mut self.draw);
            self.schedule.at(now + wait, Event::Wake(Actor::Keeper(n)));
        }
        self.schedule.at(now + 2 * SECOND, Event::Wake(Actor::Operator));
        self.schedule.at(now + SECOND, Event::Fault);
        self.schedule.at(now + 2 * SECOND, Event::Lie);
    }

    fn has_users(&self) -> bool {
        self.plan.liveness.as_ref().is_some_and(|liveness| liveness.features.tokens.is_some())
    }

    fn run_passing_faults(&mut self) {
        self.schedule.at(self.started + self.plan.duration, Event::Close);
        while !self.closing && !self.is_over() {
            self.step();
        }
    }

    /// Runs the simulation until `done` returns `Ok`. It is a violation if that takes longer than `limit`; `what` names
    /// the awaited state in the message.
    fn until(&mut self, limit: Micros, what: &str, done: impl Fn(&World) -> Result<(), String>) {
        let end = self.now + limit;
        let mut next_look = self.now;
        while !self.is_over() {
            if self.now >= next_look {
                next_look = self.now + 20 * MS;
                match done(self) {
                    Ok(()) => return,
                    Err(_) if self.now > end && self.has_lost_majority => {
                        return self.end_early(Ending::NoIntactMajority);
                    }
                    Err(missing) if self.now > end => {
                        return self.evidence.report_violation(format!(
                            "not {what}, {} s after all was mended: {missing}",
                            limit / SECOND
                        ));
                    }
                    Err(_) => {}
                }
            }
            self.step();
        }
    }

    fn is_over(&self) -> bool {
        self.evidence.violation().is_some() || self.report.ending.is_some()
    }

    fn end_early(&mut self, ending: Ending) {
        self.trace.tell(self.now, format_args!("The run ends early: {ending:?}."));
        self.report.ending.get_or_insert(ending);
    }

    fn step(&mut self) {
        if self.trace.steps() > EVENTS_MAX {
            return self.evidence.report_violation("the simulation finds no end");
        }
        let Some((time, made, event)) = self.schedule.pop() else {
            return self.evidence.report_violation("nothing will ever happen again");
        };
        self.now = self.now.max(time);
        if let Some(until) = self.paused(&event) {
            return self.schedule.postpone(until, made, event);
        }
        self.handle(event);
    }

    /// If the event is for a paused process, returns the time at which that process resumes.
    fn paused(&self, event: &Event) -> Option<Micros> {
        let slot = match event {
            Event::Due { slot, .. } | Event::Transmit { slot, .. } => *slot,
            Event::Message { to, .. } | Event::Snapshot { to, .. } | Event::PeerRequest { to, .. } => *to,
            _ => return None,
        };
        let until = self.machines[slot].paused_until;
        (until > self.now).then_some(until)
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Due { slot, incarnation, due } => self.due(slot, incarnation, due),
            Event::Message { to, message } => self.message(to, *message),
            Event::Snapshot { from, incarnation, to, transfer } => {
                self.snapshot(from, incarnation, to, *transfer)
            }
            Event::Transmit { slot, call, event } => self.deliver_to_member(slot, call, event),
            Event::Frame { call, frame } => self.deliver_to_client(call, frame),
            Event::GiveUp { call } => self.give_up(call),
            Event::PeerRequest { to, id, request } => self.deliver_peer_request(to, id, *request),
            Event::PeerResponse { id, result } => self.end_peer_request(id, result),
            Event::Wake(actor) => self.wake(actor),
            Event::Start(slot) => self.start(slot),
            Event::Stop { slot, incarnation, crash, down } => {
                if self.machines[slot].incarnation == incarnation {
                    self.stop(slot, crash, Some(down));
                }
            }
            Event::SpaceFreed(slot) => self.free_space(slot),
            Event::Mute(slot) => self.cut_off(slot, false, true),
            Event::Heal => {
                self.trace.tell(self.now, format_args!("All links work again."));
                self.network.heal();
            }
            Event::Fault => self.fault(),
            Event::Lie => self.lie(),
            Event::StepWallClock => self.step_wall_clock(),
            Event::Close => self.closing = true,
        }
    }

    fn finish(mut self) -> Report {
        let operations = self.evidence.recorder.operations();
        self.report.operations = operations.len() as u64;
        self.report.answered = operations.iter().filter(|o| o.response().is_some()).count() as u64;
        self.report.revisions = self.evidence.revisions.last();
        self.report.leases_ended =
            self.evidence.leases.values().filter(|lease| lease.seen_gone.is_some()).count() as u64;
        let entered = |held: &&Acquisition| {
            self.evidence.revisions.changes(held.revision).iter().any(|change| change.key == held.key)
        };
        self.report.locks_passed_on = self.evidence.locks.iter().filter(|held| !entered(held)).count() as u64;
        self.report.logins = self.probes.iter().map(|probe| probe.logins).sum();
        self.report.refused_puts = self.probes.iter().map(|probe| probe.refused_puts).sum();
        self.report.resumptions = self.probes.iter().map(|probe| probe.resumptions).sum();
        self.report.trace = self.trace.hash();
        self.report.steps = self.trace.steps();
        self.report.violation = self.evidence.violation().cloned();
        let Report { answered, operations, .. } = self.report;
        let verdict = self.report.violation.as_deref().unwrap_or("none");
        self.trace.tell(
            self.now,
            format_args!("{answered} of {operations} operations were answered. Violation: {verdict}."),
        );
        self.report
    }
}
