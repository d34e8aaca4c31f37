//! Simulates a cluster whose members an operator manages, under clients that use the whole API.
//!
//! Members interact only through the network.

mod actors;
mod calls;
mod closing;
mod duties;
mod host;
mod lasting;
mod lies;
mod limits;
mod machines;
mod mistakes;
mod plan;
mod quota;
mod returns;
mod scenarios;
mod supervisor;
mod wrong;

pub use self::scenarios::WorldScenario;

use self::{calls::OpenCall, host::Host, plan::Plan};
use crate::{
    client::Client,
    exemption::Exemption,
    keeper::{self, Keeper},
    operator::Operator,
    plan::Common,
    plant::Bug,
    probe::Probe,
    process::{Due, Effect},
    report::{Count, Report},
    rpc::{CallId, Frame},
    scene::Actor,
    schedule::{MS, Micros, SECOND},
    simulation::{
        Environment, Simulation,
        closing::Closing,
        fault::{Fault, Timer, effects},
    },
    trace::Trace,
    transfer::Transfer,
    users::Administrator,
    watcher::Watcher,
};
use call::peer::{Request, RequestId};
use history::{Keys, lock::Acquisition};
use member::raft::Role;
use proto::raftpb;
use seeded::Rng;
use server::PeerEvent;
use std::collections::BTreeMap;

