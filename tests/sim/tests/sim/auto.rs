//! Runs seeds, scenarios and planted bugs of clusters that assemble themselves.

use auto::StepKind;
use sim::{
    Print,
    auto::{Bug, Count, Exemption, Fault, Report, Scenario, run},
};

/// The number of seeds that `cargo test` runs. `tests/sim/run.sh` runs many more.
const SEEDS: u64 = 200;

fn sound(seed: u64, scenario: Option<Scenario>) -> Report {
    let report = run(seed, scenario, None, Print::Nothing);
    let flag = scenario.map_or("--auto".into(), |scenario| format!("--scenario {scenario:?}"));
    assert_eq!(
        report.violation, None,
        "replay: cargo run --profile test -p sim -- {flag} --seed {seed} --story"
    );
    report
}

#[test]
fn no_seed_breaks_a_promise() {
    use Count::{Exempt, InterruptedWrite, Recovery, SetAside, Snapshot, Step, StopRefused};
    let reports: Vec<Report> = (0..SEEDS).map(|seed| sound(seed, None)).collect();
    let sum = |count: Count| reports.iter().filter_map(|report| report.counts.get(&count)).sum::<u64>();
    let others = [InterruptedWrite, Recovery, SetAside, Snapshot, StopRefused];
    // The simulated operator adds no member by hand.
    let steps: Vec<Count> =
        StepKind::ALL.into_iter().filter(|kind| *kind != StepKind::Withdraw).map(Step).collect();
    for count in [&Fault::ALL.map(Count::Fault)[..], &steps, &others].concat() {
        assert!(sum(count) > 0, "no seed has {count:?}");
    }
    assert!(sum(Step(StepKind::Remove)) > SEEDS / 5, "voters are replaced");
    let cut_short = sum(Exempt(Exemption::BlindFounding)) + sum(Exempt(Exemption::FoundersLost));
    assert!(cut_short < SEEDS / 20, "{cut_short} runs end with an exemption");
}

#[test]
fn the_same_seed_is_the_same_run() {
    for seed in 0..8 {
        assert_eq!(sound(seed, None).trace, sound(seed, None).trace, "seed {seed}");
    }
}

#[test]
fn the_failures_of_other_systems_do_not_happen() {
    for scenario in Scenario::ALL {
        let counts: Vec<Count> =
            (0..4).flat_map(|seed| sound(seed, Some(scenario)).counts.into_keys()).collect();
        let ends_early = [Exemption::BlindFounding, Exemption::FoundersLost].map(Count::Exempt);
        assert!(!ends_early.iter().any(|count| counts.contains(count)), "{scenario:?} ends early");
        let rolls = matches!(
            scenario,
            Scenario::FastRollingReboot | Scenario::EarlyScaleIn | Scenario::HeldAfterRelease
        );
        assert_eq!(counts.contains(&Count::StopRefused), rolls, "{scenario:?}");
    }
}

fn assert_found(bug: Bug, symptom: &str) {
    let mut violations = (0..200).filter_map(|seed| run(seed, None, Some(bug), Print::Nothing).violation);
    assert!(violations.any(|violation| violation.contains(symptom)), "{bug:?} was not found");
}

#[test]
fn founding_on_a_partial_list_is_found() {
    assert_found(Bug::PartialList, "two clusters");
}

#[test]
fn a_removal_before_the_successor_has_caught_up_is_found() {
    assert_found(Bug::EarlyRemoval, "removed without a successor that has caught up");
}

#[test]
fn counting_a_learner_is_found() {
    assert_found(Bug::CountedLearner, "the other voters are no quorum");
}

#[test]
fn a_serving_cluster_that_gives_up_its_writes_is_found() {
    assert_found(Bug::HastySurrender, "sets acknowledged writes aside");
}
