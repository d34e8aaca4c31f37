//! Runs seeds in which the cluster's history forks.

use super::{LONG_SEEDS, assert_all_counted, sound_totals};
use sim::{Count, Mistake, Mode};

#[test]
fn no_member_discards_the_last_copy_of_a_write() {
    let Some(totals) = sound_totals(Mode::Mistakes, LONG_SEEDS) else { return };
    assert_all_counted(&totals, Mistake::ALL.map(Count::Mistake));
    for count in [
        Count::Outvoted,
        Count::OtherHistory,
        Count::RestoreRefused,
        Count::KeptMajority,
        Count::KeptMinority,
    ] {
        assert!(totals.counted(count) > LONG_SEEDS / 40, "{count:?} came {} times", totals.counted(count));
    }
    assert_all_counted(&totals, [Count::RememberedRefusal]);
}

#[test]
fn volumes_of_different_moments_keep_their_writes() {
    sound_totals(Mode::Moments, 40);
}

#[test]
fn emptied_hosts_neither_serve_beside_their_cluster_nor_overwrite_it() {
    let Some(totals) = sound_totals(Mode::Emptied, 40) else { return };
    assert_all_counted(&totals, [Count::Stray, Count::KeptDatabase, Count::OtherHistory]);
}

#[test]
fn hosts_that_boot_in_any_order_lose_no_write() {
    let Some(totals) = sound_totals(Mode::Boots, 100) else { return };
    assert_all_counted(&totals, [Count::Stray, Count::UnmountedVolume]);
}
