//! Drives a host without data until it can found a cluster or has been admitted to one.
//!
//! The client port is closed meanwhile, so clients are refused and try another endpoint. A stop signal ends the process
//! at once, which is safe because a newcomer's state is always durable.

use crate::{
    os::{clock::Clock, init::Init},
    peers,
    start_error::StartError,
    tokens::tokens,
    waiting_pages::WaitingPages,
};
use auto::{Action, Beginning, Newcomer, WaitKind};
use config::{Auto, Config};
use peer::{Dialer, Event, Listener, Mode, Socket, Transport};
use start::{Next, Question, Start};
use startup::discovery::source::{Found, Lookups};
use std::{
    sync::{Arc, mpsc},
    time::Duration,
};
use units::{MemberId, Time};

/// An unchanged reason for waiting is logged again after this long.
const REMINDER_MS: u64 = 60_000;
/// A host that has waited this long reports readiness to systemd, so that it does not hold up the boot. A spare does so at
/// once, and so does a host that waits for `quorate cluster bootstrap`. An ordinary founding is over sooner,
/// so the unit still becomes active only when it accepts writes.
const STARTUP_MS: u64 = 20_000;

enum Input {
    Peer(Vec<Event>),
    Source(Found),
}

/// Under `auto`, advances the start until it can open the data. For a host without data, that blocks until it has a cluster.
pub fn wait_for_cluster(
    start: &mut Start,
    config: &Config,
    listeners: &mut Vec<Listener>,
    dialer: &Dialer,
) -> Result<(), StartError> {
    let Some(auto) = config.cluster.auto() else { return Ok(()) };
    startup::wait_for_database(&config.member.layout().backend());

    loop {
        match start.advance()? {
            Next::Ask(Question::Assembly) => {
                check_settings(config)?;
                let pages = WaitingPages::open(config)?;
                start.answers().assembly = Some(run(config, auto, listeners, dialer, pages)?);
            }
            Next::Ask(question) => startup::answer(question, start.answers(), config, dialer)?,
            Next::Open(_) => return Ok(()),
        }
    }
}

/// Finds the mistakes that would stop the member's start. A spare must not fail only when it is needed.
fn check_settings(config: &Config) -> Result<(), StartError> {
    startup::prepare_data_directory(&config.member)?;
    config.compaction.auto()?;
    tokens(config).map_err(StartError::Tokens)?;
    for listener in startup::client_listeners(&config.listen)? {
        Socket::bind(&listener.address, config.listen.reuse_port)
            .map_err(|error| listener.bind_error(error))?;
    }
    Ok(())
}

fn open(config: &Config, auto: &Auto) -> Result<Newcomer, startup::Error> {
    let mut seed = [0; 8];
    aws_lc_rs::rand::fill(&mut seed).map_err(|_| startup::Error::NoRandomNumbers)?;
    let mut newcomer = Newcomer::open(
        super::data_dir(config),
        super::host_settings(config, auto),
        u64::from_le_bytes(seed),
    )?;
    if !auto.may_found {
        newcomer.forbid_founding();
    }
    log::info!(
        name = config.member.name, "advertise-peer-urls":serde = config.advertise.peer_urls, "cluster-size" = auto.size;
        "this host has no data; looking for its cluster"
    );
    Ok(newcomer)
}

fn run(
    config: &Config,
    auto: &Auto,
    listeners: &mut Vec<Listener>,
    dialer: &Dialer,
    mut pages: WaitingPages,
) -> Result<Beginning, startup::Error> {
    let mut newcomer = open(config, auto)?;

    let (sender, inputs) = mpsc::channel();
    let waker = pages.waker()?;
    // A failure means that the newcomer has ended.
    let send = move |input| {
        _ = sender.send(input);
        _ = waker.wake();
    };
    let from_source = send.clone();
    let lookups =
        Lookups::start(auto, &config.security, false, move |found| from_source(Input::Source(found)))?;
    let transport_config = peers::transport_config(config, MemberId::NONE, 0, dialer.clone());
    let transport = Transport::start(
        peer::Config { mode: Mode::Newcomer, ..transport_config },
        std::mem::take(listeners),
        Box::new(move |events| send(Input::Peer(events))),
        Arc::new(|_, _| Err("an empty host accepts no snapshot".to_owned())),
    )?;

    let clock = Clock::start();
    let mut init = Init::from_environment();
    let mut reason = "looking up the other hosts".to_owned();
    let mut public_reason = reason.clone();
    let mut report_at = Time(REMINDER_MS);
    init.status(&reason);

    loop {
        let now = clock.now();
        for action in newcomer.turn(now)? {
            match action {
                Action::LookUp => lookups.request(),
                Action::Request(request) => transport.request(request),
                Action::Waiting { reason: text, public_reason: public_text } => {
                    reason = text;
                    public_reason = public_text;
                    report_at = now;
                }
                Action::Begin(beginning) => {
                    init.status("");
                    *listeners = transport.into_listeners()?;
                    return Ok(beginning);
                }
            }
        }

        if now >= report_at {
            report_at = now + REMINDER_MS;
            log_wait(newcomer.wait_kind(), &reason);
            init.status(&reason);
        }
        if now >= Time(STARTUP_MS) || newcomer.is_settled() {
            init.waiting();
        }
        init.turn(now);

        // A notification that is still due has found the socket full. Waking for it at once would spin.
        let watchdog_ms = init.wake_at().filter(|due_at| *due_at > now).unwrap_or(Time::MAX) - now;
        pages.serve(
            config.timing.heartbeat.min(Duration::from_millis(watchdog_ms)),
            Some(newcomer.wait_kind()),
            &public_reason,
        )?;
        for input in inputs.try_iter() {
            on_input(input, &mut newcomer, &transport);
        }
    }
}

fn on_input(input: Input, newcomer: &mut Newcomer, transport: &Transport) {
    match input {
        Input::Source(Found::Size(size)) => newcomer.set_size(size),
        Input::Source(Found::Addresses(addresses)) => newcomer.on_addresses(addresses),
        Input::Peer(events) => {
            for event in events {
                on_event(event, newcomer, transport);
            }
        }
    }
}

fn on_event(event: Event, newcomer: &mut Newcomer, transport: &Transport) {
    match event {
        Event::Http { id, request } => transport.respond(id, newcomer.on_request(&request)),
        Event::Response { token, result } => newcomer.on_response(token, result),
        // The other events concern peers, and a newcomer has none.
        _ => {}
    }
}

/// A spare waits on purpose, so only the other waits are warnings.
fn log_wait(kind: WaitKind, reason: &str) {
    if kind == WaitKind::Spare {
        log::info!(reason; "this host is a spare, and joins when the cluster needs another member");
    } else {
        log::warn!(
            reason, see = "docs/auto.md#if-the-bootstrap-does-not-start";
            "waiting to found or join a cluster"
        );
    }
}
