//! Runs seeds in which disks lie.

use super::{LONG_SEEDS, assert_all_counted, sound_totals};
use sim::{Count, Exemption, Mode, lie::Lie};

fn check(voters: usize) {
    use Exemption::{LastWrite, OlderVolume, StalePage, UncheckedMetadata};
    let Some(totals) = sound_totals(Mode::Lying(voters), LONG_SEEDS) else { return };
    for repair in [Count::LogRepair, Count::DatabaseRepair] {
        assert!(totals.counted(repair) > LONG_SEEDS / 8, "{repair:?} came {} times", totals.counted(repair));
    }
    let exempt =
        [OlderVolume, LastWrite, StalePage, UncheckedMetadata].map(|one| totals.counted(Count::Exempt(one)));
    assert!(exempt.iter().sum::<u64>() < LONG_SEEDS / 5, "few runs are exempt");
    assert_all_counted(&totals, Lie::ALL.map(Count::Lie));
    assert_all_counted(&totals, [Count::PassedReadError, Count::WrongData, Count::Outvoted]);
}

#[test]
fn three_voters_survive_lying_disks() {
    check(3);
}

#[test]
fn five_voters_survive_lying_disks() {
    check(5);
}
