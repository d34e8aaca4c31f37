//! Builds a server and its shell in etcd's order: binds the addresses, opens the data directory, starts the threads.
//!
//! Client connections wait in the listen queue until the member has joined its cluster.

use super::shell::{self, Shell, Workers};
use crate::{
    audit::Audit,
    auto, damage, failpoints, lost_files,
    main_loop::defragment,
    os::{clock::Clock, init::Init, signals::Signals},
    peers::{self, Peers},
    reports::certificates::Certificates,
    reports::{notices, slow::TurnTimer},
    start_error::StartError,
    tokens::tokens,
    traces::Tracer,
    web,
    workers::{
        gateway::{self, Gateway},
        profiler::Profiler,
        readers::Readers,
        scraper::Scraper,
        secrets::Secrets,
        stages::{Backend, ResultSender, Stages},
    },
};
use ::rpc::{Limits, ListenOptions};
use config::Config;
use data_dir::DataDir;
use member::log_writer::LogWriter;
use peer::Dialer;
use server::Server;
use start::{Start, Started};
use startup::{
    DroppedMembers, credentials, discovery,
    memory::Sizes,
    security::{self, Clients},
    settings,
};
use std::{
    collections::VecDeque,
    sync::{Arc, mpsc},
};
use telemetry::metrics::Metrics;

pub(super) fn start(mut config: Config, connections_max: usize) -> Result<(Server, Shell), StartError> {
    let clock = Clock::start();
    let _watchdog = Init::from_environment().keep_alive()?;

    config::log_own_settings(&config);
    let keyring = credentials::apply_secret(&mut config)?;
    lost_files::wait(&config);
    let root_password = credentials::root_password(&config)?;
    discovery::prepare(&mut config)?;

    let members = security::for_peers(&config)?;
    let mut peer_sockets = peers::listen(&config, members.acceptor.as_ref())?;
    let dir = DataDir { disk: settings::disk(&config, failpoints::disk()), layout: config.member.layout() };
    let mut start = startup::begin(&config, dir.clone(), clock.unix_ms());
    auto::newcomer::wait_for_cluster(&mut start, &config, &mut peer_sockets, &members.dialer)?;

    let budget = Sizes::of(&config).budget();
    let audit = config.audit.as_ref().map(|settings| Audit::start(settings, &budget)).transpose()?;
    let limits = settings::limits(&config, connections_max, &budget);
    let gateway_limits = gateway::limits(&limits);
    let (mut rpc, clients) = listen(&config, limits)?;
    let certificates = Certificates::new(&config, &members, &clients, keyring);

    let Started { opened, findings, remotes } = open(&mut config, start, &members.dialer, &dir)?;
    let dropped_members = DroppedMembers::find(&opened);

    let (sender, results) = mpsc::channel();
    let to_main = ResultSender::new(sender, rpc.waker()?);
    let readers = Readers::start(&to_main)?;
    let (tokens, secret_settings) = tokens(&config).map_err(StartError::Tokens)?;
    let secrets = Secrets::start(&secret_settings, &to_main)?;
    let gateway = config.http.gateway.then(|| Gateway::start(&mut rpc, gateway_limits, &to_main));
    let gateway = gateway.transpose()?;
    let traces = Tracer::start(&config, &budget, &to_main)?;

    let DataDir { disk, layout } = dir;
    let log_writer = LogWriter::new(disk.clone(), opened.wal, layout.snap_dir.clone());
    let options = settings::bolt_options(&config);
    let backend = Backend { committer: opened.committer, disk: disk.clone(), layout, options };
    let stages = Stages::start(disk, log_writer, backend, &to_main)?;

    let id = opened.member_id;
    let alone = opened.log.conf_state.voter_ids().eq([opened.member_id]);
    let api = settings::api_config(&config, tokens, clock.unix_ms().saturating_sub(clock.now().0));
    let autopilot = auto::autopilot_settings(&config, opened.cluster_id);
    let mut settings =
        settings::server_config(&config, id, opened.cluster_id, api, autopilot, budget, rpc.workers())?;
    settings.root_password = root_password;
    settings.upkeep.findings = findings;
    let server = Server::new(settings, opened.log, opened.state, clock.now())?;

    let peers = Peers::start(&config, server.member(), &remotes, peer_sockets, members.dialer, &rpc)?;
    notices::started(&config, id, alone);

    web::listen_for_metrics(&mut rpc, &config.listen, clients.scrapes.as_ref())?;
    let extensive = config.observe.extensive_metrics;
    let metrics = Arc::new(Metrics::new(id, &config.features.gates, extensive));
    damage::recall_repair(&metrics);
    let scraper = Scraper::start(metrics.clone(), certificates, clock, to_main.clone())?;
    let profiler = Profiler::new(to_main);

    let shell = Shell {
        clients: shell::Clients::new(rpc, gateway, traces, audit),
        peers,
        workers: Workers { stages, readers, secrets, scraper, profiler, results, deferred: VecDeque::new() },
        timer: TurnTimer::new(extensive.then(|| metrics.rounds.with(["state"]))),
        metrics,
        init: Init::from_environment(),
        signals: Signals::default(),
        dropped_members,
        clock,
        config,
    };
    Ok((server, shell))
}

/// Binds the client listeners. Also returns their TLS acceptors.
fn listen(config: &Config, limits: Limits) -> Result<(rpc::Server, Clients), startup::Error> {
    let mut server = rpc::Server::new(api::table(), limits)?;
    notices::listening(config);

    let clients = security::for_clients(config)?;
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

/// Opens the data directory, or bootstraps a new member.
fn open(
    config: &mut Config,
    start: Start,
    dialer: &Dialer,
    dir: &DataDir,
) -> Result<Started, startup::Error> {
    config::log_summary(config, startup::is_initialized(&config.member))?;
    if cfg!(unoptimized) {
        log::warn!(
            "this build is not optimized and is many times slower; for real use, build with --release"
        );
    }
    config.log_limits();

    let mut started = startup::open(start, config, dialer)?;
    let Started { opened, findings, .. } = &mut started;
    config.cluster.force_new = opened.forced.is_some();
    damage::watch(dir.clone(), &config.cluster.state);
    defragment::at_start(config, opened)?;

    config.log_quota();
    notices::opened(config, opened);
    config.log_replacements();

    if opened.restarted && findings.repair.is_none() && config.features.initial_corrupt_check {
        startup::check_initial_hashes(opened, dialer, config.timing.request_timeout())?;
    }
    Ok(started)
}
