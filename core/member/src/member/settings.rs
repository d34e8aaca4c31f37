//! The settings of a member.

use state::Version;
use units::MemberId;

/// A member's configuration. Times are in milliseconds and sizes in bytes.
#[derive(Clone, Debug)]
pub struct Settings {
    pub member_id: MemberId,
    pub cluster_id: u64,
    pub name: String,
    pub client_urls: Vec<String>,
    pub election_ms: u64,
    /// How long a request may wait for its result: 5 s + 2 × election timeout.
    pub request_timeout_ms: u64,
    /// A disk snapshot is taken when more than this many entries were applied since the last one.
    pub snapshot_entries: u64,
    /// Number of applied entries that stay in memory for lagging followers.
    pub catchup_entries: u64,
    /// The in-memory log is trimmed to `catchup_entries` each time this many entries have been applied.
    pub trim_entries: u64,
    /// An approximate limit in bytes that applies separately to the in-memory log, a leader's uncommitted entries, and
    /// a follower's unapplied entries.
    pub log_bytes_max: u64,
    /// The limit on the total bytes of proposals that wait to be passed to raft. Further proposals are refused, so the
    /// limit must allow for a burst of requests.
    pub queued_bytes_max: u64,
    /// True if a follower that needs entries older than the in-memory log may get them from the WAL instead of a snapshot.
    pub sends_from_wal: bool,
    /// True if a purge keeps extra WAL segments, from which an absent member can catch up.
    pub keeps_wal_for_absent: bool,
    /// The limit on the backend file's size; `None` if there is no quota.
    pub quota_bytes: Option<u64>,
    pub request_bytes_max: usize,
    /// An entry that visits this many keys may be applied on another thread. See [`super::Member::take_long_entry`].
    pub entry_keys_max: usize,
    pub compaction_pause_ms: u64,
    /// True if the operator has set `compaction_pause_ms`. A compaction then pauses even if it falls behind the writes.
    pub is_compaction_pause_given: bool,
    /// A backend batch is closed and committed after this long, or once it has `batch_changes_max` changes or
    /// `batch_bytes_max` bytes of entries.
    pub batch_interval_ms: u64,
    pub batch_changes_max: usize,
    pub batch_bytes_max: usize,
    /// Interval at which the leader checks whether a downgrade has finished. `None` disables the check.
    pub downgrade_check_ms: Option<u64>,
    /// True if lease revocations are accepted at a larger apply backlog than other requests.
    pub revokes_go_first: bool,
    /// The release that this member reports. The cluster version never rises above it.
    pub release: Version,
    pub lease_timing: state::lease::Timing,
    /// The backend is defragmented when a third of its file, and at least this many bytes, are free. `None` is
    /// `--quorate-defrag=false`.
    pub free_bytes_min: Option<u64>,
}
