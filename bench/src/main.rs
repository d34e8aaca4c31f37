//! A load generator that runs the same load against two servers alternately, on one disk, and reports the ratios.
//!
//! Both servers get the same flags. Successive pairs of runs swap their order, read loads begin after a restart, and
//! the measured process is verified to own its port. `bench --help` lists the loads. Start at [`run::run`].

mod capacity;
mod client;
mod connection;
mod connects;
mod disk;
mod driver;
mod headers;
mod histogram;
mod hosts;
mod kubernetes;
mod large;
mod load;
mod logins;
mod moving;
mod options;
mod process;
mod proxy;
mod records;
mod report;
mod request;
mod response;
mod run;
mod secure;
mod storm;
mod streams;
mod subject;
mod tenants;
mod workloads;

use arguments::Syntax;
use load::Load;
use process::Setup;
use report::Figures;
use secure::TlsSetup;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

const HELP: &str = "\
bench --ours ETCD --go ETCD [options]   compares two servers
bench --one ETCD [options]              runs one alone, e.g. beside a profiler (its process ID is printed)
bench kubernetes ...                    either form, with the load of Kubernetes API servers in place of --loads
bench capacity ...                      either form: finds the highest rates of that load that three members hold
bench records ...                       either form: 10 million keys and 13,000 writes a second, while members restart
bench proxy ...                         either form: the memory and CPU time of the gRPC proxy, with slow watchers
bench tenants ...                       either form: 200 tenants with limits share three members, and some run away
bench move ...                          either form: a prefix moves to a second cluster; Go etcd copies it with make-mirror
bench workloads --ours ETCD --go ETCD   compares their space, memory and CPU time on random workloads
bench hosts --ours ETCD --go ETCD       compares them on capped volumes and at a distance; see bench hosts --help

  --loads A,B,...   NAME-CONNECTIONS-CLIENTS with NAME one of
                      put   8-byte keys, 256-byte values     get   linearizable   sget  serializable
                      range 1000 keys                        txn   one compare, one put
                      lease a keep-alive stream each         watch CLIENTS watchers of one key (operation: event)
                    mixed-RATE   four gets per put, RATE calls per second
                    connect-RATE RATE new connections per second
                    storm-N      put latency during bursts of N new connections
                    logins-N     latency of authenticated puts while N other users log in
                    memory[-KEYS-BYTES] memory and cost of puts and gets with KEYS values of BYTES
                    large-GB     time, memory and slowest call during lists, hash, snapshot, compaction, defragmentation, backup
  --pairs N         runs of each side, alternating with swapped order (5)
  --seconds S       length of one measurement (5)
  --members N       members of the cluster on this machine: 1 or 3; the leader is measured (1)
  --port P          client port, peer port is P+1, and so on for each member; below 32767 (21300)
  --dir D           where data directories go (target/bench)
  --tls             use mutual TLS; changes the default of --loads
  --flag F          one more server flag for both sides; repeatable

bench kubernetes runs one pair of 1200 seconds by default, and measures all members. Its own options:
  --nodes N         nodes of the Kubernetes cluster; all rates are proportional to it (5000)
  --pods N          pods; one is deleted for each that is created (one for each node)
  --rate F          multiplies the rates by F, from 0.05 to 100 (1)
  --scale F         multiplies the sizes of objects and the rates by F, from 0.05 to 1 (1)
  --node-bytes B    size of a node object (55000)
  --pod-bytes B     size of a pod (10000)
  --compact-seconds S  time between compactions, and the history that each keeps (300)
  --fall-seconds S  after S seconds, all rates fall to a third; shows how soon an overload ends (never)

bench capacity always uses three members and mutual TLS. It fills them once for each server, and searches the rate
--pairs times (1) in steps of --seconds (15). It takes --nodes (5000), --pods (30 for each node), --node-bytes (10000),
--pod-bytes (10000), and:
  --rate F          the first rate for --ours or --one (1)
  --go-rate F       the first rate for --go (1)
  --no-search       only confirm, beginning at the first rate
  --no-confirm      only search
  --results FILE    keeps each server's results as JSON; the chart also shows the other servers in this file
  --name NAME       the name of --ours or --one in the chart and in --results (Quorate; for --one, its path)
  --confirm-seconds S  the search then continues from its result with runs of this length (600)
  --chart FILE      where the chart goes, as SVG (capacity.svg in --dir)

bench records fills three members, and runs each row for --seconds (600). It makes --pairs (1) of such runs, and takes:
  --rows A,B        only these of hot (writes to --hot-keys) and spread (writes to all keys)
  --keys N          keys in the database (10000000)
  --hot-keys N      keys that the row hot writes (130000)
  --value-bytes B   size of a value (256)
  --rate N          writes per second (13000)
  --watchers N      watchers on each member; each receives every write (1)
  --compact-seconds S  time between compactions, and the history that each keeps (60)

