//! Runs rounds of load with one [`Fault`] each. After a fault has healed, the [`Audit`] verifies the history.

mod ageing;

use crate::Failure;
use crate::api::Api;
use crate::audit::Audit;
use crate::load::{CALL_TIMEOUT, Clock, Load};
use crate::release::Release;
use crate::testbed::{POLL, Setup, Testbed, WAIT_MAX, status};
use ageing::{Ageing, ELDER};
use arguments::Arguments;
use client::method;
use kit::{Network, Signal};
use proto::etcdserverpb as pb;
use seeded::Rng;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::Instant;

const MEMBERS: usize = 3;
/// The store is emptied after this many rounds, because an audit keeps its whole history in memory.
const ROUNDS_PER_AUDIT: u64 = 25;
/// The store is compacted up to the last verified revision once in this many rounds.
const ROUNDS_PER_COMPACTION: u64 = 4;
/// How long the load runs before a fault, in milliseconds.
const BEFORE_MS: u64 = 700;
/// The range of a fault's duration, in milliseconds.
const DURING_MS: std::ops::Range<u64> = 1200..2600;
/// One fault in this many lasts [`LONG_MS`] longer.
const LONG_ONE_IN: usize = 5;
/// The extra duration of a long fault, in milliseconds. Members close a peer connection after 5 s of silence, and a
/// long fault outlasts that timeout.
const LONG_MS: u64 = 6000;
/// How long a member stays down so that it needs a snapshot to catch up.
const AWAY: Duration = Duration::from_millis(2000);
/// The longest time from a member's restart until [`Fault::KillCatchingUp`] kills it again, in milliseconds.
const CATCHING_UP_MS: usize = 400;
/// The number of operations that must succeed after a fault has healed.
const OPERATIONS_AFTER: u64 = 600;
/// How long to wait for a member with a full disk to exit. A member that needs no new space in that time keeps running,
/// which is not a failure.
const FULL_DISK_WAIT: Duration = Duration::from_secs(4);
/// The size of each member's tmpfs in MiB, for log segments of 64 MiB and the database.
pub const DISK_SIZE: u32 = 900;
/// Short timeouts, so that a new leader is elected within the duration of a fault.
const FLAGS: [&str; 2] = ["--heartbeat-interval=50", "--election-timeout=500"];
const SNAPSHOT_COUNT: u32 = 1000;
const CATCH_UP_ENTRIES: u32 = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    KillLeader,
    KillFollower,
    /// Kills the leader and one follower.
    KillMajority,
    KillAll,
    /// Restarts a follower that needs a snapshot, and kills it again within [`CATCHING_UP_MS`].
    KillCatchingUp,
    /// Sends SIGTERM, so the leader transfers leadership.
    StopLeader,
    PauseLeader,
    PauseFollower,
    PauseAll,
    IsolateLeader,
    IsolateFollower,
    /// Drops the leader's outgoing packets only.
    MuteLeader,
    /// Drops the leader's incoming packets only.
    DeafLeader,
    DeafFollower,
    /// Partitions the leader from one follower.
    CutPair,
    UnplugLeader,
    SlowLeader,
    SlowAll,
    /// Slows the link of a follower that receives a snapshot.
    SlowCatchingUp,
    LossyLeader,
    LossyAll,
    FillDiskOfLeader,
    FillDiskOfFollower,
    MoveLeader,
    /// Removes the member, wipes it and adds it again as a learner.
    ReplaceLeader,
    ReplaceFollower,
    DefragmentAll,
    /// Kills the member, takes away its data and runs `quorate member replace`.
    LoseHostOfLeader,
    LoseHostOfFollower,
    /// Like `LoseHostOfFollower`, but the old member then starts again.
    LostHostReturns,
}

