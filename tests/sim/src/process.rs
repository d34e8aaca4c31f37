//! One run of a member, from start to exit or crash: the production [`Server`], with queues and delays in place of
//! threads.
//!
//! A process reaches the rest of the world only through [`Effect`]s. Its clock drifts.

mod driver;

use self::driver::SimDriver;
use crate::{
    boot::{self, Boot},
    plant::Plant,
    promise::Promise,
    rpc::{CallId, Frame},
    schedule::{MS, Micros},
    stages::{CommitStage, DiskPace, LogStage, ReadStage},
    starting::{self, StartError},
};
use call::{
    HttpResponse,
    peer::{self, RequestId},
};
use data_dir::DataDir;
use disk::Disk;
use member::{Fault, Member, Notice, SnapshotJob, log_writer::LogWriter, retention::Retention};
use proto::raftpb;
use seeded::Rng;
use server::{Exit, JobResult, PeerEvent, Server};
use start::Started;
use std::{collections::VecDeque, sync::Arc};
use units::Time;
use upkeep::repair::Step;

/// The Unix time at which a simulation starts, in milliseconds.
const EPOCH_MS: u64 = 1_800_000_000_000;

/// A scheduled event inside a process.
#[derive(Debug)]
pub enum Due {
    /// A turn (one iteration of the server's main loop), with the time for which it was planned. The event is ignored
    /// if an earlier turn has replaced it.
    Turn(Micros),
    /// The log writer finishes its jobs.
    Log,
    /// The committer finishes its job.
    Commit,
    /// The read job with this number finishes.
    Read(u64),
    Purge(Retention),
    Peer(PeerEvent),
}

impl Due {
    pub fn name(&self) -> &'static str {
        match self {
            Due::Turn(_) => "turn",
            Due::Log => "log",
            Due::Commit => "commit",
            Due::Read(_) => "read",
            Due::Purge(_) => "purge",
            Due::Peer(_) => "event of the transport",
        }
    }
}

/// An action of a process on the world.
#[derive(Debug)]
pub enum Effect {
    After(Micros, Due),
    Send(raftpb::Message),
    SendSnapshot(SnapshotJob),
    Transmit(CallId, Frame),
    /// An HTTP request to another member.
    PeerRequest(peer::Request),
    Respond(RequestId, HttpResponse),
    Notice(Notice),
    Auto(auto::Event),
    /// The member reports that its keys differ from a peer's.
    HashMismatch,
    /// The member has refused a peer's message as unsound.
    Refused(member::raft::Refused),
    /// The server has exited. This is always the last effect of a process.
    Exit(Exit),
}

/// The parts of the world that a process may use while it handles an event.
#[derive(Debug)]
pub struct Cx<'a> {
    pub now: Micros,
    /// The seeded random number generator.
    pub draw: &'a mut Rng,
    pub plant: &'a mut Plant,
    pub effects: Vec<Effect>,
}

impl<'a> Cx<'a> {
    pub fn new(now: Micros, draw: &'a mut Rng, plant: &'a mut Plant) -> Cx<'a> {
        Cx { now, draw, plant, effects: Vec::new() }
    }

    fn after(&mut self, delay: Micros, due: Due) {
        self.effects.push(Effect::After(delay, due));
    }
}

#[derive(Clone, Copy, Debug)]
struct Clock {
    started: Micros,
    /// How much faster than simulated time the clock runs, in parts per million.
    fast_ppm: i64,
    /// The clock's reading at the simulated time `started`.
    origin: Time,
    /// How far the wall clock is ahead. A step of the wall clock changes this, and not the monotonic reading.
    wall_error_ms: i64,
}

impl Clock {
    fn ms(&self, now: Micros) -> Time {
        self.origin + (now - self.started) * self.rate_ppm() / 1_000_000_000
    }

    fn unix_ms(&self, now: Micros) -> u64 {
        (EPOCH_MS + self.ms(now).0).saturating_add_signed(self.wall_error_ms)
    }

    /// Returns the first simulated time at which the clock reads `ms`.
    fn when(&self, ms: Time) -> Micros {
        self.started + (ms.since(self.origin) * 1_000_000_000).div_ceil(self.rate_ppm())
    }

