//! Checks each response against the key space at its revision.

use crate::{
    model::Model,
    operation::{Call, Kv, Observed, Operation, Response},
    revisions::Revisions,
    violation::Violation,
};

pub(super) fn check(operations: &[Operation], revisions: &Revisions) -> Result<(), Violation> {
    let mut observations: Vec<(i64, &Operation, &Response)> =
        operations.iter().filter_map(|o| o.response().map(|a| (observed_revision(o, a), o, a))).collect();
    observations.sort_by_key(|(revision, ..)| *revision);
    let mut model = Model::default();
    let mut history = revisions.iter().peekable();
    for (revision, operation, answer) in observations {
        while let Some((number, changes)) = history.next_if(|(number, _)| *number <= revision) {
            model.apply(number, changes);
        }
        let expected = if revision.max(answer.revision) > revisions.last() {
            Some(format!("the history ends at revision {}", revisions.last()))
        } else {
            difference(operation, answer, &model)
        };
        if let Some(expected) = expected {
            return Err(Violation::WrongState { operation: Box::new(operation.clone()), expected });
        }
    }
    Ok(())
}

/// The revision whose state the operation saw. For a write, that is the revision before its own.
fn observed_revision(operation: &Operation, answer: &Response) -> i64 {
    match operation.call {
        Call::Get { revision, .. } if revision != 0 => revision,
        _ => answer.revision - i64::from(operation.wrote_at().is_some()),
    }
}

/// Describes the expected result if the response differs from it.
fn difference(operation: &Operation, answer: &Response, model: &Model) -> Option<String> {
    match (&operation.call, &answer.observed) {
        (Call::Put { .. }, Observed::Put) => None,
        (Call::Delete { keys }, Observed::Deleted(count)) => {
            let stored = model.find(keys).len() as u64;
            (stored != *count).then(|| format!("{stored} deleted"))
        }
        (Call::Get { keys, .. }, Observed::Found(found)) => {
            let stored = model.find(keys);
            (stored != *found).then(|| Observed::Found(stored).to_string())
        }
        (Call::Swap { key, expected, .. }, Observed::Swapped) => {
            let stored = model.get(key);
            let modified = stored.map_or(0, |kv| kv.mod_revision);
            (modified != *expected).then(|| describe(stored))
        }
        (Call::Swap { key, expected, .. }, Observed::NotSwapped(found)) => {
            let stored = model.get(key);
            let modified = stored.map_or(0, |kv| kv.mod_revision);
            (modified == *expected || stored != found.as_ref()).then(|| describe(stored))
        }
        _ => Some("a response of the request's type".to_owned()),
    }
}

fn describe(stored: Option<&Kv>) -> String {
    stored.map_or("there is no such key".to_owned(), |kv| format!("it is {kv}"))
}
