//! Runs seeds in which the cluster's history forks.

use super::{LONG_SEEDS, assert_all_counted, sound_totals};
use sim::{Count, Exemption, Mistake, Mode};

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
    assert!(totals.counted(Count::Exempt(Exemption::SnapshotBeforeVerdict)) < LONG_SEEDS / 50);
}

#[test]
fn volumes_of_different_moments_keep_their_writes() {
    sound_totals(Mode::Moments, 40);
}
