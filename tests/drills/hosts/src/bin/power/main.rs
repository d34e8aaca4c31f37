//! Cuts the power of all three members of a cluster at once, under load, on ext4, XFS and btrfs. No acknowledged write
//! may be lost, and no member may begin a repair.
//!
//! The seed fixes the plan of the rounds, but not the timing of the members.

mod writer;

use arguments::{Arguments, Syntax};
use hosts::{FileSystem, Volume, gateway};
use kit::{Cluster, Member, Setup, Signal, Timing};
use seeded::Rng;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{io, process::ExitCode, thread};
use writer::Writer;

const USAGE: &str = "power --server ETCD [--cuts N (50)] [--seed N] [--dir D (target/power)] [--flag F]...";
const FILE_SYSTEMS: [FileSystem; 3] = [FileSystem::Ext4, FileSystem::Xfs, FileSystem::Btrfs];
/// Frequent snapshots and purges put both among the work that a cut interrupts.
const FLAGS: [&str; 3] = ["--snapshot-count=200", "--snapshot-catchup-entries=100", "--max-wals=2"];
const REPAIR_MESSAGES: [&str; 2] = ["this member's data cannot be used", "found damage"];
/// Two writers for each member.
const WRITERS: u64 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Round {
    /// About 60 writes a second, so that the database lags behind the log.
    Light,
    /// Large writes without a pause, until shortly after a member has begun a new log segment.
    Heavy,
    /// The members are still recovering from the last cut.
    Starting,
    /// The members have only just begun to serve.
    Early,
}

const ROUNDS: [Round; 5] = [Round::Early, Round::Light, Round::Heavy, Round::Starting, Round::Light];

struct Drill {
    cluster: Cluster,
    volumes: Vec<Volume>,
    writers: Vec<Writer>,
    rng: Rng,
}

