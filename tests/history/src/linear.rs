//! Checks linearizability from the clients' operations alone.
//!
//! A history is linearizable if the history of each key is, so keys are checked one by one. A range operation counts as
//! an operation on each key in its range. The search is Wing and Gong's algorithm with Lowe's memoization. The
//! revisions in responses rule out most orders, so only operations with an unknown outcome are expensive.

mod search;
mod shrink;
mod step;

use crate::{
    Operation, Violation,
    operation::{Call, Keys, Observed},
};
use bytes::Bytes;
use std::collections::BTreeSet;

/// The number of search iterations for one key after which the search gives up.
pub const STEPS_MAX: u64 = 3_000_000;

/// The result of a search that found no violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Every key has a valid linearization.
    Linearizable,
    /// The search reached its step limit for at least one key.
    Undecided,
}

/// Searches for a linearization of each key's operations. Serializable reads and reads at a past revision are ignored.
/// A key is skipped if it was ever attached to a lease, because an expiry deletes it without a client operation.
///
/// # Errors
/// A key has no linearization. The violation lists a reduced set of operations that shows this.
pub fn check(operations: &[Operation]) -> Result<Verdict, Violation> {
    check_within(operations, STEPS_MAX)
}

/// Like [`check`], with a limit of `steps_max` steps per key.
///
/// # Errors
/// See [`check`].
pub fn check_within(operations: &[Operation], steps_max: u64) -> Result<Verdict, Violation> {
    let mut verdict = Verdict::Linearizable;
    for key in keys(operations) {
        let steps = step::for_key(operations, &key);
        match search::run(&steps, steps_max) {
            search::SearchResult::Order => {}
            search::SearchResult::GaveUp => verdict = Verdict::Undecided,
            search::SearchResult::None => {
                let reduced = shrink::run(steps, steps_max);
                let operations = reduced.iter().map(|step| operations[step.operation].clone()).collect();
                let key = crate::operation::Escaped(&key).to_string();
                return Err(Violation::NotLinearizable { key, operations });
            }
        }
    }
    Ok(verdict)
}

/// Returns every key that an operation named or read, except keys that were attached to a lease.
fn keys(operations: &[Operation]) -> BTreeSet<Bytes> {
    let mut keys = BTreeSet::new();
    for operation in operations {
        match &operation.call {
            Call::Put { key, .. }
            | Call::Swap { key, .. }
            | Call::Delete { keys: Keys::One(key) }
            | Call::Get { keys: Keys::One(key), .. } => drop(keys.insert(key.clone())),
            Call::Delete { .. } | Call::Get { .. } => {}
        }
        if let Some(Observed::Found(found)) = operation.response().map(|answer| &answer.observed) {
            keys.extend(found.iter().map(|kv| kv.key.clone()));
        }
    }
    for operation in operations {
        match &operation.call {
            Call::Put { key, lease, .. } if *lease != 0 => drop(keys.remove(key)),
            _ => {}
        }
    }
    keys
}
