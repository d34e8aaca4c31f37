//! Makes all parts of a member, in etcd's order: addresses first, then what lies on disk, then threads.
//!
//! It never serves anybody: clients' connections wait until the loop accepts them.

use super::{PURGE_INTERVAL_MS, Running};
use crate::{
    config::Config,
    failpoints,
    host::{
        checks::Checks,
        clock::Clock,
        defragment,
        gateway::{self, Gateway},
        init::Init,
        memory, notices,
        peers::{self, Peers},
        profiler::Profiler,
        readers::Readers,
        scraper::Scraper,
        secrets::Secrets,
        signals::Signals,
        slow::Laps,
        stages::{Backend, Signal, Stages},
    },
    metrics::Metrics,
    startup::{
        self, Remote, discovery,
        security::{self, Clients},
        settings,
    },
    traces::Follower,
    web::{self, Web},
};
use ::rpc::{Limits, ListenOptions, Server};
use api::Api;
use call::{Budget, Outbox};
use disk::Disk;
use member::{
    Member, Outputs, Settings,
    consensus::Consensus,
    log_writer::LogWriter,
    raft::{Node, NodeLog},
    request_id::RequestIds,
    restart::Opened,
};
use peer::Dialer;
use state::State;
use std::{
    collections::VecDeque,
    sync::{Arc, mpsc},
};

pub(super) fn make(mut config: Config, connections_max: usize, signals: Signals) -> Result<Running, String> {
    let text = |error: std::io::Error| error.to_string();
    let clock = Clock::start();
    discovery::prepare(&mut config)?;
    let members = security::of_members(&config)?;
    let peer_sockets = peers::listen(&config, members.acceptor.as_ref())?;
    let budget = Budget::new(memory::for_clients(config.flags.uint("quorate-client-memory-bytes")));
    let limits = settings::limits(&config, connections_max, &budget);
    let gateway_limits = gateway::limits(&limits);
    let (mut server, clients) = listen(&config, limits)?;
    let disk = failpoints::disk();
    let (opened, remotes) = open(&config, &members.dialer, &disk)?;

    let (done_in, done) = mpsc::channel();
    let waker = server.waker().map_err(text)?;
    let signal = Signal::new(done_in, waker.clone());
    let readers = Readers::start(&signal).map_err(text)?;
    let (tokens, means) = startup::tokens(&config)?;
    let secrets = Secrets::start(&means, &signal).map_err(text)?;
    let gateway = config.http.gateway.then(|| Gateway::start(&mut server, gateway_limits, &signal));
    let gateway = gateway.transpose().map_err(text)?;
    let traces = Follower::start(&config, &budget, &signal).map_err(text)?;
    let log_writer = LogWriter::new(disk.clone(), opened.wal, config.member.snap_dir());
    let backend = Backend {
        committer: opened.committer,
        disk: disk.clone(),
        layout: settings::layout(&config),
        options: settings::bolt_options(&config),
    };
    let stages = Stages::start(disk, log_writer, backend, &signal).map_err(text)?;

    let (id, alone) = (opened.member_id, opened.log.conf_state.voters == [opened.member_id]);
    let settings = settings::of_member(&config, id, opened.cluster_id, budget.limit());
    let mut member = member(&config, &clock, settings, opened.log, opened.state)?;
    if alone {
        member.stand_once_applied();
    }
    let peers = Peers::start(&config, &member, &remotes, peer_sockets, members.dialer, waker, clock.now_ms())
        .map_err(text)?;
    notices::started(&config, id, alone);
    web::listen_for_scrapes(&mut server, &config.listen, clients.scrapes.as_ref())?;
    let origin_ms = clock.unix_ms().saturating_sub(clock.now_ms());
    let extensive = config.observe.extensive_metrics;
    let metrics = Arc::new(Metrics::new(id, config.flags.gates(), extensive));
    Ok(Running {
        peers,
        checks: Checks::new(&config, id, clock.now_ms()),
        api: Api::new(settings::of_api(&config, tokens, origin_ms), budget, clock.unix_ms() ^ id),
        member,
        readers,
        secrets,
        stages,
        done,
        done_left: false,
        done_kept: VecDeque::new(),
        out: Outputs::default(),
        outbox: Outbox::new(server.fronts()),
        server,
        gateway,
        next_tick_ms: clock.now_ms(),
        next_purge_ms: clock.now_ms() + PURGE_INTERVAL_MS,
        no_leader_since_ms: None,
        http: Vec::new(),
        web: Web::new(),
        traces,
        scraper: Scraper::start(metrics.clone(), signal.clone()).map_err(text)?,
        profiler: Profiler::new(signal),
        laps: Laps::new(extensive.then(|| metrics.rounds.with(["state"]))),
        metrics,
        init: Init::of_environment(),
        signals,
        removed_at_ms: None,
        stop: None,
        api_now_ms: 0,
        clock,
        config,
    })
}

/// Binds the addresses for clients, and says how they are met.
fn listen(config: &Config, limits: Limits) -> Result<(Server, Clients), String> {
    let mut server = Server::new(api::table(), limits).map_err(|error| error.to_string())?;
    notices::listening(config);
    let clients = security::of_clients(config)?;
    for listener in startup::client_listeners(&config.listen)? {
        let options = ListenOptions {
            protocols: listener.protocols,
            security: listener.security(clients.acceptor.as_ref()),
            reuse_port: config.listen.reuse_port,
            ..ListenOptions::default()
        };
        startup::bind(&mut server, &listener, options)?;
    }
    Ok((server, clients))
}

/// What lies on disk, or a beginning; with the members of a cluster that is joined.
fn open(config: &Config, dialer: &Dialer, disk: &Arc<dyn Disk>) -> Result<(Opened, Vec<Remote>), String> {
    startup::log_summary(config)?;
    config.log_limits();
    startup::prepare_directories(&config.member)?;
    startup::wait_for_database(&config.member.backend_path());
    let (mut opened, remotes) = settings::open(config, dialer, disk).map_err(|error| {
        log::error!(error:err = error; "bootstrap failed");
        error.to_string()
    })?;
    defragment::at_start(config, &mut opened)?;
    config.log_quota();
    notices::opened(config, &opened);
    config.log_replacements();
    if opened.restarted && config.flags.gates().is_on("InitialCorruptCheck") {
        startup::compare_with_others(&mut opened, dialer, config.timing.request_timeout())?;
    }
    Ok((opened, remotes))
}

fn member(
    config: &Config,
    clock: &Clock,
    settings: Settings,
    log: NodeLog,
    state: State,
) -> Result<Member, String> {
    let snapshot_index = log.index;
    let member_id = settings.member_id;
    let node = Node::new(&settings::of_node(config, member_id, clock.unix_ms()), log)
        .map_err(|error| error.to_string())?;
    let consensus = Consensus::new(node, RequestIds::new(member_id, clock.unix_ms()));
    let auto = settings::auto_compaction(config, clock.now_ms())?;
    Ok(Member::new(settings, consensus, state, auto, snapshot_index, clock.unix_ms()))
}
