//! The violations that the checkers report.

use crate::operation::Operation;
use bytes::Bytes;
use std::fmt;

/// Behaviour that a correct cluster cannot show. `Display` explains the conflict in a few lines.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// Members disagree about what a revision changed.
    #[error("revision {revision}: {source_a} says {a}, {source_b} says {b}")]
    Disagreement { revision: i64, source_a: String, a: String, source_b: String, b: String },
    /// The history is incomplete, so operations cannot be checked against it.
    #[error("the history lacks revision {revision}")]
    Gap { revision: i64 },
    #[error("an acknowledged write is lost: {operation}\n  revision {revision}: {actual}")]
    LostWrite { operation: Box<Operation>, revision: i64, actual: String },
    #[error("one write was done twice: {operation}\n  at revisions {first} and {second}")]
    AppliedTwice { operation: Box<Operation>, first: i64, second: i64 },
    #[error("two writes made the same revision:{}", lines(.operations))]
    SharedRevision { operations: Vec<Operation> },
    #[error("a write that failed was done, at revision {revision}: {operation}")]
    FailedButApplied { operation: Box<Operation>, revision: i64 },
    #[error("nobody asked for what revision {revision} did: {change}")]
    Phantom { revision: i64, change: String },
    /// A read, or the condition of a write, does not match the state at its revision.
    #[error("not the state at its revision: {operation}\n  expected: {expected}")]
    WrongState { operation: Box<Operation>, expected: String },
    /// The first operation ended before the second began, but took effect after it.
    #[error("out of order: the first ended before the second was called, but took place after it:{}",
        lines(.operations))]
    OutOfOrder { operations: Vec<Operation> },
    /// These operations have no valid linearization.
    #[error("no order of these operations explains what they saw of {key}:{}", lines(.operations))]
    NotLinearizable { key: String, operations: Vec<Operation> },
    /// A watcher's events differ from the history.
    #[error("watcher {watcher} of {keys} from revision {start}: {reason}")]
    Watch { watcher: String, keys: String, start: i64, reason: String },
    #[error("lease {lease} {reason}")]
    Lease { lease: i64, reason: String },
    #[error(
        "the lock with key {key:?} was given at revision {revision}, when the first in its queue was {owner:?}"
    )]
    Lock { key: Bytes, revision: i64, owner: Option<Bytes> },
    #[error("hash at revision {revision}, compacted at {compacted}: {a} on {member_a}, {b} on {member_b}")]
    Hash { revision: i64, compacted: i64, member_a: String, a: u64, member_b: String, b: u64 },
}

fn lines(operations: &[Operation]) -> impl fmt::Display {
    operations.iter().map(|operation| format!("\n  {operation}")).collect::<String>()
}