const FAULTS: [Fault; 30] = [
    Fault::KillLeader,
    Fault::KillFollower,
    Fault::KillMajority,
    Fault::KillAll,
    Fault::KillCatchingUp,
    Fault::StopLeader,
    Fault::PauseLeader,
    Fault::PauseFollower,
    Fault::PauseAll,
    Fault::IsolateLeader,
    Fault::IsolateFollower,
    Fault::MuteLeader,
    Fault::DeafLeader,
    Fault::DeafFollower,
    Fault::CutPair,
    Fault::UnplugLeader,
    Fault::SlowLeader,
    Fault::SlowAll,
    Fault::SlowCatchingUp,
    Fault::LossyLeader,
    Fault::LossyAll,
    Fault::FillDiskOfLeader,
    Fault::FillDiskOfFollower,
    Fault::MoveLeader,
    Fault::ReplaceLeader,
    Fault::ReplaceFollower,
    Fault::DefragmentAll,
    Fault::LoseHostOfLeader,
    Fault::LoseHostOfFollower,
    Fault::LostHostReturns,
];
/// The faults that need `quorate member replace`, which lies beside `--etcdctl`.
const BY_ETCDCTL: [Fault; 3] = [Fault::LoseHostOfLeader, Fault::LoseHostOfFollower, Fault::LostHostReturns];

impl Fault {
    fn stops_member(self) -> bool {
        matches!(
            self,
            Fault::KillLeader
                | Fault::KillFollower
                | Fault::KillMajority
                | Fault::KillAll
                | Fault::KillCatchingUp
                | Fault::StopLeader
                | Fault::FillDiskOfLeader
                | Fault::FillDiskOfFollower
        )
    }

    /// True if the fault itself starts another process in a member's place.
    fn replaces_member(self) -> bool {
        matches!(self, Fault::SlowCatchingUp | Fault::ReplaceLeader | Fault::ReplaceFollower)
            || BY_ETCDCTL.contains(&self)
    }
}

pub async fn run(arguments: &Arguments, directory: &Path) -> Result<String, Failure> {
    let servers = servers(arguments)?;
    let rounds = arguments.value_or("rounds", if arguments.has("minutes") { u64::MAX } else { 50 })?;
    let seed = arguments.value_or("seed", u64::from(std::process::id()) ^ Clock::seed())?;
    println!("cluster faults: seed {seed}");
    let mut random = Rng::new(seed);
    let setup = Setup { servers: with_flags(servers)?, spare: 0, disk_size: Some(DISK_SIZE) };
    let mut testbed = Testbed::new(directory, &setup)?;
    let mut plan = Plan::new(arguments)?;
    let mut totals = Totals::default();
    let mut ageing = arguments.value("minutes")?.map(Ageing::new);
    let explain = |text| format!("{text}\n(seed {seed}, logs in {})", directory.display());

    testbed.boot().await?;
    let mut done = 0;
    while done < rounds && !ageing.as_ref().is_some_and(Ageing::is_over) {
        let next = rounds.min(done + ROUNDS_PER_AUDIT);
        one_audit(&mut testbed, done..next, &mut plan, &mut random, &mut totals).await.map_err(explain)?;
        if let Some(ageing) = &mut ageing {
            ageing.check(testbed.member(ELDER).process).map_err(explain)?;
        }
        done = next;
    }

    testbed.remove_files();
    Ok(format!(
        "{done} faults, {} successful operations, no violation; undecided searches: {}",
        totals.succeeded, totals.undecided
    ))
}

/// Returns each member's binary. `--server` names either one for all members or one for each.
pub fn servers(arguments: &Arguments) -> Result<Vec<PathBuf>, Failure> {
    let given = arguments.files("server")?;
    match given.len() {
        1 => Ok(vec![given[0].clone(); MEMBERS]),
        MEMBERS => Ok(given),
        other => Err(format!("{other} servers for {MEMBERS} members")),
    }
}

pub fn with_flags(servers: Vec<PathBuf>) -> Result<Vec<(PathBuf, Vec<String>)>, Failure> {
    let releases: Vec<Release> =
        servers.iter().map(|server| Release::of(server)).collect::<Result<_, Failure>>()?;
    let lowest = *releases.iter().min().expect("there are members");
    let flags = releases.iter().map(|release| {
        let mut flags = FLAGS.map(str::to_owned).to_vec();
        flags.extend(release.flags(SNAPSHOT_COUNT, CATCH_UP_ENTRIES, lowest));
        flags
    });
    Ok(servers.into_iter().zip(flags).collect())
}

