//! Writers under seeded faults of the store, the log and themselves.

use std::ops::Range;

use jiff::SignedDuration;
use proto::raftpb::Entry;

use super::{
    cluster::{Cluster, MEMBERS, Truth},
    world::World,
};
use crate::{
    catalog::{Chain, LogBranch, Target},
    error::Error,
    format::name::Note,
};

/// The variable `QUORATE_SEEDS=FIRST..END` selects others.
pub fn seeds(sample: u64, full: u64) -> Range<u64> {
    let parse =
        |text: String| text.split_once("..").map(|(first, end)| first.parse().unwrap()..end.parse().unwrap());
    std::env::var("QUORATE_SEEDS").ok().and_then(parse).unwrap_or(0..sample::size(sample, full))
}

const FAULTS: usize = 30;

fn upheaval(cluster: &mut Cluster, kind: u64, n: usize) {
    match kind {
        0 => cluster.restore(n == 0),
        1 => cluster.force(n),
        2 => cluster.replace(n),
        _ => {
            cluster.write(60);
            cluster.purge(n, 1);
        }
    }
}

fn strike(world: &mut World) {
    let writing = world.writing();
    let n = match world.rng.try_pick(&writing).copied() {
        Some(n) if world.rng.percent(70) => Some(n),
        _ => None,
    };
    let n = n.unwrap_or(world.rng.below(MEMBERS as u64) as usize);
    let fault = world.rng.below(20);
    let number = world.rng.below(4);
    let coin = world.rng.percent(50);
    match fault {
        0..=2 => world.shared().cluster.propose_in_vain(n, 1 + number * 8),
        3 | 4 => {
            let cluster = &mut world.shared().cluster;
            cluster.propose_in_vain(n, 1 + number * 30);
            cluster.nodes[n].is_connected = false;
        }
        5..=8 => {
            let cluster = &mut world.shared().cluster;
            for n in 0..MEMBERS {
                cluster.nodes[n].is_connected = true;
                if coin { cluster.install_snapshot(n) } else { cluster.replicate(n, 0) }
            }
        }
        9 => world.shared().cluster.elect(),
        10 | 11 => upheaval(&mut world.shared().cluster, number, n),
        12 => world.shared().during_snapshot = Some(Box::new(move |cluster| upheaval(cluster, number, n))),
        13 => world.shared().cluster.purge(n, 1 + number as usize),
        14..=16 => world.store.content().failing_percent = [0, 0, 30, 100][number as usize],
        17 => world.writers[n] = None,
        _ => world.start(n),
    }
}

/// Checks that a branch holds the committed entries of one history, and restores to its state.
fn check(world: &World, branch: &LogBranch) -> Result<(), String> {
    let archive = world.archive();
    let entries: Vec<Entry> =
        branch.logs.iter().flat_map(|log| archive.read_log(log).unwrap().entries).collect();
    let mut replayed = world.replay(branch, Target::Latest).map_err(|error| error.to_string())?;
    let found = Truth::of(&mut replayed.replica);
    let range = branch.first().last.index.0 as usize..branch.last().last.index.0 as usize;
    let is_source = |history: &Vec<Entry>| {
        history.get(range.clone()) == Some(&entries) && Truth::after(&history[..range.end]) == found
    };
    world
        .shared()
        .cluster
        .histories
        .iter()
        .any(is_source)
        .then_some(())
        .ok_or(format!("no history has {}", branch.tip()))
}

fn troubled(seed: u64) -> World {
    let mut world = World::new(seed);
    world.base_interval = SignedDuration::from_secs(*world.rng.pick(&[100, 100_000]));
    world.store.content().denies_overwrites = seed % 2 == 1;
    world.start_all();
    for _ in 0..FAULTS {
        let seconds = *world.rng.pick(&[0, 1, 3, 7, 30]);
        let load = *world.rng.pick(&[0, 1, 1, 3]);
        world.run(seconds, load);
        strike(&mut world);
    }
    world
}

#[test]
fn a_seed_replays_the_same_objects() {
    let objects = |seed| {
        let world = troubled(seed);
        world.store.content().failing_percent = 0;
        world.chains().iter().flat_map(Chain::objects).map(|object| object.digest).collect::<Vec<_>>()
    };
    (0..sample::size(1, 5)).for_each(|seed| assert_eq!(objects(seed), objects(seed), "seed {seed}"));
}

#[test]
fn no_branch_holds_an_uncommitted_entry_or_two_histories() {
    let mut branches = 0;
    let mut forks = 0;
    let mut takeovers = 0;
    let mut histories = 0;
    let seeds = seeds(8, 60);
    for seed in seeds.clone() {
        let mut world = troubled(seed);
        calm_down(&mut world, seed);
        for chain in world.chains() {
            let sound: Vec<LogBranch> =
                Chain::branches(&chain).into_iter().filter(|branch| branch.flaw.is_none()).collect();
            sound.iter().for_each(|branch| {
                check(&world, branch).unwrap_or_else(|fault| panic!("seed {seed}: {fault}"))
            });
            takeovers += sound.iter().filter(|branch| branch.first().writer != branch.last().writer).count();
            branches += sound.len();
            forks += sound.len().saturating_sub(1);
        }
        histories += world.shared().cluster.histories.len() - 1;
    }
    let counts = [branches, forks, takeovers, histories];
    assert!(
        !sample::is_full_size() || counts.iter().all(|count| *count >= seeds.clone().count() / 10),
        "the seeds have lost their bite: {counts:?}"
    );
}

/// True if the cluster has had several histories, or if no member has kept a data directory that the first chain names.
fn lacks_proof(world: &World) -> bool {
    let first = world.chains().into_iter().find(Chain::is_restorable).unwrap();
    let cluster = &world.shared().cluster;
    cluster.histories.len() > 1
        || !cluster.nodes.iter().any(|node| first.has(Note::Directory(node.directory)))
}

/// Without faults, one writer remains, and the latest state is the cluster's.
fn calm_down(world: &mut World, seed: u64) {
    world.store.content().failing_percent = 0;
    world.shared().during_snapshot = None;
    world.shared().cluster.nodes.iter_mut().for_each(|node| node.is_connected = true);
    (0..MEMBERS)
        .filter(|n| world.writers[*n].is_none())
        .collect::<Vec<_>>()
        .into_iter()
        .for_each(|n| world.start(n));
    world.shared().cluster.write(1);
    world.run(150, 0);
    world.run(5, 1);
    world.run(10, 0);
    assert_eq!(world.writing().len(), 1, "seed {seed}");
    let latest = match world.restore(Target::Latest, "") {
        Err(Error::Choice(candidates)) if lacks_proof(world) => world.restore(
            Target::Latest,
            &candidates.iter().max_by_key(|found| found.tip.range().until).unwrap().selector(),
        ),
        latest => latest,
    };
    let mut latest = latest.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    assert_eq!(Truth::of(&mut latest.replica), Truth::of(world.shared().cluster.replica()), "seed {seed}");
}
