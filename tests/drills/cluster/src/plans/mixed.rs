//! Tests clusters that mix Quorate with a Go release: joining and leading, taking over data directories in both
//! directions, exchanging snapshots, and sharing users.

use super::users;
use crate::Failure;
use crate::api::Api;
use crate::audit::Audit;
use crate::load::{Clock, Load, Recorded};
use crate::release::Release;
use crate::testbed::{Setup, Testbed, WAIT_MAX, cluster_version};
use arguments::Arguments;
use client::method;
use history::Outcome;
use proto::etcdserverpb as pb;
use seeded::Rng;
use std::path::{Path, PathBuf};
use tokio::task::JoinSet;

const SNAPSHOT_COUNT: u32 = 500;
const CATCH_UP_ENTRIES: u32 = 100;
/// The number of writes after which a joining member needs a snapshot.
const WRITES: usize = 2000;
/// Replaces [`WRITES`] when Go etcd 3.4 sends the snapshot, because that release always keeps 5000 log entries.
const WRITES_3_4: usize = 7000;
const WRITERS: usize = 32;
/// The maximum number of attempts for a put.
const PUT_TRIES_MAX: usize = 3;
/// The log message of a member that has received a snapshot.
const RECEIVED: &str = "received and saved database snapshot";
/// The number of operations that must succeed in each phase of switching a member's binary: before the member stops,
/// while it is down, and after it has restarted.
const OPERATIONS: u64 = 300;

/// The binaries and flags of one Go release and of Quorate.
struct Pair {
    go: PathBuf,
    ours: PathBuf,
    release: Release,
    go_flags: Vec<String>,
    our_flags: Vec<String>,
}

pub async fn run(arguments: &Arguments, directory: &Path) -> Result<String, Failure> {
    let pair = Pair::new(arguments.file("go")?, arguments.file("ours")?)?;
    let mut testbed = Testbed::new(directory, &Setup { spare: 4, ..Setup::default() })?;
    let named = |part: &str, text: Failure| format!("{part}: {text}\n(logs in {})", directory.display());

    joins_and_leads(&mut testbed, &pair).await.map_err(|text| named("joins and leads", text))?;
    takes_over(&mut testbed, &pair).await.map_err(|text| named("takes over", text))?;
    snapshots(&mut testbed, &pair).await.map_err(|text| named("snapshots", text))?;
    testbed.remove_files();
    Ok(format!("with {}: joined, led, took over and gave back, snapshots both ways", pair.release))
}

impl Pair {
    fn new(go: PathBuf, ours: PathBuf) -> Result<Pair, Failure> {
        let release = Release::of(&go)?;
        let own = Release::of(&ours)?;
        let go_flags = release.flags(SNAPSHOT_COUNT, CATCH_UP_ENTRIES, release);
        let our_flags = own.flags(SNAPSHOT_COUNT, CATCH_UP_ENTRIES, release);
        Ok(Pair { go, ours, release, go_flags, our_flags })
    }
}

/// Starts a new cluster that runs `server`.
async fn fresh(
    testbed: &mut Testbed,
    server: &Path,
    flags: &[String],
    members: usize,
) -> Result<(), Failure> {
    let servers = vec![(server.to_owned(), flags.to_vec()); members];
    testbed.recreate(&Setup { servers, ..Setup::default() })?;
    testbed.boot().await
}

/// A Quorate member joins two Go members, is needed for a quorum, leads, and is removed.
async fn joins_and_leads(testbed: &mut Testbed, pair: &Pair) -> Result<(), Failure> {
    fresh(testbed, &pair.go, &pair.go_flags, 2).await?;
    put_many(&[1, 2], 0..200).await?;
    let ours = testbed.join(&pair.ours, pair.our_flags.clone()).await?;
    testbed.compare_hashes().await?;
    testbed.make_leader(1).await?;
    check_forwarding(testbed).await?;
    // With one Go member stopped, every commit needs the Quorate member.
    testbed.member(2).stop().await?;
    put_many(&[1, ours], 200..400).await?;
    testbed.member(2).start()?;
    testbed.wait_all_serving().await?;
    testbed.make_leader(ours).await?;
    check_forwarding(testbed).await?;
    put_many(&[1, 2, ours], 400..600).await?;
    // A stopped Go member catches up from the Quorate leader.
    testbed.member(2).stop().await?;
    put_many(&[1, ours], 600..1400).await?;
    testbed.member(2).start()?;
    testbed.wait_all_serving().await?;
    testbed.compare_hashes().await?;
    check_version(testbed, pair).await?;
    testbed.make_leader(1).await?;
    testbed.leave().await?;
    testbed.wait_all_serving().await?;
    println!("{}: ours joined, voted, led, was removed", pair.release);
    Ok(())
}

/// Checks lease calls, a put and a get on every member. A follower needs the leader to serve each of them.
async fn check_forwarding(testbed: &mut Testbed) -> Result<(), Failure> {
    for number in testbed.numbers() {
        let at = |text: Failure| format!("at member {number}: {text}");
        check_forwarding_at(number).await.map_err(at)?;
    }
    Ok(())
}

