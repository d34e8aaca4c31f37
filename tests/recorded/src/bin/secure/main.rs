//! Tests which TLS clients are accepted, for each combination of Go's and Quorate's server and client. Every result
//! must match that of Go's server with Go's client; error messages are not compared. Then tests certificate rotation.
//!
//! Usage: `secure --reference ETCD --reference-ctl ETCDCTL --server ETCD --ctl ETCDCTL --dir DIR [--port N]`. The
//! references are Go's programs.

mod cells;
mod certificates;
mod get;
mod rotation;

use arguments::{Arguments, Syntax};
use cells::{Cell, Client, DIFFERENCES};
use certificates::Files;
use kit::Member;
use std::{
    path::PathBuf,
    process::{Command, ExitCode, Stdio},
    thread,
};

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

fn options(words: impl Iterator<Item = String>) -> Result<Options, String> {
    let options = &["reference", "reference-ctl", "server", "ctl", "dir", "port"];
    let given = Arguments::parse(words, Syntax { options, ..Syntax::default() })?;
    Ok(Options {
        servers: [given.required("reference")?, given.required("server")?],
        clients: [given.required("reference-ctl")?, given.required("ctl")?],
        dir: given.required("dir")?,
        port: given.value_or("port", 21700)?,
    })
}

/// Returns the number of cases, and how many of them differ from Go unexpectedly.
fn run(options: &Options) -> Result<(usize, usize), String> {
    let files = Files::make(&options.dir.join("certificates"))?;
    let mut verdicts = 0;
    let mut wrong = 0;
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
    let ports = [options.port, options.port + 10];
    let start = |index: usize| {
        let data = options.dir.join(format!("data-{index}"));
        let mut server = Member::on_loopback(&options.servers[index], "secure", &data, ports[index]);
        server.timing = kit::Timing::Etcd;
        cell.configure(&mut server, ports[index]);
        server.erase().and_then(|()| server.start()).map(|()| server)
    };
    let mut servers = [start(0)?, start(1)?];
    for (server, port) in servers.iter_mut().zip(ports) {
        // Poll the plain listener, which works whatever the TLS configuration is.
        server.wait_for(|_| get::plain(port + 4)).map_err(|error| format!("{}: {error}", cell.name))?;
    }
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
