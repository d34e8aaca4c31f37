//! Days on which a store holds the data of more than one cluster, or has no room.

use std::time::Duration;

use jiff::SignedDuration;

use super::{cluster::MEMBERS, world::World};
use crate::{
    catalog::{Target, histories},
    error::Error,
    format::name::ChainName,
    inventory::Inventory,
    retention::Retention,
};

const MONTH: Duration = Duration::from_secs(30 * 86_400);

/// A world with three chains, none of which has expired.
fn aged() -> World {
    let mut world = World::new(1);
    world.base_interval = SignedDuration::from_secs(50);
    world.retention = Some(Retention { age: SignedDuration::from_secs(130), count: 1 });
    world.start(0);
    world.run(130, 1);
    assert_eq!(names(&world).len(), 3);
    world
}

fn names(world: &World) -> Vec<ChainName> {
    world.archive().chains().unwrap()
}

fn lose_a_month(world: &mut World) {
    world.lose_power();
    world.shared().uptime += MONTH;
}

#[test]
fn empty_hosts_delete_nothing_and_the_operator_chooses_once() {
    let mut world = aged();
    let real = names(&world);
    lose_a_month(&mut world);
    world.shared().cluster.restore(true);
    world.start_all();
    world.run(300, 1);
    assert_eq!(names(&world)[..3], real);
    let Err(Error::Choice(offered)) = world.restore(Target::Latest, "") else { panic!("no choice") };
    assert_eq!((offered.len(), offered[1].tip.chain), (2, real[2]));

    world.adopt(&world.restore(Target::Latest, &offered[1].selector()).unwrap());
    world.run(80, 1);
    world.assert_latest();
    world.run(300, 1);
    world.assert_latest();
    assert!(!names(&world).contains(&real[2]), "the restored cluster continues its source");
    assert!(names(&world).contains(&offered[0].tip.chain), "the empty cluster is another history");
}

#[test]
fn an_inventory_has_the_chains_from_before_any_restore() {
    for is_restored in [true, false] {
        let mut world = World::settled();
        world.lose_power();
        if is_restored {
            world.adopt(&world.restore(Target::Latest, "").unwrap());
        } else {
            world.shared().cluster.restore_labeled(Vec::new());
        }
        world.start(0);
        world.run(80, 1);

        let inventory = Inventory::of(&world.archive(), &world.chains()).unwrap();
        let histories: Vec<_> = inventory.chains.iter().map(|chain| chain.history).collect();
        assert_eq!(histories, [Some(if is_restored { 1 } else { 2 }), Some(1)]);
    }
}

#[test]
fn age_deletes_nothing_for_one_base_interval_after_a_gap() {
    let mut world = aged();
    let before = names(&world);
    lose_a_month(&mut world);
    world.start(0);
    world.run(45, 1);
    assert_eq!(names(&world)[..3], before);
    world.run(100, 1);
    assert!(!names(&world).contains(&before[1]));
}

#[test]
fn retention_frees_a_full_store_even_after_a_gap() {
    let mut world = aged();
    lose_a_month(&mut world);
    let bytes = world.store.content().bytes();
    world.store.content().capacity = Some(bytes);
    world.start(0);
    world.run(35, 1);
    world.assert_latest();
}

#[test]
fn a_second_cluster_leaves_the_store_to_the_first() {
    let mut first = World::settled();
    let mut second = World::new(2);
    second.run(30, 2);
    second.store = first.store.clone();
    second.start(1);
    for _ in 0..90 {
        first.run(1, 1);
        second.run(1, 1);
    }
    assert_eq!((first.writing(), second.writing(), names(&first).len()), (vec![0], vec![], 1));
    assert!(second.metric(1, "last_shipped_age_seconds").is_infinite());
    assert!(second.metric(1, "failures_total{activity=\"survey\"}") > 0.0);
    first.assert_latest();
}

#[test]
fn a_recovered_cluster_continues_its_history() {
    let mut world = World::settled();
    world.lose_power();
    (0..5).for_each(|_| world.shared().cluster.write(20));
    (0..MEMBERS).for_each(|n| world.shared().cluster.purge(n, 1));
    world.shared().cluster.force(2);
    world.start_all();
    world.run(120, 1);
    assert!(names(&world).len() > 1);
    assert_eq!(histories(&world.chains()).len(), 1);
    world.assert_latest();
}

#[test]
fn chains_without_notes_are_one_history_only_if_they_overlap() {
    let mut world = aged();
    let strip =
        |world: &World| world.store.content().objects.retain(|(_, name), _| !name.starts_with("note-"));
    strip(&world);
    assert_eq!(histories(&world.chains()).len(), 1);
    world.assert_latest();
    world.shared().cluster.restore(true);
    world.run(60, 1);
    strip(&world);
    assert_eq!(histories(&world.chains()).len(), 2);
    assert!(world.refusal(Target::Latest).contains("two different timelines"));
}

#[test]
fn a_chain_whose_notes_are_on_their_way_joins_no_history() {
    let world = aged();
    let newest = names(&world)[2].to_string();
    world.store.content().objects.retain(|(chain, name), _| *chain != newest || name.starts_with("log-"));
    assert_eq!(histories(&world.chains()).len(), 2);
}

#[test]
fn an_unfinished_chain_from_the_future_stops_no_restore() {
    let mut world = World::new(1);
    world.shared().skews[0] = SignedDuration::from_hours(9);
    world.start(0);
    world.run(10, 1);
    world.lose_power();
    world.store.content().objects.retain(|(_, name), _| name.starts_with("log-"));
    world.shared().skews = Default::default();
    world.start(0);
    world.run(30, 1);
    world.assert_latest();
}

#[test]
fn a_standby_lists_only_the_newest_chain() {
    let mut world = aged();
    world.lose_power();
    let newest = world.chains()[2].objects().count();
    world.store.content().names_listed = 0;
    world.start(1);
    world.run(5, 0);
    assert_eq!(world.store.content().names_listed, newest);
}
