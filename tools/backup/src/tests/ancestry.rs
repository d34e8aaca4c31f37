//! New disks and recoveries: a chain continues a history if, and only if, its cluster has all that the history holds.

use jiff::SignedDuration;

use super::{cluster::MEMBERS, world::World};
use crate::{
    catalog::{Target, histories},
    format::name::ChainName,
    label::Label,
    retention::Retention,
};

/// A world in which only member 0 has a writer.
fn with_one_writer(is_write_only: bool) -> World {
    let mut world = World::new(1);
    world.is_write_only = is_write_only;
    world.start(0);
    world.run(20, 1);
    world
}

fn replace_the_writers_disk(world: &mut World) {
    world.lose_power();
    world.run(5, 1);
    world.shared().cluster.replace(0);
    world.start(0);
    world.run(80, 1);
    assert_eq!(world.chains().len(), 2);
}

/// Ships writes that member 2 lacks, and ends all writers. Returns the chain with these writes.
fn leave_a_stale_survivor(world: &mut World) -> ChainName {
    world.shared().cluster.nodes[2].is_connected = false;
    world.run(15, 1);
    world.lose_power();
    world.restore(Target::Latest, "").unwrap().chain
}

/// Runs the survivor's writer with the shortest retention, and returns true if `chain` remains.
fn outlasts_retention(world: &mut World, chain: ChainName) -> bool {
    world.base_interval = SignedDuration::from_secs(50);
    world.retention = Some(Retention { age: SignedDuration::ZERO, count: 1 });
    world.start(2);
    world.run(240, 0);
    world.archive().chains().unwrap().contains(&chain)
}

/// Lets member 0 write, and member 2 stand by.
fn settle(world: &mut World) {
    world.lose_power();
    world.start(0);
    world.run(40, 1);
    world.start(2);
    world.run(15, 1);
    assert_eq!(world.writing(), [0]);
}

#[test]
fn the_only_writer_gets_a_new_disk() {
    for is_write_only in [false, true] {
        let mut world = with_one_writer(is_write_only);
        replace_the_writers_disk(&mut world);
        world.assert_latest();
    }
}

#[test]
fn the_writer_notes_a_peer_that_has_restarted() {
    let mut world = with_one_writer(false);
    (1..MEMBERS).for_each(|n| world.shared().cluster.restart(n));
    world.run(40, 1);
    replace_the_writers_disk(&mut world);
    world.assert_latest();
}

#[test]
fn a_peer_that_responds_late_joins_the_histories() {
    let mut world = with_one_writer(false);
    world.shared().cluster.restart(1);
    world.shared().cluster.nodes[2].is_connected = false;
    replace_the_writers_disk(&mut world);
    assert_eq!(histories(&world.chains()).len(), 2);
    world.shared().cluster.nodes[2].is_connected = true;
    world.run(40, 1);
    world.assert_latest();
}

#[test]
fn a_process_that_has_lost_its_data_proves_nothing() {
    let mut world = with_one_writer(false);
    world.lose_power();
    let process = world.shared().cluster.nodes[1].process;
    world.shared().cluster.restore(false);
    world.shared().cluster.nodes[1].process = process;
    world.start(0);
    world.run(60, 0);
    assert_eq!(histories(&world.chains()).len(), 2);
}

#[test]
fn a_recovery_that_drops_nothing_continues_the_history() {
    let mut world = World::settled();
    world.lose_power();
    let old = world.chains()[0].name;
    world.shared().cluster.recover(2, None);
    assert!(!outlasts_retention(&mut world, old));
    world.assert_latest();
}

#[test]
fn retention_keeps_the_writes_that_a_recovery_has_dropped() {
    let pasts: [fn(&World); 3] = [
        |_| {},
        |world| world.shared().cluster.recover(2, None),
        |world| world.adopt(&world.restore(Target::Latest, "").unwrap()),
    ];
    for (number, past) in pasts.into_iter().enumerate() {
        let mut world = World::settled();
        world.lose_power();
        past(&world);
        settle(&mut world);
        let dropped = leave_a_stale_survivor(&mut world);
        world.shared().cluster.recover(2, None);
        assert!(outlasts_retention(&mut world, dropped), "past {number}");
        assert_eq!(histories(&world.chains()).len(), 2, "past {number}");
    }
}

#[test]
fn a_writer_that_may_not_list_continues_only_what_the_survivor_had() {
    for is_stale in [false, true] {
        let mut world = with_one_writer(true);
        world.start(2);
        world.run(20, 1);
        if is_stale {
            leave_a_stale_survivor(&mut world);
        }
        world.lose_power();
        world.shared().cluster.recover(2, None);
        world.start(2);
        world.run(20, 0);
        assert_eq!(histories(&world.chains()).len(), 1 + usize::from(is_stale));
    }
}

#[test]
fn a_restore_to_an_earlier_moment_replaces_the_later_writes() {
    let mut world = World::settled();
    let source = leave_a_stale_survivor(&mut world);
    let label = Label::new(source, &world.chains(), true).encode();
    world.shared().cluster.recover(2, Some(label));
    assert!(!outlasts_retention(&mut world, source));
    world.assert_latest();
}

#[test]
fn a_restore_from_a_survivor_records_the_choice_against_another_history() {
    let mut world = World::settled();
    world.shared().cluster.restore(true);
    settle(&mut world);
    world.lose_power();
    let chains = world.chains();
    let label = Label::new(chains.last().unwrap().name, &chains, true).encode();
    world.shared().cluster.recover(2, Some(label));
    world.start(2);
    world.run(60, 0);
    world.assert_latest();
}
