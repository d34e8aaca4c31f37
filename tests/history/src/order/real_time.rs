//! Checks that revisions respect the real-time order of operations.

use super::claims::Claims;
use crate::{operation::Operation, violation::Violation};

/// An operation and the revision at which it took place.
#[derive(Clone, Copy)]
struct Placed<'a> {
    operation: &'a Operation,
    revision: i64,
    writes: bool,
}

/// Checks that revisions never go backwards: if operation B began after operation A ended, B's revision must be at
/// least A's. If B is a write, its revision must be higher. B is not checked if it is a serializable read.
pub(super) fn check(operations: &[Operation], claims: &Claims) -> Result<(), Violation> {
    let mut answered: Vec<Placed> = operations.iter().filter_map(place).collect();
    let unknown = claims.iter().map(|(revision, at)| (*revision, &operations[*at]));
    let unknown = unknown.filter(|(_, operation)| operation.response().is_none());
    let mut started: Vec<Placed> = answered.clone();
    started.extend(unknown.map(|(revision, operation)| Placed { operation, revision, writes: true }));
    started.sort_by_key(|placed| placed.operation.called);
    answered.sort_by_key(|placed| placed.operation.ended);

    let mut ended = answered.into_iter().peekable();
    let mut highest: Option<Placed> = None;
    for later in started {
        while let Some(earlier) = ended.next_if(|e| e.operation.ended < later.operation.called) {
            if highest.is_none_or(|h| earlier.revision > h.revision) {
                highest = Some(earlier);
            }
        }
        let Some(highest) = highest else { continue };
        let too_low =
            later.revision < highest.revision || (later.writes && later.revision == highest.revision);
        if too_low && !later.operation.is_serializable() {
            let operations = vec![highest.operation.clone(), later.operation.clone()];
            return Err(Violation::OutOfOrder { operations });
        }
    }
    Ok(())
}

fn place(operation: &Operation) -> Option<Placed<'_>> {
    let revision = operation.response()?.revision;
    Some(Placed { operation, revision, writes: operation.wrote_at().is_some() })
}
