//! The production driver of a [`Server`]: client connections, the peer transport, the worker threads, logs and metrics.

mod failpoints;
mod long_entry;
mod results;

use crate::{
    audit::Audit,
    auto::{self, rejoin},
    damage,
    failpoints::ON as FAILPOINTS,
    os::{clock::Clock, init::Init, restart, signals::Signals},
    peers::Peers,
    reports::{
        advice, notices, observe,
        slow::{self, TurnTimer},
    },
    traces::Tracer,
    web::{Web, http::Deferred},
    workers::{
        gateway::Gateway,
        profiler::Profiler,
        readers::Readers,
        scraper::Scraper,
        secrets::Secrets,
        stages::{Done, Stages},
    },
};
use call::{CallId, Event, HttpRequest, Origin, Outbox};
use config::Config;
use data_dir::Marker;
use logging::fault;
use member::{LongEntry, LongEntryApplied, Member, Notice};
use prefetch_index::prefetch_index;
use server::{Driver, Exit, JobResult, LeaderNotice, Output, PeerEvent, Phase, RaftOnly, Server};
use startup::DroppedMembers;
use std::{
    collections::VecDeque,
    io,
    sync::{Arc, mpsc},
    time::Duration,
};
use telemetry::metrics::Metrics;
use units::Time;

/// How many client events ahead the main loop prefetches into the CPU cache. An event may have been written on another
/// core, so reading it would otherwise miss the cache.
const PREFETCH_DISTANCE: usize = 4;

pub struct Shell {
    pub config: Config,
    pub clock: Clock,
    pub clients: Clients,
    pub peers: Peers,
    pub workers: Workers,
    pub metrics: Arc<Metrics>,
    pub timer: TurnTimer,
    pub init: Init,
    pub signals: Signals,
    /// The members that `--force-new-cluster` removed at this start, kept until they are logged. `None` if the flag did
    /// not act.
    pub dropped_members: Option<DroppedMembers>,
}

/// The client side of the shell: the RPC server, plain HTTP, the JSON gateway, tracing and the audit log.
pub struct Clients {
    pub rpc: rpc::Server,
    /// Events that the server has not yet taken.
    pub events: Vec<Event>,
    /// Plain HTTP requests that are not yet served.
    pub http: Vec<(CallId, Origin, HttpRequest)>,
    pub web: Web,
    /// `None` if the JSON gateway is disabled.
    pub gateway: Option<Gateway>,
    /// `None` if calls are not traced.
    pub traces: Option<Tracer>,
    /// `None` without an audit log.
    pub audit: Option<Audit>,
}

impl Clients {
    pub fn new(
        rpc: rpc::Server,
        gateway: Option<Gateway>,
        traces: Option<Tracer>,
        audit: Option<Audit>,
    ) -> Clients {
        Clients { rpc, events: Vec::new(), http: Vec::new(), web: Web::new(), gateway, traces, audit }
    }
}

/// The threads that run blocking jobs, and their results.
pub struct Workers {
    pub stages: Stages,
    pub readers: Readers,
    pub secrets: Secrets,
    pub scraper: Scraper,
    pub profiler: Profiler,
    pub results: mpsc::Receiver<Done>,
    /// Results that were set aside while a long entry (one that touches many keys) was applied. They are older than
    /// those in `results`.
    pub deferred: VecDeque<Done>,
}

impl Shell {
    /// Prepares a scrape: copies the values that other components keep into the metrics.
    fn copy_metrics(&mut self, server: &Server) {
        let Shell { clients, peers, metrics, config, .. } = self;
        observe::peers(metrics, server.member(), &peers.totals(), peers.heartbeats.late);
        observe::gauges(metrics, server.member(), &clients.rpc, config);
        metrics.db_verified_age.with([]).set((server.upkeep().scrub_age_ms() / 1000) as i64);
        metrics.root_password_ignored.with([]).set(i64::from(server.ignores_root_password()));
        observe::space(metrics, server.upkeep().space(), server.member(), self.clock.now());
        auto::observe(server.autopilot(), metrics);
        damage::observe(server, metrics);
        observe::returns(metrics, server.member());
        observe::memory(metrics, server.api(), &clients.rpc, config);
        observe::handovers(metrics, server.upkeep());
        observe::calls(metrics, server.api(), self.timer.slow_applies);
        if let Some(age_ms) = server.api().compaction_refused_ms(self.clock.now()) {
            metrics.compaction_refused_age.with([]).set((age_ms / 1000) as i64);
        }
        observe::limits(metrics, server.member(), self.clock.now());
        observe::moves(metrics, server.member());
    }

