//! Tests which TLS clients are accepted, for each combination of Go's and Quorate's server and client. Every result
//! must match that of Go's server with Go's client; error messages are not compared. Then tests certificate rotation.
//!
//! Usage: `secure --reference ETCD --reference-ctl ETCDCTL --server ETCD --ctl ETCDCTL --dir DIR [--port N]`. The
//! references are Go's programs.

mod cells;
mod certificates;
mod get;
mod rotation;

use cells::{Cell, Client, DIFFERENCES};
use certificates::Files;
use e2e::server::Server;
use std::{
    collections::BTreeMap,
    path::PathBuf,
    process::{Command, ExitCode, Stdio},
    thread,
    time::{Duration, Instant},
};

/// How long a server may take to start serving.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout flag for etcdctl. When its connection is rejected, etcdctl fails only after the full timeout.
const COMMAND_TIMEOUT: &str = "--command-timeout=5s";

pub struct Options {
    /// The `etcd` binaries: Go's, then Quorate's.
    servers: [PathBuf; 2],
    /// The `etcdctl` binaries: Go's, then Quorate's.
    clients: [PathBuf; 2],
    dir: PathBuf,
    port: u16,
}

fn main() -> ExitCode {
    let options = match options(std::env::args().skip(1)) {
        Ok(options) => options,
        Err(error) => {
            eprintln!("secure: {error}");
            return ExitCode::from(2);
        }
    };
    match run(&options) {
        Ok((verdicts, 0)) => {
            println!("{verdicts} verdicts are Go's; certificates replaced under load, and no request failed");
            ExitCode::SUCCESS
        }
        Ok((verdicts, wrong)) => {
            println!("{wrong} of {verdicts} verdicts are not Go's");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("secure: {error}");
            ExitCode::FAILURE
        }
    }
}

fn options(mut arguments: impl Iterator<Item = String>) -> Result<Options, String> {
    let mut values = BTreeMap::new();
    while let Some(name) = arguments.next() {
        let value = arguments.next().ok_or_else(|| format!("{name} needs a value"))?;
        values.insert(name, value);
    }
    let mut path =
        |name: &str| values.remove(name).map(PathBuf::from).ok_or_else(|| format!("{name} is missing"));
    let servers = [path("--reference")?, path("--server")?];
    let clients = [path("--reference-ctl")?, path("--ctl")?];
    let dir = path("--dir")?;
    let port = values.remove("--port").map_or(Ok(21700), |port| port.parse());
    match values.keys().next() {
        Some(name) => Err(format!("{name} is not an option")),
        None => Ok(Options { servers, clients, dir, port: port.map_err(|_| "--port needs a number")? }),
    }
}

/// Returns the number of cases, and how many of them differ from Go unexpectedly.
fn run(options: &Options) -> Result<(usize, usize), String> {
    let files = Files::make(&options.dir.join("certificates"))?;
    let (mut verdicts, mut wrong) = (0, 0);
    for cell in cells::all(&files) {
        println!("{}", cell.name);
        for (name, [expected, found @ ..]) in try_clients(options, &cell)? {
            for (who, found) in ["our server", "our client", "both ours"].into_iter().zip(found) {
                verdicts += 1;
                let name = format!("{}, {name}, {who}", cell.name);
                let known = DIFFERENCES.iter().any(|(known, _)| name.starts_with(known));
                if (found == expected) == known {
                    wrong += 1;
                    println!(
                        "{name}: accepted: {found}, Go's: {expected}{}",
                        if known { "; a listed difference is gone" } else { "" }
                    );
                }
            }
        }
    }
    rotation::run(options, &files)?;
    Ok((verdicts, wrong))
}

/// Returns whether each client is accepted, for these (server, client) pairs: (Go, Go), (Quorate, Go), (Go, Quorate)
/// and (Quorate, Quorate).
fn try_clients(options: &Options, cell: &Cell) -> Result<Vec<(&'static str, [bool; 4])>, String> {
    let start = |index: usize| {
        let data = options.dir.join(format!("data-{index}"));
        let port = options.port + 10 * index as u16;
        let server = Server::start(&options.servers[index], &cell.flags(port), &data, port);
        server.map(|server| (server, port)).map_err(|error| error.to_string())
    };
    let mut servers = [start(0)?, start(1)?];
    for (index, (server, port)) in servers.iter_mut().enumerate() {
        let started = Instant::now();
        // Poll the plain listener, which works whatever the TLS configuration is.
        while get::plain(*port + 4).is_err() {
            let ended = server.ended().map_err(|error| error.to_string())?;
            if ended.is_some() || started.elapsed() > START_TIMEOUT {
                return Err(format!("{}: server {index} does not serve: {ended:?}", cell.name));
            }
            thread::sleep(Duration::from_millis(20));
        }
    }
    let ports = servers.each_ref().map(|(_, port)| *port);
    let pairs = [(0, 0), (1, 0), (0, 1), (1, 1)];
    let verdicts = thread::scope(|scope| {
        let send_request = |kind: &Client| {
            let one = |(server, client): (usize, usize)| {
                let kind = kind.clone();
                scope.spawn(move || match kind {
                    Client::Ctl(flags) => ctl(&options.clients[client], ports[server], &flags),
                    Client::Get(settings) => get::secure(ports[server] + 1, &settings).is_ok(),
                })
            };
            pairs.map(one)
        };
        let attempts: Vec<_> = cell.clients.iter().map(|(name, kind)| (*name, send_request(kind))).collect();
        let verdict = |thread: thread::ScopedJoinHandle<'_, bool>| thread.join().expect("it does not panic");
        attempts.into_iter().map(|(name, threads)| (name, threads.map(verdict))).collect()
    });
    Ok(verdicts)
}

fn ctl(program: &PathBuf, port: u16, flags: &[String]) -> bool {
    let mut command = Command::new(program);
    command.env("ETCDCTL_API", "3").args(["get", "a", COMMAND_TIMEOUT]).args(flags);
    if !flags.iter().any(|flag| flag.starts_with("--endpoints")) {
        command.arg(format!("--endpoints=https://127.0.0.1:{port}"));
    }
    let status = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status();
    status.is_ok_and(|status| status.success())
}