/// Returns the faults to inject. `--fault NAME` selects one fault, and `--fault hosts` selects [`BY_ETCDCTL`]. Without
/// `--fault`, all faults are selected, but those in [`BY_ETCDCTL`] only if `--etcdctl` is given.
fn selected_faults(arguments: &Arguments) -> Result<Vec<Fault>, Failure> {
    let possible = |fault: &Fault| arguments.text("etcdctl").is_some() || !BY_ETCDCTL.contains(fault);
    let name = match arguments.text("fault") {
        None => return Ok(FAULTS.into_iter().filter(possible).collect()),
        Some("hosts") => return Ok(BY_ETCDCTL.to_vec()),
        Some(name) => name,
    };
    match FAULTS.iter().find(|fault| format!("{fault:?}") == name) {
        Some(fault) => Ok(vec![*fault]),
        None => Err(format!("there is no fault {name}, only {FAULTS:?}")),
    }
}

/// Yields the faults in random order, each once before any repeats.
pub struct Plan {
    faults: Vec<Fault>,
    waiting: Vec<Fault>,
    /// Empty if `--etcdctl` was not given.
    etcdctl: PathBuf,
    /// True if no fault may end the process of the [`ELDER`].
    spares_elder: bool,
}

impl Plan {
    pub fn new(arguments: &Arguments) -> Result<Plan, Failure> {
        let etcdctl = arguments.text("etcdctl").map(|_| arguments.file("etcdctl")).transpose()?;
        let spares_elder = arguments.has("minutes");
        let mut faults = selected_faults(arguments)?;
        faults.retain(|fault| !spares_elder || *fault != Fault::KillAll);
        Ok(Plan { faults, spares_elder, waiting: Vec::new(), etcdctl: etcdctl.unwrap_or_default() })
    }

    pub fn next(&mut self, random: &mut Rng) -> Fault {
        if self.waiting.is_empty() {
            self.waiting.clone_from(&self.faults);
            random.shuffle(&mut self.waiting);
        }
        self.waiting.pop().expect("there are faults")
    }
}

#[derive(Debug, Default)]
struct Totals {
    succeeded: usize,
    undecided: usize,
}

async fn one_audit(
    testbed: &mut Testbed,
    rounds: std::ops::Range<u64>,
    plan: &mut Plan,
    random: &mut Rng,
    totals: &mut Totals,
) -> Result<(), Failure> {
    let clock = Clock::start();
    let mut audit = Audit::start_after(empty_store().await?, &testbed.numbers(), clock);
    for round in rounds {
        let fault = plan.next(random);
        let began = Instant::now();
        let load = Load::start(&testbed.numbers(), round, clock, random);
        let injected = inject(testbed, &load, fault, plan, random).await;
        let done = load.stop().await?;
        let checked = match injected {
            Ok(()) => audit.check(testbed, done).await,
            Err(text) => Err(text),
        };
        checked.map_err(|text| format!("round {round}, {fault:?}: {text}"))?;
        if round % ROUNDS_PER_COMPACTION == ROUNDS_PER_COMPACTION - 1 {
            compact(audit.verified(), random).await.map_err(|text| format!("round {round}: {text}"))?;
        }
        println!(
            "round {round}: {fault:?}, revision {}, {} ms",
            audit.verified(),
            began.elapsed().as_millis()
        );
    }
    audit.check_lease_expiry(testbed).await?;
    totals.succeeded += audit.succeeded();
    totals.undecided += audit.undecided;
    Ok(())
}

/// Deletes all leases and keys, and returns the revision after that.
async fn empty_store() -> Result<i64, Failure> {
    let mut api = Api::new(1, WAIT_MAX);
    for lease in api.call(&method::LEASE_LEASES, pb::LeaseLeasesRequest {}).await?.leases {
        let _may_have_expired =
            api.call(&method::LEASE_REVOKE, pb::LeaseRevokeRequest { id: lease.id }).await;
    }
    let all = pb::DeleteRangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    Ok(api.call(&method::DELETE_RANGE, all).await?.header.unwrap_or_default().revision)
}

