//! The flags of the help sections "Features", "Unsafe feature" and "Quorate", and the hidden flags.

use super::{
    Group::{Features, Hidden, Quorate, Unsafe},
    Kind, Row, row,
};

const fn ignored(name: &'static str) -> Row {
    row(name, Kind::Ignored, "", Hidden, "").no_yaml()
}

pub const ROWS: &[Row] = &[
    row(
        "corrupt-check-time",
        Kind::Duration,
        "0s",
        Features,
        "Time between two comparisons of members' data.",
    )
    .unit("duration"),
    row(
        "compact-hash-check-time",
        Kind::Duration,
        "1m0s",
        Features,
        "Time between two comparisons of members' compaction hashes.",
    )
    .unit("duration"),
    row(
        "compaction-batch-limit",
        Kind::Int,
        "0",
        Features,
        "Revisions that compaction removes at once, 0 for 1000.",
    )
    .unit("revisions"),
    row(
        "peer-skip-client-san-verification",
        Kind::Bool,
        "false",
        Features,
        "Do not check a peer's address against the SANs of its certificate.",
    )
    .yaml("peer-transport-security.skip-client-san-verification"),
    row(
        "watch-progress-notify-interval",
        Kind::Duration,
        "0s",
        Features,
        "Time between progress notifications of a watch, 0 for 10m.",
    )
    .unit("duration"),
    row(
        "warning-apply-duration",
        Kind::Duration,
        "100ms",
        Features,
        "Log requests that take longer than this to apply.",
    )
    .unit("duration"),
    row(
        "bootstrap-defrag-threshold-megabytes",
        Kind::Uint,
        "0",
        Features,
        "Defragment the database at startup if it has this much free space, 0 for never.",
    )
    .unit("MiB"),
    row("max-learners", Kind::Int, "1", Features, "Learners allowed in the cluster.").unit("members"),
    row(
        "compaction-sleep-interval",
        Kind::Duration,
        "0s",
        Features,
        "Pause between two batches of compaction, 0 for 10ms.",
    )
    .unit("duration"),
    row(
        "downgrade-check-time",
        Kind::Duration,
        "5s",
        Features,
        "Time between checks of a running downgrade, 0 for none.",
    )
    .unit("duration"),
    row(
        "snapshot-catchup-entries",
        Kind::Uint64,
        "5000",
        Features,
        "Entries kept in memory for members that lag behind. If it is given, a member that lags further gets a snapshot, and not entries from the WAL.",
    )
    .unit("entries"),
    row("force-new-cluster", Kind::Bool, "false", Unsafe, "Remove all other members and continue as a single-member cluster. Acts again only after a start without it, or if the only other voter is gone."),
    row("unsafe-no-fsync", Kind::Bool, "false", Unsafe, "Disable fsync. A crash can lose data."),
    row(
        "quorate-cluster-version-max",
        Kind::Text,
        "",
        Quorate,
        "Highest cluster version allowed, 3.4 to 3.7. The member reports the given version instead of its \
         real one, so that you can roll the members and their data back to that version of etcd.",
    ),
    row(
        "quorate-client-memory-bytes",
        Kind::Uint,
        "0",
        Quorate,
        "Memory budget for pending client requests and responses; also the maximum response size. Recent \
         log entries and watchers each have a separate budget of the same size. 0 means a quarter of the \
         machine's or container's memory (an eighth for log entries), at most 512 MiB except for watchers.",
    )
    .unit("bytes"),
    row(
        "quorate-front-threads",
        Kind::Int,
        "0",
        Quorate,
        "Threads for client connections, at most 8. -1 for none: the main loop serves the connections itself. \
         0 for a quarter of the cores, and none on one or two cores.",
    ),
    row("quorate-hash-check-interval", Kind::Duration, "1h", Quorate, "Time between two comparisons of this member's keys with its peers'; 0 for never.").unit("duration"),
    row("quorate-cluster-size", Kind::Uint, "", Quorate, "With --initial-cluster-state=auto: the number of voters. Required without --initial-cluster."),
    row("quorate-cluster-size-file", Kind::Text, "", Quorate, "With auto: a file with the number of voters, which is read again every second.").unit("path"),
    row("quorate-founding", Kind::Bool, "true", Quorate, "With auto: bootstrap a new cluster if all hosts are empty. If \
        false, only `quorate cluster bootstrap` does."),
    row("quorate-advertise-listed", Kind::Bool, "false", Quorate, "With auto: take the default name and the advertised host \
        from the entry of --initial-cluster that is this machine."),
    row("quorate-peers-dns", Kind::Text, "", Quorate, "With auto: a peer URL whose host name resolves to the addresses of \
        all hosts.").unit("URL"),
    row("quorate-peers-file", Kind::Text, "", Quorate, "With auto: a file that lists the hosts, as URL or name=URL.").unit("path"),
    row("quorate-peers-command", Kind::Text, "", Quorate, "With auto: a shell command that prints the hosts, as URL or name=URL."),
    row("quorate-replace-after", Kind::Duration, "5m", Quorate, "With auto: how long a member must be unreachable before it is replaced, unless an empty host has its peer URL; 0 for never.").unit("duration"),
    row("quorate-stop-reservation", Kind::Duration, "10m", Quorate, "How long no other member may stop after `quorate \
        member stoppable` has succeeded, unless the stopped member returns sooner.").unit("duration"),
    row("quorate-stop-wait", Kind::Duration, "0s", Quorate, "After SIGTERM or SIGINT, keep serving for up to this long, until the member is safe to stop. A second signal ends the wait.").unit("duration"),
    row("quorate-repair", Kind::Bool, "true", Quorate, "Repair a corrupted WAL or database from the other members. If \
        false, a corrupted member exits."),
    row("quorate-repairs-per-hour", Kind::Uint, "10", Quorate, "The maximum number of repairs within an \
        hour. If the member then finds corruption again, it exits."),
    row("quorate-scrub-interval", Kind::Duration, "24h", Quorate, "How often the checksums of all database pages are verified on the disk; 0 for never.").unit("duration"),
    row("quorate-avoid-leading", Kind::Bool, "false", Quorate, "Be the leader only while no other member \
        can. Use this, for example, on a member that is far from the clients."),
    row("quorate-handover", Kind::Bool, "true", Quorate, "Hand over the leadership if this member's disk is slow or nearly full, or if its network is slow."),
    row("quorate-defrag", Kind::Bool, "true", Quorate, "Defragment the database in the background if much of it is free, or \
        if its pages lack checksums. If false, the member still defragments a nearly full file while it is a follower or a \
        new leader."),
    row("quorate-disarm", Kind::Bool, "true", Quorate, "Disarm this member's NOSPACE alarm when its database has been below \
        90 % of the quota for a minute."),
    row("quorate-reclaim", Kind::Duration, "0s", Quorate, "Compact history older than this when the database nears its quota; 0 for never.").unit("duration"),
    row("quorate-secret-file", Kind::Text, "", Quorate, "Use mutual TLS on both ports, with certificates from the secret in this file; `quorate secret new` makes one.").unit("path"),
    row("quorate-secret-hosts", Kind::TextSet, "", Quorate, "More DNS names and IP addresses for the \
        certificates from --quorate-secret-file, such as a load balancer's.").unit("hosts"),
    row("quorate-root-password-file", Kind::Text, "", Quorate, "Before serving clients, create the user \
        root with the password in this file, and enable authentication. This does nothing if authentication \
        has ever been enabled.").unit("path"),
    row("quorate-audit-log", Kind::Text, "", Quorate, "Write a JSON line for each write, login, refusal and \
        administrative request to this file, or to stdout or stderr. A file is rotated as --log-rotation-config-json specifies.").unit("path"),
    row("quorate-audit-reads", Kind::Bool, "false", Quorate, "Write reads and watchers to the audit log too."),
    row("quorate-audit-exclude", Kind::TextSet, "", Quorate, "Prefixes of keys whose successful requests are left out of \
        the audit log.").unit("prefixes"),
    row("config-file", Kind::Text, "", Hidden, "").unit("path").no_yaml(),
    row("version", Kind::Bool, "false", Hidden, "").no_yaml(),
    ignored("cluster-active-size"),
    ignored("cluster-remove-delay"),
    ignored("cluster-sync-interval"),
    ignored("config"),
    ignored("force"),
    ignored("max-result-buffer"),
    ignored("max-retry-attempts"),
    ignored("peer-heartbeat-interval"),
    ignored("peer-election-timeout"),
    ignored("retry-interval"),
    ignored("snapshot"),
    ignored("v"),
    ignored("vv"),
    ignored("test.coverprofile"),
    ignored("test.outputdir"),
];
