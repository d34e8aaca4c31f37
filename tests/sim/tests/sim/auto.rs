//! Runs seeds, scenarios and planted bugs of clusters that assemble themselves.

use super::{assert_all_counted, assert_found, repeated, sound, sound_totals};
use auto::StepKind;
use sim::{Bug, Count, Exemption, Fault, Mode, Scenario};

/// The number of seeds that `cargo test` runs. `tests/sim/run.sh` runs many more.
const SEEDS: u64 = 200;

const RANDOM: Mode = Mode::Auto(None);

#[test]
fn no_seed_breaks_a_promise() {
    use Count::{Exempt, InterruptedWrite, Recovery, SetAside, Snapshot, Step, StopRefused};
    let totals = sound_totals(RANDOM, SEEDS);
    let sum = |count| totals.counted(count);
    let others = [InterruptedWrite, Recovery, SetAside, Snapshot, StopRefused];
    // The simulated operator adds no member by hand.
    let steps: Vec<Count> =
        StepKind::ALL.into_iter().filter(|kind| *kind != StepKind::Withdraw).map(Step).collect();
    assert_all_counted(&totals, [&Fault::ALL.map(Count::Fault)[..], &steps, &others].concat());
    assert!(sum(Step(StepKind::Remove)) > SEEDS / 5, "voters are replaced");
    let cut_short = sum(Exempt(Exemption::BlindFounding)) + sum(Exempt(Exemption::FoundersLost));
    assert!(cut_short < SEEDS / 20, "{cut_short} runs end with an exemption");
}

#[test]
fn the_same_seed_is_the_same_run() {
    (0..8).for_each(|seed| _ = repeated(RANDOM, seed));
}

#[test]
fn the_failures_of_other_systems_do_not_happen() {
    for scenario in Scenario::ALL {
        let counts: Vec<Count> =
            (0..4).flat_map(|seed| sound(Mode::Auto(Some(scenario)), seed).counts.into_keys()).collect();
        let ends_early = [Exemption::BlindFounding, Exemption::FoundersLost].map(Count::Exempt);
        assert!(!ends_early.iter().any(|count| counts.contains(count)), "{scenario:?} ends early");
        let rolls = matches!(
            scenario,
            Scenario::FastRollingReboot | Scenario::EarlyScaleIn | Scenario::HeldAfterRelease
        );
        assert_eq!(counts.contains(&Count::StopRefused), rolls, "{scenario:?}");
    }
}

#[test]
fn founding_on_a_partial_list_is_found() {
    assert_found(RANDOM, Bug::PartialList, 200, "two clusters");
}

#[test]
fn a_removal_before_the_successor_has_caught_up_is_found() {
    assert_found(RANDOM, Bug::EarlyRemoval, 200, "removed without a successor that has caught up");
}

#[test]
fn counting_a_learner_is_found() {
    assert_found(RANDOM, Bug::CountedLearner, 200, "the other voters are no quorum");
}

#[test]
fn a_serving_cluster_that_gives_up_its_writes_is_found() {
    assert_found(RANDOM, Bug::HastySurrender, 200, "sets acknowledged writes aside");
}
