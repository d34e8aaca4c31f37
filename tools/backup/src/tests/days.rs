//! Single events in the life of a backup, and what an operator sees of them.

use jiff::SignedDuration;
use units::Index;

use super::{cluster::Truth, world::World};
use crate::{
    catalog::{self, Chain, Span, Target},
    format::keys::Keys,
    retention::Retention,
};

fn spans(world: &World) -> Vec<Span> {
    catalog::spans(&world.chains().iter().flat_map(Chain::branches).collect::<Vec<_>>())
}

#[test]
fn a_standby_takes_over_within_a_minute_and_leaves_no_gap() {
    let mut world = World::settled();
    world.writers[0] = None;
    world.run(50, 1);
    assert!(
        !world.writing().is_empty() && world.metric(world.writing()[0], "last_shipped_age_seconds") < 10.0
    );
    world.run(60, 1);
    assert_eq!((world.writing().len(), world.chains().len(), spans(&world).len()), (1, 1, 1));
}

#[test]
fn each_second_restores_to_the_writes_before_it() {
    let mut world = World::settled();
    let mut moments = Vec::new();
    for second in 0..40 {
        // The store is away for a while, so some marks are shipped late.
        world.store.content().failing_percent = if (10..30).contains(&second) { 100 } else { 0 };
        moments.push((world.now(), world.shared().cluster.commit()));
        world.run(1, 8);
    }
    world.run(20, 0);
    for pair in moments.windows(2) {
        let [(before, least), (time, most)] = *pair else { unreachable!() };
        let replayed = world.restore(Target::Time(time), "").unwrap();
        assert!(
            (least..=most).contains(&replayed.replica.index()) && (before..=time).contains(&replayed.time),
            "{time}"
        );
    }
}

#[test]
fn a_log_that_was_purged_while_the_store_was_away_is_a_reported_gap() {
    let mut world = World::settled();
    world.store.content().failing_percent = 100;
    world.run(30, 4);
    let lost = world.shared().cluster.replica().revision();
    world.run(30, 4);
    (0..3).for_each(|n| world.shared().cluster.purge(n, 1));
    assert!(
        world.metric(0, "last_shipped_age_seconds") > 55.0
            && world.metric(0, "failures_total{activity=\"upload\"}") > 0.0
    );
    world.store.content().failing_percent = 0;
    world.run(90, 1);
    assert!((0..3).any(|n| world.metric(n, "gaps_total") == 1.0));
    assert_eq!(spans(&world).len(), 2);
    let text = world.refusal(Target::Revision(lost));
    assert!(text.contains(&format!("does not hold revision {lost}")), "{text}");
    assert_eq!(text.matches("revisions").count(), 2, "{text}");
}

#[test]
fn after_an_outage_a_replaced_host_leaves_the_chain_to_those_that_can_continue_it() {
    for head_start in [0, 5, 15] {
        let mut world = World::settled();
        world.lose_power();
        world.run(35, 1);
        let meanwhile = world.shared().cluster.replica().revision();
        world.run(35, 1);
        world.shared().cluster.replace(0);
        world.start(0);
        world.run(head_start, 1);
        world.start(1);
        world.run(60, 1);
        assert_eq!((world.chains().len(), world.metric(0, "gaps_total")), (1, 0.0));
        assert_eq!(world.restore(Target::Revision(meanwhile), "").unwrap().replica.revision(), meanwhile);
        world.assert_latest();
    }
}

#[test]
fn a_host_that_is_replaced_while_the_store_is_away_leaves_no_gap() {
    // The hosts notice the store's return in different orders.
    for away in (60..72).step_by(2) {
        let mut world = World::settled();
        world.store.content().failing_percent = 100;
        world.writers[0] = None;
        world.run(5, 1);
        world.shared().cluster.replace(0);
        world.start(0);
        world.run(away, 1);
        world.store.content().failing_percent = 0;
        world.run(60, 1);
        assert_eq!((world.chains().len(), spans(&world).len()), (1, 1), "after {away} s");
    }
}

