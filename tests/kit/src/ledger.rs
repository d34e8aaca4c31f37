//! Records writes, and checks that a member has kept the acknowledged ones.
//!
//! Each key is put once and deleted at most once. A version above 1, or a revision other than the acknowledged one,
//! therefore means that a write was applied twice or out of order.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// One operation as its client saw it.
#[derive(Clone, Debug)]
pub struct Operation {
    pub key: String,
    pub kind: Kind,
    /// The revision in the response, or `None` if there was no response.
    pub acknowledged: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Put,
    Delete,
}

/// A key as read back from the server.
#[derive(Clone, Debug)]
pub struct Stored {
    pub value: Vec<u8>,
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The key was put at this revision.
    Present(i64),
    /// The put was not acknowledged.
    MaybePresent,
    /// The key was put at this revision, and its delete was not acknowledged.
    MaybeDeleted(i64),
    Absent,
}

#[derive(Clone, Debug, Default)]
pub struct Ledger {
    keys: BTreeMap<String, State>,
    acknowledged: u64,
}

/// Derives a key's value, which is unique to the key and long enough to fill pages quickly.
pub fn value(key: &str) -> Vec<u8> {
    key.bytes().cycle().take(64 + key.len() * 7 % 200).collect()
}

impl Ledger {
    /// Records an operation. The operations on each key must be recorded in order.
    pub fn record(&mut self, operation: &Operation) {
        self.acknowledged += u64::from(operation.acknowledged.is_some());
        let before = self.keys.get(&operation.key).copied();
        let after = match (operation.kind, before, operation.acknowledged) {
            (Kind::Put, None, Some(revision)) => State::Present(revision),
            (Kind::Put, None, None) => State::MaybePresent,
            (Kind::Delete, Some(State::Present(_)), Some(_)) => State::Absent,
            (Kind::Delete, Some(State::Present(revision)), None) => State::MaybeDeleted(revision),
            (kind, before, _) => unreachable!("{kind:?} of a key that is {before:?}"),
        };
        self.keys.insert(operation.key.clone(), after);
    }

    pub fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    /// Forgets the puts at these revisions, which an operator has given up.
    pub fn give_up(&mut self, revisions: Range<i64>) {
        let before = self.keys.len();
        self.keys.retain(|_, state| !matches!(state, State::Present(at) if revisions.contains(at)));
        self.acknowledged -= (before - self.keys.len()) as u64;
    }

    /// Like [`Ledger::verify`], but ignores keys that are not recorded, so that writers can go on meanwhile.
    pub fn verify_recorded(&mut self, mut found: BTreeMap<String, Stored>) -> Result<(), String> {
        found.retain(|key, _| self.keys.contains_key(key));
        self.verify(&found)
    }

    /// Checks the server's keys against the ledger, and fails at the first violation. Also records whether each
    /// unacknowledged operation took effect, so that later checks require the same outcome.
    pub fn verify(&mut self, found: &BTreeMap<String, Stored>) -> Result<(), String> {
        let mut revisions = BTreeSet::new();
        for (key, stored) in found {
            if !self.keys.contains_key(key) {
                return Err(format!("{key} was never written"));
            }
            if stored.version != 1 || stored.create_revision != stored.mod_revision {
                return Err(format!("{key} was applied more than once: {stored:?}"));
            }
            if stored.value != value(key) {
                return Err(format!("{key} has a wrong value"));
            }
            if !revisions.insert(stored.mod_revision) {
                return Err(format!("two keys at revision {}", stored.mod_revision));
            }
        }
        for (key, state) in &mut self.keys {
            let stored = found.get(key).map(|stored| stored.mod_revision);
            *state = match (*state, stored) {
                (State::Present(revision) | State::MaybeDeleted(revision), Some(stored))
                    if revision == stored =>
                {
                    State::Present(revision)
                }
                (State::MaybePresent, Some(stored)) => State::Present(stored),
                (State::MaybePresent | State::MaybeDeleted(_) | State::Absent, None) => State::Absent,
                (state, stored) => {
                    return Err(format!("{key} should be {state:?}, its revision is {stored:?}"));
                }
            };
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(key: &str, revision: i64) -> (String, Stored) {
        let stored =
            Stored { value: value(key), create_revision: revision, mod_revision: revision, version: 1 };
        (key.to_owned(), stored)
    }

    fn ledger(operations: &[(&str, Kind, Option<i64>)]) -> Ledger {
        let mut ledger = Ledger::default();
        for (key, kind, acknowledged) in operations {
            ledger.record(&Operation { key: (*key).to_owned(), kind: *kind, acknowledged: *acknowledged });
        }
        ledger
    }

    #[test]
    fn violations_are_seen() {
        let written =
            || ledger(&[("a", Kind::Put, Some(2)), ("b", Kind::Put, None), ("c", Kind::Put, Some(3))]);
        let all = [found("a", 2), found("b", 4), found("c", 3)];
        assert!(written().verify(&all.clone().into()).is_ok());
        assert!(written().verify(&[all[0].clone(), all[2].clone()].into()).is_ok());
        // A lost key, a wrong revision, an unknown key, a double apply and a corrupt value.
        assert!(written().verify(&[all[0].clone()].into()).is_err());
        assert!(written().verify(&[all[0].clone(), found("c", 5)].into()).is_err());
        assert!(written().verify(&[all[0].clone(), all[2].clone(), found("d", 9)].into()).is_err());
        let mut twice = all.clone();
        twice[0].1.version = 2;
        assert!(written().verify(&twice.into()).is_err());
        let mut mangled = all.clone();
        mangled[0].1.value.pop();
        assert!(written().verify(&mangled.into()).is_err());
    }

    #[test]
    fn an_unacknowledged_put_is_resolved_once() {
        let mut ledger = ledger(&[("b", Kind::Put, None)]);
        assert!(ledger.verify(&BTreeMap::new()).is_ok());
        assert!(ledger.verify(&[found("b", 4)].into()).is_err(), "it appeared later");
    }

    #[test]
    fn deletions() {
        let gone = || ledger(&[("a", Kind::Put, Some(2)), ("a", Kind::Delete, Some(3))]);
        assert!(gone().verify(&BTreeMap::new()).is_ok());
        assert!(gone().verify(&[found("a", 2)].into()).is_err());
        let open = || ledger(&[("a", Kind::Put, Some(2)), ("a", Kind::Delete, None)]);
        assert!(open().verify(&BTreeMap::new()).is_ok());
        assert!(open().verify(&[found("a", 2)].into()).is_ok());
    }
}