    /// Tells the init system that the loop is alive. Then sleeps until an input arrives, or until the clock shows `wake_at`.
    pub fn wait_until(&mut self, wake_at: Time) -> io::Result<()> {
        let now = self.clock.now();
        self.init.turn(now);
        let wake_at = self.init.wake_at().unwrap_or(Time::MAX).min(wake_at);
        let timeout = Duration::from_millis(wake_at.since(now));
        self.clients.rpc.poll(Some(timeout), &mut self.clients.events)
    }

    /// Under a secret, a client needs no certificate while it needs a password. Call this after a turn, so that the
    /// client that has disabled authentication still gets its response.
    pub fn follow_authentication(&self, server: &Server) {
        let clients = &self.config.security.clients;
        if let (Some(identity), config::Verification::Secret { accepts_passwords }) =
            (&clients.settings.identity, clients.verification)
        {
            identity.admit_anonymous(accepts_passwords && server.member().state().auth().is_enabled());
        }
    }

    /// If SIGINT or SIGTERM has arrived and the member may stop, logs that, tells the init system and returns true.
    pub fn announce_stop_signal(&mut self, server: &mut Server) -> bool {
        let Some(signal) = self.signals.received() else { return false };
        damage::set_stopping();
        if !self.signals.is_repeated() && !server.request_stop() {
            return false;
        }
        notices::stopping(signal, &self.config);
        self.init.stopping();
        true
    }

    /// Waits for the queued disk jobs and stops the threads. If a signal caused the exit, raises it again, as etcd
    /// does. Otherwise [`Exit::Rejoin`] and [`Exit::Restart`] restart the program.
    pub fn close(mut self, exit: Exit, server: &mut Server) {
        if let Some(audit) = self.clients.audit.take() {
            audit.stop(server);
        }

        if exit == Exit::Cloned {
            damage::stop_as_clone();
        }
        if exit == Exit::Stray {
            damage::stop_as_stray();
        }
        if exit == Exit::Removed {
            damage::set_stopping();
            notices::removed();
            advice::removed(&self.config);
        }

        if let Some(gateway) = self.clients.gateway.take() {
            let outbox = server.outbox();
            gateway.stop(self.workers.deferred.drain(..).chain(self.workers.results.try_iter()), outbox);
            self.deliver(outbox);
        }

        notices::stopping_peers(&self.config, || self.peers.stop());
        self.workers.stages.stop();
        if let Some(traces) = self.clients.traces {
            traces.stop();
        }
        if exit == Exit::ShutDown {
            notices::stopped(&self.config);
        }

        // Closing the listeners removes their Unix socket files.
        drop(self.clients.rpc);

        if let Exit::Rejoin(reason) = exit {
            rejoin::set_aside(&self.config, reason);
        }
        if matches!(exit, Exit::Rejoin(_) | Exit::Restart) && self.signals.received().is_none() {
            restart::start_over();
        }
        self.signals.raise_again();
    }

    fn client_event(&mut self, event: Event, server: &mut Server) {
        if let Some(traces) = &mut self.clients.traces {
            traces.record_event(&event);
        }
        if let Some(audit) = &mut self.clients.audit {
            audit.on_event(&event, server);
        }

        let http = match &mut self.clients.gateway {
            // The gateway takes no gRPC requests, and passing them through it would copy them.
            Some(gateway) if !matches!(event, Event::Call { .. } | Event::Message { .. }) => {
                let auth = server.member().state().auth().is_enabled();
                let event = gateway.event(event, &self.config.http, auth, server.outbox());
                event.and_then(|event| server.on_client_event(event))
            }
            _ => server.on_client_event(event),
        };
        if let Some(request) = http {
            self.clients.http.push(request);
        }
    }

