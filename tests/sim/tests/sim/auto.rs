//! Runs seeds and scenarios of clusters that assemble themselves.

use super::{SEEDS, assert_all_counted, repeated, sound, sound_totals};
use auto::StepKind;
use sim::{Count, Exemption, Fault, Mode, Scenario};

const RANDOM: Mode = Mode::Auto(None);

#[test]
fn no_seed_breaks_a_promise() {
    use Count::{Exempt, InterruptedWrite, Recovery, SetAside, Snapshot, Step, StopRefused};
    let Some(totals) = sound_totals(RANDOM, SEEDS) else { return };
    let sum = |count| totals.counted(count);
    let others = [InterruptedWrite, Recovery, SetAside, Snapshot, StopRefused];
    // The simulated operator adds no member by hand. Random runs rarely end a reservation; two scenarios do.
    let absent = [StepKind::Withdraw, StepKind::Cancel, StepKind::Expire];
    let steps: Vec<Count> =
        StepKind::ALL.into_iter().filter(|kind| !absent.contains(kind)).map(Step).collect();
    assert_all_counted(&totals, [&Fault::ALL.map(Count::Fault)[..], &steps, &others].concat());
    assert!(sum(Step(StepKind::Remove)) > SEEDS / 8, "voters are replaced");
    let cut_short = sum(Exempt(Exemption::BlindFounding)) + sum(Exempt(Exemption::FoundersLost));
    assert!(cut_short < SEEDS / 20, "{cut_short} runs end with an exemption");
}

#[test]
fn the_same_seed_is_the_same_run() {
    (0..sample::size(1, 8)).for_each(|seed| _ = repeated(RANDOM, seed));
}

#[test]
fn the_failures_of_other_systems_do_not_happen() {
    for scenario in Scenario::ALL {
        let counts: Vec<Count> = (0..sample::size(1, 4))
            .flat_map(|seed| sound(Mode::Auto(Some(scenario)), seed).counts.into_keys())
            .collect();
        let ends_early = [Exemption::BlindFounding, Exemption::FoundersLost].map(Count::Exempt);
        assert!(!ends_early.iter().any(|count| counts.contains(count)), "{scenario:?} ends early");
        let rolls = matches!(
            scenario,
            Scenario::FastRollingReboot | Scenario::EarlyScaleIn | Scenario::HeldAfterRelease
        );
        assert_eq!(counts.contains(&Count::StopRefused), rolls, "{scenario:?}");
        assert!(scenario != Scenario::HeldAfterRelease || counts.contains(&Count::Step(StepKind::Cancel)));
    }
}