bench proxy runs --pairs (3) of --seconds (20), without TLS. The member is always that of --ours or --one. It takes:
  --watchers N      watchers, each of which receives every put (1000)
  --slow N          how many of them read only 10 kB a second (a fiftieth)
  --rate N          puts per second (200)

bench tenants runs --pairs (1) of each kind of runaway, and fails if an ordinary tenant has a failed call. With keys, it has
two phases of --seconds (30) and a rolling restart. It fails if an ordinary tenant has over twice its p99, or if a runaway
stops outside 0.8 to 1.25 times its limit. The other kinds flood members of 128 MiB, and need root. They fail if a lease
expires late, a member exceeds its memory, or a flood reaches no bound within six times --seconds. It takes:
  --runaways A,B,... of keys, long-leases, short-leases, logins, watchers, streams, waiters and together (each of them)
  --tenants N       tenants, including the three that run away with keys (200)
  --limit-mib N     the limit of each tenant; the quota is twelve times that (8)

bench move runs --pairs (1) on two clusters of --members (1), and fails if another tenant has a failed call. It takes:
  --keys N          keys under the prefix (100000)
  --megabytes N     the size of their values (1000)
  --rate N          puts per second to the prefix (1000)

bench workloads runs each seed once on a single member, and fails if a cost misses its limit. It takes:
  --first-seed N    the first seed (0)
  --seeds N         how many seeds (10)
";

const COMMANDS: [&str; 7] = ["kubernetes", "capacity", "records", "proxy", "tenants", "move", "workloads"];

const CAPACITY_OPTIONS: [&str; 10] = [
    "nodes",
    "pods",
    "node-bytes",
    "pod-bytes",
    "rate",
    "go-rate",
    "results",
    "name",
    "confirm-seconds",
    "chart",
];

#[derive(Debug)]
enum Task {
    Loads(Vec<Load>),
    Kubernetes(kubernetes::Model),
    Capacity(Box<capacity::Plan>),
    Records(records::Plan),
    Proxy(proxy::Plan),
    Tenants(tenants::Plan),
    Move(moving::Plan),
    Workloads(std::ops::Range<u64>),
}

impl Task {
    fn is_long(&self) -> bool {
        match self {
            Task::Loads(loads) => loads.iter().any(|load| matches!(load.kind, load::Kind::Large { .. })),
            Task::Proxy(_) => false,
            _ => true,
        }
    }
}

#[derive(Debug)]
struct Arguments {
    ours: PathBuf,
    /// The Go etcd binary to compare with, or `None` when only one server is measured.
    go: Option<PathBuf>,
    task: Task,
    pairs: usize,
    length: Duration,
    port: u16,
    members: u16,
    directory: PathBuf,
    flags: Vec<String>,
    secure: Option<TlsSetup>,
}

impl Arguments {
    fn setup(&self, binary: &Path) -> Setup {
        Setup {
            binary: binary.to_owned(),
            directory: self.directory.clone(),
            port: self.port,
            members: self.members,
            flags: self.flags.clone(),
            memory_bytes: None,
            secure: self.secure.clone(),
        }
    }
}

fn main() -> ExitCode {
    if std::env::args().nth(1).as_deref() == Some("hosts") {
        return hosts::main(std::env::args().skip(2));
    }
    let arguments = match parse(std::env::args().skip(1)) {
        Ok(Some(arguments)) => arguments,
        Ok(None) => {
            print!("{HELP}");
            return ExitCode::SUCCESS;
        }
        Err(text) => {
            eprintln!("{text}\n\n{HELP}");
            return ExitCode::from(2);
        }
    };

    if arguments.task.is_long() {
        match disk::measure_syncs(&arguments.directory) {
            Ok(text) => println!("{text}"),
            Err(error) => {
                eprintln!("--dir {}: {error}", arguments.directory.display());
                return ExitCode::FAILURE;
            }
        }
    }

    ExitCode::from(u8::from(!run_task(&arguments)))
}

