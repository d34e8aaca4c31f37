//! The flags and values that etcd 3.4 to 3.6 had and 3.7 lacks, and what each means here.

use super::{
    Group, Kind,
    Kind::{Bool, Duration, Int, Text, TextSet, Uint, Uint64},
    Row, row,
};
use Meaning::{Fallback, Gate, Implies, NoEffect, Removed, Renamed};

/// A flag that etcd no longer has.
#[derive(Debug)]
pub struct Former {
    pub row: Row,
    pub meaning: Meaning,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Meaning {
    /// Sets this flag, which has the same type and unit. Two different values are an error.
    Renamed(&'static str),
    /// Sets this feature gate. Two different values are an error.
    Gate(&'static str),
    /// Sets this flag, unless that is given too. etcd 3.4 accepted both together.
    Fallback(&'static str),
    /// If true, sets this flag to this value, unless that flag is given too.
    Implies(&'static str, &'static str),
    /// Enables a feature that no longer exists, and is refused unless its value turns the feature off.
    Removed { feature: &'static str, instead: &'static str },
    /// Changes nothing, for this reason.
    NoEffect(&'static str),
}

const fn former(name: &'static str, kind: Kind, meaning: Meaning) -> Former {
    Former { row: row(name, kind, "", Group::Former, ""), meaning }
}

const V2_API: Meaning = Removed { feature: "the v2 API", instead: "move its clients to the v3 API" };
const V2_PROXY_TUNING: Meaning = NoEffect("the v2 proxy was removed");

#[rustfmt::skip]
pub const FLAGS: &[Former] = &[
    former("experimental-backend-bbolt-freelist-type", Text, Renamed("backend-bbolt-freelist-type")),
    former("experimental-bootstrap-defrag-threshold-megabytes", Uint, Renamed("bootstrap-defrag-threshold-megabytes")),
    former("experimental-compact-hash-check-time", Duration, Renamed("compact-hash-check-time")),
    former("experimental-compaction-batch-limit", Int, Renamed("compaction-batch-limit")),
    former("experimental-compaction-sleep-interval", Duration, Renamed("compaction-sleep-interval")),
    former("experimental-corrupt-check-time", Duration, Renamed("corrupt-check-time")),
    former("experimental-distributed-tracing-address", Text, Renamed("distributed-tracing-address")),
    former("experimental-distributed-tracing-instance-id", Text, Renamed("distributed-tracing-instance-id")),
    former("experimental-distributed-tracing-sampling-rate", Int, Renamed("distributed-tracing-sampling-rate")),
    former("experimental-distributed-tracing-service-name", Text, Renamed("distributed-tracing-service-name")),
    former("experimental-downgrade-check-time", Duration, Renamed("downgrade-check-time")),
    former("experimental-enable-distributed-tracing", Bool, Renamed("enable-distributed-tracing")),
    former("experimental-memory-mlock", Bool, Renamed("memory-mlock")),
    former("experimental-peer-skip-client-san-verification", Bool, Renamed("peer-skip-client-san-verification")),
    // etcd spells this flag's key differently.
    Former {
        row: row("experimental-snapshot-catchup-entries", Uint64, "", Group::Former, "")
            .yaml("experimental-snapshot-catch-up-entries"),
        meaning: Renamed("snapshot-catchup-entries"),
    },
    former("experimental-warning-apply-duration", Duration, Renamed("warning-apply-duration")),
    former("experimental-warning-unary-request-duration", Duration, Renamed("warning-unary-request-duration")),
    former("experimental-watch-progress-notify-interval", Duration, Renamed("watch-progress-notify-interval")),

    former("experimental-compact-hash-check-enabled", Bool, Gate("CompactHashCheck")),
    former("experimental-enable-lease-checkpoint", Bool, Gate("LeaseCheckpoint")),
    former("experimental-enable-lease-checkpoint-persist", Bool, Gate("LeaseCheckpointPersist")),
    former("experimental-initial-corrupt-check", Bool, Gate("InitialCorruptCheck")),
    former("experimental-stop-grpc-service-on-defrag", Bool, Gate("StopGRPCServiceOnDefrag")),
    former("experimental-txn-mode-write-with-shared-buffer", Bool, Gate("TxnModeWriteWithSharedBuffer")),

    former("debug", Bool, Implies("log-level", "debug")),
    former("log-output", TextSet, Fallback("log-outputs")),

    // The start refuses data that the v2 API has written. The emulation stores v3 keys, which it cannot recognize.
    former("enable-v2", Bool, NoEffect("the v2 API was removed, so its clients must use the v3 API")),
    former("experimental-enable-v2v3", Text, V2_API),
    former("proxy", Text, Removed { feature: "the v2 proxy", instead: "run `etcd grpc-proxy` or `etcd gateway`" }),

    // etcd too ignores this on a member that has data. `Discovery::V2` refuses it on any other.
    former("discovery", Text, NoEffect("v2 discovery was removed; new clusters use --discovery-endpoints and --discovery-token")),
    former("discovery-proxy", Text, NoEffect("v2 discovery was removed")),
    former("log-package-levels", Text, NoEffect("--log-level sets one level for all packages")),
    former("next-cluster-version-compatible", Bool, NoEffect("a member joins any cluster of etcd 3.4 to 3.7")),
    former("proxy-dial-timeout", Uint, V2_PROXY_TUNING),
    former("proxy-failure-wait", Uint, V2_PROXY_TUNING),
    former("proxy-read-timeout", Uint, V2_PROXY_TUNING),
    former("proxy-refresh-interval", Uint, V2_PROXY_TUNING),
    former("proxy-write-timeout", Uint, V2_PROXY_TUNING),
];

/// A former default that etcd 3.7 refuses, and the value that replaces it.
pub struct FormerValue {
    pub flag: &'static str,
    pub old: &'static str,
    pub new: &'static str,
}

pub const VALUES: [FormerValue; 2] = [
    FormerValue { flag: "logger", old: "capnslog", new: "zap" },
    FormerValue { flag: "discovery-fallback", old: "proxy", new: "exit" },
];