    fn accept_clients(&mut self) {
        let waker = self.clients.rpc.waker();
        let ready = self.clients.rpc.accept().and_then(|()| self.signals.take_over(waker?));
        ready.unwrap_or_else(|error| fault::die(&error));
        notices::serving(&self.config);
        self.init.serving();
    }
}

impl Driver for Shell {
    fn now(&self) -> Time {
        self.clock.now()
    }

    fn unix_ms(&self) -> u64 {
        self.clock.unix_ms()
    }

    fn peer_events(&mut self) -> Vec<PeerEvent> {
        if self.clients.rpc.take_external_ready() {
            self.peers.poll();
        }
        self.peers.events(&self.metrics)
    }

    fn client_events(&mut self, server: &mut Server) {
        if self.clients.events.is_empty() {
            return;
        }

        let mut events = std::mem::take(&mut self.clients.events);
        let count = events.len();
        self.timer.begin();
        let mut remaining = events.drain(..);
        while let Some(event) = remaining.next() {
            prefetch_index(remaining.as_slice(), PREFETCH_DISTANCE);
            self.client_event(event, server);
        }
        drop(remaining);
        self.timer.served(count);

        // Keep the allocation for the next turn.
        self.clients.events = events;
    }

    fn job_result(&mut self, server: &mut Server) -> Option<JobResult> {
        let done = self.workers.deferred.pop_front().or_else(|| self.workers.results.try_recv().ok())?;
        Some(self.record_result(done, server))
    }

    fn http_requests(&mut self, server: &mut Server) {
        if self.clients.http.iter().any(|(.., request)| request.path == "/metrics") {
            self.copy_metrics(server);
        }

        let Shell { clients, workers, metrics, config, .. } = self;
        for (call, origin, request) in clients.http.drain(..) {
            if let Some(audit) = &mut clients.audit {
                audit.on_http(call, &origin, &request, server);
            }
            let later = clients.web.request(call, &origin, &request, config, metrics, server);
            match (later, &mut clients.traces) {
                (Some((Deferred::Scrape, headers)), _) => workers.scraper.scrape(call, headers, &request),
                (Some((Deferred::Profile(wanted), headers)), _) => {
                    workers.profiler.begin(call, wanted, headers)
                }
                (Some((page, headers)), Some(traces)) => traces.page(call, page, headers, request),
                _ => {}
            }
        }
    }

    fn execute(&mut self, output: Output) {
        let Workers { stages, readers, secrets, .. } = &self.workers;
        match output {
            Output::Log(job) => stages.log(job),
            Output::Commit(batch) => stages.commit(batch),
            Output::Install(job) => {
                self.metrics.snapshot_apply_in_progress.set(1);
                stages.install(job);
            }
            Output::Defragment { requested, bytes_max, read_tx } => {
                if requested {
                    notices::defragmenting(&self.config, &read_tx);
                }
                self.metrics.defrag_inflight.set(1);
                stages.defragment(requested, bytes_max);
            }
            Output::Read(job) => readers.submit(job),
            Output::Secret(job) => secrets.submit(job),
            Output::Purge(retention) => {
                // As in etcd, 0 means no limit.
                let limit = |files: u64| if files == 0 { usize::MAX } else { files as usize };
                stages.purge(
                    limit(self.config.storage.wals_max),
                    limit(self.config.storage.snapshots_max),
                    retention,
                );
            }
            Output::Messages(messages) => self.peers.send(messages),
            Output::Snapshot(job) => self.peers.send_snapshot(job),
            Output::Request(request) => self.peers.request(request),
            Output::Response(id, response) => self.peers.respond(id, response),
            Output::Auto(::auto::Event::LookUp) => self.peers.look_up(),
            Output::Auto(::auto::Event::Introduce(members)) => self.peers.introduce(members),
            Output::Auto(::auto::Event::Redirect { id, urls }) => self.peers.redirect(id, urls),
            Output::Auto(::auto::Event::Record { cluster_id, lineage }) => {
                auto::write_lineage(&self.config, cluster_id, lineage)
            }
            Output::Auto(::auto::Event::Step(step)) => auto::record_step(&step, &self.metrics),
            Output::Auto(::auto::Event::Verdict { token, verdict }) => {
                self.clients.web.operator.answer(token, verdict)
            }
            Output::Upkeep(upkeep::Event::HashesCompared { compared, differing, is_undecided }) => {
                self.metrics.hash_undecided.with([]).set(is_undecided.into());
                self.metrics.hash_comparisons.with([]).add(compared as u64);
                self.metrics.hash_mismatches.with([]).set(differing as i64);
            }
            Output::Upkeep(upkeep::Event::Outvoted(is_outvoted)) => {
                damage::note("differing data", |dir| dir.set(Marker::Differs, is_outvoted));
            }
            Output::Upkeep(upkeep::Event::ChecksChosen(choice)) => {
                damage::note("the Go members' checks", |dir| dir.write_apply_checks(choice));
            }
            Output::Upkeep(upkeep::Event::MeasureDisks) => stages.measure_disks(),
            Output::Upkeep(upkeep::Event::Space(notice)) => notice.log(),
            Output::Upkeep(upkeep::Event::Introduce(members)) => self.peers.introduce(members),
            Output::Upkeep(upkeep::Event::Repair(progress)) => {
                damage::advance(progress, self.clock.unix_ms(), &self.metrics)
            }
            Output::AcceptClients => self.accept_clients(),
            Output::MessageRefused(error) => log::warn!(error:% = error; "failed to process Raft message"),
        }
    }