async fn compact(revision: i64, random: &mut Rng) -> Result<(), Failure> {
    let member = random.index(MEMBERS) + 1;
    let request = pb::CompactionRequest { revision, physical: false };
    Api::new(member, WAIT_MAX).call(&method::COMPACT, request).await.map(|_| ()).map_err(Failure::from)
}

/// Injects a fault under load, heals it, and waits until operations succeed again.
async fn inject(
    testbed: &mut Testbed,
    load: &Load,
    fault: Fault,
    plan: &Plan,
    random: &mut Rng,
) -> Result<(), Failure> {
    tokio::time::sleep(Duration::from_millis(BEFORE_MS)).await;
    let mut leader = testbed.agreed_leader().await?;
    let avoids_elder = plan.spares_elder && (fault.stops_member() || fault.replaces_member());
    if avoids_elder && leader == ELDER {
        leader += 1 + random.index(MEMBERS - 1);
        testbed.make_leader(leader).await?;
    }
    let mut followers: Vec<usize> =
        testbed.numbers().into_iter().filter(|number| *number != leader).collect();
    random.shuffle(&mut followers);
    if avoids_elder {
        followers.sort_by_key(|number| *number == ELDER);
    }

    let mut during_ms = DURING_MS.start + random.number() % (DURING_MS.end - DURING_MS.start);
    if random.index(LONG_ONE_IN) == 0 {
        during_ms += LONG_MS;
    }
    match fault {
        Fault::LoseHostOfLeader => testbed.lose_host(leader, followers[0], &plan.etcdctl).await?,
        Fault::LoseHostOfFollower => testbed.lose_host(followers[0], followers[1], &plan.etcdctl).await?,
        Fault::LostHostReturns => {
            testbed.lose_host(followers[0], leader, &plan.etcdctl).await?;
            testbed.host_returns(followers[0]).await?;
        }
        fault => begin(testbed, fault, leader, &followers, random).await?,
    }
    if let Some(full) = full_disk(fault, leader, &followers) {
        until_ended(testbed, full).await;
        testbed.member(full).free_disk()?;
    } else {
        tokio::time::sleep(Duration::from_millis(during_ms)).await;
    }
    heal(testbed, fault)?;
    testbed.wait_all_serving().await?;
    load.wait_for_operations(OPERATIONS_AFTER).await
}

pub async fn begin(
    testbed: &mut Testbed,
    fault: Fault,
    leader: usize,
    followers: &[usize],
    random: &mut Rng,
) -> Result<(), Failure> {
    let follower = followers[0];
    let others = [leader, followers[1]];
    let network = testbed.network();
    match fault {
        Fault::KillLeader => testbed.member(leader).kill(),
        Fault::KillFollower => testbed.member(follower).kill(),
        Fault::KillMajority => testbed.member(leader).kill().and_then(|()| testbed.member(follower).kill()),
        Fault::KillAll => testbed.numbers().into_iter().try_for_each(|number| testbed.member(number).kill()),
        Fault::KillCatchingUp => kill_catching_up(testbed, follower, random).await,
        Fault::StopLeader => testbed.member(leader).stop().await,
        Fault::PauseLeader => testbed.member(leader).signal(Signal::SIGSTOP),
        Fault::PauseFollower => testbed.member(follower).signal(Signal::SIGSTOP),
        Fault::PauseAll => testbed.members().try_for_each(|member| member.signal(Signal::SIGSTOP)),
        Fault::IsolateLeader => {
            cut(network, &[leader], followers).and_then(|()| cut(network, followers, &[leader]))
        }
        Fault::IsolateFollower => {
            cut(network, &[follower], &others).and_then(|()| cut(network, &others, &[follower]))
        }
        Fault::MuteLeader => cut(network, &[leader], followers),
        Fault::DeafLeader => cut(network, followers, &[leader]),
        Fault::DeafFollower => cut(network, &others, &[follower]),
        Fault::CutPair => Ok(network.cut(leader, follower).and_then(|()| network.cut(follower, leader))?),
        Fault::UnplugLeader => Ok(network.unplug(leader)?),
        Fault::SlowLeader => Ok(network.slow_down(leader)?),
        Fault::SlowAll => Ok((1..=MEMBERS).try_for_each(|number| network.slow_down(number))?),
        Fault::SlowCatchingUp => {
            fall_behind(testbed, follower).await?;
            testbed.network().slow_down(follower)?;
            testbed.member(follower).start()
        }
        Fault::LossyLeader => Ok(network.lose(leader, 25)?),
        Fault::LossyAll => Ok((1..=MEMBERS).try_for_each(|number| network.lose(number, 5))?),
        Fault::FillDiskOfLeader => testbed.member(leader).fill_disk(),
        Fault::FillDiskOfFollower => testbed.member(follower).fill_disk(),
        Fault::MoveLeader => move_leader(leader, follower).await,
        Fault::ReplaceLeader => testbed.replace(leader, follower).await,
        Fault::ReplaceFollower => testbed.replace(follower, followers[1]).await,
        Fault::DefragmentAll => defragment(&testbed.numbers()).await,
        Fault::LoseHostOfLeader | Fault::LoseHostOfFollower | Fault::LostHostReturns => {
            unreachable!("an operator is needed")
        }
    }
}

