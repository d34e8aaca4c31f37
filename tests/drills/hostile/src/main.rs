//! Tests that a local cluster keeps serving well-behaved clients while a hostile client attacks it.
//!
//! The cluster withstands an attack if every member is alive and within its memory limit, the leader and term are
//! unchanged, and the probe clients were served in time. Attacks are bounded in bytes, count and time, and go to
//! loopback addresses only. Some scale with the members' file descriptor limit. All attacks hit one cluster, so
//! that later ones meet the data and the memory of earlier ones. `--only` selects one attack, or a load of [`growth`].
//!
//! Usage: `hostile --server PATH --dir DIR [--port N] [--only NAME] [--descriptors N]`.

mod attacks;
mod growth;
mod http2;
mod identity;
mod probe;
mod record;
mod target;

use arguments::{Arguments, Syntax};
use attacks::Attack;
use probe::Probe;
use std::{process::ExitCode, time::Duration};
use target::{Setup, Target};

/// Resident memory that no member may exceed, in bytes.
const RESIDENT_BYTES_MAX: u64 = 1536 << 20;
/// The default budget of a large host. Giving it also keeps the watchers' share from growing with the host's memory, so that
/// [`RESIDENT_BYTES_MAX`] holds on every host. The loads of [`growth`] run with the default shares.
const BUDGET: &str = "--quorate-client-memory-bytes=536870912";
/// The longest that a write on an established connection may take during an attack.
const WRITE_MAX: Duration = Duration::from_secs(1);
/// The longest that a new client may take in total for two requests, including connecting: a put on the client port,
/// and `/version` on the peer port.
const CONNECT_MAX: Duration = Duration::from_secs(3);

struct Options {
    setup: Setup,
    only: Option<String>,
}

fn options() -> Result<Options, String> {
    let syntax = Syntax { options: &["server", "dir", "port", "descriptors", "only"], ..Syntax::default() };
    let given = Arguments::parse(std::env::args().skip(1), syntax)?;
    let setup = Setup {
        server: given.required("server")?,
        dir: given.required("dir")?,
        port: given.value_or("port", 21_700)?,
        descriptors: given.value_or("descriptors", 1200)?,
    };
    Ok(Options { setup, only: given.value("only")? })
}

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    if let Some((probe::SUBCOMMAND, args)) = args.split_first().map(|(first, rest)| (first.as_str(), rest)) {
        let ended = probe::run(args).map_err(|error| eprintln!("probe: {error}"));
        return if ended.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    match options().and_then(run) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("hostile: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(options: Options) -> Result<(), String> {
    let Some(name) = options.only else {
        let mut target = Target::new(options.setup, &[BUDGET])?;
        return attacks::ALL.iter().try_for_each(|attack| withstand(&mut target, attack));
    };
    if let Some(attack) = attacks::ALL.iter().find(|attack| attack.name == name) {
        return withstand(&mut Target::new(options.setup, &[BUDGET])?, attack);
    }
    let load = growth::ALL.iter().find(|load| load.name == name);
    load.ok_or(format!("there is no attack or load {name}"))?.check(&Target::new(options.setup, &[])?)
}

fn withstand(target: &mut Target, attack: &Attack) -> Result<(), String> {
    let (leader, term) = target.leadership()?;
    let prepared = attack.prepare(target, leader);
    let probe = Probe::start(target, leader)?;
    let done = prepared.and_then(|()| (attack.run)(target, leader));
    let report = probe.stop();

    let mut problems: Vec<String> = done.err().into_iter().collect();
    problems.extend(target.problems(RESIDENT_BYTES_MAX));
    for (what, latency, max) in
        [("write", &report.write, WRITE_MAX), ("connect", &report.connect, CONNECT_MAX)]
    {
        match latency {
            Err(error) => problems.push(format!("the probe's {what} failed: {error}")),
            Ok(latency) if latency.slowest > max => {
                problems.push(format!("the probe's {what} took {:?}", latency.slowest))
            }
            Ok(_) => {}
        }
    }
    match target.leadership() {
        Ok(now) if now == (leader, term) => {}
        Ok(now) => problems.push(format!("the leader changed: {:?} to {now:?}", (leader, term))),
        Err(error) => problems.push(error),
    }

    let ms = |latency: Option<Duration>| latency.map_or(f64::NAN, |d| d.as_secs_f64() * 1e3);
    let write = report.write.ok();
    let connect = report.connect.ok();
    println!(
        "{:<18} write {:>4.1} ms, slowest {:>6.1} ms, connect {:>6.1} ms, memory {:>4} MiB",
        attack.name,
        ms(write.map(|w| w.median)),
        ms(write.map(|w| w.slowest)),
        ms(connect.map(|e| e.slowest)),
        target.resident_peak() >> 20
    );
    if problems.is_empty() { Ok(()) } else { Err(format!("{}: {}", attack.name, problems.join("; "))) }
}
