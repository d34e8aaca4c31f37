//! The settings of the client API, apart from those that it reads from the member's own settings.

use crate::auth::tokens;

#[derive(Clone, Debug)]
pub struct Config {
    pub txn_ops_max: usize,
    pub request_bytes_max: usize,
    pub heartbeat_ms: u64,
    /// Reads that take this many milliseconds are reported by [`crate::Api::take_slow`]. The clock counts whole
    /// milliseconds, so any threshold below 1 ms is given as 0.
    pub slow_read_ms: u64,
    /// Requests of any kind that take this long are reported by [`crate::Api::take_slow`].
    pub slow_request_ms: u64,
    pub strict_reconfig_check: bool,
    /// True if members authenticate each other with a shared secret. That needs TLS, so no member may get an `http` peer URL.
    pub needs_peer_tls: bool,
    /// True if the peer port requires a client certificate. Only then is the user name in a forwarded request trusted.
    pub verifies_peers: bool,
    /// A peer counts as healthy for a membership change once it has been connected for this long.
    pub healthy_after_ms: u64,
    /// A stream is paused when it has more than this many unsent bytes. It resumes at half this number.
    pub backlog_bytes_max: usize,
    pub progress_interval_ms: u64,
    /// If true, the leader answers a keep-alive for an existing lease without waiting until it has applied all committed
    /// entries.
    pub renews_before_apply: bool,
    /// If true, the gRPC health service still reports SERVING during a defragmentation that a client has requested.
    pub serves_while_defragmenting: bool,
    /// The quota that `Status` reports. As in etcd, it can be zero or negative.
    pub reported_quota: i64,
    /// The release that `Status` reports.
    pub version: String,
    /// The Unix time, in milliseconds, at which the member's monotonic clock was 0.
    pub unix_origin_ms: u64,
    pub tokens: tokens::Kind,
}