/// Drops all packets from each of `sources` to each of `destinations`.
fn cut(network: &mut Network, sources: &[usize], destinations: &[usize]) -> Result<(), Failure> {
    Ok(sources.iter().try_for_each(|from| destinations.iter().try_for_each(|to| network.cut(*from, *to)))?)
}

/// Kills a member and waits long enough for the others to compact the log entries that it misses.
async fn fall_behind(testbed: &mut Testbed, number: usize) -> Result<(), Failure> {
    testbed.member(number).kill()?;
    tokio::time::sleep(AWAY).await;
    Ok(())
}

async fn kill_catching_up(testbed: &mut Testbed, number: usize, random: &mut Rng) -> Result<(), Failure> {
    fall_behind(testbed, number).await?;
    testbed.member(number).start()?;
    tokio::time::sleep(Duration::from_millis(random.index(CATCHING_UP_MS) as u64)).await;
    testbed.member(number).kill()
}

async fn move_leader(leader: usize, to: usize) -> Result<(), Failure> {
    let target_id = status(to).await?.header.unwrap_or_default().member_id;
    // The transfer may fail under load, or because the leader has changed.
    let _ =
        Api::new(leader, CALL_TIMEOUT).call(&method::MOVE_LEADER, pb::MoveLeaderRequest { target_id }).await;
    Ok(())
}

async fn defragment(members: &[usize]) -> Result<(), Failure> {
    for member in members {
        Api::new(*member, WAIT_MAX).call(&method::DEFRAGMENT, pb::DefragmentRequest {}).await?;
    }
    Ok(())
}

pub fn full_disk(fault: Fault, leader: usize, followers: &[usize]) -> Option<usize> {
    match fault {
        Fault::FillDiskOfLeader => Some(leader),
        Fault::FillDiskOfFollower => Some(followers[0]),
        _ => None,
    }
}

pub async fn until_ended(testbed: &mut Testbed, number: usize) {
    let deadline = Instant::now() + FULL_DISK_WAIT;
    while testbed.member(number).process.is_running() && Instant::now() < deadline {
        tokio::time::sleep(POLL).await;
    }
}

/// Ends the fault and restarts stopped members. Fails if a member has exited during a fault that should stop no member.
pub fn heal(testbed: &mut Testbed, fault: Fault) -> Result<(), Failure> {
    testbed.network().heal()?;
    for mut member in testbed.members() {
        if member.process.is_running() {
            // Resumes a paused member, and has no effect on the others.
            member.signal(Signal::SIGCONT)?;
        } else if fault.stops_member() {
            member.start()?;
        } else {
            return Err(format!("member {} has ended:\n{}", member.number, member.process.tail()));
        }
    }
    Ok(())
}
