//! `bench hosts`: compares two servers on capped volumes and at a distance, in one table.
//!
//! The scenarios of a stage mostly wait, so they run side by side, for all hosts and both servers. Each has its own
//! members, volume and links.

mod calls;
mod catch_up;
mod cold_list;
mod distance;
mod jobs;
mod site;
mod storage;
mod table;

use crate::options::select;
use arguments::{Arguments, Syntax};
use site::{DISTANT, Host, MEDIUM, NARROW, SMALL, Server, Site, Stage};
use std::path::PathBuf;
use std::{io, process::ExitCode, thread};
use table::{Figure, Table};

const HELP: &str = "\
bench hosts --ours ETCD --go ETCD [options]   needs root; exits with 1 if a row misses its limit

  --hosts A,B,...   only these of small, medium, distant, narrow
  --rows A,B,...    only these of first-start, cold-start, cold-list, steady, scrub, swap, wear, calls, jobs, leases,
                    space, log, snapshot
  --dir D           where the members' logs go (target/bench/hosts)
";

struct Scenario {
    name: &'static str,
    hosts: &'static [Host],
    run: fn(&Site) -> io::Result<Vec<Figure>>,
}

const VOLUMES: &[Host] = &[SMALL, MEDIUM];
const ALL: &[Host] = &[SMALL, MEDIUM, DISTANT, NARROW];
const WITH_AGED_DATA: [&str; 6] = ["cold-start", "cold-list", "steady", "scrub", "jobs", "swap"];
/// This scenario runs for one server at a time, because one's jobs would take the CPU from the other's puts.
const ONE_AT_A_TIME: &str = "jobs";

/// Each stage, and how often it runs. The table has the median of the runs.
const STAGES: &[(usize, &[Scenario])] = &[
    (5, &[Scenario { name: "first-start", hosts: VOLUMES, run: storage::first_start }]),
    (3, &[Scenario { name: "cold-start", hosts: VOLUMES, run: storage::cold_start }]),
    (1, &[Scenario { name: "cold-list", hosts: VOLUMES, run: cold_list::run }]),
    (
        1,
        &[
            Scenario { name: "steady", hosts: VOLUMES, run: jobs::steady },
            Scenario { name: "scrub", hosts: VOLUMES, run: jobs::during_scrub },
            Scenario { name: "swap", hosts: VOLUMES, run: jobs::after_swap },
            Scenario { name: "wear", hosts: &[SMALL], run: storage::wear },
            Scenario { name: "calls", hosts: &[DISTANT], run: distance::forwarded_calls },
        ],
    ),
    (1, &[Scenario { name: "jobs", hosts: VOLUMES, run: jobs::during_jobs }]),
    (
        1,
        &[
            Scenario { name: "leases", hosts: &[DISTANT], run: distance::lost_leases },
            Scenario { name: "space", hosts: &[MEDIUM], run: storage::log_space },
        ],
    ),
    (3, &[Scenario { name: "log", hosts: ALL, run: catch_up::by_log }]),
    (3, &[Scenario { name: "snapshot", hosts: ALL, run: catch_up::by_snapshot }]),
];

struct Plan {
    /// Ours and Go's.
    programs: [PathBuf; 2],
    directory: PathBuf,
    /// The selected scenarios of each run of a stage.
    stages: Vec<Vec<(&'static Scenario, Host)>>,
}

pub fn main(words: impl Iterator<Item = String>) -> ExitCode {
    match parse(words) {
        Ok(Some(plan)) => hosts::in_sandbox(|| run(&plan)),
        Ok(None) => {
            print!("{HELP}");
            ExitCode::SUCCESS
        }
        Err(text) => {
            eprintln!("{text}\n\n{HELP}");
            ExitCode::from(2)
        }
    }
}

/// Returns `None` for `--help`.
fn parse(words: impl Iterator<Item = String>) -> Result<Option<Plan>, String> {
    let syntax =
        Syntax { switches: &["help"], options: &["ours", "go", "hosts", "rows", "dir"], ..Syntax::default() };
    let given = Arguments::parse(words, syntax)?;
    if given.has("help") {
        return Ok(None);
    }
    let hosts = select(&given, "hosts", ALL.iter().map(|host| host.name).collect())?;
    let rows = select(
        &given,
        "rows",
        STAGES.iter().flat_map(|stage| stage.1).map(|scenario| scenario.name).collect(),
    )?;
    let mut stages = Vec::new();
    for (runs, scenarios) in STAGES {
        let all =
            scenarios.iter().flat_map(|scenario| scenario.hosts.iter().map(move |host| (scenario, *host)));
        let selected =
            all.filter(|(scenario, host)| rows.contains(&scenario.name) && hosts.contains(&host.name));
        stages.extend(vec![selected.collect::<Vec<_>>(); *runs]);
    }
    stages.retain(|stage| !stage.is_empty());
    if stages.is_empty() {
        return Err("these hosts have none of these rows".into());
    }
    let directory = given.value_or("dir", PathBuf::from("target/bench/hosts"))?;
    Ok(Some(Plan { programs: [given.file("ours")?, given.file("go")?], directory, stages }))
}

fn run(plan: &Plan) -> io::Result<()> {
    let begun = std::time::Instant::now();
    let mut servers = [
        Server::new(&plan.programs[0], true, &plan.directory)?,
        Server::new(&plan.programs[1], false, &plan.directory)?,
    ];
    if plan.stages.iter().flatten().any(|(scenario, _)| WITH_AGED_DATA.contains(&scenario.name)) {
        side_by_side(servers.iter_mut(), Server::age).into_iter().collect::<io::Result<()>>()?;
    }
    let mut table = Table::default();
    let mut failures = Vec::new();
    for scenarios in &plan.stages {
        let mut names: Vec<_> = scenarios.iter().map(|(scenario, _)| scenario.name).collect();
        names.dedup();
        eprintln!("{:3} s: {}", begun.elapsed().as_secs(), names.join(", "));
        for group in servers.chunks(if names.contains(&ONE_AT_A_TIME) { 1 } else { servers.len() }) {
            let stage = Stage::new(scenarios.len() * group.len(), &servers[1]);
            let runs = scenarios
                .iter()
                .flat_map(|(scenario, host)| group.iter().map(move |server| (*scenario, *host, server)));
            let outcomes = side_by_side(runs.clone(), |(scenario, host, server)| {
                (scenario.run)(&Site::new(scenario.name, host, server, &stage))
            });
            for ((scenario, host, server), outcome) in runs.zip(outcomes) {
                match outcome {
                    Ok(figures) => table.add(host.name, server.is_ours, figures),
                    Err(error) => failures.push(format!(
                        "{}, {}, {}: {error}",
                        host.name,
                        scenario.name,
                        server.program.display()
                    )),
                }
            }
        }
    }
    table.sort_by_host(|name| ALL.iter().position(|host| host.name == name));
    println!("{table}");
    ALL.iter().for_each(|host| println!("- {host}"));
    failures.extend(table.misses());
    if failures.is_empty() {
        return Ok(());
    }
    Err(io::Error::other(format!("these rows miss their limit, or have no result:\n{}", failures.join("\n"))))
}

fn side_by_side<I: Send, O: Send>(items: impl Iterator<Item = I>, work: impl Fn(I) -> O + Sync) -> Vec<O> {
    thread::scope(|scope| {
        let threads: Vec<_> = items.map(|item| scope.spawn(|| work(item))).collect();
        threads.into_iter().map(|thread| thread.join().expect("no panic")).collect()
    })
}
