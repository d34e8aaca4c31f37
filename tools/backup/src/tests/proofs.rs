//! A backup is called good only as far as it was compared with the cluster, and found in the store.

use jiff::SignedDuration;

use super::{cluster::MEMBERS, world::World};
use crate::{
    catalog::{Chain, Target},
    error::Error,
    format::{keys::Keys, name::Note},
};

fn best_age(world: &World) -> f64 {
    (0..MEMBERS).map(|n| world.metric(n, "last_shipped_age_seconds")).fold(f64::INFINITY, f64::min)
}

#[test]
fn a_replay_that_misses_a_write_is_refused_without_any_hash() {
    let mut world = World::settled();
    world.shared().cluster.misapply();
    world.run(10, 0);
    assert!(matches!(world.restore(Target::Latest, ""), Err(Error::OtherRevision { .. })));
}

#[test]
fn a_v2_write_is_skipped() {
    let mut world = World::settled();
    world.shared().cluster.write_v2();
    world.run(5, 1);
    world.assert_latest();
}

#[test]
fn a_hash_proves_the_end_of_each_chain() {
    let mut world = World::new(1);
    world.base_interval = SignedDuration::from_secs(30);
    world.start(0);
    world.run(55, 1);
    world.writers[0].as_mut().unwrap().0.stop();
    world.run(8, 0);
    assert_eq!(world.chains().len(), 2);
    for chain in world.chains() {
        let replayed = world.restore(Target::Latest, &chain.name.to_string()).unwrap();
        assert_eq!(replayed.proved_revision, replayed.replica.revision());
    }
}

#[test]
fn the_metric_is_red_while_the_store_loses_each_base() {
    let mut world = World::settled();
    assert!(best_age(&world) < 10.0);
    for second in 0..200 {
        for _ in 0..4 {
            world.step(1);
            world.store.content().objects.retain(|(_, name), _| !name.starts_with("base-"));
        }
        assert!(second < 100 || best_age(&world) > 60.0, "second {second}");
    }
    world.run(330, 0);
    assert!(best_age(&world) < 10.0);
    world.assert_latest();
}

#[test]
fn a_failed_verification_or_an_operators_wish_begins_a_new_chain() {
    for note in [Note::Unsound, Note::BaseWanted] {
        let mut world = World::settled();
        world.archive().note(world.chains()[0].name, note(world.now())).unwrap();
        world.run(100, 1);
        assert_eq!(world.chains().len(), 2);
        assert!(best_age(&world) < 10.0);
        world.assert_latest();
    }
}

#[test]
fn a_writer_without_its_key_writes_nothing() {
    let mut world = World::new(1);
    world.key_file = Some(Keys::generate().0);
    world.start(0);
    world.run(15, 1);
    world.lose_power();
    let before = world.store.content().objects.clone();
    world.key_file = None;
    world.start(0);
    world.run(60, 1);
    assert!(world.store.content().objects == before);
    assert!(world.writers[0].as_ref().unwrap().1.reports.take_stuck().unwrap().contains("has no key"));
}

#[test]
fn a_backup_that_ends_in_the_future_is_not_taken_for_fresh() {
    let mut world = World::new(1);
    world.shared().skews[0] = SignedDuration::from_hours(9);
    world.start(0);
    world.run(15, 1);
    world.lose_power();
    world.shared().skews = Default::default();
    world.store.content().capacity = Some(0);
    world.start_all();
    for _ in 0..60 {
        world.run(1, 0);
        assert!(best_age(&world).is_infinite());
    }
}

#[test]
fn a_forced_start_voids_the_revisions_of_the_entries_that_it_drops() {
    let mut world = World::settled();
    // Each attempt needs a probe that cannot confirm the last entries, as three in ten cannot.
    for _ in 0..8 {
        world.shared().cluster.write(6);
        world.run(1, 0);
        world.shared().cluster.force(0);
        world.shared().cluster.write(6);
        world.run(15, 0);
    }
    let branches: Vec<_> =
        world.chains().iter().flat_map(Chain::branches).filter(|branch| branch.flaw.is_none()).collect();
    assert!(!branches.is_empty());
    for branch in &branches {
        world.replay(branch, Target::Latest).unwrap();
    }
}

#[test]
fn a_chain_that_was_deleted_to_make_room_does_not_turn_the_metric_green() {
    let mut world = World::new(1);
    world.start(0);
    world.run(15, 1);
    world.store.content().capacity = Some(0);
    world.run(100, 0);
    world.store.content().objects.clear();
    world.store.content().capacity = None;
    for _ in 0..80 {
        world.step(0);
        assert!(
            world.metric(0, "last_shipped_age_seconds") > 60.0
                || world.chains().iter().any(Chain::is_restorable)
        );
    }
    world.assert_latest();
}
