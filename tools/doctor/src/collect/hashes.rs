//! Asks all members for hashes that cover the same revisions.
//!
//! A request must not name the revision of a compaction. A member that remembers the hash of that compaction returns it,
//! and any other hashes the rows that are left.

use client::CallOptions;
use futures_util::future::join_all;
use tokio::time::Instant;

use super::{Options, probe::Probe};
use crate::survey::{Hash, Reading, Survey};

/// The most attempts after the first. A compaction can spoil one attempt, and the first write after it another.
const REPEATS_MAX: usize = 2;

/// Returns the newest revision after the compaction that all have, or else 0, which means each member's current one.
fn common_revision(revisions: impl Iterator<Item = i64>, compacted: i64) -> i64 {
    revisions.filter(|revision| *revision > compacted).min().unwrap_or(0)
}

fn agree<T: PartialEq>(hashes: &[Result<Hash, String>], part: fn(&Hash) -> T) -> bool {
    let mut parts = hashes.iter().flatten().map(part);
    parts.next().is_none_or(|first| parts.all(|other| other == first))
}

/// Hashes all members, and again if the results differ.
pub async fn gather(
    survey: &Survey,
    answered: &[(Probe, Instant)],
    options: Options,
) -> Vec<Result<Hash, String>> {
    let readings = || survey.answering().map(|(_, answer)| &answer.first);
    let bytes = readings().filter_map(Reading::used_bytes).max().unwrap_or(0).unsigned_abs();
    if readings().count() < 2 {
        return Vec::new();
    } else if bytes > options.hash_bytes_max {
        let size = notation::si_size(bytes);
        let reason = format!(
            "reading {size} would slow the members down; `quorate doctor --compare` compares them anyway"
        );
        return vec![Err(reason); answered.len()];
    }

    let call = CallOptions::with_timeout(options.compare_timeout);
    let attempt = |revision| join_all(answered.iter().map(move |(probe, _)| probe.hash(revision, call)));
    let compacted = readings()
        .filter_map(|it| it.metric("etcd_debugging_mvcc_compact_revision"))
        .fold(0.0, f64::max) as i64;
    let mut hashes = attempt(common_revision(readings().filter_map(Reading::revision), compacted)).await;
    if agree(&hashes, |hash| *hash) {
        return hashes;
    }

    for _ in 0..REPEATS_MAX {
        let compacted = hashes.iter().flatten().map(|hash| hash.compact_revision).fold(compacted, i64::max);
        let round = CallOptions::with_timeout(options.timeout / 3);
        let statuses = join_all(answered.iter().map(|(probe, _)| probe.status(round))).await;
        let revisions = statuses.into_iter().filter_map(|status| Some(status.ok()?.header?.revision));
        let again = attempt(common_revision(revisions, compacted)).await;

        // An attempt in which fewer members answer could hide a difference.
        if again.iter().flatten().count() < hashes.iter().flatten().count() {
            break;
        }
        hashes = again;
        if agree(&hashes, |hash| (hash.revision, hash.compact_revision)) {
            break;
        }
    }
    hashes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_revision_of_the_compaction_is_never_named() {
        for (revisions, chosen) in [([50, 50, 50], 0), ([52, 51, 53], 51), ([7, 50, 53], 53)] {
            assert_eq!(common_revision(revisions.into_iter(), 50), chosen);
        }
    }
}
