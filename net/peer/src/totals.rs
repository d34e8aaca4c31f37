//! The transport's counters and gauges, for metrics.
//!
//! The peer thread updates them once per read, write or failure; snapshot threads update them too. The lock is held
//! only for a few additions or a copy.

use link::remote_text;
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use units::MemberId;

/// Limit on the addresses for which malformed requests are counted. Requests from further addresses are not counted.
const ADDRESSES_MAX: usize = 256;

/// Totals since the transport started. Removed members keep their entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Keyed by member ID. ID 0 counts received link heartbeats, and snapshots whose message could not be read.
    pub peers: BTreeMap<MemberId, PeerTotals>,
    /// Requests that could not be read or decoded, keyed by the sender's `ip:port`, or `@` for a Unix socket.
    pub malformed_requests: BTreeMap<String, u64>,
    /// Requests with another cluster's ID, while the local member had no peers.
    pub foreign_calls: u64,
    /// The members whose last stream could not be opened.
    pub dial_faults: BTreeMap<MemberId, DialFault>,
    /// The peer URLs that each member has claimed in its last request for a stream.
    pub claimed_urls: BTreeMap<MemberId, String>,
    /// Snapshots refused before their sender was known.
    pub snapshot_receive_failures_unknown: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DialFault {
    /// `refused`, `tls`, `other-cluster` or `other`.
    pub cause: &'static str,
    /// The error, or the other cluster's ID.
    pub detail: String,
}

/// Cuts a text from another host, which becomes a metric's label.
pub(crate) fn label(text: &str) -> String {
    const CHARS_MAX: usize = 512;
    text.chars().take(CHARS_MAX).collect()
}

/// The totals for one member. The `Option` fields are `None` until their first update, because etcd does not export
/// those metrics before then.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerTotals {
    /// `None` until the member is reached for the first time.
    pub active: Option<bool>,
    pub disconnects: u64,
    pub sent_bytes: u64,
    pub received_bytes: u64,
    pub sent_failures: u64,
    /// Messages from this member that were dropped because its backlog was full.
    pub received_failures: u64,
    pub snapshots_sent: u64,
    pub snapshot_send_failures: u64,
    pub snapshots_sending: Option<u64>,
    pub snapshots_received: u64,
    pub snapshot_receive_failures: u64,
    pub snapshots_receiving: Option<u64>,
    /// How long it took to make the last database from this member durable.
    pub snapshot_sync: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct Counts(Mutex<Totals>);

impl Counts {
    pub(crate) fn totals(&self) -> Totals {
        self.lock().clone()
    }

    pub(crate) fn peer(&self, id: MemberId, change: impl FnOnce(&mut PeerTotals)) {
        change(self.lock().peers.entry(id).or_default());
    }

    pub(crate) fn dialled(&self, id: MemberId, fault: Option<DialFault>) {
        match fault {
            Some(fault) => self.lock().dial_faults.insert(id, fault),
            None => self.lock().dial_faults.remove(&id),
        };
    }

    pub(crate) fn foreign_call(&self) {
        self.lock().foreign_calls += 1;
    }

    pub(crate) fn claimed(&self, id: MemberId, urls: &str) {
        self.lock().claimed_urls.insert(id, label(urls));
    }

    pub(crate) fn malformed_request(&self, remote: Option<SocketAddr>) {
        let remote = remote_text(remote);
        let broken = &mut self.lock().malformed_requests;
        if broken.len() < ADDRESSES_MAX || broken.contains_key(&remote) {
            *broken.entry(remote).or_default() += 1;
        }
    }

    pub(crate) fn snapshot_of_unknown_failed(&self) {
        self.lock().snapshot_receive_failures_unknown += 1;
    }

    fn lock(&self) -> MutexGuard<'_, Totals> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
