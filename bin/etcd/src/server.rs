//! The loop that joins all parts of a running member, until it is told to stop.
//!
//! It owns the client connections, the API and the member. It decides nothing: it moves events in and replies out, gives the
//! blocking stages their jobs, and tells the member what time it is. [`making`] has the parts.

mod broad;
mod making;
mod still;

use crate::{
    config::Config,
    failpoints,
    host::{
        checks::{self, Checks, Means},
        clock::Clock,
        gateway::Gateway,
        init::Init,
        notices, observe,
        peers::{Answered, Peers},
        profiler::Profiler,
        readers::Readers,
        scraper::Scraper,
        secrets::Secrets,
        signals::Signals,
        slow::{self, Laps},
        stages::{Done, Stages},
        stop::Stop,
    },
    metrics::Metrics,
    traces::Follower,
    web::{Web, http::Later},
};
use ::rpc::Server;
use api::{Api, Context};
use call::{CallId, Event, HttpRequest, Origin, Outbox};
use member::{Member, Notice, Outputs, reader::ReadDone};
use notation::hex;
use prefetch_index::prefetch_index;
use std::{
    collections::VecDeque,
    process::ExitCode,
    sync::{Arc, mpsc},
    time::Duration,
};

/// Ticks made up for at most after the loop was held up; more would only start needless elections.
const TICKS_BEHIND_MAX: u64 = 1;

/// A member that the cluster has removed goes on for this long, so that the others learn of it.
const STOP_AFTER_REMOVAL_MS: u64 = 1000;

/// Segments and snapshot files beyond the limits are deleted this often.
const PURGE_INTERVAL_MS: u64 = 30_000;

/// Results of the stages taken before the sockets are looked at again, and bytes for clients that they led to.
const DONE_PER_TURN_MAX: usize = 256;
const DONE_BYTES_PER_TURN_MAX: usize = 512 << 10;

/// So far ahead the processor fetches the calls that another one has written.
const EVENTS_AHEAD: usize = 4;

/// Starts the member, serves until it is told to stop, and gives the exit code.
pub fn run(config: Config, connections_max: usize) -> ExitCode {
    let signals = Signals::by_default().map_err(|e| e.to_string());
    let running = signals.and_then(|signals| making::make(config, connections_max, signals));
    match running.and_then(Running::run) {
        Ok(signals) => {
            signals.raise_again();
            ExitCode::SUCCESS
        }
        Err(error) => {
            crate::fatal!(error:% = error; "discovery failed");
            ExitCode::from(crate::EXIT_FAILURE)
        }
    }
}

struct Running {
    config: Config,
    server: Server,
    peers: Peers,
    checks: Checks,
    api: Api,
    member: Member,
    readers: Readers,
    secrets: Secrets,
    stages: Stages,
    done: mpsc::Receiver<Done>,
    /// Some may be left of the last turn.
    done_left: bool,
    /// Those that came while only the log's counted.
    done_kept: VecDeque<Done>,
    clock: Clock,
    /// The latest time that the API was told. A failpoint serves clients within a turn, after which the turn's own time is past.
    api_now_ms: u64,
    out: Outputs,
    outbox: Outbox,
    /// Unless it is switched off.
    gateway: Option<Gateway>,
    next_tick_ms: u64,
    next_purge_ms: u64,
    no_leader_since_ms: Option<u64>,
    http: Vec<(CallId, Origin, HttpRequest)>,
    web: Web,
    profiler: Profiler,
    scraper: Scraper,
    /// If somebody looks.
    traces: Option<Follower>,
    metrics: Arc<Metrics>,
    laps: Laps,
    init: Init,
    signals: Signals,
    /// When this member must stop because the cluster has removed it.
    removed_at_ms: Option<u64>,
    stop: Option<Stop>,
}

