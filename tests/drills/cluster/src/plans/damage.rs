//! Damages the files of one member at a time under load. The member must repair itself within a minute: without a
//! command, or under a Go leader after the command that its log names. The [`Audit`] follows each repair.

mod blocks;
mod files;
mod repair;
mod round;

use crate::Failure;
use crate::audit::Audit;
use crate::load::{Clock, Load};
use crate::release::Release;
use crate::testbed::{Setup, Testbed};
use arguments::Arguments;
use files::Damage;
use repair::Outcome;
use round::{Moment, Report, Round};
use seeded::Rng;
use std::path::{Path, PathBuf};
use std::time::Duration;

const MEMBERS: usize = 3;
/// A cluster gets at most this many damages, because its whole history is kept in memory.
const ROUNDS_PER_CLUSTER: usize = 20;
/// By default, one damage in this many happens beside Go members.
const BESIDE_GO_ONE_IN: u64 = 5;
/// The directories of Go's earlier releases. Each gets one in [`EARLIER_RELEASE_ONE_IN`] of the damages beside Go.
const EARLIER_RELEASES: [&str; 3] = ["last-release", "3.5", "3.4"];
const EARLIER_RELEASE_ONE_IN: usize = 10;
/// The size of each member's tmpfs in MiB, for the log, its damaged predecessor and an earlier copy of both.
const DISK_SIZE: u32 = 2000;
const FLAGS: [&str; 2] = ["--heartbeat-interval=50", "--election-timeout=500"];
const OUR_FLAGS: [&str; 2] = ["--quorate-repairs-per-hour=1000", "--quorate-scrub-interval=500ms"];
/// The settings with which the leader refills a member by a snapshot.
const SHORT_LOG: LogRetention = LogRetention { snapshot_count: 200, catch_up: 50 };
/// The settings with which the leader keeps all entries, and refills a member with them.
const LONG_LOG: LogRetention = LogRetention { snapshot_count: 1_000_000, catch_up: 1_000_000 };

/// `--snapshot-count`, and the number of catch-up entries.
#[derive(Clone, Copy)]
struct LogRetention {
    snapshot_count: u32,
    catch_up: u32,
}

/// A cluster, and the number of its damages.
#[derive(Debug)]
struct Stage {
    /// The Go program of each Go member. These members have the highest numbers.
    go: Vec<PathBuf>,
    rounds: usize,
}

struct Drill {
    etcdctl: PathBuf,
    random: Rng,
    /// The damages to come, in random order. Each kind is used once before any repeats.
    waiting: Vec<Damage>,
    reports: Vec<Report>,
    succeeded: usize,
}

pub async fn run(arguments: &Arguments, directory: &Path) -> Result<String, Failure> {
    let server = arguments.file("server")?;
    let rounds = arguments.value_or::<u64>("rounds", 100)?;
    let default = arguments.text("go").map_or(0, |_| rounds / BESIDE_GO_ONE_IN);
    let beside_go = arguments.value_or("beside-go", default)?.min(rounds);
    let mut stages = stages_without_go((rounds - beside_go) as usize);
    if beside_go > 0 {
        stages.extend(stages_beside_go(&arguments.file("go")?, beside_go as usize));
    }
    let seed = arguments.value_or("seed", u64::from(std::process::id()) ^ Clock::seed())?;
    println!("cluster damage: seed {seed}");
    let etcdctl = arguments.file("etcdctl")?;
    let random = Rng::new(seed);
    let mut drill = Drill { etcdctl, random, waiting: Vec::new(), reports: Vec::new(), succeeded: 0 };
    let mut testbed =
        Testbed::new(directory, &Setup { spare: MEMBERS, disk_size: Some(DISK_SIZE), ..Setup::default() })?;
    let first = drill.random.index(2);
    for (index, stage) in stages.iter().enumerate().filter(|(_, stage)| stage.rounds > 0) {
        testbed.recreate(&stage.setup(&server, [SHORT_LOG, LONG_LOG][(first + index) % 2])?)?;
        let passed = drill.run_stage(&mut testbed, stage).await;
        passed.map_err(|text| format!("{text}\n(seed {seed}, logs in {})", directory.display()))?;
    }
    let summary = drill.summary(beside_go)?;
    testbed.remove_files();
    Ok(summary)
}

/// Spreads the damages over an even number of clusters, so that short and long logs get equal shares.
fn stages_without_go(rounds: usize) -> Vec<Stage> {
    let clusters = rounds.div_ceil(ROUNDS_PER_CLUSTER).next_multiple_of(2);
    (0..clusters).map(|index| Stage { go: Vec::new(), rounds: (rounds + index) / clusters }).collect()
}

fn stages_beside_go(go: &Path, rounds: usize) -> Vec<Stage> {
    let each = rounds / EARLIER_RELEASE_ONE_IN;
    let earlier = EARLIER_RELEASES.iter().map(|release| go.join(release).join("etcd"));
    let earlier: Vec<Stage> = earlier.map(|etcd| Stage { go: vec![etcd; 2], rounds: each }).collect();
    let rest = rounds - each * earlier.len();
    let current = [(1, rest.div_ceil(2)), (2, rest / 2)];
    let current = current.map(|(members, rounds)| Stage { go: vec![go.join("etcd"); members], rounds });
    current.into_iter().chain(earlier).collect()
}

