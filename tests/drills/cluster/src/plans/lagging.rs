//! Measures memory and latency while a member is down for many writes and then catches up from a snapshot. The plan
//! fails only if the member does not catch up or its hash differs.

use crate::Failure;
use crate::api::Api;
use crate::testbed::{Setup, Testbed, WAIT_MAX, status};
use arguments::Arguments;
use client::method;
use proto::etcdserverpb as pb;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

const MEMBERS: usize = 3;
const WRITERS: usize = 64;
/// The number of distinct keys.
const KEYS: u64 = 100_000;
const VALUE_SIZE: usize = 256;
/// The minimum duration of the load after the member has restarted.
const AFTER: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval at which the members' memory and progress are sampled.
const SAMPLE: Duration = Duration::from_millis(50);

#[derive(Debug, Default)]
struct Writers {
    /// The number of the next write, shared by all writers.
    next: AtomicU64,
    /// The total number of writes to make.
    last: AtomicU64,
    stopped: AtomicBool,
}

pub async fn run(arguments: &Arguments, directory: &Path) -> Result<String, Failure> {
    let server = arguments.file("server")?;
    let writes = arguments.value_or::<u64>("writes", 1_000_000)?;
    let setup = Setup { servers: vec![(server, Vec::new()); MEMBERS], ..Setup::default() };
    let mut testbed = Testbed::new(directory, &setup)?;
    testbed.boot().await?;
    let leader = testbed.agreed_leader().await?;
    let away = testbed.numbers().into_iter().find(|number| *number != leader).expect("three members");
    let serving: Vec<usize> = testbed.numbers().into_iter().filter(|number| *number != away).collect();
    testbed.member(away).stop().await?;
    let began = Instant::now();
    let while_away = load(&mut testbed, &serving, &Arc::new(Writers::up_to(writes)), None).await?;
    println!("{writes} writes in {:.1} s, member {away} away: {while_away}", began.elapsed().as_secs_f64());
    let target = testbed.wait_serving(leader).await?;
    testbed.member(away).start()?;
    let while_catching_up =
        load(&mut testbed, &serving, &Arc::new(Writers::up_to(u64::MAX)), Some((away, target))).await?;
    println!("member {away} catches up: {while_catching_up}");
    testbed.compare_hashes().await?;
    testbed.remove_files();
    Ok(format!("caught up with {writes} writes, equal hashes"))
}

impl Writers {
    fn up_to(last: u64) -> Writers {
        Writers { last: last.into(), ..Writers::default() }
    }
}

/// Writes to the `serving` members, and returns a summary of latency and memory. Stops after `writers.last` writes. If
/// `until` names a member and a revision, stops once the member has reached the revision and [`AFTER`] has passed.
async fn load(
    testbed: &mut Testbed,
    serving: &[usize],
    writers: &Arc<Writers>,
    until: Option<(usize, i64)>,
) -> Result<String, Failure> {
    let mut tasks = JoinSet::new();
    for writer in 0..WRITERS {
        tasks.spawn(write(serving[writer % serving.len()], writers.clone()));
    }
    let began = Instant::now();
    let mut most = vec![0; MEMBERS];
    let mut caught_up = None;
    while !tasks.is_empty() && caught_up.is_none_or(|at: Duration| began.elapsed() < at.max(AFTER)) {
        tokio::time::sleep(SAMPLE).await;
        for (member, most) in testbed.members().zip(&mut most) {
            *most = member.process.pid().and_then(kit::usage::resident).unwrap_or(0).max(*most);
        }
        if writers.next.load(Ordering::Relaxed) >= writers.last.load(Ordering::Relaxed) {
            break;
        }
        if let Some((away, revision)) = until
            && caught_up.is_none()
        {
            if status(away).await.is_ok_and(|status| status.header.unwrap_or_default().revision >= revision) {
                caught_up = Some(began.elapsed());
            } else if began.elapsed() > WAIT_MAX * 10 {
                return Err(format!(
                    "member {away} does not catch up:\n{}",
                    testbed.member(away).process.tail()
                ));
            }
        }
    }
    writers.stopped.store(true, Ordering::Relaxed);
    let mut latencies = Vec::new();
    let mut failed = 0;
    while let Some(done) = tasks.join_next().await {
        let (of_one, failures): (Vec<Duration>, u64) = done.map_err(|e| e.to_string())?;
        latencies.extend(of_one);
        failed += failures;
    }
    latencies.sort_unstable();
    let at = |permille: usize| {
        let index = latencies.len().saturating_sub(1) * permille / 1000;
        latencies.get(index).map_or(0.0, |latency| latency.as_secs_f64() * 1000.0)
    };
    let memory: Vec<String> = most.iter().map(|bytes| format!("{} MiB", bytes >> 20)).collect();
    let after = caught_up.map_or(String::new(), |at| format!("after {:.1} s, ", at.as_secs_f64()));
    Ok(format!(
        "{after}{} puts, {failed} failed, {:.1} ms median, {:.1} p99, {:.1} p999, {:.1} max; resident at most {}",
        latencies.len(),
        at(500),
        at(990),
        at(999),
        at(1000),
        memory.join(", ")
    ))
}

async fn write(member: usize, writers: Arc<Writers>) -> (Vec<Duration>, u64) {
    let mut api = Api::new(member, CALL_TIMEOUT);
    let mut latencies = Vec::new();
    let mut failed = 0;
    let value = vec![b'v'; VALUE_SIZE];
    while !writers.stopped.load(Ordering::Relaxed) {
        let number = writers.next.fetch_add(1, Ordering::Relaxed);
        if number >= writers.last.load(Ordering::Relaxed) {
            break;
        }
        let key = format!("lagging/{:08}", number % KEYS);
        let request = pb::PutRequest { key: key.into(), value: value.clone().into(), ..Default::default() };
        let called = Instant::now();
        match api.call(&method::PUT, request).await {
            Ok(_) => latencies.push(called.elapsed()),
            Err(_) => failed += 1,
        }
    }
    (latencies, failed)
}
