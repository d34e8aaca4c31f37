//! Kills a server at random instants under load. After each restart it checks that every acknowledged write is present,
//! that none was applied twice, and that the database file is intact.
//!
//! [`load`] makes the calls, and a [`Ledger`] tracks the expected state.

mod load;

use arguments::Syntax;
use kit::Member;
use kit::ledger::Ledger;
use recorded::session::{ready, start};
use recorded::transport::Failure;
use seeded::Rng;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;
use tokio::task::JoinSet;
use tonic::transport::Channel;

const HELP: &str = "\
crash --server ETCD [--etcdutl ETCDUTL] [--other ETCD] [--rounds N] [--seed S] [--port P] [--dir D]

Runs N rounds (100): writers, SIGKILL after 5 to 400 ms, restart, verification.
--etcdutl checks the database file after each kill (of Go etcd: `snapshot status`).
--other   at the end this server, Go's, must read the same from the data.
--seed    repeats the kill delays of another run; scheduling still varies.
";

const WRITERS: u32 = 24;
/// The range of delays from the start of the writers to the kill.
const KILL_MS: std::ops::Range<u64> = 5..400;
/// One round in this many includes defragmentations: writer 0 requests one after each of its compactions.
const ROUNDS_PER_DEFRAGMENTATION: u32 = 5;
/// Server flags for fast elections, which speed up restarts, and for frequent raft snapshots.
const FLAGS: [&str; 4] =
    ["--heartbeat-interval=10", "--election-timeout=100", "--snapshot-count=300", "--log-level=warn"];

struct Arguments {
    server: PathBuf,
    etcdutl: Option<PathBuf>,
    other: Option<PathBuf>,
    rounds: u32,
    seed: u64,
    port: u16,
    directory: PathBuf,
}

fn main() -> ExitCode {
    let arguments = match parse(std::env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(text) => {
            eprintln!("{text}\n\n{HELP}");
            return ExitCode::from(2);
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    println!("crash: seed {}", arguments.seed);
    match runtime.block_on(run(&arguments)) {
        Ok(text) => {
            println!("crash: {text}");
            ExitCode::SUCCESS
        }
        Err(text) => {
            println!(
                "crash: FAILED: {text} (seed {}, data in {})",
                arguments.seed,
                arguments.directory.display()
            );
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: &Arguments) -> Result<String, Failure> {
    let data = arguments.directory.join("data");
    let flags = FLAGS.map(str::to_owned);
    let mut server = start(&arguments.server, &flags, &data, arguments.port)?;
    let mut channel = ready(&mut server).await?;
    let mut ledger = Ledger::default();
    let mut rng = Rng::new(arguments.seed);
    for round in 0..arguments.rounds {
        let length = Duration::from_millis(KILL_MS.start + rng.below(KILL_MS.end - KILL_MS.start));
        load_and_kill(&mut server, channel, round, length, &mut ledger).await?;
        if let Some(etcdutl) = &arguments.etcdutl {
            check_file(etcdutl, &data)?;
        }
        server.start()?;
        channel = ready(&mut server).await.map_err(|text| format!("round {round}: {text}"))?;
        ledger.verify(&load::read(&channel).await?).map_err(|text| format!("round {round}: {text}"))?;
    }
    let hash = load::hash(&channel).await?;
    let mut text =
        format!("{} kills, {} acknowledged writes, all kept", arguments.rounds, ledger.acknowledged());
    if let Some(other) = &arguments.other {
        server.kill();
        server.program = other.clone();
        server.start()?;
        channel = ready(&mut server).await?;
        ledger.verify(&load::read(&channel).await?).map_err(|text| format!("the other server: {text}"))?;
        let theirs = load::hash(&channel).await?;
        if theirs != hash {
            return Err(format!("the other server's hash and revision are {theirs:?}, not {hash:?}"));
        }
        text += ", the other server reads the same";
    }
    Ok(text)
}

async fn load_and_kill(
    server: &mut Member,
    channel: Channel,
    round: u32,
    length: Duration,
    ledger: &mut Ledger,
) -> Result<(), Failure> {
    let mut writers = JoinSet::new();
    let defragments = round.is_multiple_of(ROUNDS_PER_DEFRAGMENTATION);
    for writer in 0..WRITERS {
        writers.spawn(load::write(channel.clone(), round, writer, defragments));
    }
    tokio::time::sleep(length).await;
    server.kill();
    while let Some(operations) = writers.join_next().await {
        for operation in operations.map_err(|e| e.to_string())? {
            ledger.record(&operation);
        }
    }
    Ok(())
}

/// Checks a copy of the database with Go's `etcdutl snapshot status`, which verifies every page.
fn check_file(etcdutl: &Path, data: &Path) -> Result<(), Failure> {
    let copy = data.with_extension("db");
    std::fs::copy(data.join("member/snap/db"), &copy).map_err(|e| e.to_string())?;
    let done =
        Command::new(etcdutl).args(["snapshot", "status"]).arg(&copy).output().map_err(|e| e.to_string())?;
    if done.status.success() {
        Ok(())
    } else {
        Err(format!("the database file is corrupt: {}", String::from_utf8_lossy(&done.stderr)))
    }
}

fn parse(words: impl Iterator<Item = String>) -> Result<Arguments, String> {
    let options = &["server", "etcdutl", "other", "rounds", "seed", "port", "dir"];
    let given = arguments::Arguments::parse(words, Syntax { options, ..Syntax::default() })?;
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970");
    Ok(Arguments {
        server: given.required("server")?,
        etcdutl: given.value("etcdutl")?,
        other: given.value("other")?,
        rounds: given.value_or("rounds", 100)?,
        seed: given.value_or("seed", u64::from(now.subsec_nanos()) << 20 | now.as_secs())?,
        port: given.value_or("port", 21_480)?,
        directory: given.value_or("dir", "target/crash".into())?,
    })
}