async fn check_forwarding_at(number: usize) -> Result<(), Failure> {
    let mut api = Api::new(number, WAIT_MAX);
    let key = format!("served/{number}");
    let granted = api.call(&method::LEASE_GRANT, pb::LeaseGrantRequest { ttl: 100, id: 0 }).await?;
    let put = pb::PutRequest {
        key: key.clone().into(),
        value: "v".into(),
        lease: granted.id,
        ..Default::default()
    };
    api.call(&method::PUT, put).await?;
    let renewed = api.keep_alive(granted.id).await?;
    if renewed.ttl != 100 {
        return Err(format!("a renewed lease has a TTL of {}", renewed.ttl));
    }
    let request = pb::LeaseTimeToLiveRequest { id: granted.id, keys: true };
    let left = api.call(&method::LEASE_TIME_TO_LIVE, request).await?;
    if left.granted_ttl != 100 || left.keys != [key.as_bytes()] {
        return Err(format!("LeaseTimeToLive says {left:?}"));
    }
    api.call(&method::LEASE_REVOKE, pb::LeaseRevokeRequest { id: granted.id }).await?;
    let got = api.call(&method::RANGE, pb::RangeRequest { key: key.into(), ..Default::default() }).await?;
    if got.kvs.is_empty() { Ok(()) } else { Err("a key outlives its lease".to_owned()) }
}

/// Under load, switches each member from Go to Quorate on the same data, and then back.
async fn takes_over(testbed: &mut Testbed, pair: &Pair) -> Result<(), Failure> {
    fresh(testbed, &pair.go, &pair.go_flags, 3).await?;
    let clock = Clock::start();
    let mut audit = Audit::start(&testbed.numbers(), clock);
    let mut random = Rng::new(1);
    let mut round = 0;
    for (server, flags, name) in [(&pair.ours, &pair.our_flags, "ours"), (&pair.go, &pair.go_flags, "Go's")] {
        for number in testbed.numbers() {
            let led = testbed.agreed_leader().await?;
            let load = Load::start(&testbed.numbers(), round, clock, &mut random);
            let changed = change(testbed, number, server, flags, &load).await;
            let done = load.stop().await?;
            let step = |text: Failure| format!("member {number} becomes {name} (member {led} led): {text}");
            changed.map_err(step)?;
            if led != number {
                none_failed(&done, number).map_err(step)?;
            }
            audit.check(testbed, done).await.map_err(step)?;
            round += 1;
        }
        check_version(testbed, pair).await?;
    }
    audit.check_lease_expiry(testbed).await?;
    println!(
        "{}: ours took over member by member and gave back, {} operations",
        pair.release,
        audit.succeeded()
    );
    Ok(())
}

async fn change(
    testbed: &mut Testbed,
    number: usize,
    server: &Path,
    flags: &[String],
    load: &Load,
) -> Result<(), Failure> {
    load.wait_for_operations(OPERATIONS).await?;
    testbed.member(number).stop().await?;
    load.wait_for_operations(OPERATIONS).await?;
    let mut member = testbed.member(number);
    member.process.program = server.to_owned();
    member.launch.flags = flags.to_vec();
    member.start()?;
    testbed.wait_all_serving().await?;
    load.wait_for_operations(OPERATIONS).await
}

/// Checks that only calls to the restarted member have an unknown outcome.
fn none_failed(done: &Recorded, away: usize) -> Result<(), Failure> {
    let elsewhere = |client: u64| Load::member_of(client) != away;
    let failed = done.operations.iter().find(|o| o.outcome == Outcome::Unknown && elsewhere(o.client));
    match failed {
        Some(operation) => Err(format!("failed though the leader stayed: {operation}")),
        None => Ok(()),
    }
}

async fn check_version(testbed: &mut Testbed, pair: &Pair) -> Result<(), Failure> {
    for number in testbed.numbers() {
        let version = cluster_version(number).await?;
        if version != format!("{}.0", pair.release) {
            return Err(format!("member {number} says cluster version {version}, with {}", pair.release));
        }
    }
    Ok(())
}

/// Sends a snapshot to a joining member, from Quorate to Go and from Go to Quorate.
async fn snapshots(testbed: &mut Testbed, pair: &Pair) -> Result<(), Failure> {
    let go = (&pair.go, &pair.go_flags, "Go's");
    let ours = (&pair.ours, &pair.our_flags, "ours");
    for (from, to) in [(ours, go), (go, ours)] {
        fresh(testbed, from.0, from.1, 3).await?;
        let writes = if from.1.len() > 1 { WRITES } else { WRITES_3_4 };
        put_many(&[1, 2, 3], 0..writes).await?;
        let joined = testbed.join(to.0, to.1.clone()).await?;
        testbed.compare_hashes().await?;
        if !testbed.member(joined).process.has_logged(RECEIVED) {
            return Err(format!("{} joined without a snapshot from {}", to.2, from.2));
        }
        testbed.make_leader(joined).await?;
        check_forwarding(testbed).await?;
        users::shared(&testbed.numbers()).await.map_err(|text| format!("users, {} leads: {text}", to.2))?;
        testbed.compare_hashes().await?;
    }
    println!("{}: snapshots both ways, shared users", pair.release);
    Ok(())
}

/// Puts one key for each of `numbers`, spreading the requests over `members`.
async fn put_many(members: &[usize], numbers: std::ops::Range<usize>) -> Result<(), Failure> {
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let member = members[writer % members.len()];
        let own: Vec<usize> = numbers.clone().skip(writer).step_by(WRITERS).collect();
        writers.spawn(async move {
            let mut api = Api::new(member, WAIT_MAX);
            for number in own {
                let key = format!("many/{number:06}");
                let value = format!("{number:064}");
                let request = pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() };
                // Retry, because a lagging member that installs a snapshot loses track of its forwarded proposals.
                let mut tries = 1;
                while let Err(failure) = api.call(&method::PUT, request.clone()).await {
                    if tries == PUT_TRIES_MAX {
                        return Err(failure.into());
                    }
                    tries += 1;
                }
            }
            Ok::<(), Failure>(())
        });
    }
    while let Some(done) = writers.join_next().await {
        done.map_err(|e| e.to_string())?.map_err(|text| format!("a put: {text}"))?;
    }
    Ok(())
}
