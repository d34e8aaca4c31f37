//! Collects the operations, watch events and hashes of one cluster, and verifies them with the `history` crate.

use crate::Failure;
use crate::load::watchers::{Event, Watcher, history};
use crate::load::{Clock, Recorded, lease_of_key};
use crate::testbed::{POLL, Testbed, WAIT_MAX, hash};
use history::watch::Received;
use history::{
    Change, Hashes, Keys, Operation, Revisions, Timestamp, Violation, lease, linear, order, watch,
};
use std::collections::BTreeMap;
use tokio::time::Instant;

#[derive(Debug)]
pub struct Audit {
    clock: Clock,
    watchers: Vec<(Watcher, Vec<Event>)>,
    revisions: Revisions,
    operations: Vec<Operation>,
    leases: BTreeMap<i64, lease::LeaseHistory>,
    hashes: Hashes,
    /// The number of linearizability searches that reached their step limit.
    pub undecided: usize,
}

impl Audit {
    /// Starts a watcher on every member of a new cluster.
    pub fn start(members: &[usize], clock: Clock) -> Audit {
        Audit::start_after(1, members, clock)
    }

    /// Like [`Audit::start`], for a cluster that has no keys at `revision`.
    pub fn start_after(revision: i64, members: &[usize], clock: Clock) -> Audit {
        Audit {
            clock,
            watchers: members
                .iter()
                .map(|member| (Watcher::start(*member, revision + 1, clock), Vec::new()))
                .collect(),
            revisions: Revisions::after(revision),
            operations: Vec::new(),
            leases: BTreeMap::new(),
            hashes: Hashes::default(),
            undecided: 0,
        }
    }

    /// The number of successful operations so far.
    pub fn succeeded(&self) -> usize {
        self.operations.iter().filter(|operation| operation.response().is_some()).count()
    }

    /// Adds the results of a finished load and verifies the whole history. All members must be serving.
    ///
    /// # Errors
    /// A checker found a violation, or a member did not respond.
    pub async fn check(&mut self, testbed: &mut Testbed, done: Recorded) -> Result<(), Failure> {
        let text = |violation: Violation| violation.to_string();
        if linear::check(&done.operations).map_err(text)? == linear::Verdict::Undecided {
            self.undecided += 1;
        }
        self.operations.extend(done.operations);
        self.leases.extend(done.leases.into_iter().map(|lease| (lease.id, lease)));
        let first = self.revisions.last() + 1;
        let last = self.gather(testbed, first).await?;
        order::check(&self.operations, &self.revisions).map_err(text)?;
        self.check_watchers(first, last).await?;
        for lease in self.leases.values() {
            lease::check(lease, 0).map_err(text)?;
        }
        Ok(())
    }

    /// The last verified revision. All watchers have received it, so it may be compacted.
    pub fn verified(&self) -> i64 {
        self.revisions.last()
    }

    /// Waits until the keys of all expired leases have been deleted.
    ///
    /// # Errors
    /// A key remains after [`WAIT_MAX`], or verification fails.
    pub async fn check_lease_expiry(&mut self, testbed: &mut Testbed) -> Result<(), Failure> {
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            self.check(testbed, Recorded::default()).await?;
            let Some(id) = self.overdue() else { return Ok(()) };
            if Instant::now() > deadline {
                return Err(format!("the key of lease {id:x}, which has ended, is still there"));
            }
            tokio::time::sleep(POLL * 10).await;
        }
    }

    /// Returns the ID of a lease whose key still exists after the TTL has passed, if there is such a lease.
    fn overdue(&self) -> Option<i64> {
        let now = self.clock.now();
        let mut keys = BTreeMap::new();
        for (_, changes) in self.revisions.iter() {
            for change in changes {
                keys.insert(change.key.clone(), change.value.is_some());
            }
        }
        let there = keys.into_iter().filter(|(_, there)| *there).filter_map(|(key, _)| lease_of_key(&key));
        let ended = |id: &i64| {
            let lease = self.leases.get(id)?;
            lease.renewals.iter().map(|renewal| renewal.acknowledged.saturating_add(renewal.ttl)).max()
        };
        there.into_iter().find(|id| ended(id).is_some_and(|end| end < now))
    }

    /// Records every member's events, starting at revision `first`, and compares the members' hashes. Returns the last
    /// revision read.
    async fn gather(&mut self, testbed: &mut Testbed, first: i64) -> Result<i64, Failure> {
        let mut last = first - 1;
        for number in testbed.numbers() {
            last = last.max(testbed.wait_serving(number).await?);
        }
        for number in testbed.numbers() {
            let source = format!("member {number}");
            let events = history(number, first, last, self.clock).await?;
            for (revision, changes) in by_revision(&events) {
                self.revisions.record(&source, revision, changes).map_err(|v| v.to_string())?;
            }
            let hash = hash(number, last).await.map_err(|e| format!("HashKV of {source}: {e}"))?;
            self.hashes
                .record(&source, last, hash.compact_revision, hash.hash.into())
                .map_err(|v| v.to_string())?;
        }
        Ok(last)
    }

    async fn check_watchers(&mut self, first: i64, last: i64) -> Result<(), Failure> {
        if first > last {
            return Ok(());
        }
        for (watcher, events) in &mut self.watchers {
            watcher.through(last, events).await?;
            // Events after revision `last` stay queued for the next check, because `self.revisions` does not have them
            // yet.
            let new = events.iter().take_while(|event| event.revision <= last).count();
            let verified: Vec<Event> = events.drain(..new).collect();
            for event in verified.iter().filter(|event| event.change.value.is_none()) {
                if let Some(lease) = lease_of_key(&event.change.key).and_then(|id| self.leases.get_mut(&id)) {
                    note_gone(lease, event.at);
                }
            }
            let received = verified
                .into_iter()
                .map(|event| Received::Event { revision: event.revision, change: event.change })
                .collect();
            let name = format!("of member {}", watcher.member);
            let watched =
                watch::WatchHistory { name, keys: Keys::all(), start: first, received, through: last };
            watch::check(&watched, &self.revisions).map_err(|violation| violation.to_string())?;
        }
        Ok(())
    }
}

fn note_gone(lease: &mut lease::LeaseHistory, at: Timestamp) {
    lease.seen_gone = Some(lease.seen_gone.map_or(at, |before| before.min(at)));
}

/// Groups events by revision.
fn by_revision(events: &[Event]) -> impl Iterator<Item = (i64, Vec<Change>)> {
    let same = |a: &Event, b: &Event| a.revision == b.revision;
    events
        .chunk_by(same)
        .map(|of_one| (of_one[0].revision, of_one.iter().map(|event| event.change.clone()).collect()))
}