/// A scheduled event. `slot`, `from` and `to` are indexes of machines.
#[derive(Debug)]
enum Event {
    Message {
        to: usize,
        message: Box<raftpb::Message>,
    },
    Snapshot {
        from: usize,
        incarnation: u64,
        to: usize,
        transfer: Box<Transfer>,
        is_wrong: bool,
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
    Wake(Actor),
    Lie,
    StepWallClock,
    Nothing,
    /// The time of the passing faults is over.
    Close,
}

#[derive(Debug)]
struct World {
    plan: Plan,
    env: Environment<Event>,
    /// One for each machine.
    hosts: Vec<Host>,
    /// When the actors started.
    started: Micros,
    cluster_id: u64,
    clients: Vec<Client>,
    watchers: Vec<Watcher>,
    keepers: Vec<Keeper>,
    operator: Operator,
    probes: Vec<Probe>,
    administrator: Administrator,
    /// The tokens of the actors that log in. Root's latest token is the administrator's.
    tokens: BTreeMap<Actor, String>,
    /// The client API's method table. Calls refer to methods by index.
    methods: Vec<call::Method>,
    calls: BTreeMap<CallId, OpenCall>,
    calls_made: u64,
    has_lost_majority: bool,
    /// The kinds of message that a scenario keeps from arriving.
    lost_messages: Vec<raftpb::MessageType>,
    /// True once no transfer breaks by chance. Such a break is a fault, and can cost the longest pause between snapshots.
    have_faults_ended: bool,
    late_messages: scenarios::LateMessages,
    /// Set if an operator makes [`mistakes`]. It replaces the checks of the history.
    ledger: Option<mistakes::Ledger>,
}

/// Runs one seed to its end. `adjust` changes the random plan.
pub fn run(seed: u64, adjust: impl FnOnce(&mut Plan, &mut Rng), bug: Option<Bug>, trace: Trace) -> Report {
    let mut draw = Rng::new(seed);
    let mut plan = Plan::draw(&mut draw.fork());
    adjust(&mut plan, &mut draw);
    if let Some(bug) = bug {
        plan.provoke(bug);
    }
    let mut world = World::new(plan, bug, draw, trace);
    world.bootstrap();
    if let Some(scenario) = world.plan.scenario {
        world.play(scenario);
    }
    world.run_passing_faults();
    if let Some(liveness) = world.plan.liveness.clone() {
        world.env.closing = false;
        world.check_liveness(&liveness);
        world.env.closing = true;
    }
    world.close();
    world.check_histories();
    world.finish()
}

/// Runs one seed with an operator's random mistakes, or with volumes that are restored from different moments.
pub fn run_forked(seed: u64, is_random: bool, bug: Option<Bug>, trace: Trace) -> Report {
    let mut draw = Rng::new(seed);
    let mut plan = Plan::draw(&mut draw.fork());
    plan.add_forks(is_random, &mut draw);
    let mut world = World::new(plan, bug, draw, trace);
    if is_random {
        world.run_mistakes()
    } else {
        world.run_different_moments()
    }
    world.env.finish()
}

/// Runs one seed in which hosts lose their disks beside members that have the data.
pub fn run_emptied(seed: u64, bug: Option<Bug>, trace: Trace) -> Report {
    let mut draw = Rng::new(seed);
    let mut plan = Plan::draw(&mut draw.fork());
    plan.add_lost_disks(&mut draw);

    let mut world = World::new(plan, bug, draw, trace);
    world.run_emptied();
    world.env.finish()
}

/// Runs one seed in which hosts boot in any order after power cuts, with lost disks, unmounted volumes and forgotten flags.
pub fn run_boots(seed: u64, bug: Option<Bug>, trace: Trace) -> Report {
    let mut draw = Rng::new(seed);
    let mut plan = Plan::draw(&mut draw.fork());
    plan.add_forks(true, &mut draw);

    let mut world = World::new(plan, bug, draw, trace);
    world.run_boots();
    world.env.finish()
}

/// Runs one seed in which members go away and return.
pub fn run_returns(seed: u64, bug: Option<Bug>, trace: Trace) -> Report {
    let mut draw = Rng::new(seed);
    let mut plan = Plan::draw(&mut draw.fork());
    plan.add_returns(&mut draw);

    let mut world = World::new(plan, bug, draw, trace);
    world.run_returns();
    world.env.finish()
}

/// Runs one seed in which followers fall behind under a tight quota, and a writer then tries to exceed it.
pub fn run_under_quota(seed: u64, bug: Option<Bug>, trace: Trace) -> Report {
    let mut draw = Rng::new(seed);
    let mut plan = Plan::draw(&mut draw.fork());
    plan.add_tight_quota(&mut draw);

    let mut world = World::new(plan, bug, draw, trace);
    world.run_under_quota();
    world.env.finish()
}

/// Runs one seed in which writers run away under limits on their prefixes.
pub fn run_under_limits(seed: u64, bug: Option<Bug>, trace: Trace) -> Report {
    let mut draw = Rng::new(seed);
    let mut plan = Plan::draw(&mut draw.fork());
    plan.add_limits(&mut draw);

    let mut world = World::new(plan, bug, draw, trace);
    world.run_under_limits();
    world.env.finish()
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
            env: Environment::new(&plan.common, bug, draw, trace),
            hosts: Vec::new(),
            started: 0,
            cluster_id: 0,
            clients,
            watchers,
            keepers: (0..plan.keepers).map(|n| Keeper::new(n + 100)).collect(),
            operator: Operator::new(plan.reconfigures, plan.compacts, plan.voters_min()),
            probes,
            administrator: Administrator::default(),
            tokens: BTreeMap::new(),
            methods: api::table(),
            calls: BTreeMap::new(),
            calls_made: 0,
            has_lost_majority: false,
            lost_messages: Vec::new(),
            have_faults_ended: false,
            late_messages: Default::default(),
            ledger: None,
            plan,
        }
    }

    /// Starts the initial members, and schedules the actors and the first fault.
    fn bootstrap(&mut self) {
        let Plan { initial_members, clients, watchers, keepers, .. } = self.plan;
        self.env.tell(format_args!("Members: {initial_members}. Clients: {clients} use keys, {watchers} watch, {keepers} hold leases."));
        self.make_initial_members();
        for slot in 0..self.env.machines.len() {
            self.start(slot);
        }
        // A script enables authentication itself.
        if self.has_users() && self.plan.scenario.is_none() {
            self.administrator.enable_authentication();
            self.administer();
        }
        let now = self.env.now;
        self.started = now;
        for n in 0..self.probes.len() {
            self.env.at(now, Event::Wake(Actor::Probe(n)));
        }
        if self.plan.liveness.is_some() && self.env.draw.percent(50) {
            self.env.at(now + SECOND, Event::StepWallClock);
        }
        for n in 0..self.clients.len() {
            let wait = self.env.draw.between(500, 1500) * MS;
            self.env.at(now + wait, Event::Wake(Actor::Client(n)));
        }
        for n in 0..self.watchers.len() {
            let wait = self.env.draw.between(10, 3000) * MS;
            self.env.at(now + wait, Event::Wake(Actor::Watcher(n)));
        }
        for n in 0..self.keepers.len() {
            let wait = keeper::first_wait(&mut self.env.draw);
            self.env.at(now + wait, Event::Wake(Actor::Keeper(n)));
        }
        self.env.at(now + 2 * SECOND, Event::Wake(Actor::Operator));
        self.env.set_timer(SECOND, Timer::Next);
        self.env.at(now + 2 * SECOND, Event::Lie);
    }

    fn serves(&self, slot: usize) -> bool {
        self.env.process(slot).is_some_and(|process| process.is_serving())
    }

    fn is_outvoted(&self, slot: usize) -> bool {
        self.env.process(slot).is_some_and(|process| process.server.upkeep().is_outvoted())
    }

    fn has_users(&self) -> bool {
        self.plan.features.tokens.is_some()
    }

    fn run_passing_faults(&mut self) {
        self.env.at(self.started + self.plan.common.duration, Event::Close);
        while !self.env.closing && !self.env.is_over() {
            self.step();
        }
    }

    /// Runs the simulation until `done` returns `Ok`. It is a violation if that takes longer than `limit`; `what` names
    /// the awaited state in the message.
    fn await_state(&mut self, limit: Micros, what: &str, done: impl Fn(&World) -> Result<(), String>) {
        match self.until(limit, |world| done(world)) {
            Ok(()) => {}
            Err(_) if self.has_lost_majority => self.env.exempt(Exemption::NoIntactMajority),
            Err(missing) => self.env.fail(format!("not {what} {missing}")),
        }
    }

    fn finish(mut self) -> Report {
        let Environment { evidence, report, .. } = &mut self.env;
        let operations = evidence.recorder.operations();
        let all = operations.len();
        let answered = operations.iter().filter(|o| o.response().is_some()).count();
        report.add(Count::Operation, all as u64);
        report.add(Count::Answer, answered as u64);
        let ended = evidence.leases.values().filter(|lease| lease.seen_gone.is_some());
        report.add(Count::LeaseEnd, ended.count() as u64);
        let entered = |held: &&Acquisition| {
            evidence.revisions.changes(held.revision).iter().any(|change| change.key == held.key)
        };
        report.add(Count::LockPassedOn, evidence.locks.iter().filter(|held| !entered(held)).count() as u64);
        for probe in &self.probes {
            report.add(Count::Login, probe.logins);
            report.add(Count::RefusedPut, probe.refused_puts);
            report.add(Count::Resumption, probe.resumptions);
        }
        self.env.tell(format_args!("{answered} of {all} operations were answered."));
        self.env.finish()
    }
}

