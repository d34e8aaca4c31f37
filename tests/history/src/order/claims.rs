//! Attributes each revision to the operation that created it.

use crate::{
    model::Model,
    operation::{Call, Keys, Operation, Outcome},
    revisions::{Change, Revisions, list},
    violation::Violation,
};
use bytes::Bytes;
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, VecDeque};

/// Maps a revision to the index of the operation that created it, where that is known.
pub(super) type Claims = BTreeMap<i64, usize>;

pub(super) fn check(operations: &[Operation], revisions: &Revisions) -> Result<Claims, Violation> {
    let mut claims = answered(operations, revisions)?;
    let mut unclaimed = Unclaimed::new(operations, &claims);
    let mut model = Model::default();
    for (revision, changes) in revisions.iter() {
        if !claims.contains_key(&revision)
            && let Some(by) = unclaimed.explain(revision, changes, &model)?
        {
            claims.insert(revision, by);
        }
        model.apply(revision, changes);
    }
    Ok(claims)
}

/// Attributes revisions to acknowledged writes. Each revision must contain exactly the requested changes.
fn answered(operations: &[Operation], revisions: &Revisions) -> Result<Claims, Violation> {
    let mut claims = Claims::new();
    for (at, operation) in operations.iter().enumerate() {
        let Some(revision) = operation.wrote_at() else { continue };
        let changes = revisions.changes(revision);
        if !could_have_made(operation, changes) {
            let actual = list(changes);
            return Err(Violation::LostWrite { operation: Box::new(operation.clone()), revision, actual });
        }
        if let Some(other) = claims.insert(revision, at) {
            let operations = vec![operations[other].clone(), operation.clone()];
            return Err(Violation::SharedRevision { operations });
        }
    }
    Ok(claims)
}

/// Whether the operation could have made these changes. The `state` module checks how many keys a delete found.
fn could_have_made(operation: &Operation, changes: &[Change]) -> bool {
    match &operation.call {
        Call::Put { key, value, lease } => {
            matches!(changes, [c] if (&c.key, c.value.as_ref(), c.lease) == (key, Some(value), *lease))
        }
        Call::Swap { key, value, .. } => {
            matches!(changes, [c] if (&c.key, c.value.as_ref(), c.lease) == (key, Some(value), 0))
        }
        Call::Delete { keys } => {
            !changes.is_empty() && changes.iter().all(|c| c.value.is_none() && keys.contains(&c.key))
        }
        Call::Get { .. } => false,
    }
}

/// Operations with an unknown outcome, which may have created a revision.
struct Unclaimed<'a> {
    operations: &'a [Operation],
    /// Indexes of puts with an unknown outcome, by key and value, in call order.
    puts: FxHashMap<(&'a Bytes, &'a Bytes), VecDeque<usize>>,
    /// Indexes of the other operations with an unknown outcome. Only the deletes among them can match a revision.
    deletes: Vec<usize>,
    /// The puts that are already matched to a revision: a map from key and value to the operation's index and the
    /// revision.
    made: FxHashMap<(&'a Bytes, &'a Bytes), (usize, i64)>,
}

impl<'a> Unclaimed<'a> {
    /// Collects the operations with an unknown outcome, and the puts that `claims` has already attributed.
    fn new(operations: &'a [Operation], claims: &Claims) -> Unclaimed<'a> {
        let mut unclaimed = Unclaimed {
            operations,
            puts: FxHashMap::default(),
            deletes: Vec::new(),
            made: FxHashMap::default(),
        };
        let mut order: Vec<usize> = (0..operations.len()).collect();
        order.sort_by_key(|at| operations[*at].called);
        for at in order.into_iter().filter(|at| operations[*at].outcome == Outcome::Unknown) {
            match operations[at].puts() {
                Some(put) => unclaimed.puts.entry(put).or_default().push_back(at),
                None => unclaimed.deletes.push(at),
            }
        }
        for (revision, at) in claims {
            if let Some(put) = operations[*at].puts() {
                unclaimed.made.insert(put, (*at, *revision));
            }
        }
        unclaimed
    }

    /// Returns the index of the operation that created `revision`, or `None` if the end of a lease created it.
    fn explain(
        &mut self,
        revision: i64,
        changes: &'a [Change],
        before: &Model,
    ) -> Result<Option<usize>, Violation> {
        let phantom = || Violation::Phantom { revision, change: list(changes) };
        match changes {
            [Change { key, value: Some(value), .. }] => self.explain_put(revision, (key, value)).map(Some),
            changes if changes.iter().all(|change| change.value.is_none()) => {
                let mut deletes = self.deletes.iter();
                let by = deletes.find(|at| could_have_made(&self.operations[**at], changes)).copied();
                if by.is_some() || is_lease_end(changes, before) { Ok(by) } else { Err(phantom()) }
            }
            _ => Err(phantom()),
        }
    }

    fn explain_put(&mut self, revision: i64, put: (&'a Bytes, &'a Bytes)) -> Result<usize, Violation> {
        if let Some(at) = self.puts.get_mut(&put).and_then(VecDeque::pop_front) {
            self.made.insert(put, (at, revision));
            return Ok(at);
        }
        if let Some((at, first)) = self.made.get(&put) {
            let operation = Box::new(self.operations[*at].clone());
            return Err(Violation::AppliedTwice { operation, first: *first, second: revision });
        }
        let failed = |o: &&Operation| o.outcome == Outcome::Failed && o.puts() == Some(put);
        Err(match self.operations.iter().find(failed) {
            Some(operation) => {
                Violation::FailedButApplied { operation: Box::new(operation.clone()), revision }
            }
            None => {
                let change = Change::put(put.0.clone(), put.1.clone(), 0).to_string();
                Violation::Phantom { revision, change }
            }
        })
    }
}

/// Whether the changes cover exactly the keys of one lease, so that its expiry or revocation explains them.
fn is_lease_end(changes: &[Change], before: &Model) -> bool {
    let mut leases = changes.iter().map(|change| before.get(&change.key).map_or(0, |kv| kv.lease));
    let Some(lease) = leases.next() else { return false };
    let all_its_keys = || {
        let attached = before.find(&Keys::all()).into_iter().filter(|kv| kv.lease == lease).count();
        attached == changes.len()
    };
    lease != 0 && leases.all(|other| other == lease) && all_its_keys()
}
