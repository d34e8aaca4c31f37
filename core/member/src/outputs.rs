//! The outputs of one call of [`crate::Member::turn`].

use crate::{log_writer::LogJob, raft::RaftStatus, reader::ReadJob, restart::InstallJob};
use backend::{Batch, ReadTx};
use proto::raftpb;
use state::{Reject, Reply};
use units::Index;

/// The jobs, peer messages and results from one iteration of the member's main loop. The caller of
/// [`crate::Member::turn`] drains them.
#[derive(Debug, Default)]
pub struct Outputs {
    pub log: Vec<LogJob>,
    /// Batches of changes to commit to the backend, in order. Call [`crate::Member::committed`] after each commit.
    pub commit: Vec<Batch>,
    /// Raft messages to send in order, excluding snapshots.
    pub messages: Vec<raftpb::Message>,
    /// Snapshots for lagging peers. Report each with [`crate::Member::snapshot_sent`].
    pub snapshots: Vec<SnapshotJob>,
    /// Received snapshots whose databases the caller must open, in order, and only after it has committed all earlier
    /// batches to the backend. Pass each result to [`crate::Member::installed`].
    pub installs: Vec<InstallJob>,
    /// If true, the caller must ask the peers for their etcd versions, and pass the answers to
    /// [`crate::Member::versions_known`].
    pub ask_versions: bool,
    /// Jobs for the reader threads, which may finish in any order.
    pub reads: Vec<ReadJob>,
    /// A defragmentation for the caller to run. Pass its result to [`crate::Member::defragmentation_ended`].
    pub defragment: Option<crate::space::DefragJob>,
    /// Results of proposals, by request ID, in log order.
    pub replies: Vec<(u64, Result<Reply, Reject>)>,
    /// Authentication events in log order. Handle them before `replies`.
    pub logins: Vec<state::auth::Event>,
    /// Request IDs of proposals raft dropped.
    pub dropped: Vec<u64>,
    /// The linearizable reads that may be served now, by the tokens that were passed to [`crate::Member::read`].
    pub readable: Vec<u64>,
    /// The linearizable reads that a leader change aborted, by the tokens that were passed to [`crate::Member::read`].
    pub cut_off: Vec<u64>,
    pub notices: Vec<Notice>,
}

impl Outputs {
    /// Removes the outcome of the linearizable read with this token, if it has ended: true if it is confirmed, false if
    /// a leader change aborted it.
    pub fn take_read(&mut self, token: u64) -> Option<bool> {
        let take = |tokens: &mut Vec<u64>| tokens.extract_if(.., |it| *it == token).count() > 0;
        let is_confirmed = take(&mut self.readable);
        (take(&mut self.cut_off) || is_confirmed).then_some(is_confirmed)
    }
}

/// A snapshot for a peer: the message, and the database image that goes with it.
#[derive(Debug)]
pub struct SnapshotJob {
    pub message: raftpb::Message,
    /// A read transaction on the database to send.
    pub read_tx: ReadTx,
}

/// An event in the member that the server logs or counts in its metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// Role, term or leader changed.
    RaftStatusChanged {
        before: RaftStatus,
        now: RaftStatus,
    },
    /// This member's name and client URLs are known to the cluster: it may serve.
    Published,
    ClusterVersion {
        from: Option<String>,
        to: String,
    },
    StorageVersion(String),
    /// A configuration change was applied. Its node ID is 0 if it was rejected or changed nothing.
    MembersChanged(raftpb::ConfChange),
    SnapshotTriggered {
        applied: Index,
        last: Index,
        /// True if the snapshot was taken before it was due, for example because the cluster version was lowered.
        forced: bool,
    },
    SnapshotSaved {
        index: Index,
    },
    /// A snapshot from the leader replaced the state. Reads in progress refer to the old state.
    SnapshotInstalled {
        index: Index,
    },
    CompactionScheduled {
        revision: i64,
    },
    CompactionFinished {
        revision: i64,
        removed: u64,
        /// The hash of the compacted revisions; `None` if the compaction has read only the rows that it removed.
        hash: Option<u32>,
        took_ms: u64,
    },
    AutoCompaction {
        revision: i64,
    },
    /// A ReadIndex request timed out and was retried.
    ReadRetried {
        round: u64,
    },
    /// The backend is over its quota; the alarm is being raised.
    QuotaExceeded,
    /// A client's `Snapshot` call has ended: the client has received the whole database, or has canceled the call.
    BackupEnded {
        took_ms: u64,
    },
    LeasesExpired {
        count: usize,
    },
}

/// Counters since the process started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The key-value operations up to the last installation of a snapshot. Installing one replaces the store, whose own
    /// counters then start from zero.
    pub(crate) operations: mvcc::Operations,
    pub leases_granted: u64,
    pub leases_revoked: u64,
    pub leases_renewed: u64,
    /// Histogram of granted TTLs, with upper bounds of 1, 2, 4, …, 2²³ seconds and infinity.
    pub lease_ttls: [u64; 25],
    /// The sum of all granted TTLs.
    pub lease_seconds: u64,
    /// The number of ReadIndex rounds that a leader change aborted.
    pub reads_cut_off: u64,
}

impl Totals {
    pub(crate) fn lease(&mut self, event: &state::lease::Event) {
        match event {
            state::lease::Event::Granted { ttl, .. } => {
                let ttl = ttl.unsigned_abs();
                self.leases_granted += 1;
                self.lease_seconds = self.lease_seconds.saturating_add(ttl);

                let bucket = ttl.checked_next_power_of_two().map_or(64, u64::trailing_zeros) as usize;
                self.lease_ttls[bucket.min(self.lease_ttls.len() - 1)] += 1;
            }
            state::lease::Event::Revoked { .. } => self.leases_revoked += 1,
            state::lease::Event::Checkpointed { .. } => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use state::lease::Event;

    #[test]
    fn leases_are_counted_by_their_seconds() {
        let mut totals = Totals::default();
        for ttl in [1, 2, 3, 4, 5, 1 << 23, (1 << 23) + 1, i64::MAX] {
            totals.lease(&Event::Granted { id: 1, ttl });
        }
        totals.lease(&Event::Revoked { id: 1 });
        let mut buckets = [0; 25];
        buckets[0] = 1;
        buckets[1] = 1;
        buckets[2] = 2;
        buckets[3] = 1;
        buckets[23] = 1;
        buckets[24] = 2;
        assert_eq!(totals.lease_ttls, buckets);
        assert_eq!((totals.leases_granted, totals.leases_revoked), (8, 1));
        assert_eq!(totals.lease_seconds, 15 + 2 * (1 << 23) + 1 + i64::MAX as u64);
    }
}
