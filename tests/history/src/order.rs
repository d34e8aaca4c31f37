//! Checks operations against the history of revisions.
//!
//! No search is needed, because a response carries the revision at which its operation took effect. Operations with an
//! unknown outcome are matched to revisions by the value they put, so values should be unique.

mod claims;
mod real_time;
mod state;

use crate::{Operation, Revisions, Violation};

/// Checks that:
/// - each acknowledged write appears in the history exactly once, as requested;
/// - each revision was caused by an operation or by the end of a lease;
/// - reads and comparisons saw the state at their revision;
/// - revisions respect real-time order, except for serializable reads, which may see any past revision.
///
/// # Errors
/// The first violation found.
pub fn check(operations: &[Operation], revisions: &Revisions) -> Result<(), Violation> {
    revisions.check_complete()?;
    let claims = claims::check(operations, revisions)?;
    state::check(operations, revisions)?;
    real_time::check(operations, &claims)
}
