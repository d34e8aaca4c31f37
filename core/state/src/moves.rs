//! The rules of `quorate move`, and the calls that they refuse. [`messages::moves`] has their format.
//!
//! Of the rules whose prefix contains a call's whole range, the newest one *decides*. So a prefix can move away and return,
//! or a part of it can, and a read of a wider range always works.
//!
//! A *frozen* prefix refuses writes when they are applied, which is exact, but differs from Go etcd. So that lasts only
//! until the switch. A prefix that has left refuses a write before it is proposed. If a lagging member has proposed one
//! anyway, it is applied as in Go etcd, and only its response is an error.
//!
//! `tests/models/move.pml` checks the order in which the rules change.

mod calls;

pub use calls::is_movers;
pub(crate) use calls::{Scope, is_beyond_quota, raised_revision};

use crate::{Error, Leases, Reject, lease::Lease, rows};
use backend::Buffer;
use bytes::Bytes;
use messages::moves::{RULES, Rule, Side, Stage, Unfinished};
use mvcc::{KeyRange, KeyValueRef, Mvcc};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

/// One rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    pub prefix: Bytes,
    pub rule: Rule,
    /// The revision at which the rule was last written.
    pub revision: i64,
}

impl Move {
    fn refusal(&self) -> Reject {
        Reject::Moved { id: self.rule.id, is_applied: false }
    }
}

/// All valid rules of a cluster.
#[derive(Debug, Default)]
pub struct Moves {
    /// The rules of each prefix, by [`Side`].
    rules: BTreeMap<Bytes, [Option<Move>; 2]>,
    /// The lengths that a prefix in `rules` may have.
    lengths: BTreeSet<usize>,
    frozen: BTreeSet<Bytes>,
    edition: i64,
}

impl Moves {
    pub(crate) fn restore(mvcc: &Mvcc, buffer: &Buffer) -> Result<Moves, Error> {
        let mut moves = Moves::default();
        for row in rows::under(mvcc, buffer, RULES) {
            let row = row?;
            let row = KeyValueRef::decode(&row)?;
            moves.set(row.key, row.value, row.create_revision, row.mod_revision);
        }
        Ok(moves)
    }

    /// Takes up the rules that the last applied entry has changed.
    #[inline]
    pub(crate) fn observe(&mut self, mvcc: &Mvcc) {
        for change in mvcc.changes().iter().filter(|change| change.key().starts_with(RULES)) {
            self.change(change);
        }
    }

    #[cold]
    fn change(&mut self, change: &mvcc::Change) {
        let Ok(row) = KeyValueRef::decode(&change.kv) else { return };
        let revision = change.revision.main;
        self.set(row.key, row.value, row.create_revision, revision);

        if let Some((side, prefix)) = Side::of_key(row.key) {
            let stage = self.get(side, prefix).map_or("none", |found| found.rule.stage.name());
            log::info!(prefix:% = prefix.escape_ascii(), stage, revision; "changed the stage of a prefix's move");
        }
    }

    /// Stores the rule of a key. A value that is no rule, like that of a deleted key, removes it.
    pub fn set(&mut self, key: &[u8], value: &[u8], created: i64, revision: i64) {
        let Some((side, prefix)) = Side::of_key(key) else { return };
        let prefix = Bytes::copy_from_slice(prefix);
        self.edition = self.edition.max(revision);
        self.lengths.insert(prefix.len());

        let sides = self.rules.entry(prefix.clone()).or_default();
        sides[side as usize] = Rule::of_value(value)
            .filter(|rule| rule.created == created)
            .map(|rule| Move { prefix: prefix.clone(), rule, revision });
        self.frozen.remove(&prefix);
        if sides.iter().flatten().any(|found| found.rule.stage.is_frozen()) {
            self.frozen.insert(prefix);
        } else if sides.iter().all(Option::is_none) {
            self.rules.remove(&prefix);
        }
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// A number that changes with each change of a rule, and is 0 in a cluster without one.
    #[inline]
    pub fn edition(&self) -> i64 {
        self.edition
    }

    pub fn get(&self, side: Side, prefix: &[u8]) -> Option<&Move> {
        self.rules.get(prefix)?[side as usize].as_ref()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Move> {
        self.rules.values().flatten().flatten()
    }

    pub fn unfinished(&self) -> Vec<Unfinished> {
        let describe = |Move { prefix, rule, .. }: &Move| Unfinished {
            prefix: notation::quote(prefix),
            stage: rule.stage,
            endpoints: rule.endpoints.clone(),
        };
        self.iter().filter(|found| found.rule.stage.is_unfinished()).map(describe).collect()
    }

    /// The prefixes whose keys only `quorate move` can change.
    pub fn frozen(&self) -> &BTreeSet<Bytes> {
        &self.frozen
    }

    /// Returns the rule that decides for a range, which is given as in a `RangeRequest`.
    pub fn deciding(&self, key: &[u8], range_end: &[u8]) -> Option<&Move> {
        let sides = self.lengths.range(..=key.len()).filter_map(|length| self.rules.get(&key[..*length]));
        sides
            .flatten()
            .flatten()
            .filter(|found| !matches!(found.rule.stage, Stage::Copying | Stage::Aborted))
            .filter(|found| ends_within(range_end, &found.prefix))
            .max_by_key(|found| found.revision)
    }

    /// Returns the frozen rule of a prefix that has any key in common with `range`.
    fn freezing(&self, range: &KeyRange) -> Option<&Move> {
        let key = &range.key[..];
        let around = self.lengths.range(..=key.len()).filter_map(|length| self.frozen.get(&key[..*length]));
        let next = self.frozen.range::<[u8], _>((Bound::Excluded(key), Bound::Unbounded)).next();
        let prefix = around.chain(next.filter(|prefix| range.contains(prefix))).next()?;
        self.frozen_rule(prefix)
    }

    fn frozen_rule(&self, prefix: &[u8]) -> Option<&Move> {
        self.rules.get(prefix)?.iter().flatten().find(|found| found.rule.stage.is_frozen())
    }

    /// Returns the frozen rule of a prefix under which a lease has keys.
    pub fn freezing_lease(&self, leases: &Leases, id: i64) -> Option<&Move> {
        let lease = leases.get(id)?;
        self.frozen_rule(self.frozen.iter().find(|prefix| lease.has_key_under(prefix))?)
    }

    /// Returns the rule that has closed a lease's keys. The first key stands for all, since a move switches only while no
    /// lease has keys on both sides of its prefix.
    fn closing_lease(&self, leases: &Leases, id: i64) -> Option<&Move> {
        let first = || leases.get(id)?.keys.first();
        let closing = || self.deciding(first()?, b"").filter(|found| found.rule.stage.is_closed());
        self.freezing_lease(leases, id).or_else(closing)
    }
}

impl Lease {
    pub fn has_key_under(&self, prefix: &[u8]) -> bool {
        let mut from = self.keys.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
        from.next().is_some_and(|key| key.starts_with(prefix))
    }

    /// True if the lease has keys both under `prefix` and outside it.
    pub fn straddles(&self, prefix: &[u8]) -> bool {
        let mut ends = self.keys.first().into_iter().chain(self.keys.last());
        self.keys.len() > 1 && ends.any(|key| !key.starts_with(prefix)) && self.has_key_under(prefix)
    }
}

/// True if a range that begins under `prefix` also ends there.
fn ends_within(range_end: &[u8], prefix: &[u8]) -> bool {
    match range_end {
        [] => true,
        [0] => prefix.iter().all(|byte| *byte == u8::MAX),
        end => end.starts_with(prefix) || *end == *proto::keys::prefix_range_end(prefix),
    }
}