    fn rate_ppm(&self) -> u64 {
        (1_000_000 + self.fast_ppm) as u64
    }
}

/// The server's surroundings: its clock, the inputs that wait for its next turn, and the simulated worker threads
/// (stages) that run its jobs.
#[derive(Debug)]
struct Host {
    clock: Clock,
    /// When the last turn ends. This is in the simulated future if the turn spent time applying a long entry (a log
    /// entry that touches many keys).
    busy_until: Micros,
    client_events: Vec<call::Event>,
    peer_events: Vec<PeerEvent>,
    results: VecDeque<JobResult>,
    log: LogStage,
    commit: CommitStage,
    read: ReadStage,
    dir: DataDir,
    /// The error of a write that the driver has made during the turn.
    fault: Option<Fault>,
    is_serving: bool,
}

#[derive(Debug)]
pub struct Process {
    pub server: Server,
    host: Host,
    next_turn: Option<Micros>,
}

impl Process {
    /// Opens the data on the disk and plans the first turn.
    pub fn start(
        disk: &Arc<dyn Disk>,
        boot: &Boot,
        wall_error_ms: i64,
        cx: &mut Cx<'_>,
    ) -> Result<Process, StartError> {
        let layout = boot::layout();
        let dir = DataDir::new(disk, &layout);
        let drift = boot.limits.drift_ppm_max;
        let clock = Clock {
            started: cx.now,
            fast_ppm: cx.draw.between(0, 2 * drift) as i64 - drift as i64,
            origin: Time(cx.now / MS + 1),
            wall_error_ms,
        };
        cx.plant.before_start(&dir);
        let Started { mut opened, findings, .. } = starting::run(&dir, boot, clock.unix_ms(cx.now))?;
        cx.plant.opened(&mut opened, &dir);
        let promise = Promise::of_log(&opened.log);
        let mut config = boot.config(opened.member_id, opened.cluster_id, cx.draw.number());
        config.upkeep.findings = findings;
        config.autopilot.lineage = auto::Lineage::read(&dir, opened.cluster_id)?;
        cx.plant.config(&mut config);
        cx.plant.findings(&mut config.upkeep.findings, boot);
        config.api.unix_origin_ms = clock.unix_ms(cx.now) - clock.ms(cx.now).0;
        // In production, a removed member that restarts dials its peers at once, and they respond that it was removed.
        // The simulation has no dialling, so it queues that event here.
        let removed = opened.state.members().is_removed(opened.member_id).then_some(PeerEvent::Removed);
        let server = Server::new(config, opened.log, opened.state, clock.ms(cx.now))?;
        let writer = LogWriter::new(disk.clone(), opened.wal, layout.snap_dir.clone());
        let host = Host {
            clock,
            busy_until: cx.now,
            client_events: Vec::new(),
            peer_events: Vec::from_iter(removed),
            results: VecDeque::new(),
            log: LogStage::new(writer, promise),
            commit: CommitStage::new(disk.clone(), layout, boot::bolt_options(), opened.committer),
            read: ReadStage::default(),
            dir,
            fault: None,
            is_serving: false,
        };
        let mut process = Process { server, host, next_turn: None };
        process.plan_turn(cx.now, cx);
        Ok(process)
    }

    pub fn member(&self) -> &Member {
        self.server.member()
    }

    pub fn promise(&self) -> Promise {
        self.host.log.promise
    }

    pub fn repair_step(&self) -> Option<Step> {
        self.server.upkeep().repair().map(|repair| repair.step())
    }

    /// True if the process runs on stand-ins only because a read has failed.
    pub fn has_failed_read(&self) -> bool {
        self.server.upkeep().repair().is_some_and(|repair| repair.damage().is_failed_read)
    }

    pub fn is_serving(&self) -> bool {
        self.host.is_serving
    }

    /// Marks the damage that a fault shows. Returns false if the fault has another cause.
    pub fn record_damage(&self, fault: &Fault) -> std::io::Result<bool> {
        let dir = &self.host.dir;
        fault.damage(&dir.layout).map_or(Ok(false), |damage| dir.record(damage).map(|_| true))
    }

