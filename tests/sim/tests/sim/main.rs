//! Runs a few hundred seeds, checks determinism, and checks that every planted bug is found.

mod auto;
mod lies;
mod liveness;

use sim::{Print, Report, plan::FaultKind, plant::Bug, run};
use std::{collections::BTreeSet, panic, thread};

/// The number of seeds that `cargo test` runs. `tests/sim/run.sh` runs many more.
const SEEDS: u64 = 400;

/// Runs a seed; a panic is a violation too.
fn report(seed: u64, bug: Option<Bug>) -> Report {
    panic::catch_unwind(|| run(seed, bug, Print::Nothing)).unwrap_or_else(|_| Report {
        violation: Some("a panic, printed above".to_owned()),
        ..Report::default()
    })
}

/// Runs a seed without a planted bug, and panics if there is a violation.
fn sound(seed: u64) -> Report {
    let report = report(seed, None);
    if let Some(violation) = &report.violation {
        panic!(
            "seed {seed}: {violation}\n  replay: cargo run --profile test -p sim -- --seed {seed} --trace"
        );
    }
    report
}

/// No seed causes a violation, and the seeds together exercise every intended scenario.
#[test]
fn no_seed_breaks_a_promise() {
    let run_from = |first: u64| move || (first..SEEDS).step_by(2).map(sound).collect::<Vec<Report>>();
    let threads = [thread::spawn(run_from(0)), thread::spawn(run_from(1))];
    let reports: Vec<Report> =
        threads.into_iter().flat_map(|thread| thread.join().expect("a seed failed, see above")).collect();
    let sum = |count: fn(&Report) -> u64| reports.iter().map(count).sum::<u64>();
    let (operations, answered) = (sum(|r| r.operations), sum(|r| r.answered));
    assert!(operations > 50 * SEEDS, "{operations} operations");
    assert!(answered > operations / 2 && answered < operations, "{answered} of {operations} answered");
    assert!(sum(|r| r.leaders) > 2 * SEEDS, "leaders change");
    assert!(sum(|r| r.installs) > SEEDS / 20, "{} snapshots installed", sum(|r| r.installs));
    assert!(sum(|r| r.leases_ended) > SEEDS / 2, "leases end");
    assert!(sum(|r| r.changes) > 20 * SEEDS, "members come and go");
    assert!(sum(|r| r.retries) > SEEDS / 2, "clients retry");
    assert!(sum(|r| r.repeated_proposals) > SEEDS / 4, "members propose lost writes again");
    assert!(sum(|r| r.commits_torn) > 2, "commit indexes are lost");
    assert!(sum(|r| r.hash_requests) > SEEDS, "corruption checks run");
    assert!(sum(|r| r.chunked_responses) > 10, "responses come in chunks");
    assert!(sum(|r| r.streams_cut) > 2, "streams end without a leader");
    assert!(sum(|r| r.removals) > 5, "removed members exit");
    assert!(sum(|r| r.shutdowns) > 10, "members shut down");
    let faults: BTreeSet<FaultKind> = reports.iter().flat_map(|r| r.faults.keys().copied()).collect();
    assert_eq!(faults, BTreeSet::from(FaultKind::ALL), "every kind of trouble came");
}

#[test]
fn the_same_seed_is_the_same_run() {
    for seed in 0..40 {
        let (first, second) = (sound(seed), sound(seed));
        assert_eq!((first.steps, first.trace), (second.steps, second.trace), "seed {seed}");
        assert_ne!(first.trace, sound(seed + 1000).trace);
    }
}

/// Returns the first violation that a planted bug causes within `seeds` seeds. Any kind of violation counts, because
/// the symptom is often indirect.
fn finds(bug: Bug, seeds: u64) -> String {
    let violation = (0..seeds).find_map(|seed| report(seed, Some(bug)).violation.map(|text| (seed, text)));
    let Some((seed, text)) = violation else { panic!("{bug:?} was not found in {seeds} seeds") };
    println!("{bug:?} found by seed {seed}: {text}");
    text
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
    let mut violations = (0..40).filter_map(|seed| report(seed, Some(Bug::IgnoredTermTag)).violation);
    assert!(violations.any(|text| text.starts_with("one write was done twice")));
}

#[test]
fn a_write_that_its_client_repeats_is_found() {
    assert!(finds(Bug::InvitedRetry, 200).starts_with("one write was done twice"));
}

#[test]
fn a_write_that_a_member_proposes_twice_is_found() {
    let mut violations = (0..20).filter_map(|seed| report(seed, Some(Bug::RepeatedProposal)).violation);
    assert!(violations.any(|text| text.starts_with("one write was done twice")));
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
    let mut violations = (0..100).filter_map(|seed| report(seed, Some(Bug::UncutStream)).violation);
    assert!(violations.any(|text| text.contains("keeps a stream")));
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
