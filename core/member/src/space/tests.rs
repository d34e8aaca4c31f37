//! The transitions of [`Space`], and the thresholds of defragmentation.

use super::*;
use state::space::FREE_BYTES_MIN;

const MB: u64 = 1_000_000;
const GB: u64 = 1000 * MB;
const PACKED: DefragOutcome = DefragOutcome::Leaves { free_bytes: 0 };

fn file(size: u64, used: u64, now_ms: u64) -> Observation {
    let sizes = Sizes { file: size, free: size - used, uncommitted: 0 };
    Observation { now: Time(now_ms), sizes, ..Observation::default() }
}

fn compacting(compact_revision: i64, finished_revision: i64, seen: Observation) -> Observation {
    Observation { compact_revision, finished_revision, ..seen }
}

fn follower() -> Space {
    Space::new(Some(100 * MB), Some(FREE_BYTES_MIN))
}

fn settled_leader(quota_bytes: Option<u64>, free_bytes_min: Option<u64>) -> Space {
    let mut space = Space::new(quota_bytes, free_bytes_min);
    space.lead();
    space.advance(&file(0, 0, 0));
    assert_eq!(space.role, Role::SettledLeader);
    space
}

fn begins(space: &mut Space, seen: Observation) -> bool {
    space.advance(&seen).is_some()
}

#[test]
fn a_new_leader_counts_its_bytes_in_use_until_it_has_compacted_and_defragmented() {
    for outcome in [PACKED, DefragOutcome::Failed] {
        let mut space = follower();
        let sizes = Sizes { file: 150 * MB, free: 80 * MB, uncommitted: 5 * MB };
        let seen = Observation { sizes, ..Observation::default() };
        assert_eq!(space.counted_bytes(sizes), 0);

        space.lead();
        assert!(!begins(&mut space, compacting(7, 3, seen)));
        assert_eq!(space.counted_bytes(sizes), 75 * MB);
        assert!(begins(&mut space, compacting(9, 7, seen)), "a later compaction is not awaited");
        assert_eq!(space.counted_bytes(sizes), 75 * MB);

        space.end_defrag(outcome, 9);
        assert_eq!(space.counted_bytes(sizes), 150 * MB);
        space.follow();
        assert_eq!(space.counted_bytes(sizes), 0);
    }
}

#[test]
fn a_defragmentation_from_before_the_election_settles_no_leader() {
    let mut space = follower();
    assert!(begins(&mut space, file(150 * MB, 70 * MB, 0)));
    space.lead();
    space.end_defrag(PACKED, 1);

    let bloated = compacting(1, 1, file(120 * MB, 70 * MB, 2999));
    assert!(!begins(&mut space, bloated));
    assert_eq!(space.counted_bytes(bloated.sizes), 70 * MB);
    assert!(begins(&mut space, Observation { now: Time(3000), ..bloated }));
}

#[test]
fn a_settled_leader_counts_the_rows_that_its_file_has_no_room_for() {
    let space = settled_leader(Some(100 * MB), None);
    for (uncommitted, counted) in [(0, 80), (10, 80), (30, 100)] {
        let sizes = Sizes { file: 80 * MB, free: 10 * MB, uncommitted: uncommitted * MB };
        assert_eq!(space.counted_bytes(sizes), counted * MB);
    }
}

#[test]
fn a_follower_counts_what_was_in_use_when_it_had_caught_up_and_compacted() {
    let mut space = follower();
    let full = file(120 * MB, 120 * MB, 0);
    space.advance(&compacting(5, 5, full));
    assert!(space.awaited_round().is_some());
    space.advance(&Observation { has_caught_up: true, ..compacting(7, 5, full) });
    assert_eq!(space.counted_bytes(full.sizes), 0);

    // It has applied another backlog meanwhile, with further compactions.
    let later = Observation { written_bytes: 40 * MB, ..compacting(9, 7, file(160 * MB, 160 * MB, 0)) };
    space.advance(&later);
    assert_eq!(space.counted_bytes(later.sizes), 106 * MB);

    space.begin_compaction();
    assert_eq!(space.counted_bytes(later.sizes), 0);
}

#[test]
fn a_follower_counts_the_gaps_in_its_pages_only_after_a_defragmentation() {
    let mut space = follower();
    let caught_up = |size, used| Observation { has_caught_up: true, ..file(size * MB, used * MB, 0) };
    assert!(begins(&mut space, caught_up(150, 102)));
    assert!(space.has_room(MB, caught_up(150, 102).sizes));

    space.end_defrag(PACKED, 0);
    space.advance(&caught_up(101, 101));
    assert!(!space.has_room(1, caught_up(101, 101).sizes));
}

#[test]
fn a_follower_without_a_leader_still_defragments() {
    let mut space = follower();
    space.advance(&compacting(7, 5, file(120 * MB, 120 * MB, 0)));
    let compacted = compacting(7, 7, file(120 * MB, 20 * MB, 0));
    assert!((0..2).any(|_| begins(&mut space, compacted)));
}

