//! Runs seeds in which members go away and return.

use super::{LONG_SEEDS, assert_all_counted, sound_totals};
use sim::{Count, Hardship, Mode};

#[test]
fn a_returning_member_catches_up_with_one_snapshot_at_most() {
    let Some(totals) = sound_totals(Mode::Returns, LONG_SEEDS) else { return };
    assert_all_counted(&totals, Hardship::ALL.map(Count::Hardship));
    for count in [Count::Snapshot, Count::ReturnWithoutSnapshot] {
        assert!(totals.counted(count) > LONG_SEEDS / 3, "{count:?} came {} times", totals.counted(count));
    }
}

#[test]
fn the_quota_stops_a_runaway_writer_and_no_follower_that_catches_up_does() {
    let Some(totals) = sound_totals(Mode::Quota, LONG_SEEDS) else { return };
    assert!(totals.counted(Count::FollowerOverQuota) > LONG_SEEDS);
    assert!(totals.counted(Count::FullLeader) < LONG_SEEDS / 3);
    assert!(totals.counted(Count::StoppedWriter) > LONG_SEEDS / 2);
    assert!(totals.counted(Count::StoppedByFollower) > LONG_SEEDS / 20);
}

#[test]
fn limits_stop_runaway_writers_and_their_counts_are_exact() {
    let Some(totals) = sound_totals(Mode::Limits, LONG_SEEDS) else { return };
    for count in [Count::Recount, Count::RefusedByLimit] {
        assert!(totals.counted(count) > 10 * LONG_SEEDS, "{count:?} came {} times", totals.counted(count));
    }
    assert!(totals.counted(Count::Snapshot) > LONG_SEEDS / 10);
}