impl Stage {
    fn ours(&self) -> Vec<usize> {
        (1..=MEMBERS - self.go.len()).collect()
    }

    fn setup(&self, server: &Path, retention: LogRetention) -> Result<Setup, Failure> {
        let LogRetention { snapshot_count, catch_up } = retention;
        let lowest = Release::of(self.go.first().map_or(server, PathBuf::as_path))?;
        println!(
            "cluster damage: release {lowest}, {} Go members, --snapshot-count={snapshot_count}",
            self.go.len()
        );
        let ours = self.ours().into_iter().map(|_| (server, &OUR_FLAGS[..]));
        let mut servers = Vec::new();
        for (program, own_flags) in ours.chain(self.go.iter().map(|go| (go.as_path(), &[][..]))) {
            let mut flags = Release::of(program)?.flags(snapshot_count, catch_up, lowest);
            flags.extend(FLAGS.iter().chain(own_flags).map(|flag| (*flag).to_owned()));
            servers.push((program.to_owned(), flags));
        }
        Ok(Setup { servers, spare: 0, disk_size: Some(DISK_SIZE) })
    }
}

impl Drill {
    async fn run_stage(&mut self, testbed: &mut Testbed, stage: &Stage) -> Result<(), Failure> {
        testbed.boot().await?;
        let clock = Clock::start();
        let ours = stage.ours();
        let etcdctl = self.etcdctl.clone();
        let mut audit = Audit::start(&testbed.numbers(), clock);
        for index in 0..stage.rounds {
            let number = self.reports.len();
            let is_held_up = number == 0 && stage.go.is_empty();
            let (damage, moment) =
                if is_held_up { (Damage::DeleteAllSegments, Moment::Killed) } else { self.draw() };
            let victim = ours[self.random.index(ours.len())];
            // The victim leads in every third round. Otherwise a Go member does, if there is one.
            let follower_of = if stage.go.is_empty() { victim % MEMBERS + 1 } else { MEMBERS };
            testbed.make_leader(if index % 3 == 2 { victim } else { follower_of }).await?;
            let round = Round { damage, moment, victim, ours: &ours, etcdctl: &etcdctl, is_held_up };
            let title = format!("round {number}: {damage:?}, member {victim} {moment:?}");
            let load = Load::start(&testbed.numbers(), number as u64, clock, &mut self.random);
            // The round has a generator of its own, because the number of its draws depends on timing.
            let report = round.run(testbed, &load, &mut self.random.fork()).await;
            let done = load.stop().await?;
            let report = report.map_err(|text| format!("{title}: {text}"))?;
            let Report { place, was_leader, outcome, took, commands } = &report;
            let role = if *was_leader { "leader" } else { "follower" };
            let advice = if *commands > 0 { ", after move-leader" } else { "" };
            println!("{title} as {role}, {place}: {outcome:?} in {} ms{advice}", took.as_millis());
            audit.check(testbed, done).await.map_err(|text| format!("{title}: {text}"))?;
            self.reports.push(report);
        }
        audit.check_lease_expiry(testbed).await?;
        testbed.compare_hashes().await?;
        self.succeeded += audit.succeeded();
        Ok(())
    }

    fn draw(&mut self) -> (Damage, Moment) {
        if self.waiting.is_empty() {
            self.waiting = Damage::all();
            self.random.shuffle(&mut self.waiting);
        }
        let damage = self.waiting.pop().expect("there are damages");
        // A volume cannot go back under a running member.
        let moments = if damage == Damage::RollBack { 2 } else { 3 };
        (damage, [Moment::Killed, Moment::Stopped, Moment::Running][self.random.index(moments)])
    }

    /// # Errors
    /// Too few damages needed a repair, so that the run proves little.
    fn summary(&self, beside_go: u64) -> Result<String, Failure> {
        let count = |wanted: fn(&Report) -> bool| self.reports.iter().filter(|report| wanted(report)).count();
        let repairs = self.reports.iter().filter(|report| report.outcome != Outcome::Harmless);
        let mut times: Vec<Duration> = repairs.map(|report| report.took).collect();
        times.sort();
        let all = self.reports.len();
        // Chance weighs more in a short run.
        let needed = if all < Damage::all().len() { all / 3 } else { all / 2 };
        if times.len() < needed.max(1) {
            return Err(format!("only {} of {all} damages needed a repair", times.len()));
        }
        Ok(format!(
            "{all} damages ({} to a leader, {beside_go} beside Go): {} log repairs ({} after move-leader), {} database \
             repairs, {} harmless; median {:.1?}, longest {:.1?}; {} successful operations, none lost, equal hashes",
            count(|report| report.was_leader),
            count(|report| report.outcome == Outcome::LogRepaired),
            count(|report| report.commands > 0),
            count(|report| report.outcome == Outcome::DatabaseRepaired),
            all - times.len(),
            times[times.len() / 2],
            times[times.len() - 1],
            self.succeeded,
        ))
    }
}
