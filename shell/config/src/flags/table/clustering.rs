//! The flags of the help section "Clustering".

use super::{Group::Clustering, Kind, Row, row};

const STATES: &[&str] = &["new", "existing", "auto"];
const FALLBACKS: &[&str] = &["exit", "proxy"];
const V2_STAGES: &[&str] = &["write-only", "write-only-drop-data", "write-only-skip-check", "gone"];

pub const ROWS: &[Row] = &[
    row(
        "initial-advertise-peer-urls",
        Kind::Urls,
        "http://localhost:2380",
        Clustering,
        "Peer URLs to advertise to the other members.",
    )
    .unit("URLs"),
    row(
        "initial-cluster",
        Kind::Text,
        "default=http://localhost:2380",
        Clustering,
        "The members a new cluster starts with.",
    )
    .unit("name=URL,..."),
    row(
        "initial-cluster-state",
        Kind::Choice(STATES),
        "new",
        Clustering,
        "Bootstrap a cluster (new) or join one (existing); ignored once the member has data. With auto, \
         the hosts bootstrap, join and repair their cluster automatically.",
    ),
    row(
        "initial-cluster-token",
        Kind::Text,
        "etcd-cluster",
        Clustering,
        "Token that distinguishes clusters bootstrapped with the same URLs.",
    ),
    row(
        "advertise-client-urls",
        Kind::Urls,
        "http://localhost:2379",
        Clustering,
        "URLs to advertise to clients.",
    )
    .unit("URLs"),
    row(
        "discovery-token",
        Kind::Text,
        "",
        Clustering,
        "Discovery service: token of the cluster to bootstrap.",
    )
    .yaml("discovery-config.token"),
    row("discovery-endpoints", Kind::TextSet, "", Clustering, "Discovery service: its gRPC endpoints.")
        .yaml("discovery-config.client.endpoints")
        .unit("endpoints"),
    row("discovery-dial-timeout", Kind::Duration, "2s", Clustering, "Discovery service: dial timeout.")
        .yaml("discovery-config.client.dial-timeout")
        .unit("duration"),
    row("discovery-request-timeout", Kind::Duration, "5s", Clustering, "Discovery service: request timeout.")
        .yaml("discovery-config.client.request-timeout")
        .unit("duration"),
    row(
        "discovery-keepalive-time",
        Kind::Duration,
        "2s",
        Clustering,
        "Discovery service: time between pings.",
    )
    .yaml("discovery-config.client.keepalive-time")
    .unit("duration"),
    row("discovery-keepalive-timeout", Kind::Duration, "6s", Clustering, "Discovery service: ping timeout.")
        .yaml("discovery-config.client.keepalive-timeout")
        .unit("duration"),
    row(
        "discovery-insecure-transport",
        Kind::Bool,
        "true",
        Clustering,
        "Discovery service: connect without TLS.",
    )
    .yaml("discovery-config.client.secure.insecure-transport"),
    row(
        "discovery-insecure-skip-tls-verify",
        Kind::Bool,
        "false",
        Clustering,
        "Discovery service: accept any server certificate. For tests only.",
    )
    .yaml("discovery-config.client.secure.insecure-skip-tls-verify"),
    row("discovery-cert", Kind::Text, "", Clustering, "Discovery service: certificate of this client.")
        .yaml("discovery-config.client.secure.cert")
        .unit("path"),
    row("discovery-key", Kind::Text, "", Clustering, "Discovery service: key of this client's certificate.")
        .yaml("discovery-config.client.secure.key")
        .unit("path"),
    row("discovery-cacert", Kind::Text, "", Clustering, "Discovery service: trusted CA certificates.")
        .yaml("discovery-config.client.secure.cacert")
        .unit("path"),
    row("discovery-user", Kind::Text, "", Clustering, "Discovery service: user name.")
        .yaml("discovery-config.client.auth.username"),
    row("discovery-password", Kind::Text, "", Clustering, "Discovery service: the user's password.")
        .yaml("discovery-config.client.auth.password"),
    row(
        "discovery-fallback",
        Kind::Choice(FALLBACKS),
        "exit",
        Clustering,
        "Action if discovery fails; proxy is taken for exit.",
    )
    .no_yaml(),
    row("discovery-srv", Kind::Text, "", Clustering, "DNS domain whose SRV records name the members."),
    row(
        "discovery-srv-name",
        Kind::Text,
        "",
        Clustering,
        "Suffix of the service's name in those SRV records.",
    ),
    row(
        "strict-reconfig-check",
        Kind::Bool,
        "true",
        Clustering,
        "Refuse changes of membership that would lose the quorum.",
    ),
    row(
        "pre-vote",
        Kind::Bool,
        "true",
        Clustering,
        "Run raft's pre-vote phase before raising the term for an election.",
    ),
    row(
        "auto-compaction-retention",
        Kind::Text,
        "0",
        Clustering,
        "History that automatic compaction keeps, as hours, a duration or revisions; 0 disables it.",
    ),
    row(
        "auto-compaction-mode",
        Kind::Text,
        "periodic",
        Clustering,
        "Unit of the retention: time (periodic) or revisions (revision).",
    ),
    row(
        "v2-deprecation",
        Kind::ChoiceList(V2_STAGES),
        "",
        Clustering,
        "Has no effect; the mode is always write-only. Deprecated.",
    ),
];