#[test]
fn a_clients_defragmentation_is_not_replaced_by_an_automatic_one() {
    let mut space = follower();
    assert!(space.begin_client_defrag(0).is_for_client);
    assert!(!begins(&mut space, file(150 * MB, 70 * MB, 0)));

    space.end_defrag(DefragOutcome::Failed, 0);
    space.end_defrag(DefragOutcome::Failed, 0);
    assert_eq!(
        space.advance(&file(150 * MB, 70 * MB, 0)),
        Some(DefragJob { is_for_client: false, bytes_max: 90 * MB })
    );
}

#[test]
fn a_nearly_full_file_is_defragmented_for_less_gain() {
    let leader = || settled_leader(Some(100 * MB), Some(FREE_BYTES_MIN));
    for (size, used, has_alarm, due) in [
        (89, 70, true, false),
        (90, 85, false, true),
        (92, 89, false, false),
        (92, 89, true, true),
        (100, 97, true, false),
    ] {
        let seen = Observation { has_alarm, ..file(size * MB, used * MB, 0) };
        assert_eq!(begins(&mut leader(), seen), due, "{seen:?}");
    }

    let mut space = leader();
    let full = |now_ms| file(100 * MB, 80 * MB, now_ms);
    assert!(begins(&mut space, full(0)));
    assert!(!begins(&mut space, full(60_000)), "a slow copy is not started again");
    space.end_defrag(PACKED, 0);
    assert!(!begins(&mut space, full(2999)));
    assert!(begins(&mut space, full(3000)));

    space.end_defrag(DefragOutcome::Leaves { free_bytes: 6 * MB }, 0);
    assert!(!begins(&mut space, file(96 * MB, 90 * MB, 60_000)), "another copy would gain nothing");
    assert!(begins(&mut space, file(96 * MB, 85 * MB, 60_000)));
}

#[test]
fn defragmentation_needs_free_space_and_is_rate_limited() {
    let mut space = settled_leader(Some(2 * GB + GB / 4), Some(100));
    for (size, used, finished_revision, now_ms, due) in [
        (110, 10, 0, 0, false),
        (900, 600, 0, 0, false),
        (900, 599, 0, 0, false),
        (900, 599, 1, 0, true),
        (2 * GB, GB, 1, 29_999, false),
        (2 * GB, GB, 1, 30_000, true),
        (2 * GB, GB, 1, 229_999, false),
        (2 * GB, GB, 1, 230_000, true),
    ] {
        let seen = compacting(1, finished_revision, file(size, used, now_ms));
        assert_eq!(begins(&mut space, seen), due, "{seen:?}");
        space.end_defrag(PACKED, 1);
    }
}

#[test]
fn a_large_database_is_not_defragmented_while_writes_refill_it() {
    let mut space = settled_leader(None, Some(100));
    // The free space grows during a long compaction, which says nothing about the writes.
    for second in 0..30 {
        assert!(!begins(
            &mut space,
            compacting(1, 0, file(3 * GB, 2 * GB - second * 30 * MB, second * 1000))
        ));
    }
    for second in 30..90 {
        assert!(!begins(&mut space, compacting(1, 1, file(3 * GB, GB + second * 5 * MB, second * 1000))));
    }
    // The writes slow down from 5 MB to 1 MB a second.
    let slowly = |second: u64| compacting(1, 1, file(3 * GB, 1355 * MB + second * MB, second * 1000));
    assert!((90..112).any(|second| begins(&mut space, slowly(second))));

    // Writes that extend the file, because the free pages are too scattered, refill nothing.
    let mut space = settled_leader(None, Some(100));
    assert!(!begins(&mut space, file(3 * GB, GB, 0)));
    assert!(begins(&mut space, file(4 * GB, 2 * GB, 10_000)));
}

#[test]
fn switched_off_it_defragments_only_a_nearly_full_file_that_does_not_count() {
    assert!(!begins(&mut settled_leader(Some(100 * MB), None), file(200 * MB, MB, 0)));
    assert!(!begins(&mut Space::new(Some(100 * MB), None), file(80 * MB, MB, 0)));
    assert!(begins(&mut Space::new(Some(100 * MB), None), file(200 * MB, MB, 0)));
}

#[test]
fn pages_that_a_compaction_has_freed_in_a_copy_are_worth_another() {
    for (compact_revision, is_worth_another) in [(0, false), (1, true)] {
        let mut space = settled_leader(Some(100 * GB), Some(FREE_BYTES_MIN));
        assert!(begins(&mut space, file(300 * GB, 200 * GB, 0)));
        space.end_defrag(DefragOutcome::Leaves { free_bytes: 150 * GB }, compact_revision);
        assert_eq!(begins(&mut space, file(200 * GB, 50 * GB, GB)), is_worth_another);
    }
}
