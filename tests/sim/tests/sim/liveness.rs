//! Runs seeds in which faults stay, and the clients of the healthy members must make progress.

use super::{assert_all_counted, failures, repeated, sound, sound_totals};
use sim::{Bug, Count, Fault, Mode, liveness::Ailment};

/// The number of seeds that `cargo test` runs. `tests/sim/run.sh` runs many more.
const SEEDS: u64 = 100;

#[test]
fn healthy_members_make_progress() {
    let totals = sound_totals(Mode::Liveness, SEEDS);
    assert!(totals.counted(Count::AllDisksSlow) > SEEDS / 10, "all disks are slow");
    assert!(totals.counted(Count::Login) > SEEDS, "clients log in");
    assert!(totals.counted(Count::Fault(Fault::ClockStep)) > SEEDS, "wall clocks step");
    assert!(totals.counted(Count::Resumption) > 0, "writes go on after the quota has refused them");
    assert_all_counted(&totals, Ailment::ALL.map(Count::Ailment));
}

#[test]
fn the_same_liveness_seed_is_the_same_run() {
    (0..10).for_each(|seed| _ = repeated(Mode::Liveness, seed));
}

/// True if the planted rule breaks a promise of liveness in a run that has this count.
fn finds_handover_by_log_alone(kind: Count) -> bool {
    failures(Mode::Liveness, Bug::HandoverByLogAlone, SEEDS).any(|(text, report)| {
        report.counted(kind) > 0 && (text.starts_with("no progress") || text.starts_with("no stable leader"))
    })
}

#[test]
fn a_leader_that_hands_over_while_all_disks_are_slow_is_found() {
    assert!(finds_handover_by_log_alone(Count::AllDisksSlow));
}

#[test]
fn a_leader_that_stays_with_a_hung_database_is_found() {
    assert!(finds_handover_by_log_alone(Count::Ailment(Ailment::HungDatabase)));
}

/// In seed 263 the leader's database commits slowly, but never hangs. In seed 556 a member with a hung log is asked for
/// a backup while it installs a snapshot.
#[test]
fn rare_seeds_pass() {
    for seed in [263, 556] {
        sound(Mode::Liveness, seed);
    }
}
