//! Runs seeds in which faults stay, and the clients of the healthy members must make progress.

use super::{LONG_SEEDS, assert_all_counted, repeated, sound_totals};
use sim::{Count, Fault, Mode, liveness::Ailment};

#[test]
fn healthy_members_make_progress() {
    let Some(totals) = sound_totals(Mode::Liveness, LONG_SEEDS) else { return };
    assert!(totals.counted(Count::AllDisksSlow) > LONG_SEEDS / 10, "all disks are slow");
    assert!(totals.counted(Count::Login) > LONG_SEEDS, "clients log in");
    assert!(totals.counted(Count::Fault(Fault::ClockStep)) > LONG_SEEDS, "wall clocks step");
    assert!(totals.counted(Count::Resumption) > 0, "writes go on after the quota has refused them");
    assert_all_counted(&totals, Ailment::ALL.map(Count::Ailment));
}

#[test]
fn the_same_liveness_seed_is_the_same_run() {
    (0..sample::size(1, 10)).for_each(|seed| _ = repeated(Mode::Liveness, seed));
}
