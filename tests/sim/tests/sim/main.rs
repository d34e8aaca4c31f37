//! Runs a few hundred seeds, checks determinism, and checks that every planted bug is found.

mod auto;
mod lies;
mod liveness;

use sim::{Bug, Count, Fault, Mode, Print, Report};
use std::thread;

/// The number of seeds that `cargo test` runs. `tests/sim/run.sh` runs many more.
const SEEDS: u64 = 400;

/// Runs a seed without a planted bug, and panics if there is a violation.
fn sound(mode: Mode, seed: u64) -> Report {
    let report = mode.run(seed, None, Print::Nothing);
    if let Some(violation) = &report.violation {
        panic!("seed {seed}: {violation}\n  replay: {}", mode.replay(seed, None));
    }
    report
}

/// Runs this many seeds on two threads, panics if there is a violation, and returns the totals.
fn sound_totals(mode: Mode, seeds: u64) -> Report {
    let run_from =
        |first: u64| move || Vec::from_iter((first..seeds).step_by(2).map(|seed| sound(mode, seed)));
    let mut totals = Report::default();
    for thread in [thread::spawn(run_from(0)), thread::spawn(run_from(1))] {
        thread.join().expect("a seed failed, see above").iter().for_each(|report| totals.merge(report));
    }
    totals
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

/// The violations that a planted bug causes within `seeds` seeds, with their reports.
fn failures(mode: Mode, bug: Bug, seeds: u64) -> impl Iterator<Item = (String, Report)> {
    let reports = (0..seeds).map(move |seed| mode.run(seed, Some(bug), Print::Nothing));
    reports.filter_map(|report| Some((report.violation.clone()?, report)))
}

fn assert_found(mode: Mode, bug: Bug, seeds: u64, symptom: &str) {
    let is_found = failures(mode, bug, seeds).any(|(violation, _)| violation.contains(symptom));
    assert!(is_found, "{bug:?} was not found in {seeds} seeds");
}

/// No seed causes a violation, and the seeds together exercise every intended scenario.
#[test]
fn no_seed_breaks_a_promise() {
    let totals = sound_totals(Mode::Plain, SEEDS);
    let (operations, answered) = (totals.counted(Count::Operation), totals.counted(Count::Answer));
    assert!(answered > operations / 2 && answered < operations, "{answered} of {operations} answered");
    for (count, floor) in [
        (Count::Operation, 50 * SEEDS),
        (Count::Election, 2 * SEEDS),
        (Count::Snapshot, SEEDS / 20),
        (Count::LeaseEnd, SEEDS / 2),
        (Count::MemberChange, 20 * SEEDS),
        (Count::Retry, SEEDS / 2),
        (Count::RepeatedProposal, SEEDS / 4),
        (Count::TornCommit, 2),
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
    for seed in 0..40 {
        assert_ne!(repeated(Mode::Plain, seed).trace, sound(Mode::Plain, seed + 1000).trace);
    }
}

/// Returns the first violation that a planted bug causes within `seeds` seeds. Any kind of violation counts, because
/// the symptom is often indirect.
fn finds(bug: Bug, seeds: u64) -> String {
    let first = failures(Mode::Plain, bug, seeds).next();
    first.unwrap_or_else(|| panic!("{bug:?} was not found in {seeds} seeds")).0
}

#[test]
fn a_skipped_sync_is_found() {
    finds(Bug::SkippedSync, 50);
}

#[test]
fn a_reused_read_context_is_found() {
    finds(Bug::ReusedReadContext, 400);
}

#[test]
fn a_lost_vote_is_found() {
    finds(Bug::LostVote, 800);
}

#[test]
fn entries_applied_twice_are_found() {
    finds(Bug::AppliedTwice, 50);
}

#[test]
fn a_stale_lease_expiry_is_found() {
    finds(Bug::StaleLeaseExpiry, 100);
}

#[test]
fn a_hasty_progress_notification_is_found() {
    finds(Bug::HastyProgress, 50);
}

#[test]
fn an_ignored_term_tag_is_found() {
    assert_found(Mode::Plain, Bug::IgnoredTermTag, 40, "one write was done twice");
}

#[test]
fn a_write_that_its_client_repeats_is_found() {
    assert!(finds(Bug::InvitedRetry, 200).starts_with("one write was done twice"));
}

#[test]
fn a_write_that_a_member_proposes_twice_is_found() {
    assert_found(Mode::Plain, Bug::RepeatedProposal, 20, "one write was done twice");
}

#[test]
fn a_forgotten_commit_index_is_found() {
    finds(Bug::ForgottenCommit, 10);
}

#[test]
fn a_false_corruption_alarm_is_found() {
    assert!(finds(Bug::HashOfWrongRevision, 50).contains("CORRUPT"));
}

#[test]
fn a_truncated_response_is_found() {
    finds(Bug::TruncatedResponse, 20);
}

#[test]
fn a_stream_that_outlives_the_leader_is_found() {
    // The bug also drops the refusal of a new stream, which some seeds report as a watcher that never catches up.
    assert_found(Mode::Plain, Bug::UncutStream, 100, "keeps a stream");
}

#[test]
fn an_ignored_removal_is_found() {
    finds(Bug::IgnoredRemoval, 100);
}

#[test]
fn a_seed_tells_its_story() {
    let output =
        std::process::Command::new(env!("CARGO_BIN_EXE_sim")).args(["--seed", "1", "--story"]).output();
    let story = String::from_utf8(output.unwrap().stdout).unwrap();
    assert!(story.contains("becomes the leader of term") && story.ends_with("Violation: none.\n"), "{story}");
    assert!(story.lines().count() < 200 && story.lines().all(|line| line.ends_with('.')), "{story}");
}