impl Running {
    /// Runs until a signal has stopped it.
    fn run(mut self) -> Result<Signals, String> {
        let mut events = Vec::new();
        loop {
            let timeout = self.timeout();
            self.server.poll(Some(timeout), &mut events).map_err(|e| e.to_string())?;
            // The clock is read last, so that the member notices a stall before it sees what arrived during it.
            let from_peers = self.peers.events();
            let now_ms = self.clock.now_ms();
            self.member.set_time(now_ms);
            let calls = events.len();
            self.laps.begin();
            let mut left = events.drain(..);
            while let Some(event) = left.next() {
                prefetch_index(left.as_slice(), EVENTS_AHEAD);
                self.event(event, now_ms);
            }
            drop(left);
            self.laps.served(calls);
            self.take_done(now_ms).unwrap_or_else(|fault| crate::host::fault::die(&fault));
            self.hear_peers(from_peers, now_ms);
            self.hear_http(now_ms);
            self.ticks(now_ms);
            self.turn(now_ms).unwrap_or_else(|fault| crate::host::fault::die(&fault));
            self.deliver();
            self.init.turn(now_ms);
            self.laps.round();
            if self.stopped(now_ms) {
                return self.stop();
            }
        }
    }

    /// What the turn has to say to clients.
    fn deliver(&mut self) {
        if failpoints::ON {
            self.speaking();
        }
        if let Some(traces) = &mut self.traces {
            traces.said(&mut self.outbox);
        }
        if let Some(gateway) = &self.gateway {
            gateway.deliver(&mut self.outbox);
        }
        self.server.deliver(&mut self.outbox);
        self.server.flush();
    }

    /// How long the loop may sleep.
    fn timeout(&self) -> Duration {
        if self.api.has_work() || self.done_left {
            return Duration::ZERO;
        }
        let wakes = [self.member.wake_ms(), self.init.wake_ms()].into_iter().flatten();
        let wake = wakes.fold(self.next_tick_ms, u64::min);
        Duration::from_millis(wake.saturating_sub(self.clock.now_ms()))
    }

    fn event(&mut self, event: Event, now_ms: u64) {
        if let Some(traces) = &mut self.traces {
            traces.heard(&event);
        }
        let auth = self.member.state().auth().is_enabled();
        let event = match &mut self.gateway {
            Some(gateway) => gateway.event(event, &self.config.http, auth, &mut self.outbox),
            None => Some(event),
        };
        let Some(event) = event else { return };
        let http = self.with_api(now_ms, |api, cx| api.event(event, cx));
        self.http.extend(http);
    }

    /// Results of the stages.
    fn take_done(&mut self, now_ms: u64) -> Result<(), String> {
        self.done_left = true;
        // What was said before does not count: the log's results are among these, and nothing may hold them up.
        let full = self.outbox.bytes() + DONE_BYTES_PER_TURN_MAX;
        for _ in 0..DONE_PER_TURN_MAX {
            if self.outbox.bytes() >= full {
                break;
            }
            let Some(done) = self.done_kept.pop_front().or_else(|| self.done.try_recv().ok()) else {
                self.done_left = false;
                break;
            };
            match done {
                Done::Log { done, took } => {
                    self.stand("raftAfterSave");
                    observe::logged(&self.metrics, &took);
                    took.sync.into_iter().for_each(notices::synced);
                    for done in done {
                        self.member.log_done(done, &mut self.out);
                    }
                }
                Done::Purged(names) => notices::purged(&names),
                Done::Committed { root, took, open_roots } => {
                    observe::committed(&self.metrics, &took, open_roots);
                    self.member.committed(root, &mut self.out);
                }
                Done::Defragmented { root, took } => {
                    self.metrics.backend_defrag.observe_time(took);
                    self.metrics.defrag_inflight.set(0);
                    notices::defragmented(&root, took, self.api.is_defragmenting());
                    let outcome = root.map(|root| self.member.defragmented(root));
                    self.with_api(now_ms, |api, cx| api.defragmented(&outcome, cx));
                }
                Done::Installed(state) => {
                    self.stand("raftAfterApplySnap");
                    self.stand("raftAfterWALRelease");
                    self.metrics.snapshot_apply_in_progress.set(0);
                    self.member.installed(*state, &mut self.out);
                    self.with_api(now_ms, |api, cx| api.state_replaced(cx));
                }
                Done::Read { done, took } => {
                    observe::read(&self.metrics, &done, took);
                    self.read_done(done, now_ms)?;
                }
                Done::Gateway(turn) => {
                    let gateway = self.gateway.as_mut();
                    for event in gateway.map_or_else(Vec::new, |g| g.take(turn, &mut self.outbox)) {
                        self.event(event, now_ms);
                    }
                }
                Done::Answered { call, response } => self.outbox.http(call, response),
                Done::Secret { ticket, revealed } => {
                    self.with_api(now_ms, |api, cx| api.revealed(ticket, revealed, cx));
                }
            }
        }
        Ok(())
    }

