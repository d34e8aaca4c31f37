//! The outputs of a member's turn.

use crate::{log_writer::LogJob, raft::RaftStatus, reader::ReadJob, restart::InstallJob};
use backend::{Batch, ReadTx};
use proto::raftpb;
use state::{Reject, Reply};
use units::Index;

/// Jobs, peer messages and results from one turn. The driver drains them.
#[derive(Debug, Default)]
pub struct Outputs {
    pub log: Vec<LogJob>,
    /// Batches to commit in order. Report each with [`crate::Member::committed`].
    pub commit: Vec<Batch>,
    /// Raft messages to send in order, excluding snapshots.
    pub messages: Vec<raftpb::Message>,
    /// Snapshots for lagging peers. Report each with [`crate::Member::snapshot_sent`].
    pub snapshots: Vec<SnapshotJob>,
    /// Received snapshots to open in order, after all earlier batches. Report each with [`crate::Member::installed`].
    pub installs: Vec<InstallJob>,
    /// Requests a poll of the peers' versions. Report it with [`crate::Member::versions_known`].
    pub ask_versions: bool,
    /// Jobs for the reader threads, which may finish in any order.
    pub reads: Vec<ReadJob>,
    /// Requests a defragmentation. Report it with [`crate::Member::defragmentation_ended`].
    pub defragment: Option<crate::space::DefragJob>,
    /// Results of proposals, by request ID, in log order.
    pub replies: Vec<(u64, Result<Reply, Reject>)>,
    /// Authentication events in log order. Handle them before `replies`.
    pub logins: Vec<state::auth::Event>,
    /// Request IDs of proposals raft dropped.
    pub dropped: Vec<u64>,
    /// Tokens of reads that may be served now.
    pub readable: Vec<u64>,
    /// Tokens of reads that a leader change aborted.
    pub cut_off: Vec<u64>,
    pub notices: Vec<Notice>,
}

/// A snapshot for a peer: the message, and the database image that goes with it.
#[derive(Debug)]
pub struct SnapshotJob {
    pub message: raftpb::Message,
    /// A read transaction on the database to send.
    pub read_tx: ReadTx,
}

/// An event that the driver logs or counts.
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
        /// True if a lower cluster version required the snapshot.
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
        /// `None` if the compaction has read only the rows that it removed.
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
    /// A client has received a snapshot of the database, or has stopped asking for it.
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
    /// Key-value operations counted by earlier states, which received snapshots have since replaced.
    pub(crate) operations: mvcc::Operations,
    pub leases_granted: u64,
    pub leases_revoked: u64,
    pub leases_renewed: u64,
    /// Histogram of granted TTLs, with upper bounds of 1, 2, 4, …, 2²³ seconds and infinity.
    pub lease_ttls: [u64; 25],
    /// The sum of all granted TTLs.
    pub lease_seconds: u64,
    /// Read rounds that a leader change aborted.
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