fn main() -> ExitCode {
    let (setup, cuts, seed) = match parse() {
        Ok(parsed) => parsed,
        Err(error) => {
            eprintln!("{error}\n\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    hosts::in_sandbox(|| {
        println!("seed {seed}; the logs are in {}", setup.directory.display());
        let mut rng = Rng::new(seed);
        for (index, file_system) in FILE_SYSTEMS.into_iter().enumerate().take(cuts) {
            let mut drill = Drill::new(&setup, file_system, rng.fork())?;
            for round in ROUNDS.into_iter().cycle().take((cuts - index).div_ceil(FILE_SYSTEMS.len())) {
                let dropped = drill.run(round)?;
                println!(
                    "{file_system:?}, {round:?}: {} writes so far; {dropped} unflushed bytes dropped",
                    drill.writes()
                );
            }
            drill.cluster.start_all()?;
            drill.check()?;
            if drill.writes() == 0 {
                return Err(io::Error::other("no write was acknowledged"));
            }
        }
        println!("{cuts} power cuts lost no acknowledged write and started no repair");
        Ok(())
    })
}

fn parse() -> Result<(Setup, usize, u64), String> {
    let syntax = Syntax { options: &["server", "cuts", "seed", "dir", "flag"], ..Syntax::default() };
    let given = Arguments::parse(std::env::args().skip(1), syntax)?;
    let mut setup =
        Setup::new(&given.file("server")?, 3, &given.value_or("dir", PathBuf::from("target/power"))?);
    setup.timing = Timing::Etcd;
    setup.flags = [&FLAGS.map(String::from), given.texts("flag")].concat();
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    Ok((setup, given.value_or("cuts", 50)?, given.value_or("seed", now)?))
}

impl Drill {
    fn new(setup: &Setup, file_system: FileSystem, mut rng: Rng) -> io::Result<Drill> {
        let directory = setup.directory.join(format!("{file_system:?}").to_lowercase());
        let mut cluster = Cluster::new(&Setup { directory, ..setup.clone() })?;
        let mut volumes = Vec::new();
        for member in &mut cluster.members {
            volumes.push(Volume::new(&member.data, file_system)?);
            member.data.push("data");
        }
        let writers = (1..=WRITERS).map(|id| Writer::new(id, rng.fork())).collect();
        Ok(Drill { cluster, volumes, writers, rng })
    }

    fn writes(&self) -> u64 {
        self.writers.iter().map(|writer| writer.writes).sum()
    }

    /// Starts the members, checks the outcome of the last cut, and cuts again. Returns the number of bytes dropped.
    fn run(&mut self, round: Round) -> io::Result<usize> {
        self.cluster.start_all()?;
        let mut connections = Vec::new();
        if round != Round::Starting {
            self.check()?;
            for member in self.cluster.members.iter().cycle().take(self.writers.len()) {
                connections.push(member.endpoint()?.connect()?);
            }
        }
        if round == Round::Heavy {
            let request = format!(r#"{{"revision":{}}}"#, self.writers[0].revision);
            gateway::call(&mut connections[0], "kv/compaction", &request)?;
        }
        let Drill { cluster, volumes, writers, rng } = self;
        thread::scope(|scope| {
            let mut running = Vec::new();
            for (writer, mut connection) in writers.iter_mut().zip(connections) {
                running.push(scope.spawn(move || writer.run(&mut connection, round == Round::Heavy)));
            }
            let has_load = || running.iter().any(|writer| !writer.is_finished());
            let waited = if round == Round::Heavy {
                wait_for_segment(&rng.pick(&cluster.members).data, has_load)
            } else {
                Ok(())
            };
            thread::sleep(Duration::from_millis(match round {
                Round::Light => rng.between(500, 3000),
                Round::Heavy => rng.below(100),
                Round::Starting | Round::Early => rng.between(20, 500),
            }));
            let dropped = cut(cluster, volumes, rng);
            waited.and(dropped)
        })
    }

    fn check(&mut self) -> io::Result<()> {
        let has_repair = |member: &Member| REPAIR_MESSAGES.iter().any(|message| member.has_logged(message));
        for member in &mut self.cluster.members {
            member.wait_for(|member| {
                let has_settled =
                    has_repair(member) || member.endpoint()?.request("GET /health")?.status == 200;
                has_settled.then_some(()).ok_or(io::Error::other("it is not healthy"))
            })?;
            if has_repair(member) {
                return Err(io::Error::other(format!("a repair has begun; see {}", member.log.display())));
            }
            let mut connection = member.endpoint()?.connect()?;
            let checked = self.writers.iter_mut().try_for_each(|writer| writer.check(&mut connection));
            checked.map_err(|error| io::Error::other(format!("{error}; see {}", member.log.display())))?;
        }
        Ok(())
    }
}

/// Waits until a member begins a new log segment, or an election has ended the load.
fn wait_for_segment(data: &Path, has_load: impl Fn() -> bool) -> io::Result<()> {
    let newest = || {
        hosts::list(&data.join("member/wal"))
            .map(|names| names.into_iter().filter(|name| name.ends_with(".wal")).max())
    };
    let first = newest()?;
    Ok(kit::wait::until(|| {
        (newest()? > first || !has_load()).then_some(()).ok_or(io::Error::other("no new log segment"))
    })?)
}

/// Ends every member, also after an error, because the writers run until then.
fn cut(cluster: &mut Cluster, volumes: &mut [Volume], rng: &mut Rng) -> io::Result<usize> {
    volumes.iter().for_each(Volume::cut_power);
    // The members go on until their next flush, so that most cuts have a write to tear.
    thread::sleep(Duration::from_millis(rng.below(100)));
    let mut outcomes = Vec::new();
    for member in &mut cluster.members {
        outcomes.push(match member.exited() {
            Some(status) => {
                Err(io::Error::other(format!("{} ended with {status}:\n{}", member.name, member.tail())))
            }
            None => member.signal(Signal::SIGKILL).map(|()| 0).map_err(io::Error::from),
        });
    }
    volumes.iter().for_each(Volume::drain);
    cluster.members.iter_mut().for_each(Member::kill);
    outcomes.extend(volumes.iter_mut().map(|volume| volume.restore_power(&mut rng.fork())));
    outcomes.into_iter().sum()
}
