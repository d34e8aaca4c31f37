//! The observations of a run: client operations, member histories, and the first violation.
//!
//! Timestamps are in simulated microseconds.

use crate::{
    form::{self, RequestForm},
    rpc::CallResult,
    schedule::Micros,
};
use history::{Change, Hashes, OperationId, Outcome, Recorder, Revisions, Violation, lease, lock};
use proto::{Message, mvccpb};
use state::State;
use std::collections::BTreeMap;

/// Prefix of the keys whose deletion shows that a lease has ended.
pub const LEASE_KEY: &str = "lease/";

/// Changes with their revisions, in order.
pub type Changes = Vec<(i64, Change)>;

#[derive(Debug, Default)]
pub struct Evidence {
    pub recorder: Recorder,
    pub revisions: Revisions,
    pub hashes: Hashes,
    pub leases: BTreeMap<i64, lease::LeaseHistory>,
    pub locks: Vec<lock::Acquisition>,
    /// A description of the first violation.
    violation: Option<String>,
}

impl Evidence {
    pub fn report_violation(&mut self, violation: impl ToString) {
        self.violation.get_or_insert_with(|| violation.to_string());
    }

    pub fn check(&mut self, checked: Result<(), Violation>) {
        if let Err(violation) = checked {
            self.report_violation(violation);
        }
    }

    pub fn violation(&self) -> Option<&String> {
        self.violation.as_ref()
    }

    /// Converts a response to the operation's outcome. An inconsistent response is a violation.
    pub fn outcome(&mut self, operation: OperationId, form: RequestForm, response: &CallResult) -> Outcome {
        let outcome = form::outcome(&self.recorder.get(operation).call, form, response);
        outcome.unwrap_or_else(|contradiction| {
            self.report_violation(contradiction);
            Outcome::Unknown
        })
    }

    /// Records the changes that a member has for a revision.
    pub fn note(&mut self, member: &str, revision: i64, changes: Vec<Change>, now: Micros) {
        if revision > self.revisions.last() {
            for change in changes.iter().filter(|change| change.value.is_none()) {
                self.note_end_of_lease(change, now);
            }
        }
        let noted = self.revisions.record(member, revision, changes);
        self.check(noted);
    }

    fn note_end_of_lease(&mut self, change: &Change, now: Micros) {
        let id = change.key.strip_prefix(LEASE_KEY.as_bytes());
        let id: Option<i64> = id.and_then(|id| std::str::from_utf8(id).ok()?.parse().ok());
        if let Some(lease) = id.and_then(|id| self.leases.get_mut(&id)) {
            lease.seen_gone.get_or_insert(now);
        }
    }

    /// Records changes that are sorted by revision.
    pub fn note_all(&mut self, member: &str, changes: Changes, now: Micros) {
        for group in changes.chunk_by(|a, b| a.0 == b.0) {
            self.note(member, group[0].0, group.iter().map(|(_, change)| change.clone()).collect(), now);
        }
    }
}

/// Converts a watch event to its revision and the checkers' [`Change`].
pub fn of_event(event: mvccpb::Event) -> (i64, Change) {
    let deleted = event.r#type() == mvccpb::event::EventType::Delete;
    let kv = event.kv.unwrap_or_default();
    let revision = kv.mod_revision;
    (revision, if deleted { Change::delete(kv.key) } else { Change::put(kv.key, kv.value, kv.lease) })
}

/// Returns the store's uncompacted changes, starting at revision `from`.
pub fn history(state: &mut State, from: i64) -> Result<Changes, mvcc::Error> {
    let from = from.max(state.mvcc().compact_revision().max(1) + 1);
    stored(state, from)
}

/// Like [`history()`], but also returns the older versions that a compaction has left.
pub fn stored(state: &mut State, mut from: i64) -> Result<Changes, mvcc::Error> {
    let view = state.view();
    let end = state.revision() + 1;
    let mut all = Vec::new();
    while from < end {
        let (changes, next) = mvcc::history(&view, from, end, usize::MAX)?;
        all.extend(changes.iter().map(of_change));
        from = next;
    }
    Ok(all)
}

/// Converts a change from a member's store to its revision and the checkers' [`Change`].
fn of_change(change: &mvcc::Change) -> (i64, Change) {
    let kv = mvccpb::KeyValue::decode(change.kv.clone()).expect("a KeyValue");
    let what =
        if change.tombstone { Change::delete(kv.key) } else { Change::put(kv.key, kv.value, kv.lease) };
    (change.revision.main, what)
}
