//! The data of a member that differs from the others never becomes the backup unnoticed.

use follow::Interrupt;

use super::{cluster::scratch, world::World};
use crate::{
    catalog::{Chain, Target},
    error::Error,
    format::name::Note,
    source::Source,
};

/// A world without writers, in which member `n` has a wrong value, and does not know it.
fn with_wrong(n: usize) -> World {
    let world = World::new(1);
    world.shared().cluster.write_balance();
    world.shared().cluster.nodes[n].has_wrong_balance = true;
    world
}

fn differing(world: &World) -> Vec<bool> {
    world.chains().iter().map(Chain::differs).collect()
}

#[test]
fn an_outvoted_member_gives_no_base() {
    let mut world = with_wrong(0);
    world.shared().cluster.nodes[0].is_outvoted = true;
    world.start(0);
    world.run(20, 1);
    assert!(world.chains().is_empty());

    world.start(1);
    world.run(20, 1);
    world.assert_latest();
}

#[test]
fn a_base_that_differs_is_restored_only_on_request() {
    let mut world = with_wrong(0);
    world.start(0);
    world.run(20, 1);
    assert!(world.prospect().damage.is_some());

    let source = Source { archive: world.archive() };
    let at_base = Target::Revision(world.chains()[0].root().unwrap().range().revision);
    for target in [Target::Latest, at_base] {
        let replay = |checks_hash| source.replay(target, "", checks_hash, scratch(), &Interrupt::default());
        assert!(matches!(replay(true), Err(error @ Error::BaseDiffers { .. }) if error.is_damage()));
        assert!(replay(false).is_ok());
    }
}

#[test]
fn a_right_member_replaces_a_base_that_differs() {
    let mut world = with_wrong(0);
    world.start(0);
    world.run(4, 1);
    world.start(1);
    world.run(70, 1);
    assert_eq!(differing(&world), [true, false]);
    assert_eq!(world.writing(), [1]);
    world.assert_latest();
}

#[test]
fn a_wrong_member_gives_no_second_base_until_it_is_right() {
    for is_write_only in [false, true] {
        let mut world = with_wrong(0);
        world.is_write_only = is_write_only;
        world.start(0);
        world.run(700, 0);
        assert_eq!(differing(&world), [true]);
        assert!(world.metric(0, "last_shipped_age_seconds").is_infinite());

        world.shared().cluster.nodes[0].has_wrong_balance = false;
        world.run(620, 0);
        assert_eq!(differing(&world), [true, false]);
        world.assert_latest();
    }
}

#[test]
fn one_wrong_peer_does_not_condemn_a_right_base() {
    let mut world = with_wrong(1);
    world.start(0);
    world.run(60, 0);
    assert_eq!(differing(&world), [false]);
    assert!(world.chains()[0].has(Note::Agreed));
    world.assert_latest();
}

#[test]
fn a_dispute_without_a_majority_fails_each_base_but_causes_no_loop() {
    let mut world = with_wrong(1);
    world.shared().cluster.nodes[2].is_connected = false;
    world.start(0);
    world.run(400, 0);
    assert_eq!(differing(&world), [true, true]);
    assert_eq!(world.writing(), [0]);
}

#[test]
fn silent_peers_are_asked_again_and_a_wrong_successor_does_not_condemn_the_base() {
    for (successor, is_agreed) in [(1, false), (2, true)] {
        let mut world = with_wrong(1);
        (1..3).for_each(|n| world.shared().cluster.nodes[n].is_connected = false);
        world.start(0);
        world.run(15, 0);
        assert!(!world.chains()[0].has(Note::Agreed));
        world.assert_latest();

        world.lose_power();
        world.shared().uptime += std::time::Duration::from_secs(3600);
        (1..3).for_each(|n| world.shared().cluster.nodes[n].is_connected = true);
        world.start(successor);
        world.run(30, 1);
        assert_eq!(differing(&world), [false]);
        assert_eq!(world.chains()[0].has(Note::Agreed), is_agreed);
        world.assert_latest();
    }
}

#[test]
fn a_writer_whose_member_goes_wrong_leaves_the_next_base_to_another_or_else_ships_on() {
    for (is_alone, knows) in [(false, false), (false, true), (true, true)] {
        let mut world = World::settled();
        world.writers[2] = None;
        world.writers[1].take_if(|_| is_alone);
        world.shared().cluster.write_balance();
        world.shared().cluster.nodes[0].has_wrong_balance = true;
        world.shared().cluster.nodes[0].is_outvoted = knows;

        let first = world.chains()[0].name;
        world.archive().note(first, Note::BaseWanted(world.now())).unwrap();
        world.run(150, 1);
        assert_eq!(world.writing(), [usize::from(!is_alone)]);
        assert_eq!(world.chains().len() == 1, is_alone);
        world.assert_latest();
    }
}