impl Simulation for World {
    type Event = Event;

    fn env(&mut self) -> &mut Environment<Event> {
        &mut self.env
    }

    fn plan(&self) -> &Common {
        &self.plan.common
    }

    fn recipient(event: &Event) -> Option<usize> {
        match event {
            Event::Transmit { slot, .. } => Some(*slot),
            Event::Message { to, .. } | Event::Snapshot { to, .. } | Event::PeerRequest { to, .. } => {
                Some(*to)
            }
            _ => None,
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Message { to, message } => self.message(to, *message),
            Event::Snapshot { from, incarnation, to, transfer, is_wrong } => {
                self.snapshot(from, incarnation, to, *transfer, is_wrong)
            }
            Event::Transmit { slot, call, event } => self.deliver_to_member(slot, call, event),
            Event::Frame { call, frame } => self.deliver_to_client(call, frame),
            Event::GiveUp { call } => self.give_up(call),
            Event::PeerRequest { to, id, request } => self.deliver_peer_request(to, id, *request),
            Event::Wake(actor) => self.wake(actor),
            Event::Lie => self.lie(),
            Event::StepWallClock => self.step_wall_clock(),
            Event::Nothing => {}
            Event::Close => self.env.closing = true,
        }
    }

    fn leader(&self) -> Option<usize> {
        let status = |slot| Some((self.env.member(slot)?.consensus().status(), slot));
        let leaders =
            (0..self.hosts.len()).filter_map(status).filter(|(status, _)| status.role == Role::Leader);
        leaders.map(|(status, slot)| (status.term, slot)).max().map(|(_, slot)| slot)
    }