/// Prints the task's reports and errors. Returns true if it succeeds.
fn run_task(arguments: &Arguments) -> bool {
    let print = |name: &str, pairs: usize, run: Run| {
        let measured = measure(arguments, name, pairs, run);
        measured.map(|text| println!("{text}")).inspect_err(|text| eprintln!("{name}: {text}")).is_ok()
    };
    let length = arguments.length;
    let is_ours = |setup: &Setup| setup.binary == arguments.ours;
    // Like `print`, for a run that also has a verdict. Only Quorate's verdict counts.
    let judge = |name: &str, run: &dyn Fn(&Setup) -> std::io::Result<(report::Figures, bool)>| {
        let mut holds = true;
        let has_run = print(name, arguments.pairs, &mut |setup| {
            let (figures, has_held) = run(setup)?;
            holds &= has_held || !is_ours(setup);
            Ok(figures)
        });
        has_run && holds
    };
    let ours = arguments.setup(&arguments.ours);

    match &arguments.task {
        Task::Loads(loads) => {
            let failed = loads.iter().filter(|load| {
                !print(&load.to_string(), arguments.pairs, &mut |setup| run::run(setup, **load, length))
            });
            failed.count() == 0
        }
        Task::Kubernetes(model) => judge(&model.to_string(), &|setup| {
            let outcome =
                kubernetes::Cluster::fill(setup, model, length, is_ours(setup))?.run(model, length)?;
            Ok((outcome.figures, outcome.is_correct))
        }),
        Task::Capacity(plan) => {
            let mut results = Default::default();
            print(&format!("capacity for {:?}", plan.confirmation.unwrap_or(length)), 1, &mut |setup| {
                plan.measure(setup, &plan.servers[usize::from(!is_ours(setup))], &mut results)
            })
        }
        Task::Records(plan) => judge(&plan.to_string(), &|setup| records::run(setup, plan)),
        Task::Proxy(plan) => judge(&plan.to_string(), &|setup| {
            plan.run(&ours, &setup.binary).map(|outcome| (outcome.figures, outcome.is_correct))
        }),
        Task::Tenants(plan) => judge(&plan.to_string(), &|setup| plan.run(setup)),
        Task::Move(plan) => judge(&plan.to_string(), &|setup| plan.run(setup, is_ours(setup))),
        Task::Workloads(seeds) => {
            let go = arguments.setup(arguments.go.as_ref().expect("parse has demanded it"));
            workloads::run(&ours, &go, seeds.clone())
                .inspect_err(|error| eprintln!("{error}"))
                .unwrap_or(false)
        }
    }
}

/// One run of a load against one server.
type Run<'a> = &'a mut dyn FnMut(&Setup) -> io::Result<Figures>;