    /// Returns true if the open segment or the database is lost, and records the loss of the segment.
    pub fn record_lost_file(&self) -> std::io::Result<bool> {
        let log = self.host.log.writer();
        match log.check_file() {
            Err(lost) if log.may_remain() => self.host.dir.record_lost_segment(&lost).map(|()| true),
            Err(_) => Ok(true),
            Ok(()) => Ok(self.host.commit.check_file().is_err()),
        }
    }

    pub fn is_obsolete(&self, due: &Due) -> bool {
        matches!(due, Due::Turn(at) if self.next_turn != Some(*at))
    }

    /// Handles a scheduled event whose time has come.
    pub fn due(&mut self, due: Due, cx: &mut Cx<'_>) -> Result<(), Fault> {
        let host = &mut self.host;
        match due {
            Due::Turn(_) => return self.turn(cx),
            Due::Log => host.results.push_back(JobResult::Logged(host.log.end()?)),
            Due::Commit => host.results.extend(host.commit.end()?),
            Due::Read(number) => {
                host.results.push_back(cx.plant.job_result(JobResult::Read(host.read.end(number)?)))
            }
            Due::Purge(retention) => host.commit.purge(retention)?,
            Due::Peer(event) => host.peer_events.push(event),
        }
        self.plan_turn(cx.now, cx);
        self.start_jobs(cx)
    }

    /// Delays the next write of the log.
    pub fn hang_log(&mut self, hang: Micros) {
        self.host.log.hang(hang);
    }

    /// Sets the duration of the jobs that start from now on.
    pub fn set_pace(&mut self, pace: DiskPace, cx: &mut Cx<'_>) {
        self.host.log.pace = pace.log;
        self.host.commit.pace = pace.database;
        self.plan_turn(cx.now, cx);
    }

    pub fn set_wall_error(&mut self, error_ms: i64) {
        self.host.clock.wall_error_ms = error_ms;
    }

    pub fn on_peer_event(&mut self, event: PeerEvent, cx: &mut Cx<'_>) {
        self.host.peer_events.push(event);
        self.plan_turn(cx.now, cx);
    }

    pub fn on_client_event(&mut self, event: call::Event, cx: &mut Cx<'_>) {
        self.host.client_events.push(event);
        self.plan_turn(cx.now, cx);
    }

    /// Plans a turn shortly after `at`, unless an earlier one is planned.
    fn plan_turn(&mut self, at: Micros, cx: &mut Cx<'_>) {
        let at = at.max(cx.now).max(self.host.busy_until) + cx.draw.between(5, 200);
        if self.next_turn.is_none_or(|planned| at < planned) {
            self.next_turn = Some(at);
            cx.after(at - cx.now, Due::Turn(at));
        }
    }

    fn turn(&mut self, cx: &mut Cx<'_>) -> Result<(), Fault> {
        self.next_turn = None;
        self.host.busy_until = cx.now;
        let exit = self.server.turn(&mut SimDriver { host: &mut self.host, cx })?;
        self.host.fault.take().or(cx.plant.fault(&self.server)).map_or(Ok(()), Err)?;
        if let Some(exit) = cx.plant.exit(exit) {
            self.host.log.finish(cx.draw)?;
            self.host.commit.finish(cx.draw)?;
            cx.effects.push(Effect::Exit(exit));
            return Ok(());
        }
        let has_input = !self.host.peer_events.is_empty() || !self.host.results.is_empty();
        self.plan_turn(if has_input { cx.now } else { self.host.clock.when(self.server.wake_at()) }, cx);
        self.start_jobs(cx)
    }

    fn start_jobs(&mut self, cx: &mut Cx<'_>) -> Result<(), Fault> {
        if let Some(duration) = self.host.log.begin(cx.draw)? {
            cx.after(duration, Due::Log);
        }
        if let Some(duration) = self.host.commit.begin(cx.draw)? {
            cx.after(duration, Due::Commit);
        }
        Ok(())
    }
}
