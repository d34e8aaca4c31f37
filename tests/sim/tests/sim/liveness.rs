//! Runs seeds in which faults stay, and the clients of the healthy members must make progress.

use sim::{Print, Report, liveness::Ailment, plant::Bug, run_liveness};
use std::collections::BTreeSet;

/// The number of seeds that `cargo test` runs. `tests/sim/run.sh` runs many more.
const SEEDS: u64 = 100;

fn sound(seed: u64) -> Report {
    let report = run_liveness(seed, None, Print::Nothing);
    assert_eq!(report.violation, None, "replay: sim --liveness --seed {seed} --story");
    report
}

#[test]
fn healthy_members_make_progress() {
    let reports: Vec<Report> = (0..SEEDS).map(sound).collect();
    let sum = |count: fn(&Report) -> u64| reports.iter().map(count).sum::<u64>();
    assert!(sum(|r| r.slow_runs) > SEEDS / 10, "all disks are slow");
    assert!(sum(|r| r.logins) > SEEDS, "clients log in");
    assert!(sum(|r| r.clock_steps) > SEEDS, "wall clocks step");
    assert!(sum(|r| r.resumptions) > 0, "writes go on after the quota has refused them");
    let ailments: BTreeSet<Ailment> = reports.iter().flat_map(|r| r.ailments.keys().copied()).collect();
    assert_eq!(ailments, BTreeSet::from(Ailment::ALL), "every kind of fault stayed");
}

#[test]
fn the_same_liveness_seed_is_the_same_run() {
    (0..10).for_each(|seed| assert_eq!(sound(seed).trace, sound(seed).trace, "seed {seed}"));
}

/// True if the planted rule breaks a promise of liveness in a run of this kind.
fn finds_handover_by_log_alone(is_of_kind: fn(&Report) -> bool) -> bool {
    let reports = (0..SEEDS).map(|seed| run_liveness(seed, Some(Bug::HandoverByLogAlone), Print::Nothing));
    let mut violations = reports.filter(is_of_kind).filter_map(|report| report.violation);
    violations.any(|text| text.starts_with("no progress") || text.starts_with("no stable leader"))
}

#[test]
fn a_leader_that_hands_over_while_all_disks_are_slow_is_found() {
    assert!(finds_handover_by_log_alone(|report| report.slow_runs > 0));
}

#[test]
fn a_leader_that_stays_with_a_hung_database_is_found() {
    assert!(finds_handover_by_log_alone(|report| report.ailments.contains_key(&Ailment::HungDatabase)));
}

/// In seed 263 the leader's database commits slowly, but never hangs. In seed 556 a member with a hung log is asked for
/// a backup while it installs a snapshot.
#[test]
fn rare_seeds_pass() {
    for seed in [263, 556] {
        sound(seed);
    }
}