    fn any_machine(&mut self) -> usize {
        self.env.draw.below(self.hosts.len() as u64) as usize
    }

    fn is_up(&self, slot: usize) -> bool {
        self.env.process(slot).is_some()
    }

    fn start(&mut self, slot: usize) {
        if !self.is_up(slot) && !self.hosts[slot].removed && self.may_start(slot) {
            self.start_member(slot);
        }
    }

    fn due(&mut self, slot: usize, due: Due) {
        match self.run_process(slot, due) {
            Ok(true) => {
                self.hosts[slot].note_serving(&self.env.machines[slot]);
                self.observe(slot);
                self.check_duties(slot);
                self.observe_size(slot);
            }
            Ok(false) => {}
            Err(fault) => {
                // The turn may have acknowledged a write, and the run may end before another member applies it.
                _ = self.note_applied(slot);
                self.faulted(slot, &fault);
            }
        }
    }

    fn carry_out(&mut self, slot: usize, effect: Effect) {
        match effect {
            Effect::After(delay, due) => self.env.due_at(self.env.now + delay, slot, due),
            Effect::Send(message) => self.send(slot, message),
            Effect::SendSnapshot(job) => self.send_snapshot(slot, job),
            Effect::Exit(exit) => self.exited(slot, exit),
            Effect::Transmit(call, frame) if self.ledger.is_some() => self.ledger().on_frame(call, &frame),
            Effect::Transmit(..) if self.is_wrong(slot) => {}
            Effect::Transmit(call, frame) => self.answer(slot, call, frame),
            Effect::PeerRequest(request) => self.send_peer_request(slot, request),
            Effect::Respond(id, response) => self.env.respond(slot, id, response),
            // This network knows all members.
            Effect::Auto(auto::Event::Introduce(_)) => {}
            Effect::Auto(event) => panic!("{event:?} without auto"),
            Effect::HashMismatch if self.ledger.is_some() => self.ledger().on_alert(slot),
            Effect::HashMismatch => self.hash_mismatch(slot),
            // A member of another past may acknowledge entries that its leader lacks.
            Effect::Refused(_) if self.ledger.is_some() => {}
            Effect::Refused(refused) => {
                self.env.fail(format!("m{slot} refuses a correct message: {refused}"))
            }
            Effect::Notice(notice) => self.notice(slot, &notice),
        }
    }

    fn stopping(&mut self, slot: usize) {
        let repeated = self.env.member(slot).map_or(0, |member| member.consensus().repeated_proposals());
        self.env.report.add(Count::RepeatedProposal, repeated);
        let host = &mut self.hosts[slot];
        host.last_promise = host.promise(&self.env.machines[slot]);
        host.removed_since = None;
        host.leaderless_since = None;
        self.break_calls(slot);
    }

    fn refuse(&mut self, slot: usize, peer: usize, delay: Micros) {
        let id = self.hosts[peer].member_id;
        for event in [PeerEvent::Disconnected(id), PeerEvent::Refused(id)] {
            self.env.due_at(self.env.now + delay, slot, Due::Peer(event));
        }
    }

    fn inject(&mut self, fault: Fault, slot: usize) {
        self.env.count_fault(fault, slot);
        effects::strike(self, fault, slot, None);
    }
}