    fn notify(&mut self, notice: Notice, member: &Member) {
        match notice {
            Notice::Published => {
                if let Some(dropped) = self.dropped_members.take() {
                    dropped.log(member.state().revision(), &self.config);
                }
            }
            Notice::MembersChanged(_) | Notice::SnapshotInstalled { .. } => {
                self.peers.set_members(member.state().members());
                if self.config.cluster.auto().is_none()
                    && member.state().members().is_removed(member.settings().member_id)
                {
                    damage::set_stopping();
                }
            }
            _ => {}
        }

        observe::notice(&self.metrics, &notice, self.timer.applying);
        notices::write(&notice, member, &self.config);
    }

    fn notify_leader(&mut self, notice: LeaderNotice) {
        advice::leader(&notice, &self.metrics);
    }

    fn deliver(&mut self, outbox: &mut Outbox) {
        if FAILPOINTS {
            failpoints::before_delivery(outbox);
        }

        if let Some(traces) = &mut self.clients.traces {
            traces.record_responses(outbox);
        }
        // The tracer must see the gateway's batch before this takes it out of the outbox.
        if let Some(gateway) = &self.clients.gateway {
            gateway.deliver(outbox);
        }

        self.clients.rpc.deliver(outbox);
        self.clients.rpc.flush();
    }

    fn apply_long_entry(
        &mut self,
        entry: LongEntry<'_>,
        raft: RaftOnly<'_>,
    ) -> Result<LongEntryApplied, state::Error> {
        self.apply_on_thread(entry, raft)
    }

    fn drain_connections(&mut self) -> bool {
        self.clients.rpc.drain()
    }

    fn observe(&mut self, phase: Phase, server: &mut Server) {
        match phase {
            Phase::Ticked => server.with_api(|api, _| slow::calls(api, &self.clock, &self.config)),
            Phase::BeforeApply => self.timer.begin(),
            Phase::AfterApply { applied_entries, changed_keys } => {
                self.timer.applied(server.member_mut(), &self.config, &self.metrics);
                if FAILPOINTS {
                    self.failpoints_after_apply(applied_entries, changed_keys, server);
                }
            }
            Phase::Answered { calls } => {
                self.timer.end(calls, server.member_mut());
                self.clients.web.probed(server, &self.metrics);
            }
            Phase::Delivering => {
                self.workers.stages.set_request_count(server.member().request_count());
                self.clients.web.operator.deliver(server.outbox());
                if let Some(audit) = &mut self.clients.audit {
                    audit.before_delivery(server);
                }
            }
        }
    }
}
