//! The settings that the API needs in addition to the member's.

use crate::auth::tokens;

/// Many fields: plain settings.
#[derive(Clone, Debug)]
pub struct Config {
    pub txn_ops_max: usize,
    pub request_bytes_max: usize,
    pub heartbeat_ms: u64,
    /// Reads that take this long are reported by [`crate::Api::take_slow`]. The clock counts milliseconds, so 0 stands for any shorter time.
    pub slow_read_ms: u64,
    /// Requests of any kind that take this long are reported by [`crate::Api::take_slow`].
    pub slow_request_ms: u64,
    pub strict_reconfig_check: bool,
    /// True if a secret guards the peer port, so that no member may get an `http` peer URL.
    pub needs_peer_tls: bool,
    /// True if the peer port demands a certificate. Only then is a peer believed when it names its client's user.
    pub verifies_peers: bool,
    /// A peer counts as healthy for a membership change once it has been connected for this long.
    pub healthy_after_ms: u64,
    /// A stream is paused when it has more than this many unsent bytes. It resumes at half this number.
    pub backlog_bytes_max: usize,
    pub progress_interval_ms: u64,
    /// If true, the leader renews an existing lease without first applying all committed entries.
    pub renews_before_apply: bool,
    /// If true, the gRPC health service still reports SERVING during a defragmentation that a client has requested.
    pub serves_while_defragmenting: bool,
    /// The quota that `Status` reports. As in etcd, it can be zero or negative.
    pub reported_quota: i64,
    /// The release that `Status` reports.
    pub version: String,
    /// The Unix time at which the member's clock was 0.
    pub unix_origin_ms: u64,
    pub tokens: tokens::Kind,
}
