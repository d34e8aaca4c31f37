//! A writer that dies during each new base leaves unfinished chains, which are all newer than the one that it writes.

use jiff::SignedDuration;

use super::world::{SWITCH_LOGS_MAX, World};
use crate::{
    catalog::{Chain, Target, histories},
    format::name::Note,
    label::Label,
    moment::show,
    retention::Retention,
};

const DAY: SignedDuration = SignedDuration::from_hours(24);

/// A world without writers, whose only whole chain is behind `count` unfinished ones.
fn littered(count: usize) -> World {
    let mut world = World::settled();
    litter(&mut world, count);
    world
}

fn litter(world: &mut World, count: usize) {
    world.lose_power();
    world.base_interval = SignedDuration::from_secs(20);
    world.fatal_object = Some("base-");
    world.start(1);
    let has_died_enough = (0..100 * count).any(|_| {
        world.step(1);
        unfinished(world) == count && world.writing().is_empty()
    });
    assert!(has_died_enough);
    world.lose_power();
    world.base_interval = DAY;
    world.fatal_object = None;
}

fn unfinished(world: &World) -> usize {
    world.chains().iter().filter(|chain| chain.is_unfinished()).count()
}

/// The first form of a label, for a restore of the oldest chain.
fn short_label(world: &World) -> Vec<u8> {
    let chains = world.chains();
    let count = |chain: &Chain| (chain.name.to_string(), chain.logs().count().into());
    let logs: serde_json::Map<_, _> = chains.iter().rev().take(8).map(count).collect();
    serde_json::json!({"source": chains[0].name.to_string(), "logs": logs, "is_choice": true})
        .to_string()
        .into()
}

#[test]
fn the_next_writer_leaves_no_gap() {
    for successor in [0, 1] {
        let mut world = littered(12);
        world.run(2, 1);
        let meanwhile = world.shared().cluster.replica().revision();
        world.run(5, 1);
        world.start(successor);
        world.run(60, 1);
        assert_eq!(world.restore(Target::Revision(meanwhile), "").unwrap().replica.revision(), meanwhile);
        world.assert_latest();
    }
}

#[test]
fn a_cluster_that_runs_on_after_a_restore_keeps_its_last_chain() {
    for (is_kept, is_short) in [(true, false), (false, false), (true, true), (false, true)] {
        let mut world = littered(12);
        let live = world.restore(Target::Latest, "").unwrap().chain;
        let label =
            if is_short { short_label(&world) } else { Label::new(live, &world.chains(), true).encode() };
        world.start(0);
        world.run(if is_kept { 6 * SWITCH_LOGS_MAX as u64 } else { 10 }, 1);
        world.lose_power();

        world.shared().cluster.restore_labeled(label);
        world.base_interval = SignedDuration::from_secs(50);
        world.retention = Some(Retention { age: SignedDuration::ZERO, count: 1 });
        world.start(0);
        world.run(200, 0);
        assert_eq!(world.archive().chains().unwrap().contains(&live), is_kept);
        assert_eq!(histories(&world.chains()).len(), 1 + usize::from(is_kept));
    }
}

#[test]
fn a_writer_that_may_not_list_records_the_choice_against_a_hidden_history() {
    let mut world = World::settled();
    world.shared().cluster.restore(true);
    world.run(90, 1);
    let chosen = world.chains().into_iter().filter(Chain::is_restorable).max_by_key(Chain::end).unwrap().name;
    litter(&mut world, 12);
    assert!(world.refusal(Target::Latest).contains("two different timelines"));
    world.adopt(&world.restore(Target::Latest, &chosen.to_string()).unwrap());
    world.is_write_only = true;
    world.start(0);
    world.run(20, 1);
    world.assert_latest();
    assert!(world.chains().last().unwrap().notes().count() < 12, "a note for each unfinished chain");
}

#[test]
fn the_doctor_finds_the_end_behind_a_short_chain_and_unfinished_ones() {
    let has_short_chain = |world: &World| {
        let chains = world.chains();
        chains[1..].iter().any(Chain::is_restorable) && chains.iter().all(|it| it.end() <= chains[0].end())
    };
    let start_together = |seed| {
        let mut world = World::new(seed);
        world.start_all();
        world.run(60, 1);
        world
    };
    let mut world = (0..20).map(start_together).find(has_short_chain).expect("a short chain");
    world.run(450, 0);
    litter(&mut world, 12);
    let end = world.restore(Target::Latest, "").unwrap().time;
    assert_eq!(world.prospect().states[0].age_seconds, world.now().duration_since(end).as_secs());
    world.run(600, 0);
    assert_eq!(world.prospect().states[0].age_seconds, world.now().duration_since(end).as_secs());
}

#[test]
fn a_writer_lists_each_of_them_once_and_then_as_often_as_if_they_were_few() {
    let [few, many] = [10, 40].map(|count| {
        let mut world = littered(count);
        world.run(30, 0);
        world.store.content().listings = 0;
        world.start(1);
        world.run(10, 0);
        let at_start = std::mem::take(&mut world.store.content().listings);
        assert_eq!(world.writing(), [1]);
        world.run(120, 0);
        (at_start, world.store.content().listings)
    });
    // Maintenance lists every chain too.
    assert!(many.0 <= few.0 + 2 * 30, "{few:?}, {many:?}");
    assert_eq!(many.1, few.1, "{few:?}, {many:?}");
}

#[test]
fn one_whose_writer_comes_back_is_noticed() {
    let mut world = World::settled();
    world.archive().note(world.chains()[0].name, Note::BaseWanted(world.now())).unwrap();
    let has_begun = (0..200).any(|_| {
        world.step(1);
        unfinished(&world) == 1
    });
    assert!(has_begun);
    let frozen = world.writers[0].take();
    world.run(5, 0);
    litter(&mut world, 12);
    world.start(1);
    world.run(60, 0);
    assert_eq!(world.writing(), [1]);

    world.writers[0] = frozen;
    world.run(200, 1);
    assert_eq!((world.writing(), unfinished(&world)), (vec![0], 11));
    world.assert_latest();
}

#[test]
fn they_expire_and_never_count_as_kept_chains() {
    let mut world = littered(12);
    world.retention = Some(Retention { age: SignedDuration::ZERO, count: 1 });
    for _ in 0..2 {
        world.start(0);
        world.run(130, 0);
    }
    assert_eq!((world.chains().len(), unfinished(&world)), (1, 0));
    world.assert_latest();
}

#[test]
fn a_restore_tells_how_far_they_go_beyond_the_last_whole_chain() {
    let mut world = World::settled();
    world.lose_power();
    let restored = world.restore(Target::Latest, "").unwrap();
    world.adopt(&restored);
    world.run(30, 1);
    litter(&mut world, 3);
    let reach = show(world.chains()[3].until());
    let whole = show(restored.time);
    let text = world.refusal(Target::Latest);
    assert!(
        text.ends_with(&format!("reaches {reach}, but can be restored only up to --to-time {whole}")),
        "{text}"
    );
}