fn measure(arguments: &Arguments, name: &str, pairs: usize, run: Run) -> Result<String, String> {
    let mut run =
        |binary: &PathBuf| run(&arguments.setup(binary)).map_err(|e| format!("{}: {e}", binary.display()));
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    for pair in 0..pairs {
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

/// Returns `None` for `--help`.
fn parse(words: impl Iterator<Item = String>) -> Result<Option<Arguments>, String> {
    let mut words = words.peekable();
    let command = words.next_if(|word| COMMANDS.contains(&word.as_str()));
    let (own, pairs, seconds, members) = match command.as_deref() {
        Some("kubernetes") => {
            ([&kubernetes::Model::OPTIONS[..], &["members", "pairs"]].concat(), 1, 1200.0, 1)
        }
        Some("records") => (records::Plan::OPTIONS.to_vec(), 1, 600.0, 3),
        Some("proxy") => (proxy::OPTIONS.to_vec(), 3, 20.0, 1),
        Some("tenants") => (tenants::OPTIONS.to_vec(), 1, 30.0, 3),
        Some("move") => (moving::OPTIONS.to_vec(), 1, 1.0, 1),
        Some("workloads") => (workloads::OPTIONS.to_vec(), 1, 1.0, 1),
        Some(_) => ([&CAPACITY_OPTIONS[..], &["pairs"]].concat(), 1, 15.0, 3),
        None => (vec!["loads", "members", "pairs"], 5, 5.0, 1),
    };
    let is_capacity = command.as_deref() == Some("capacity");
    let options = &[&own[..], &["ours", "go", "one", "seconds", "port", "dir", "flag"]].concat();
    let switches: &[&str] =
        if is_capacity { &["tls", "help", "no-search", "no-confirm"] } else { &["tls", "help"] };
    let syntax = Syntax { switches, options, ..Syntax::default() };
    let given = arguments::Arguments::parse(words, syntax)?;
    if given.has("help") {
        return Ok(None);
    }

    let pairs = given.value_or("pairs", pairs)?;
    let length = duration(&given, "seconds", seconds)?;
    let members = given.value_or("members", members)?;
    let port = given.value_or("port", 21_300)?;
    let directory = given.value_or("dir", PathBuf::from("target/bench"))?;
    let flags = given.values("flag")?;
    let tls = given.has("tls") || is_capacity;
    if ![1, 3].contains(&members) {
        return Err(format!("--members {members}: want 1 or 3"));
    }
    if pairs == 0 {
        return Err("--pairs 0: want at least one pair".into());
    }
    if port >= 32_767 - 2 * members {
        return Err(format!("--port {port}: want a port below {}", 32_767 - 2 * members));
    }
    let (ours, go) = match (given.value("ours")?, given.value("go")?, given.value("one")?) {
        (Some(ours), Some(go), None) => (ours, Some(go)),
        (None, None, Some(one)) => (one, None),
        _ => return Err("want --ours and --go, or --one".into()),
    };

    let default = if tls { load::DEFAULT_SECURE } else { load::DEFAULT };
    let task = match command.as_deref() {
        Some("records") => Task::Records(records::Plan::parse(&given, length)?),
        Some("proxy") => Task::Proxy(proxy::Plan::parse(&given, length)?),
        Some("tenants") => Task::Tenants(tenants::Plan::parse(&given, length)?),
        Some("move") => Task::Move(moving::Plan::parse(&given)?),
        Some("workloads") => Task::Workloads(workloads::parse(&given)?),
        Some(_) if is_capacity => Task::Capacity(Box::new(plan(&given, pairs, length, &directory)?)),
        Some(_) => Task::Kubernetes(model(&given, kubernetes::Model::default())?),
        None => Task::Loads(
            given.text("loads").unwrap_or(default).split(',').map(str::parse).collect::<Result<_, _>>()?,
        ),
    };
    let secure = tls.then(|| TlsSetup::make(&directory)).transpose().map_err(|e| e.to_string())?;
    if let Task::Capacity(plan) = &task {
        check_output("chart", &plan.chart)?;
        plan.results_file.iter().try_for_each(|file| check_output("results", file))?;
    }
    Ok(Some(Arguments { ours, go, task, pairs, length, port, members, directory, flags, secure }))
}

fn duration(given: &arguments::Arguments, name: &str, default_seconds: f64) -> Result<Duration, String> {
    let seconds = given.value_or(name, default_seconds)?;
    let duration = Duration::try_from_secs_f64(seconds).ok().filter(|duration| !duration.is_zero());
    duration.ok_or_else(|| format!("--{name} {seconds}: want a number above 0"))
}

/// The file is first written after the members are filled, which can take minutes.
fn check_output(option: &str, file: &Path) -> Result<(), String> {
    let has_directory = std::path::absolute(file).is_ok_and(|path| path.parent().is_some_and(Path::is_dir));
    if has_directory && !file.is_dir() {
        return Ok(());
    }
    Err(format!("--{option} {}: want a file in a directory that exists", file.display()))
}

fn plan(
    given: &arguments::Arguments,
    searches: usize,
    step: Duration,
    directory: &Path,
) -> Result<capacity::Plan, String> {
    if given.has("no-search") && given.has("no-confirm") {
        return Err("want at most one of --no-search and --no-confirm".into());
    }
    let server = |name: &str, option: &str| -> Result<capacity::Server, String> {
        if let Some(value) = given.text(option) {
            kubernetes::Model::default()
                .set("rate", value)
                .map_err(|e| format!("--{option} {value}: {e}"))?;
        }
        Ok(capacity::Server { name: name.to_owned(), first_rate: given.value(option)? })
    };
    let name = given.text("name").or(given.text("one")).unwrap_or("Quorate");
    let confirmation = duration(given, "confirm-seconds", 600.0)?;
    Ok(capacity::Plan {
        model: model(given, kubernetes::Model::largest())?,
        servers: [server(name, "rate")?, server("Go etcd", "go-rate")?],
        searches: if given.has("no-search") { 0 } else { searches },
        step,
        confirmation: (!given.has("no-confirm")).then_some(confirmation),
        chart: given.value_or("chart", directory.join("capacity.svg"))?,
        results_file: given.value("results")?,
    })
}

fn model(given: &arguments::Arguments, mut model: kubernetes::Model) -> Result<kubernetes::Model, String> {
    for name in kubernetes::Model::OPTIONS {
        if let Some(value) = given.text(name) {
            model.set(name, value).map_err(|e| format!("--{name} {value}: {e}"))?;
        }
    }
    Ok(model)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_value_is_refused_with_its_option() {
        for bad in
            ["--seconds 0", "--seconds -1", "--seconds NaN", "--pairs 0", "--members 2", "--port 32765"]
        {
            let error = parse(format!("--one etcd {bad}").split(' ').map(str::to_owned)).unwrap_err();
            assert!(error.starts_with(&format!("{bad}: want ")), "{error}");
        }
    }

    #[test]
    fn help_may_stand_anywhere() {
        for line in ["--help", "capacity --help", "kubernetes --one etcd --help"] {
            assert!(matches!(parse(line.split(' ').map(str::to_owned)), Ok(None)), "{line}");
        }
    }

    #[test]
    fn the_chart_needs_a_directory() {
        let charts = ["chart.svg", "src/chart.svg", "missing/chart.svg", "src"];
        assert_eq!(
            charts.map(|chart| check_output("chart", Path::new(chart)).is_ok()),
            [true, true, false, false]
        );
    }
}
