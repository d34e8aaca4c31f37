//! A load generator that runs the same load against two servers alternately, on one disk, and reports the ratios.
//!
//! Both servers get the same flags. Successive pairs of runs swap their order, read loads begin after a restart, and
//! the measured process is verified to own its port. `bench --help` lists the loads. Start at [`run::run`].

mod cluster;
mod connection;
mod connects;
mod driver;
mod headers;
mod held;
mod histogram;
mod kubernetes;
mod load;
mod logins;
mod pauses;
mod process;
mod report;
mod request;
mod response;
mod run;
mod secure;
mod storm;
mod streams;

use arguments::Syntax;
use load::Load;
use process::Setup;
use report::Figures;
use secure::TlsSetup;
use std::io;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

const HELP: &str = "\
bench --ours ETCD --go ETCD [options]   compares two servers
bench --one ETCD [options]              runs one alone, e.g. beside a profiler (its process ID is printed)
bench kubernetes ...                    either form, with the load of Kubernetes API servers in place of --loads

  --loads A,B,...   NAME-CONNECTIONS-CLIENTS with NAME one of
                      put   8-byte keys, 256-byte values     get   linearizable   sget  serializable
                      range 1000 keys                        txn   one compare, one put
                      lease a keep-alive stream each         watch CLIENTS watchers of one key (operation: event)
                    mixed-RATE   four gets per put, RATE calls per second
                    connect-RATE RATE new connections per second
                    storm-N      put latency during bursts of N new connections
                    logins-N     latency of authenticated puts while N other users log in
                    pauses-KEYS  worst put and get latency, alone and during lists, compaction, defragmentation, backup
                    memory[-KEYS-BYTES] memory, restart time and cost of puts and gets with KEYS values of BYTES
                    held         memory for large and unread responses; cost of puts with many watchers
  --pairs N         runs of each side, alternating with swapped order (5)
  --seconds S       length of one measurement (5)
  --members N       members of the cluster on this machine: 1 or 3; the leader is measured (1)
  --port P          client port, peer port is P+1, and so on for each member; below 32767 (21300)
  --dir D           where data directories go (target/bench)
  --tls             use mutual TLS; changes the default of --loads
  --flag F          one more server flag for both sides; repeatable

bench kubernetes runs one pair of 1200 seconds by default, and measures all members. Its own options:
  --nodes N         nodes of the Kubernetes cluster; all rates are proportional to it (5000)
  --scale F         multiplies the sizes of objects and the rates by F, from 0.05 to 1 (1)
  --node-bytes B    size of a node object (55000)
  --compact-seconds S  time between compactions, and the history that each keeps (300)
";

#[derive(Debug)]
struct Arguments {
    ours: PathBuf,
    /// The Go etcd binary to compare with, or `None` when only one server is measured.
    go: Option<PathBuf>,
    loads: Vec<Load>,
    /// Set for `bench kubernetes`, which has no `loads`.
    kubernetes: Option<kubernetes::Model>,
    pairs: usize,
    length: Duration,
    port: u16,
    members: u16,
    directory: PathBuf,
    flags: Vec<String>,
    secure: Option<TlsSetup>,
}

fn main() -> ExitCode {
    let arguments = match parse(std::env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(text) => {
            eprintln!("{text}\n\n{HELP}");
            return ExitCode::from(2);
        }
    };
    let mut failed = false;
    let mut print = |name: String, run: Run| match measure(&arguments, &name, run) {
        Ok(text) => println!("{text}"),
        Err(text) => {
            eprintln!("{name}: {text}");
            failed = true;
        }
    };
    for load in &arguments.loads {
        print(load.to_string(), &mut |setup| run::run(setup, *load, arguments.length));
    }
    let mut correct = true;
    if let Some(model) = &arguments.kubernetes {
        print(model.to_string(), &mut |setup| {
            let is_ours = setup.binary == arguments.ours;
            let outcome = kubernetes::run(setup, model, arguments.length, is_ours)?;
            correct &= outcome.is_correct || !is_ours;
            Ok(outcome.figures)
        });
    }
    ExitCode::from(u8::from(failed || !correct))
}

/// One run of a load against one server.
type Run<'a> = &'a mut dyn FnMut(&Setup) -> io::Result<Figures>;

fn measure(arguments: &Arguments, name: &str, run: Run) -> Result<String, String> {
    let mut run = |binary: &PathBuf| {
        let setup = Setup {
            binary: binary.clone(),
            directory: arguments.directory.clone(),
            port: arguments.port,
            members: arguments.members,
            flags: arguments.flags.clone(),
            secure: arguments.secure.clone(),
        };
        run(&setup).map_err(|e| format!("{}: {e}", binary.display()))
    };
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for pair in 0..arguments.pairs {
        match &arguments.go {
            None => ours.push(run(&arguments.ours)?),
            Some(go) if pair % 2 == 0 => {
                ours.push(run(&arguments.ours)?);
                theirs.push(run(go)?);
            }
            Some(go) => {
                theirs.push(run(go)?);
                ours.push(run(&arguments.ours)?);
            }
        }
    }
    Ok(if arguments.go.is_none() {
        report::alone(name, &ours)
    } else {
        report::compare(name, &ours, &theirs)
    })
}

fn parse(words: impl Iterator<Item = String>) -> Result<Arguments, String> {
    let mut words = words.peekable();
    let mut kubernetes = words.next_if_eq("kubernetes").map(|_| kubernetes::Model::default());
    let (own, pairs, seconds): (&[&str], _, _) =
        if kubernetes.is_some() { (&kubernetes::Model::OPTIONS, 1, 1200.0) } else { (&["loads"], 5, 5.0) };
    let options =
        &[own, &["ours", "go", "one", "pairs", "seconds", "members", "port", "dir", "flag"]].concat();
    let given =
        arguments::Arguments::parse(words, Syntax { switches: &["tls"], options, ..Syntax::default() })?;
    for name in kubernetes::Model::OPTIONS {
        if let (Some(model), Some(value)) = (&mut kubernetes, given.text(name)) {
            model.set(name, value).map_err(|e| format!("--{name} {value}: {e}"))?;
        }
    }
    let (pairs, seconds) = (given.value_or("pairs", pairs)?, given.value_or("seconds", seconds)?);
    let (members, port) = (given.value_or("members", 1)?, given.value_or("port", 21_300)?);
    let directory = given.value_or("dir", PathBuf::from("target/bench"))?;
    let (flags, tls) = (given.values("flag")?, given.has("tls"));
    if ![1, 3].contains(&members) {
        return Err("1 member or 3".into());
    }
    if pairs == 0 || port >= 32_767 - 2 * members {
        return Err("at least one pair, and a port below 32767".into());
    }
    let (ours, go) = match (given.value("ours")?, given.value("go")?, given.value("one")?) {
        (Some(ours), Some(go), None) => (ours, Some(go)),
        (None, None, Some(one)) => (one, None),
        _ => return Err("want --ours and --go, or --one".into()),
    };
    let default = if tls { load::DEFAULT_SECURE } else { load::DEFAULT };
    let loads = match kubernetes {
        Some(_) => Vec::new(),
        None => {
            given.text("loads").unwrap_or(default).split(',').map(str::parse).collect::<Result<_, _>>()?
        }
    };
    let length = Duration::try_from_secs_f64(seconds).map_err(|e| e.to_string())?;
    let secure = tls.then(|| TlsSetup::make(&directory)).transpose().map_err(|e| e.to_string())?;
    Ok(Arguments { ours, go, loads, kubernetes, pairs, length, port, members, directory, flags, secure })
}
