//! The [`Server`], and the order of the steps in a turn (one iteration of the main loop).

mod driver;
mod inputs;
mod outputs;
mod routes;
mod snapshots;
mod standing;

pub use driver::{Driver, RaftOnly};
pub use inputs::versions;
pub use routes::{Port, ROUTES, Route, RouteReply, RouteRequest, verdict_response};

use crate::{
    config::Config,
    io::{Exit, Output, Phase},
    leaderless::LeaderMonitor,
    peer_requests::PeerRequests,
    root_password::{Check, RootSetup},
    shutdown::Shutdown,
    standing::{Rights, Standing},
    timers::Timers,
};
use api::auth::secret::SecretJob;
use api::{Api, Context};
use auto::{Autopilot, KeepRefusal, Rejoin};
use call::Outbox;
use member::{
    Fault, Member, Outputs,
    auto_compaction::AutoCompaction,
    consensus::Consensus,
    raft::{Node, NodeLog},
    request_id::RequestIds,
    restart,
    retention::Retention,
};
use messages::{members::MemberNote, stoppable::StopAction};
use state::State;
use units::{MemberId, Time};
use upkeep::{Upkeep, repair::Repair};

/// Milliseconds between two checks of the memory budget while work waits for memory. The main loop must poll, because
/// other threads release that memory.
const MEMORY_POLL_MS: u64 = 2;

#[derive(Debug)]
pub struct Server {
    member: Member,
    api: Api,
    out: Outputs,
    outbox: Outbox,
    timers: Timers,
    leader_monitor: LeaderMonitor,
    requests: PeerRequests,
    autopilot: Autopilot,
    upkeep: Upkeep,
    standing: Standing,
    /// The row of `standing` in the table of rights.
    rights: Rights,
    /// True if the member has had no leader since it learned that another cluster continues its data.
    is_stale: bool,
    /// The task that creates the user `root` and enables authentication at startup. It ends once the password is in force.
    root_setup: Option<Box<RootSetup>>,
    /// True once the driver has been told to accept clients.
    is_serving: bool,
    now: Time,
    /// True if the last iteration of the main loop handled as many results of background jobs as it may, so more may be waiting.
    has_more_results: bool,
    /// When and why the process will exit; set once this member has left its cluster. The first reason is kept if another
    /// follows.
    departure: Option<Departure>,
    shutdown: Option<Shutdown>,
}

/// The time at which the server will exit, and the reason.
#[derive(Clone, Copy, Debug)]
struct Departure {
    at: Time,
    reason: Rejoin,
}

impl Server {
    /// Builds a server from the log and the state that [`member::restart`] has opened.
    pub fn new(config: Config, log: NodeLog, state: State, now: Time) -> Result<Server, Fault> {
        let id = config.member.member_id;
        let unix_ms = config.api.unix_origin_ms + now.0;
        let snapshot_index = log.index;
        let is_only_voter = log.conf_state.voter_ids().eq([id]);
        let timers = Timers::new(&config, now);
        let leader_monitor = LeaderMonitor::new(id, config.member.election_ms, config.api.unix_origin_ms);

        let node = Node::new(&config.raft, log).map_err(restart::Error::from)?;
        let consensus = Consensus::new(node, RequestIds::new(id, unix_ms));
        let compaction = config.auto_compaction.map(|policy| AutoCompaction::new(policy, now));
        let mut member = Member::new(config.member, consensus, state, compaction, snapshot_index, unix_ms);

        let upkeep = Upkeep::new(config.upkeep, &mut member, now);
        if config.autopilot.auto.is_some() {
            member.publish_as_auto();
        }
        let autopilot = Autopilot::new(config.autopilot, &member, now);

        let mut server = Server {
            member,
            api: Api::new(config.api, config.budget, unix_ms ^ id.0, config.hash_secret),
            out: Outputs::default(),
            outbox: Outbox::new(config.outbox_batches),
            timers,
            leader_monitor,
            requests: PeerRequests::default(),
            now,
            has_more_results: false,
            autopilot,
            upkeep,
            standing: Standing::Joining,
            rights: Standing::Joining.rights(),
            is_stale: false,
            root_setup: config.root_password.map(|password| Box::new(RootSetup::new(password))),
            is_serving: false,
            departure: None,
            shutdown: None,
        };
        server.update_standing();
        if is_only_voter && server.rights.runs_raft {
            server.member.campaign_once_applied();
        }
        Ok(server)
    }

