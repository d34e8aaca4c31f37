//! The flags of the help section "Member".

use super::{Group::Member, Kind, Row, row};

pub const ROWS: &[Row] = &[
    row("name", Kind::Text, "default", Member, "Name of this member, unique in its cluster."),
    row("data-dir", Kind::Text, "", Member, "Directory that holds the data; by default ${name}.etcd.")
        .unit("path"),
    row("wal-dir", Kind::Text, "", Member, "Separate directory for the write-ahead log.").unit("path"),
    row(
        "snapshot-count",
        Kind::Uint64,
        "10000",
        Member,
        "Applied entries from one snapshot on disk to the next.",
    )
    .unit("entries"),
    row("heartbeat-interval", Kind::Uint, "100", Member, "Time between two heartbeats of a leader.")
        .unit("milliseconds"),
    row(
        "election-timeout",
        Kind::Uint,
        "1000",
        Member,
        "Time without a heartbeat after which a follower starts an election.",
    )
    .unit("milliseconds"),
    row(
        "initial-election-tick-advance",
        Kind::Bool,
        "true",
        Member,
        "Skip part of the first election timeout after start.",
    ),
    row(
        "listen-peer-urls",
        Kind::Urls,
        "http://localhost:2380",
        Member,
        "URLs on which to serve other members.",
    )
    .unit("URLs"),
    row("listen-client-urls", Kind::Urls, "http://localhost:2379", Member, "URLs on which to serve clients.")
        .unit("URLs"),
    row(
        "listen-client-http-urls",
        Kind::Urls,
        "",
        Member,
        "URLs that serve only HTTP; if set, --listen-client-urls serves only gRPC.",
    )
    .unit("URLs"),
    row("max-snapshots", Kind::Uint, "5", Member, "Snapshot files to keep, 0 for all. Deprecated.")
        .unit("files"),
    row("max-wals", Kind::Uint, "5", Member, "Files of the write-ahead log to keep, 0 for all.")
        .unit("files"),
    row(
        "memory-mlock",
        Kind::Bool,
        "false",
        Member,
        "Keep the whole database in memory, and prevent swapping.",
    ),
    row(
        "quota-backend-bytes",
        Kind::Int64,
        "0",
        Member,
        "Size of the database beyond which writes are refused: 0 for 2 GiB, negative for none.",
    )
    .unit("bytes"),
    row(
        "backend-bbolt-freelist-type",
        Kind::Text,
        "",
        Member,
        "Freelist type: map or array. Has no effect, because there is only one implementation.",
    ),
    row(
        "backend-batch-interval",
        Kind::Duration,
        "0s",
        Member,
        "Longest time before changes are committed to the database; 0 for 100ms.",
    )
    .unit("duration"),
    row(
        "backend-batch-limit",
        Kind::Int,
        "0",
        Member,
        "Maximum number of changes before a commit to the database, 0 for 10000.",
    )
    .unit("operations"),
    row("max-txn-ops", Kind::Uint, "128", Member, "Operations allowed in each list of a transaction.")
        .unit("operations"),
    row("max-request-bytes", Kind::Uint, "1572864", Member, "Maximum size of a client request.")
        .unit("bytes"),
    row(
        "max-concurrent-streams",
        Kind::Uint32,
        "4294967295",
        Member,
        "Streams that a client may hold open on one connection.",
    )
    .unit("streams"),
    row(
        "grpc-keepalive-min-time",
        Kind::Duration,
        "5s",
        Member,
        "Minimum time that a client must wait between pings.",
    )
    .unit("duration"),
    row(
        "grpc-keepalive-interval",
        Kind::Duration,
        "2h",
        Member,
        "Time between two pings to a client, 0 for 2h.",
    )
    .unit("duration"),
    row(
        "grpc-keepalive-timeout",
        Kind::Duration,
        "20s",
        Member,
        "Time to wait for a ping response before closing the connection, 0 for 20s.",
    )
    .unit("duration"),
    row("socket-reuse-port", Kind::Bool, "false", Member, "Set SO_REUSEPORT on listening sockets.")
        .yaml("socket-options.reuse-port"),
    row(
        "socket-reuse-address",
        Kind::Bool,
        "false",
        Member,
        "Set SO_REUSEADDR on listening sockets. As in etcd, TCP listeners also have it without this flag.",
    )
    .yaml("socket-options.reuse-address"),
    row("enable-grpc-gateway", Kind::Bool, "true", Member, "Serve the JSON gateway under /v3/."),
    row("raft-read-timeout", Kind::Duration, "5s", Member, "Read timeout of connections between members.")
        .unit("duration")
        .no_yaml(),
    row("raft-write-timeout", Kind::Duration, "5s", Member, "Write timeout of connections between members.")
        .unit("duration")
        .no_yaml(),
    row("feature-gates", Kind::Gates, "", Member, "Enable or disable experimental features:"),
];