    fn read_done(&mut self, done: ReadDone, now_ms: u64) -> Result<(), String> {
        match done {
            ReadDone::History { .. } | ReadDone::Compaction(_) | ReadDone::Rows => {
                self.member.read_done(done, &mut self.out).map_err(|e| e.to_string())?;
            }
            ReadDone::HashKv { tag: checks::TOKEN, hash } => {
                self.with_checks(|checks, means| checks.hashed(hash, means));
            }
            done => self.with_api(now_ms, |api, cx| api.read_done(done, cx)),
        }
        Ok(())
    }

    fn with_api<R>(&mut self, now_ms: u64, act: impl FnOnce(&mut Api, &mut Context<'_>) -> R) -> R {
        self.api_now_ms = self.api_now_ms.max(now_ms);
        let now_ms = self.api_now_ms;
        let mut cx =
            Context { member: &mut self.member, out: &mut self.out, outbox: &mut self.outbox, now_ms };
        act(&mut self.api, &mut cx)
    }

    fn with_checks(&mut self, act: impl FnOnce(&mut Checks, &mut Means<'_>)) {
        let mut means = Means { member: &mut self.member, peers: &mut self.peers, out: &mut self.out };
        act(&mut self.checks, &mut means);
    }

    fn ticks(&mut self, now_ms: u64) {
        let ticks = ticks(&mut self.next_tick_ms, &self.config, now_ms);
        if ticks == 0 {
            return;
        }
        (0..ticks).for_each(|_| self.member.tick());
        self.with_api(now_ms, |api, cx| api.tick(cx));
        slow::calls(&mut self.api, &self.clock, &self.config);
        self.watch_leader(now_ms);
        self.with_checks(|checks, means| checks.tick(now_ms, means));
        let active = self.api.connected_mut().active_count();
        if self.peers.may_advance_ticks(active, now_ms) && self.member.consensus().standing().leader == 0 {
            for _ in 2..self.config.timing.election_ticks {
                self.member.tick();
            }
        }
        if now_ms >= self.next_purge_ms {
            self.next_purge_ms = now_ms + PURGE_INTERVAL_MS;
            let files = |n: u64| if n == 0 { usize::MAX } else { n as usize };
            let storage = &self.config.storage;
            self.stages.purge(files(storage.wals_max), files(storage.snapshots_max));
        }
    }

    /// Streams that want a leader are cut after three election timeouts without one.
    fn watch_leader(&mut self, now_ms: u64) {
        if self.member.consensus().standing().leader != 0 {
            self.no_leader_since_ms = None;
            return;
        }
        let since = *self.no_leader_since_ms.get_or_insert(now_ms);
        if now_ms - since >= 3 * self.config.timing.election_timeout().as_millis() as u64 {
            self.no_leader_since_ms = Some(now_ms);
            self.with_api(now_ms, |api, cx| api.no_leader(cx));
        }
    }

    /// The member's turn, then the edge's, and what the edge's led to.
    fn turn(&mut self, now_ms: u64) -> Result<(), String> {
        self.laps.begin();
        let before = (self.member.applied_index(), self.member.state().revision());
        self.member.turn(now_ms, &mut self.out).map_err(|e| e.to_string())?;
        self.apply_broad()?;
        self.laps.applied(&mut self.member, &self.config, &self.metrics);
        if failpoints::ON {
            self.turned(before);
        }
        self.with_checks(Checks::reads);
        self.dispatch();
        let answers = self.out.replies.len() + self.out.readable.len();
        self.with_api(now_ms, |api, cx| api.settle(cx));
        self.laps.end(answers, &mut self.member);
        self.answer_probes(now_ms);
        self.dispatch();
        self.answer_peers();
        self.api.take_fault().map_or(Ok(()), |fault| Err(fault.to_string()))
    }

    /// Jobs to their stages, notices to the log.
    fn dispatch(&mut self) {
        for job in self.out.log.drain(..) {
            self.stages.log(job);
        }
        for batch in self.out.commit.drain(..) {
            self.stages.commit(batch);
        }
        for job in self.out.reads.drain(..) {
            self.readers.submit(job);
        }
        for job in self.api.take_secrets() {
            self.secrets.submit(job);
        }
        let (asked, due) =
            (std::mem::take(&mut self.out.defragment), std::mem::take(&mut self.out.return_space));
        if asked {
            notices::defragmenting(&self.config, self.member.state().root());
        }
        // Whoever has asked waits for one that is under way, too, if he has to.
        if asked || due && !self.api.is_defragmenting() {
            self.metrics.defrag_inflight.set(1);
            self.stages.defragment(asked);
        }
        self.peers.send(std::mem::take(&mut self.out.messages));
        for job in self.out.snapshots.drain(..) {
            self.peers.send_snapshot(job);
        }
        for job in self.out.installs.drain(..) {
            self.metrics.snapshot_apply_in_progress.set(1);
            self.stages.install(job);
        }
        if std::mem::take(&mut self.out.ask_versions) && self.peers.ask_versions() {
            self.member.versions_known(std::collections::BTreeMap::new());
        }
        for notice in std::mem::take(&mut self.out.notices) {
            if notice == Notice::Published {
                self.serve();
            }
            self.follow_members(&notice);
            observe::notice(&self.metrics, &notice, self.laps.applying);
            notices::write(&notice, &self.member, &self.config);
        }
    }

    /// This member is known to the cluster: clients may come.
    fn serve(&mut self) {
        let waker = self.server.waker();
        let ready = self.server.accept().and_then(|()| self.signals.take_over(waker?));
        ready.unwrap_or_else(|error| crate::host::fault::die(&error));
        notices::serving(&self.config);
        self.init.serving();
    }

    /// Requests of the HTTP/1.1 side, before the member's turn: a health check's read goes with it.
    fn hear_http(&mut self, now_ms: u64) {
        if self.http.is_empty() {
            return;
        }
        observe::peers(&self.metrics, &self.member, &self.peers.totals(), self.peers.heartbeats.late);
        observe::gauges(&self.metrics, &self.member, &self.server, &self.config);
        observe::calls(&self.metrics, &self.api, self.laps.slow_applies);
        let mut cx =
            Context { member: &mut self.member, out: &mut self.out, outbox: &mut self.outbox, now_ms };
        for (call, origin, request) in self.http.drain(..) {
            let from = (call, &origin);
            let later = self.web.request(from, &request, &self.config, &self.metrics, &mut self.api, &mut cx);
            match (later, &mut self.traces) {
                (Some((Later::Scrape, headers)), _) => self.scraper.scrape(call, headers),
                (Some((Later::Profile(wanted), headers)), _) => self.profiler.begin(call, wanted, headers),
                (Some((page, headers)), Some(traces)) => traces.page(call, page, headers, request),
                _ => {}
            }
        }
    }

    /// Health checks whose reads are through.
    fn answer_probes(&mut self, now_ms: u64) {
        let probes = self.api.take_probes();
        if !probes.is_empty() {
            let mut cx =
                Context { member: &mut self.member, out: &mut self.out, outbox: &mut self.outbox, now_ms };
            self.web.probed(probes, &self.metrics, &mut cx);
        }
    }

    /// What the other members sent.
    fn hear_peers(&mut self, events: Vec<peer::Event>, now_ms: u64) {
        for event in events {
            match event {
                peer::Event::Messages(batch) => {
                    for message in batch.take() {
                        if let Err(refused) = self.member.step(&message) {
                            log::warn!(error:% = refused; "failed to process Raft message");
                        }
                    }
                }
                peer::Event::Unreachable(id) => self.member.report_unreachable(id),
                peer::Event::SnapshotSent { to, delivered, took } => {
                    if delivered {
                        observe::snapshot_sent(&self.metrics, to, took);
                    }
                    self.member.snapshot_sent(to, delivered);
                }
                peer::Event::SnapshotReceived { message, answer } => {
                    let refused = self.member.step(&message).err().map(|refused| refused.to_string());
                    self.peers.snapshot_taken(answer, refused);
                }
                peer::Event::SnapshotTaken { from, took } => {
                    observe::snapshot_taken(&self.metrics, from, took, &self.peers.totals());
                }
                peer::Event::RoundTrip { id, smoothed } => {
                    self.metrics.peer_round_trip.with([&hex(id)]).observe_time(smoothed);
                }
                peer::Event::Removed => drop(self.removed_at_ms.get_or_insert(now_ms)),
                peer::Event::Active(id) => self.api.connected_mut().active(id, now_ms),
                peer::Event::Inactive { id, .. } => self.api.connected_mut().inactive(id),
                peer::Event::Http { id, request } => {
                    let mut cx = Context {
                        member: &mut self.member,
                        out: &mut self.out,
                        outbox: &mut self.outbox,
                        now_ms,
                    };
                    self.web.peer(id, &request, &self.config, &self.metrics, &mut self.api, &mut cx);
                }
                peer::Event::Response { token, result } => match self.peers.answered(token, result) {
                    Answered::Versions(versions) => self.member.versions_known(versions),
                    Answered::Hashes(hashes) => {
                        self.with_checks(|checks, means| checks.peers_hashed(hashes, means));
                    }
                    Answered::Api { tag, result } => {
                        self.with_api(now_ms, |api, cx| api.answered(tag, result, cx));
                    }
                    Answered::Nothing => {}
                },
            }
        }
    }

    /// Answers other members, and asks them what the API wants to know.
    fn answer_peers(&mut self) {
        for (id, response) in self.outbox.responses.drain(..) {
            self.peers.respond(id, response);
        }
        for request in self.outbox.requests.drain(..) {
            self.peers.request_for_api(request);
        }
    }

    /// Tells the transport of changed members, and this member of its own removal.
    fn follow_members(&mut self, notice: &Notice) {
        if !matches!(notice, Notice::MembersChanged(_) | Notice::SnapshotInstalled { .. }) {
            return;
        }
        let members = self.member.state().members();
        self.peers.follow(members);
        if members.is_removed(self.member.settings().member_id) {
            self.removed_at_ms.get_or_insert(self.clock.now_ms() + STOP_AFTER_REMOVAL_MS);
        }
    }

    /// True when the process should end: a signal came, and the open calls are through or have had their time; or the
    /// cluster has removed this member.
    fn stopped(&mut self, now_ms: u64) -> bool {
        if self.stop.is_none() {
            match self.signals.received() {
                Some(signal) => notices::stopping(signal, &self.config),
                None if self.removed_at_ms.is_some_and(|at| now_ms >= at) => {
                    // Its open calls have no cluster any more to wait for.
                    notices::removed();
                    return true;
                }
                None => return false,
            }
            self.init.stopping();
            let limit_ms = self.config.timing.request_timeout().as_millis() as u64;
            self.stop = Some(Stop::begin(now_ms, limit_ms));
        }
        let drained = self.server.drain() && self.api.is_idle();
        let Some(stop) = &mut self.stop else { return false };
        stop.is_over(drained, &mut self.member, self.api.connected_mut(), now_ms)
    }

    /// Makes the backend durable and ends the stages.
    fn stop(mut self) -> Result<Signals, String> {
        if let Some(gateway) = self.gateway.take() {
            gateway.stop(self.done_kept.drain(..).chain(self.done.try_iter()), &mut self.outbox);
            self.deliver();
        }
        self.member.force_commit(&mut self.out);
        self.dispatch();
        notices::leaving_peers(&self.config, || self.peers.stop());
        self.stages.stop();
        if let Some(traces) = self.traces {
            traces.stop();
        }
        if self.stop.is_some() {
            notices::stopped(&self.config);
        }
        Ok(self.signals)
    }
}

/// Heartbeat intervals that have passed; after a standstill not all of them count.
fn ticks(next_ms: &mut u64, config: &Config, now_ms: u64) -> u64 {
    let Some(late_ms) = now_ms.checked_sub(*next_ms) else { return 0 };
    let tick_ms = config.timing.heartbeat.as_millis() as u64;
    let behind = late_ms / tick_ms;
    *next_ms += (behind + 1) * tick_ms;
    1 + behind.min(TICKS_BEHIND_MAX)
}