    /// Runs one iteration of the main loop: takes the driver's inputs, does a bounded amount of work, and passes the
    /// outputs to the driver. Returns an [`Exit`] once the server has stopped.
    pub fn turn(&mut self, driver: &mut impl Driver) -> Result<Option<Exit>, Fault> {
        // Collect the peer messages first, then read the clock. If the process has stalled, raft then sees the jump in
        // time before it handles any message that arrived during the stall.
        let peer_events = driver.peer_events();
        self.read_clock(driver);
        self.api.before_turn(&mut self.member);

        driver.client_events(self);
        self.take_job_results(driver)?;
        for event in peer_events {
            self.on_peer_event(event, driver);
        }
        self.upkeep.check_log(&mut self.member)?;
        driver.http_requests(self);
        self.run_timers(driver)?;

        self.apply(driver)?;
        // Start the jobs and send the raft messages before answering clients, so that the disk and the peers work while
        // the responses are encoded.
        self.dispatch(driver);
        self.answer(driver)?;
        // Answering clients can queue further jobs and responses to peers, so pass those to the driver too.
        self.dispatch(driver);
        self.deliver(driver);

        let exit = self.exit(driver);
        if exit.is_some() {
            self.member.force_commit(&mut self.out);
            self.dispatch(driver);
        }
        Ok(exit)
    }

    /// Serves clients from the applied state, without running raft or taking the results of background jobs. Failpoints
    /// call this from within [`Server::turn`].
    pub fn turn_for_clients_only(&mut self, driver: &mut impl Driver) -> Result<(), Fault> {
        self.now = driver.now();
        driver.client_events(self);
        driver.http_requests(self);

        self.answer(driver)?;
        self.with_api(Api::end_expired);
        self.deliver(driver);
        Ok(())
    }

    /// Returns the time at which [`Server::turn`] must run next, even if no input arrives. That time may lie in the past.
    pub fn wake_at(&self) -> Time {
        if self.api.has_work() || self.has_more_results {
            return self.now;
        }

        let wake_at = self.member.wake_at().unwrap_or(Time::MAX).min(self.timers.next_tick_at());
        if self.api.needs_memory(&self.member) { wake_at.min(self.now + MEMORY_POLL_MS) } else { wake_at }
    }

    /// Asks the cluster for permission to stop this member, and returns true once the member may stop. Call this before
    /// each iteration of the main loop until it returns true, then call [`Server::shut_down`]. A member may stop at once
    /// if it has no vote that a quorum could need.
    pub fn request_stop(&mut self) -> bool {
        !(self.rights.votes && self.rights.has_data) || self.autopilot.request_stop(self.now)
    }

    /// Starts a graceful shutdown. A later call of [`Server::turn`] returns [`Exit::ShutDown`] when it is complete.
    pub fn shut_down(&mut self) {
        self.shutdown.get_or_insert(Shutdown::begin(self.now));
    }

    pub fn is_shutting_down(&self) -> bool {
        self.shutdown.is_some()
    }

    /// Asks the leader whether a member is safe to stop. `name` is that member's name or its ID in hex; `None` means this
    /// member. The answer comes later, as exactly one [`auto::Event::Verdict`] that carries `token`.
    pub fn ask_stoppable(&mut self, token: u64, name: Option<&str>, action: StopAction) {
        self.autopilot.ask_stoppable(token, name, action, &self.member, self.now);
    }

    /// Describes the members and joining hosts that are being repaired, replaced, admitted or stopped.
    fn member_notes(&self) -> Vec<MemberNote> {
        let mut notes = self.autopilot.member_notes(&self.member, self.now);
        for (id, step) in self.upkeep.repair_steps(&self.member) {
            // Show one status note per member: the current step of its repair replaces any note about membership changes.
            let Some(member) = self.member.state().members().get(id) else { continue };
            notes.retain(|note| note.id != Some(id));
            notes.push(MemberNote {
                id: Some(id),
                name: member.attributes.name.clone(),
                peer_urls: member.peer_urls.clone(),
                note: step.to_string(),
                is_replaceable: false,
            });
        }
        notes
    }

    /// Resolves a split brain in favor of cluster `winner`, and returns the IDs of the clusters that must discard their data;
    /// see [`Autopilot::keep_cluster`]. The decision is on disk before the responses of this main loop iteration are sent.
    pub fn keep_cluster(&mut self, winner: u64) -> Result<Vec<u64>, KeepRefusal> {
        self.autopilot.keep_cluster(winner, &self.member)
    }