#[test]
fn two_histories_with_one_revision_are_listed_and_can_be_chosen() {
    let mut world = World::settled();
    world.shared().cluster.restore(false);
    world.run(200, 1);
    let revision = spans(&world).last().unwrap().first_revision.max(spans(&world)[0].first_revision);
    let revision = revision.min(spans(&world)[0].last_revision);
    let text = world.refusal(Target::Revision(revision));
    let selectors = text.split("--chain ").skip(1).map(|rest| rest.split(' ').next().unwrap());
    let found: Vec<Truth> = selectors
        .map(|selector| Truth::of(&mut world.restore(Target::Revision(revision), selector).unwrap().replica))
        .collect();
    assert_eq!(found.len(), 2, "{text}");
    assert_ne!(found[0], found[1], "{text}");
}

#[test]
fn new_chains_overlap_and_old_ones_expire() {
    let mut world = World::new(3);
    world.base_interval = SignedDuration::from_secs(60);
    world.retention = Some(Retention { age: SignedDuration::from_secs(150), count: 2 });
    world.start(0);
    world.run(600, 1);
    let [span] = spans(&world)[..] else { panic!("{:?}", spans(&world)) };
    assert!((150..300).contains(&world.now().duration_since(span.from).as_secs()), "{span:?}");
    for revision in (span.first_revision..=span.last_revision).step_by(7) {
        assert_eq!(world.restore(Target::Revision(revision), "").unwrap().replica.revision(), revision);
    }
}

#[test]
fn a_writer_whose_clock_is_behind_still_writes_the_latest_state() {
    let mut world = World::settled();
    world.shared().skews[1] = SignedDuration::from_mins(-10);
    world.writers[0] = None;
    world.writers[2] = None;
    world.start(1);
    world.run(60, 1);
    world.start(1);
    world.run(30, 1);
    world.run(10, 0);
    let mut latest = world.restore(Target::Latest, "").unwrap();
    assert_eq!(Truth::of(&mut latest.replica), Truth::of(world.shared().cluster.replica()));
    assert_eq!(world.chains().len(), 1);
}

#[test]
fn a_new_key_begins_a_new_chain_which_the_old_key_does_not_open() {
    let mut world = World::settled();
    world.key_file = Some(Keys::generate().0);
    world.start(0);
    world.run(20, 1);
    assert_eq!(
        world.chains().iter().map(|chain| chain.name.key.is_some()).collect::<Vec<_>>(),
        [false, true]
    );
    world.restore(Target::Latest, "").unwrap();
    world.key_file = Some(Keys::generate().0);
    assert!(world.refusal(Target::Latest).starts_with("wrong key: v1-"));
    world.key_file = None;
    assert!(world.refusal(Target::Latest).ends_with("pass the private key with --identity"));
}

#[test]
fn a_chain_that_has_lost_an_object_gets_a_successor() {
    let mut world = World::settled();
    world.store.content().objects.retain(|(_, name), _| !name.starts_with("base-000002"));
    assert!(world.refusal(Target::Latest).contains("/base-000002-… is missing"));
    world.run(3700, 0);
    assert!(world.now().duration_since(world.restore(Target::Latest, "").unwrap().time).as_secs() < 10);
}

#[test]
fn a_new_chain_is_the_latest_even_if_its_clock_is_behind() {
    let mut world = World::settled();
    world.writers = Default::default();
    world.shared().skews[0] = SignedDuration::from_mins(-10);
    (0..5).for_each(|_| world.shared().cluster.write(20));
    world.shared().cluster.purge(0, 1);
    world.start(0);
    world.run(60, 1);
    world.run(10, 0);
    let mut latest = world.restore(Target::Latest, "").unwrap();
    assert_eq!(
        (world.chains().len(), Truth::of(&mut latest.replica)),
        (2, Truth::of(world.shared().cluster.replica()))
    );
}

#[test]
fn a_clock_that_jumps_and_comes_back_hides_no_time() {
    let mut world = World::settled();
    world.writers = Default::default();
    world.run(10, 0);
    for (hours, load) in [(1, 0), (0, 1)] {
        world.shared().skews[0] = SignedDuration::from_hours(hours);
        world.start(0);
        world.run(20, load);
    }
    let time = world.now() + SignedDuration::from_secs(2);
    let least = world.shared().cluster.commit();
    world.run(15, 1);
    assert!(world.restore(Target::Time(time), "").unwrap().replica.index() >= least);
}

