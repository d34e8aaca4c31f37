//! Checks mutual exclusion: a client that acquired a lock was first in the lock's queue at that revision.
//!
//! Liveness is not checked.

use crate::{model::Model, operation::Keys, revisions::Revisions, violation::Violation};
use bytes::Bytes;

/// A successful lock acquisition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acquisition {
    /// The key range of the lock's queue.
    pub queue: Keys,
    pub key: Bytes,
    pub revision: i64,
}

/// # Errors
/// A client acquired a lock while its key was not the oldest in the queue.
pub fn check(held: &[Acquisition], revisions: &Revisions) -> Result<(), Violation> {
    let mut held: Vec<&Acquisition> = held.iter().collect();
    held.sort_by_key(|held| held.revision);
    let mut changes = revisions.iter().peekable();
    let mut model = Model::default();
    for Acquisition { queue, key, revision } in held {
        while let Some((at, changes)) = changes.next_if(|(at, _)| at <= revision) {
            model.apply(at, changes);
        }
        let owner = model.find(queue).into_iter().min_by_key(|kv| kv.create_revision).map(|kv| kv.key);
        if owner.as_ref() != Some(key) {
            return Err(Violation::Lock { key: key.clone(), revision: *revision, owner });
        }
    }
    Ok(())
}
