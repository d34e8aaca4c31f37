//! Runs seeds in which disks lie, and checks that the bugs planted in the repair are found.

use super::report;
use sim::{Ending, Print, Report, lie::Lie, plant::Bug, run_lying};
use std::collections::BTreeSet;

/// The number of seeds for each size. `tests/sim/run.sh` runs many more.
const SEEDS: u64 = 150;

fn check(voters: usize) {
    let sound = |seed| {
        let report = run_lying(seed, Some(voters), None, Print::Nothing);
        assert_eq!(report.violation, None, "replay: sim --lying {voters} --seed {seed} --story");
        report
    };
    let reports: Vec<Report> = (0..SEEDS).map(sound).collect();
    let sum = |count: fn(&Report) -> u64| reports.iter().map(count).sum::<u64>();
    assert!(
        sum(|r| r.log_repairs) > SEEDS / 5 && sum(|r| r.database_repairs) > SEEDS / 5,
        "members are repaired"
    );
    assert!(sum(|r| matches!(r.ending, Some(Ending::Exempt(_))).into()) < SEEDS / 5, "few runs are exempt");
    let lies: BTreeSet<Lie> = reports.iter().flat_map(|r| r.lies.keys().copied()).collect();
    assert_eq!(lies, BTreeSet::from(Lie::ALL), "the disks lied in every way");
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
        let report = run_lying(seed, Some(5), None, Print::Nothing);
        assert_eq!(report.violation, None, "replay: sim --lying 5 --seed {seed} --story");
    }
}

fn is_found(bug: Bug, symptom: &str) -> bool {
    (0..300).filter_map(|seed| report(seed, Some(bug)).violation).any(|text| text.contains(symptom))
}

#[test]
fn a_hole_that_is_taken_for_the_end_is_found() {
    assert!(is_found(Bug::HoleTakenForEnd, "notices nothing"));
}

#[test]
fn a_damaged_member_that_votes_is_found() {
    assert!(is_found(Bug::DamagedMemberVotes, "though it once had"));
}

#[test]
fn a_mark_that_is_cleared_too_early_is_found() {
    assert!(is_found(Bug::MarkClearedEarly, "though it once had"));
}
