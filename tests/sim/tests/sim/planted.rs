//! Checks that the simulations find every planted bug. A sample makes only the short searches.

use sim::{Bug, Count, Mode, Print, Report, liveness::Ailment};
use std::{sync::Mutex, thread};

/// The longest search of a sample, in seeds.
const SAMPLE_SEEDS_MAX: u64 = 20;

/// Any violation counts, because the symptom is often indirect.
const ANY: &[&str] = &[""];

#[derive(Clone, Copy, Debug)]
struct Search {
    bug: Bug,
    mode: Mode,
    seeds: u64,
    /// The violation must contain one of these texts.
    symptoms: &'static [&'static str],
    /// The failing run must have this count.
    circumstance: Option<Count>,
}

fn searches(bug: Bug) -> Vec<Search> {
    let mode = if bug.is_of_auto() { Mode::Auto(None) } else { Mode::Plain };
    let search = |seeds, symptoms| Search { bug, mode, seeds, symptoms, circumstance: None };
    vec![match bug {
        Bug::SkippedSync | Bug::AppliedTwice | Bug::HastyProgress => search(50, ANY),
        Bug::ReusedReadContext => search(400, ANY),
        Bug::LostVote => search(800, ANY),
        Bug::StaleLeaseExpiry | Bug::IgnoredRemoval => search(100, ANY),
        Bug::ForgottenCommit => search(10, ANY),
        Bug::TruncatedResponse => search(20, ANY),
        Bug::IgnoredTermTag => search(40, &["one write was done twice"]),
        Bug::InvitedRetry => search(1000, &["one write was done twice"]),
        Bug::RepeatedProposal => search(20, &["one write was done twice"]),
        Bug::HashOfWrongRevision => search(50, &["CORRUPT"]),
        // The bug also drops the refusal of a new stream, which some seeds report as a watcher that never catches up.
        Bug::UncutStream => search(100, &["keeps a stream"]),
        Bug::HoleTakenForEnd => search(300, &["notices nothing"]),
        Bug::DamagedMemberVotes | Bug::MarkClearedEarly => search(300, &["though it once had"]),
        Bug::MarkAfterFailedRead => search(20, &["WAL corrupted, waiting for a majority"]),
        Bug::UnverifiedSource => search(20, &["a source that the others contradict"]),
        Bug::RepairByVote => Search { mode: Mode::Mistakes, ..search(200, &["discards the last copy"]) },
        Bug::UncheckedSnapshot => Search { mode: Mode::Moments, ..search(100, &["discards the last copy"]) },
        Bug::NoOverlap => Search { mode: Mode::Moments, ..search(100, &["data of the other past"]) },
        Bug::DiscardedDatabase => Search { mode: Mode::Emptied, ..search(40, &["discards the last copy"]) },
        Bug::HastyFounder => Search { mode: Mode::Emptied, ..search(40, &["serves an empty store"]) },
        Bug::ForgottenRefusal => Search { mode: Mode::Mistakes, ..search(200, &["a peer has refused it"]) },
        Bug::TrustingFounder => {
            Search { mode: Mode::Boots, ..search(100, &["without the acknowledged write"]) }
        }
        Bug::ForcedWhenEmpty => Search { mode: Mode::Emptied, ..search(40, &["serves an empty store"]) },
        Bug::PartialList => search(200, &["two clusters"]),
        Bug::EarlyRemoval => search(200, &["removed without a successor that has caught up"]),
        Bug::CountedLearner => search(200, &["the other voters are no quorum"]),
        Bug::HastySurrender => search(200, &["sets acknowledged writes aside"]),
        // The leader hands over while all disks are slow, and stays with a hung database.
        Bug::HandoverByLogAlone => {
            let stall = Search { mode: Mode::Liveness, ..search(100, &["no progress", "no stable leader"]) };
            let circumstances = [Count::AllDisksSlow, Count::Ailment(Ailment::HungDatabase)];
            return circumstances.map(|count| Search { circumstance: Some(count), ..stall }).into();
        }
    }]
}

impl Search {
    /// Returns the first seed that exposes the bug.
    fn run(&self) -> Option<u64> {
        (0..self.seeds).find(|seed| self.is_exposed(&self.mode.run(*seed, Some(self.bug), Print::Nothing)))
    }

    fn is_exposed(&self, report: &Report) -> bool {
        let has_symptom = |violation: &String| self.symptoms.iter().any(|text| violation.contains(text));
        report.violation.as_ref().is_some_and(has_symptom)
            && self.circumstance.is_none_or(|count| report.counted(count) > 0)
    }
}

#[test]
fn the_planted_bugs_are_found() {
    let seeds_max = sample::size(SAMPLE_SEEDS_MAX, u64::MAX);
    let waiting =
        Mutex::new(Bug::ALL.into_iter().flat_map(searches).filter(|search| search.seeds <= seeds_max));
    let next = || waiting.lock().unwrap().next();
    let work = || Vec::from_iter(std::iter::from_fn(next).map(|search| (search, search.run())));
    let results =
        thread::scope(|scope| [scope.spawn(work), scope.spawn(work)].map(|one| one.join().unwrap()));
    let mut missed = Vec::new();
    for (search, found) in results.concat() {
        match found {
            Some(seed) => println!("{:?} is found by seed {seed} of {}", search.bug, search.seeds),
            None => missed.push(search),
        }
    }
    assert!(missed.is_empty(), "not found: {missed:#?}");
}
