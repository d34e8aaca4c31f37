//! Models one key as a register, and each operation on that key as a step that reads or changes the register.

use crate::operation::{Call, Kv, Observed, Operation, Outcome, Timestamp};
use bytes::Bytes;

/// The state of one key, and a lower bound on the store's revision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Register {
    /// The value, and its mod revision if a response has revealed it.
    value: Option<(Bytes, Option<i64>)>,
    revision: i64,
}

#[derive(Clone, Debug)]
pub(super) enum Action {
    Put(Bytes),
    /// Holds whether the key existed before the delete, if that is known.
    Delete(Option<bool>),
    /// Holds the value and mod revision that were read, or `None` if the key was absent.
    Read(Option<(Bytes, i64)>),
    Swap {
        expected: i64,
        value: Bytes,
    },
    NotSwapped {
        expected: i64,
        found: Option<(Bytes, i64)>,
    },
}

#[derive(Clone, Debug)]
pub(super) struct Step {
    /// Index of the operation that this step belongs to.
    pub(super) operation: usize,
    pub(super) called: Timestamp,
    /// When the response arrived, or `Timestamp::MAX` if the outcome is unknown.
    pub(super) ended: Timestamp,
    /// The revision in the response header; `None` when the outcome is unknown.
    pub(super) revision: Option<i64>,
    pub(super) action: Action,
}

impl Step {
    /// Whether the step got a response, and so must have taken effect.
    pub(super) fn is_acknowledged(&self) -> bool {
        self.revision.is_some()
    }

    pub(super) fn writes(&self) -> bool {
        match self.action {
            Action::Put(_) | Action::Swap { .. } => true,
            Action::Delete(existed) => existed != Some(false),
            Action::Read(_) | Action::NotSwapped { .. } => false,
        }
    }

    /// The value that was read.
    pub(super) fn value_read(&self) -> Option<&Bytes> {
        match &self.action {
            Action::Read(found) | Action::NotSwapped { found, .. } => found.as_ref().map(|(value, _)| value),
            Action::Put(_) | Action::Delete(_) | Action::Swap { .. } => None,
        }
    }

    /// Returns the register after this step, or `None` if the step is impossible in the state `before`.
    pub(super) fn apply(&self, before: &Register) -> Option<Register> {
        let lowest = before.revision + i64::from(self.writes() && self.certainly_changes());
        let revision = match self.revision {
            Some(revision) if revision < lowest => return None,
            Some(revision) => revision,
            None => lowest,
        };
        let value = match &self.action {
            Action::Put(value) => Some((value.clone(), self.revision)),
            Action::Delete(existed) => {
                if existed.is_some_and(|existed| existed != before.value.is_some()) {
                    return None;
                }
                None
            }
            Action::Read(found) => match_read(&before.value, found.as_ref())?,
            Action::Swap { expected, value } => {
                may_have_mod_revision(&before.value, *expected).then_some(())?;
                Some((value.clone(), self.revision))
            }
            Action::NotSwapped { expected, found } => {
                let now = match_read(&before.value, found.as_ref())?;
                (found.as_ref().map_or(0, |(_, modified)| *modified) != *expected).then_some(now)?
            }
        };
        Some(Register { value, revision })
    }

    /// For a write, whether applying it is certain to change the key and so to create a revision. This is false only
    /// for `Delete(None)`, where it is unknown whether the key existed.
    fn certainly_changes(&self) -> bool {
        !matches!(self.action, Action::Delete(None))
    }
}

/// Checks the result of a read, `found`, against the register's value, `before`. Returns `None` if they conflict.
/// Otherwise returns the register's value, with the mod revision from the read filled in.
fn match_read(
    before: &Option<(Bytes, Option<i64>)>,
    found: Option<&(Bytes, i64)>,
) -> Option<Option<(Bytes, Option<i64>)>> {
    match (before, found) {
        (None, None) => Some(None),
        (Some((value, known)), Some((seen, modified)))
            if value == seen && known.is_none_or(|known| known == *modified) =>
        {
            Some(Some((value.clone(), Some(*modified))))
        }
        _ => None,
    }
}

fn may_have_mod_revision(before: &Option<(Bytes, Option<i64>)>, expected: i64) -> bool {
    match before {
        None => expected == 0,
        Some((_, known)) => expected != 0 && known.is_none_or(|known| known == expected),
    }
}

/// Returns the steps that the operations perform on `key`.
pub(super) fn for_key(operations: &[Operation], key: &Bytes) -> Vec<Step> {
    let steps = operations.iter().enumerate().filter_map(|(at, operation)| {
        let action = action(operation, key)?;
        let revision = operation.response().map(|answer| answer.revision);
        let ended = if revision.is_some() { operation.ended } else { Timestamp::MAX };
        Some(Step { operation: at, called: operation.called, ended, revision, action })
    });
    steps.collect()
}

fn content(kv: &Kv) -> (Bytes, i64) {
    (kv.value.clone(), kv.mod_revision)
}

fn action(operation: &Operation, key: &Bytes) -> Option<Action> {
    let seen = match &operation.outcome {
        Outcome::Failed => return None,
        Outcome::Unknown => None,
        Outcome::Succeeded(answer) => Some(&answer.observed),
    };
    match (&operation.call, seen) {
        (Call::Put { key: put, value, .. }, _) => (put == key).then(|| Action::Put(value.clone())),
        (Call::Delete { keys }, seen) if keys.contains(key) => Some(Action::Delete(match seen {
            Some(Observed::Deleted(0)) => Some(false),
            Some(Observed::Deleted(_)) if matches!(keys, crate::Keys::One(_)) => Some(true),
            _ => None,
        })),
        (Call::Get { keys, revision: 0, serializable: false }, Some(Observed::Found(found)))
            if keys.contains(key) =>
        {
            let at = found.binary_search_by(|kv| kv.key.cmp(key));
            Some(Action::Read(at.ok().map(|at| content(&found[at]))))
        }
        (Call::Swap { key: swapped, expected, value }, seen) if swapped == key => Some(match seen {
            Some(Observed::NotSwapped(found)) => {
                Action::NotSwapped { expected: *expected, found: found.as_ref().map(content) }
            }
            _ => Action::Swap { expected: *expected, value: value.clone() },
        }),
        _ => None,
    }
}
