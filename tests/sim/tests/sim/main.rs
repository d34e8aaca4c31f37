//! Runs the first seeds and the scenarios, and checks determinism.
//!
//! A floor shows that the seeds still exercise a case. Floors apply only at full size, and each is at most about half of
//! the usual count, so that a change that merely reshuffles the seeds cannot reach it.

mod auto;
mod lies;
mod liveness;
mod mistakes;
mod planted;
mod returns;
mod watchdog;

use sim::{Count, Fault, Mode, Print, Report, WorldScenario};
use std::thread;

/// A sample plays this many times fewer seeds than the full size.
const SAMPLE_DIVISOR: u64 = 40;
/// The seeds at full size. `tests/system/faults/test_search.py` goes on from this number and the next.
const SEEDS: u64 = 400;
/// The seeds at full size with lying disks, and with faults that stay. These runs are longer.
const LONG_SEEDS: u64 = 150;

/// Runs a seed without a planted bug, and panics if there is a violation.
fn sound(mode: Mode, seed: u64) -> Report {
    let report = mode.run(seed, None, Print::Nothing);
    if let Some(violation) = &report.violation {
        panic!("seed {seed}: {violation}\n  replay: {}", mode.replay(seed, None));
    }
    report
}

/// Runs the first seeds on two threads, and panics if there is a violation. Returns the totals at full size.
fn sound_totals(mode: Mode, full_seeds: u64) -> Option<Report> {
    let seeds = sample::size(full_seeds.div_ceil(SAMPLE_DIVISOR), full_seeds);
    let run_from =
        |first: u64| move || Vec::from_iter((first..seeds).step_by(2).map(|seed| sound(mode, seed)));
    let mut totals = Report::default();
    for thread in [thread::spawn(run_from(0)), thread::spawn(run_from(1))] {
        thread.join().expect("a seed failed, see above").iter().for_each(|report| totals.merge(report));
    }
    println!("{mode:?}: {:?}", totals.counts);
    sample::is_full_size().then_some(totals)
}

fn assert_all_counted(totals: &Report, counts: impl IntoIterator<Item = Count>) {
    counts.into_iter().for_each(|count| assert!(totals.counted(count) > 0, "no seed has {count:?}"));
}

/// Runs a seed twice, and panics if the runs differ.
fn repeated(mode: Mode, seed: u64) -> Report {
    let report = sound(mode, seed);
    assert_eq!(report, sound(mode, seed), "seed {seed}");
    report
}

/// No seed causes a violation, and the seeds together exercise every intended scenario.
#[test]
fn no_seed_breaks_a_promise() {
    let Some(totals) = sound_totals(Mode::Plain, SEEDS) else { return };
    let operations = totals.counted(Count::Operation);
    let answered = totals.counted(Count::Answer);
    assert!(answered > operations / 2 && answered < operations, "{answered} of {operations} answered");
    for (count, floor) in [
        (Count::Operation, 50 * SEEDS),
        (Count::Election, 2 * SEEDS),
        (Count::Snapshot, SEEDS / 20),
        (Count::LeaseEnd, SEEDS / 2),
        (Count::MemberChange, 10 * SEEDS),
        (Count::Retry, SEEDS / 2),
        (Count::RepeatedProposal, SEEDS / 4),
        (Count::HashRequest, SEEDS),
        (Count::ChunkedResponse, 10),
        (Count::StreamCut, 2),
        (Count::Removal, 5),
        (Count::Shutdown, 10),
    ] {
        assert!(totals.counted(count) > floor, "{count:?} came {} times", totals.counted(count));
    }
    let faults = Fault::ALL.into_iter().filter(|fault| fault.weights().world > 0);
    assert_all_counted(&totals, faults.map(Count::Fault));
}

#[test]
fn the_same_seed_is_the_same_run() {
    for seed in 0..sample::size(1, 40) {
        assert_ne!(repeated(Mode::Plain, seed).trace, sound(Mode::Plain, seed + 1000).trace);
    }
}

fn play(scenario: WorldScenario) {
    for seed in 0..sample::size(1, 20) {
        let report = sound(Mode::Scripted(scenario), seed);
        assert_eq!(report.counted(Count::Scenario), 1, "seed {seed} has not met the case");
    }
}

#[test]
fn a_torn_commit_index_elects_no_second_leader() {
    play(WorldScenario::TornCommit);
}

#[test]
fn a_watcher_gets_no_event_without_a_permission() {
    play(WorldScenario::RevokedWatcher);
}

#[test]
fn a_forced_new_cluster_keeps_the_last_write() {
    play(WorldScenario::ForcedAfterLastWrite);
}

#[test]
fn a_leader_with_a_slow_database_hands_over() {
    play(WorldScenario::SlowLeaderDatabase);
}

#[test]
fn a_backup_waits_for_the_snapshot_that_is_being_installed() {
    play(WorldScenario::BackupDuringInstall);
}

#[test]
fn a_leader_that_gets_its_database_expires_leases() {
    play(WorldScenario::LeaderWithoutDatabase);
}

#[test]
fn the_right_keys_outlast_a_wrong_leader_and_its_copy() {
    play(WorldScenario::WrongLeaderOfThree);
}

#[test]
fn a_source_that_the_others_contradict_is_not_copied() {
    play(WorldScenario::WrongLeaderOfFive);
}

#[test]
fn an_outvoted_leader_steps_down_instead_of_sending_a_snapshot() {
    play(WorldScenario::OutvotedLeader);
}

#[test]
fn an_outvoted_member_that_needs_a_snapshot_answers_only_the_operator() {
    play(WorldScenario::OutvotedFollower);
}

#[test]
fn a_member_that_refills_its_log_helps_to_elect_a_leader() {
    play(WorldScenario::RefillBesideOneVoter);
}

#[test]
fn a_clone_in_a_static_cluster_exits() {
    play(WorldScenario::Clone);
}

#[test]
fn a_member_that_loses_its_files_exits_and_is_repaired() {
    play(WorldScenario::LostFiles);
}

#[test]
fn a_leader_that_hears_its_majority_late_hands_over() {
    play(WorldScenario::LateLeader);
}

#[test]
fn a_vote_that_both_sides_have_forgotten_elects_nobody() {
    play(WorldScenario::ForgottenVote);
}

#[test]
fn a_repeated_read_confirms_no_deposed_leader() {
    play(WorldScenario::RepeatedRead);
}

#[test]
fn a_voter_learns_of_a_promotion_from_the_candidate() {
    play(WorldScenario::UnknownPromotion);
}

#[test]
fn a_late_rejection_does_not_set_replication_back() {
    play(WorldScenario::LateRejection);
}

#[test]
fn a_large_entry_reaches_a_follower_that_has_missed_its_probe() {
    play(WorldScenario::LostProbe);
}

#[test]
fn a_leader_that_is_deposed_with_unsynced_entries_loses_nothing() {
    play(WorldScenario::DeposedWithBacklog);
}

#[test]
fn a_seed_tells_its_story() {
    let output =
        std::process::Command::new(env!("CARGO_BIN_EXE_sim")).args(["--seed", "1", "--story"]).output();
    let story = String::from_utf8(output.unwrap().stdout).unwrap();
    assert!(story.contains("becomes the leader of term") && story.ends_with("Violation: none.\n"), "{story}");
    assert!(story.lines().count() < 200 && story.lines().all(|line| line.ends_with('.')), "{story}");
}
