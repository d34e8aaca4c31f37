//! The doctor's view of a store, which must agree with a restore although it has no key.

use jiff::SignedDuration;

use super::world::World;
use crate::format::name::Note;

fn lose_a_log_object(world: &World) {
    let lost = world.chains().iter().max_by_key(|chain| chain.end()).unwrap().best_branch().unwrap().logs[2];
    world.archive().delete(lost.chain, [lost].iter()).unwrap();
}

#[test]
fn a_loss_in_the_middle_and_a_failed_verification_are_damage() {
    let world = World::settled();
    assert_eq!(world.prospect().damage, None);
    world.archive().note(world.chains()[0].name, Note::Unsound(world.now())).unwrap();
    assert!(world.prospect().damage.is_some());

    let world = World::settled();
    lose_a_log_object(&world);
    assert!(world.prospect().damage.is_some());
}

#[test]
fn an_emptied_cluster_hides_neither_the_real_one_nor_its_own_damage() {
    let mut world = World::settled();
    world.shared().cluster.restore(false);
    world.run(120, 0);
    let states = world.prospect().states;
    assert_eq!(states.len(), 2, "{states:?}");
    assert!(states[0].revision < states[1].revision, "{states:?}");
    lose_a_log_object(&world);
    assert!(world.prospect().damage.is_some());
}

#[test]
fn an_end_in_the_future_has_a_negative_age() {
    let mut world = World::new(1);
    world.shared().skews[0] = SignedDuration::from_hours(9);
    world.start(0);
    world.run(10, 1);
    assert!(world.prospect().states[0].age_seconds < -8 * 3600);
}

#[test]
fn encrypted_chains_of_one_cluster_give_one_state() {
    for is_write_only in [false, true] {
        let mut world = World::new(1);
        world.key_file = Some(include_str!("../../golden/key.txt").into());
        world.base_interval = SignedDuration::from_secs(30);
        world.is_write_only = is_write_only;
        world.start_all();
        world.run(15, 1);
        for _ in 0..40 {
            world.run(1, 1);
            let prospect = world.prospect();
            assert_eq!(prospect.states.len(), 1, "{prospect:?}");
            assert!(prospect.damage.is_none(), "{prospect:?}");
            assert!((0..=10).contains(&prospect.states[0].age_seconds), "{prospect:?}");
        }
    }
}