    pub fn autopilot(&self) -> &Autopilot {
        &self.autopilot
    }

    pub fn upkeep(&self) -> &Upkeep {
        &self.upkeep
    }

    pub fn member(&self) -> &Member {
        &self.member
    }

    /// Gives a driver access to the member for measurements and checks. The driver must not call [`Member::turn`].
    pub fn member_mut(&mut self) -> &mut Member {
        &mut self.member
    }

    pub fn api(&self) -> &Api {
        &self.api
    }

    /// The jobs, raft messages and replies that the member has produced in this iteration of the main loop, and that the
    /// server has not passed on yet.
    pub fn pending_outputs(&self) -> &Outputs {
        &self.out
    }

    /// The responses that will be sent at the end of this iteration of the main loop. A driver that serves HTTP requests
    /// itself adds its responses here.
    pub fn outbox(&mut self) -> &mut Outbox {
        &mut self.outbox
    }

    /// Runs `act` with access to the client API, for example to start the linearizable read of a health check.
    pub fn with_api<R>(&mut self, act: impl FnOnce(&mut Api, &mut Context<'_>) -> R) -> R {
        let Server { api, member, out, outbox, now, .. } = self;
        act(api, &mut Context { member, out, outbox, now: *now })
    }

    fn with_upkeep<R>(&mut self, act: impl FnOnce(&mut Upkeep, &mut upkeep::Context<'_>) -> R) -> R {
        let Server { upkeep, member, out, now, .. } = self;
        act(upkeep, &mut upkeep::Context { member, jobs: out, now: *now })
    }

    fn read_clock(&mut self, driver: &impl Driver) {
        self.now = driver.now();
        self.member.set_time(self.now);
        if self.api.needs_wall_clock() {
            self.read_wall_clock(driver);
        }
    }

    /// Reads the wall clock again, because it may have been set forward or back since the member started.
    fn read_wall_clock(&mut self, driver: &impl Driver) {
        let unix_origin_ms = driver.unix_ms().saturating_sub(driver.now().0);
        self.api.set_unix_origin(unix_origin_ms);
        self.leader_monitor.set_unix_origin(unix_origin_ms);
    }

    fn run_timers(&mut self, driver: &mut impl Driver) -> Result<(), Fault> {
        let now = self.now;
        let ticks = self.timers.take_ticks(now);
        if ticks == 0 {
            return Ok(());
        }
        self.read_wall_clock(driver);

        if !self.rights.runs_raft {
            if self.upkeep.is_clone() {
                self.departure.get_or_insert(Departure { at: now, reason: Rejoin::Cloned });
            }
            return self.tick_upkeep();
        }

        for _ in 0..ticks {
            self.member.tick();
        }
        self.with_api(Api::tick);

        if !self.rights.has_data {
            if self.upkeep.repair().is_some_and(Repair::is_removed) {
                self.departure.get_or_insert(Departure { at: now, reason: Rejoin::Removed });
            }
            return self.tick_upkeep();
        }

        let has_leader = self.member.consensus().status().leader != MemberId::NONE;
        if self.timers.take_leaderless_timeout(has_leader, now) {
            self.with_api(Api::no_leader);
        }

        let connected = self.api.connected_mut();
        if let Some(notice) =
            self.leader_monitor.tick(has_leader, self.member.state().members(), connected, now)
        {
            driver.notify_leader(notice);
        }

        if let Some(reason) = self.autopilot.tick(&mut self.member, connected, now) {
            self.departure.get_or_insert(Departure { at: now, reason });
        }
        self.is_stale = (self.is_stale || self.autopilot.knows_successor())
            && !self.autopilot.has_live_leader(&self.member);
        self.tick_upkeep()?;

        // Tick the task that sets the root password only after the API's tick above. The API drops queued proposals that
        // no client waits for, which would include this task's proposal.
        if let Some(job) = self.tick_root_setup()? {
            driver.execute(Output::Secret(job));
        }

        let connected_peers = self.api.connected_mut().active_count();
        for _ in 0..self.timers.take_advance(connected_peers, has_leader, now) {
            self.member.tick();
        }

        if self.timers.take_purge(now) {
            driver.execute(Output::Purge(self.retention()));
        }
        driver.observe(Phase::Ticked, self);
        Ok(())
    }

    fn tick_root_setup(&mut self) -> Result<Option<SecretJob>, Fault> {
        let Some(setup) = &mut self.root_setup else { return Ok(None) };
        match self.standing {
            Standing::Joining | Standing::Verifying if setup.may_refuse(&self.member) => {
                return setup.tick(&mut self.member, self.now);
            }
            Standing::AwaitsRoot => return setup.tick(&mut self.member, self.now),
            Standing::Serving => match setup.check(&self.member) {
                Check::Compute(job) => return Ok(Some(job)),
                Check::Pending => {}
                Check::Done => self.root_setup = None,
            },
            _ => {}
        }
        Ok(None)
    }

    /// True if the member was started with a root password, and serves no client until that is settled.
    fn awaits_root(&self) -> bool {
        self.root_setup.is_some() && !self.is_serving
    }

    /// True if the member was started with a root password that is not in force.
    pub fn ignores_root_password(&self) -> bool {
        self.root_setup.as_ref().is_some_and(|setup| setup.is_ignored())
    }

    fn tick_upkeep(&mut self) -> Result<(), Fault> {
        self.with_upkeep(Upkeep::tick)?;
        self.update_standing();
        Ok(())
    }

    fn retention(&mut self) -> Retention {
        let connected = self.api.connected_mut();
        self.member.retention(|id| connected.is_active(id))
    }

    /// Runs raft and applies committed entries.
    fn apply(&mut self, driver: &mut impl Driver) -> Result<(), Fault> {
        driver.observe(Phase::BeforeApply, self);
        let index = self.member.applied_index();
        let revision = self.member.state().revision();

        self.member.withhold_database(!self.rights.sends_snapshots, &mut self.out);
        self.member.turn(self.now, &mut self.out)?;

        // The next entry touches many keys and takes long to apply. Start the jobs queued so far, so that they do not
        // wait for it.
        if self.member.has_long_entry() {
            self.update_standing();
            self.dispatch(driver);
        }
        if let Some((entry, raft)) = self.member.take_long_entry() {
            let raft = RaftOnly::new(raft, &mut self.timers, &mut self.out, self.rights.runs_raft);
            let applied = driver.apply_long_entry(entry, raft)?;
            self.read_clock(driver);
            self.member.long_entry_applied(applied, &mut self.out);
        }

        self.with_upkeep(Upkeep::after_apply)?;
        if let Some(setup) = &mut self.root_setup {
            setup.after_apply(&mut self.out);
        }
        self.update_standing();

        let applied_entries = self.member.applied_index() > index;
        let changed_keys = self.member.state().revision() > revision;
        driver.observe(Phase::AfterApply { applied_entries, changed_keys }, self);
        Ok(())
    }

    fn answer(&mut self, driver: &mut impl Driver) -> Result<(), Fault> {
        let calls = self.out.replies.len() + self.out.readable.len();
        if self.shutdown.is_some() {
            self.with_api(Api::prepare_stop);
        }
        self.with_api(Api::after_turn);
        driver.observe(Phase::Answered { calls }, self);

        match self.api.take_fault() {
            Some(fault) => Err(fault.into()),
            None => Ok(()),
        }
    }

    fn deliver(&mut self, driver: &mut impl Driver) {
        self.with_api(Api::before_delivery);
        driver.observe(Phase::Delivering, self);
        driver.deliver(&mut self.outbox);
    }

    fn exit(&mut self, driver: &mut impl Driver) -> Option<Exit> {
        if let Some(shutdown) = &mut self.shutdown {
            let drained = driver.drain_connections() && self.api.is_idle();
            let complete = shutdown.advance(drained, &mut self.member, self.api.connected_mut(), self.now);
            return complete.then_some(Exit::ShutDown);
        }

        if self.upkeep.needs_restart() {
            return Some(Exit::Restart);
        }
        if self.upkeep.is_stray() {
            return Some(Exit::Stray);
        }

        // A removed member exits without waiting for its in-flight requests, because no cluster will complete them.
        let Departure { at, reason } = self.departure?;
        if self.now < at {
            return None;
        }
        Some(match reason {
            // This member's data was restored from a backup, and rejoining the cluster would move it aside. Leave that
            // decision to the operator, even with automatic membership (`auto`).
            Rejoin::Removed if self.member.is_as_restored() => Exit::Removed,
            _ if self.autopilot.is_auto() => Exit::Rejoin(reason),
            Rejoin::Cloned => Exit::Cloned,
            _ => Exit::Removed,
        })
    }
}