#[test]
fn a_time_without_a_writer_is_a_gap_if_any_entry_falls_into_it() {
    for has_entry in [false, true] {
        let mut world = World::settled();
        world.run(10, 0);
        world.writers = Default::default();
        world.run(30, 0);
        if has_entry {
            world.shared().cluster.elect();
        }
        let time = world.now();
        world.run(30, 0);
        world.start(0);
        world.run(20, 0);
        assert_eq!(world.restore(Target::Time(time), "").is_err(), has_entry);
    }
}

#[test]
fn a_writer_that_stops_under_load_ships_all_that_was_committed() {
    for seconds in 0..10 {
        let mut world = World::settled();
        world.run(seconds, 3);
        world.shared().cluster.write(2);
        let committed = world.shared().cluster.commit();
        world.writers[0].as_mut().unwrap().0.stop();
        world.run(5, 3);
        assert!(world.writers[0].as_ref().unwrap().0.is_idle());
        assert!(world.restore(Target::Latest, "").unwrap().replica.index() >= committed);
    }
}

#[test]
fn a_later_format_stops_no_writer_and_is_not_passed_over() {
    let mut world = World::settled();
    let chain = world.chains()[0].name.to_string();
    world.store.content().objects.insert((chain.replace("v1", "v2"), "object".into()), Vec::new().into());
    world.start(0);
    world.run(30, 1);
    assert!(world.now().duration_since(world.restore(Target::Latest, &chain).unwrap().time).as_secs() < 10);
    assert!(world.refusal(Target::Latest).contains("has a newer format"));
}

#[test]
fn a_snapshot_may_take_longer_than_the_member_keeps_its_log() {
    let mut world = World::new(4);
    (0..24).for_each(|_| world.shared().cluster.write_large());
    // The second write begins a small segment. The simulated disk shrinks a large one even while it is open.
    (0..2).for_each(|_| world.shared().cluster.write(2));
    world.start(0);
    let cx = world.writers[0].as_ref().unwrap().1.clone();
    let (base, mut tail) = follow::Base::take(&*cx.member, &cx.log, &cx.settings.work_dir).unwrap();
    assert!(follow::Tail::after(&cx.log, base.position).is_err(), "the segment is purged");
    assert!(tail.advance(None, usize::MAX).unwrap());
    let entries: Vec<_> = std::iter::from_fn(|| tail.take(Index::MAX)).collect();
    assert!(
        entries.len() > 100
            && world.shared().cluster.history()[base.position.index.0 as usize..].starts_with(&entries)
    );
}

#[test]
fn a_writer_whose_member_is_replaced_leaves_the_branch_to_a_standby() {
    let mut world = World::settled();
    world.shared().cluster.write(5);
    world.shared().cluster.replace(0);
    world.run(90, 1);
    assert_eq!((world.writing().len(), world.chains().len(), spans(&world).len()), (1, 1, 1));
}

#[test]
fn a_replacement_just_after_a_new_base_leaves_no_gap() {
    let mut world = World::new(1);
    world.base_interval = SignedDuration::from_secs(100);
    world.start(0);
    world.run(10, 1);
    (1..3).for_each(|n| world.start(n));
    world.run(80, 1);
    world.run(20, 0);
    let branch = world.chains()[1].best_branch().expect("a second chain");
    assert_eq!(branch.last().last, branch.first().last, "the new chain has no entries yet");
    world.shared().cluster.write(5);
    world.shared().cluster.replace(0);
    world.run(60, 1);
    assert!(!world.writing().is_empty());
    assert_eq!((world.metric(0, "gaps_total"), spans(&world).len()), (0.0, 1));
}

#[test]
fn a_writer_that_dies_just_after_a_new_base_leaves_no_gap() {
    for seed in 0..5 {
        let mut world = World::new(seed);
        world.base_interval = SignedDuration::from_secs(22);
        world.start(0);
        let is_whole = (0..400).any(|_| {
            world.step(3);
            world.chains().get(1).and_then(Chain::best_branch).is_some()
        });
        assert!(is_whole, "seed {seed}");
        world.start(0);
        world.run(10, 1);
        assert_eq!(spans(&world).len(), 1, "seed {seed}");
    }
}
