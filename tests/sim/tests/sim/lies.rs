//! Runs seeds in which disks lie, and checks that the bugs planted in the repair are found.

use super::{assert_all_counted, assert_found, sound, sound_totals};
use sim::{Bug, Count, Exemption, Mode, lie::Lie};

/// The number of seeds for each size. `tests/sim/run.sh` runs many more.
const SEEDS: u64 = 150;

fn check(voters: usize) {
    use Exemption::{LastWrite, OlderVolume, StalePage, UncheckedPage};
    let totals = sound_totals(Mode::Lying(voters), SEEDS);
    for repair in [Count::LogRepair, Count::DatabaseRepair] {
        assert!(totals.counted(repair) > SEEDS / 5, "{repair:?} came {} times", totals.counted(repair));
    }
    let exempt =
        [OlderVolume, LastWrite, StalePage, UncheckedPage].map(|one| totals.counted(Count::Exempt(one)));
    assert!(exempt.iter().sum::<u64>() < SEEDS / 5, "few runs are exempt");
    assert_all_counted(&totals, Lie::ALL.map(Count::Lie));
}

#[test]
fn three_voters_survive_lying_disks() {
    check(3);
}

#[test]
fn five_voters_survive_lying_disks() {
    check(5);
}

/// In these runs a member wins an election without a database, and still leads when it gets one.
#[test]
fn a_leader_that_gets_its_database_expires_leases() {
    for seed in [271, 556] {
        sound(Mode::Lying(5), seed);
    }
}

#[test]
fn a_hole_that_is_taken_for_the_end_is_found() {
    assert_found(Mode::Plain, Bug::HoleTakenForEnd, 300, "notices nothing");
}

#[test]
fn a_damaged_member_that_votes_is_found() {
    assert_found(Mode::Plain, Bug::DamagedMemberVotes, 300, "though it once had");
}

#[test]
fn a_mark_that_is_cleared_too_early_is_found() {
    assert_found(Mode::Plain, Bug::MarkClearedEarly, 300, "though it once had");
}
