//! Explains each ID of a finding, and generates the tables of `docs/reference/findings.md` from that.
//!
//! `QUORATE_REGENERATE=1 cargo test -p doctor reference` writes the tables.

use std::{collections::BTreeSet, fs, path::Path};

use manual::Table;

/// One table of the page.
struct Section {
    heading: &'static str,
    last_column: &'static str,
    entries: &'static [Entry],
}

/// One row. Its texts are Markdown, with links that are relative to the page.
struct Entry {
    id: &'static str,
    /// True if the doctor reports the ID only as a note.
    is_note: bool,
    meaning: &'static str,
    last_cell: &'static str,
}

const fn finding(id: &'static str, meaning: &'static str, last_cell: &'static str) -> Entry {
    Entry { id, is_note: false, meaning, last_cell }
}

const fn note(id: &'static str, meaning: &'static str, last_cell: &'static str) -> Entry {
    Entry { id, is_note: true, meaning, last_cell }
}

const SECTIONS: &[Section] = &[
    Section {
        heading: "## Backup",
        last_column: "severity",
        entries: &[
            finding(
                "backup-missing",
                "The backup location holds no backup of this cluster, so a restore would give you nothing, or another cluster's data. After a restore, the finding lasts until the backup agent has uploaded a new base snapshot.",
                "critical",
            ),
            finding(
                "backup-damaged",
                "The newest [chain](../backup.md#how-the-backup-works) cannot be restored. It lacks an object, has failed a verification, or comes from a member whose data differs from the others'.",
                "critical",
            ),
            finding(
                "backup-ahead",
                "The backup has a higher revision than any member that responds, so the cluster has lost writes. For example, all hosts have started empty.",
                "critical",
            ),
            finding(
                "backup-forked",
                "The backup has another [timeline](../backup.md#backup-histories), with writes that this cluster may lack. For example, the cluster was recovered from a member that was behind. A restore then needs `--chain`.",
                "warning",
            ),
            finding(
                "backup-old",
                "The latest restorable state in the backup is more than a minute old. Check that a backup agent is running, and read its log.",
                "warning; critical after an hour",
            ),
            finding(
                "backup-future",
                "The latest restorable state in the backup is more than a minute in the future. The clock of this host or of the agent's host is wrong.",
                "warning; critical beyond an hour",
            ),
            finding(
                "backup-unreadable",
                "The doctor cannot list the backup location. Check the URL and the credentials.",
                "warning",
            ),
        ],
    },
    Section {
        heading: "## Quorum",
        last_column: "what to do",
        entries: &[
            finding(
                "no-answer",
                "No member responds to the doctor.",
                "If the members are down, [start them](../recovery.md#members-are-down). Otherwise, check `--endpoints` and the TLS flags.",
            ),
            finding(
                "quorum-lost",
                "Too few voting members can be reached to form a quorum.",
                "[Start the missing members](../recovery.md#members-are-down), and do not restart a surviving one. [Restore the cluster](../restore.md) only if the missing members are gone for good.",
            ),
            finding(
                "no-leader",
                "Enough members seem to be running, but those that respond have no leader.",
                "Start any member that is down. If all are running, check the network and the certificates of the peer ports.",
            ),
            finding(
                "writes-fail",
                "There is a leader, but the test request fails on every member.",
                "Check the disks of the voting members, and the network between them. If they are only slow, raise `--command-timeout`.",
            ),
            finding(
                "writes-unknown",
                "The doctor could not test writes, because it is not logged in or reaches no voting member.",
                "Add `--user` or a user's certificate, or add a voting member to `--endpoints`.",
            ),
            finding(
                "even-voters",
                "The number of voting members is even. The cluster survives no more failures than it would with one member fewer.",
                "[Start the missing host](../auto.md#replace-a-lost-host). In a static cluster, [add a member](../static.md#add-a-member), or promote a learner.",
            ),
        ],
    },
    Section {
        heading: "## Members",
        last_column: "what to do",
        entries: &[
            finding(
                "member-down",
                "A voting member is down. The finding is critical if one more failure would stop the cluster.",
                "Start the member. If its data is lost, [resync or replace it](../recovery.md#one-members-data-is-lost) instead.",
            ),
            finding(
                "member-cut-off",
                "A member is running, but does not hear from the leader.",
                "Check the network and the certificates between the members.",
            ),
            finding(
                "member-hangs",
                "A member accepts connections, but does not respond.",
                "Read its log, because it may be starting or defragmenting. If the finding persists, restart the member.",
            ),
            finding(
                "member-stalled",
                "The test request fails on this member and succeeds on others, so this member's clients cannot write.",
                "Read the member's log. Check its disk, and its network to the leader.",
            ),
            finding(
                "member-refusing",
                "A member refuses clients, because its data differs from the majority's, or because a restored cluster has replaced its cluster.",
                "Depending on the reason, [choose the data to keep](../split-brain.md#if-a-member-refuses-clients) or [choose the cluster to keep](../split-brain.md#old-members-return-after-a-restore).",
            ),
            finding(
                "member-repairing",
                "A member is repairing its corrupted data.",
                "Leave all members running, and [check the disk](../recovery.md#a-disk-is-damaged).",
            ),
            finding(
                "member-returning",
                "A member is [catching up](../members.md#a-member-returns), from the leader's WAL or from a snapshot.",
                "Leave all members running. If the number of missing entries does not fall after any snapshot is installed, check the member's disk and network.",
            ),
            finding(
                "member-unknown",
                "The doctor cannot get the member list, or cannot tell whether a member is running.",
                "Put the member's own URL into `--endpoints`, and log in if the cluster requires it.",
            ),
            finding(
                "voter-never-started",
                "A voting member was added, but has never started. It already counts toward the quorum.",
                "Start it without data, with the settings that `member add` printed. If it was added by mistake, remove it.",
            ),
            finding(
                "learner-down",
                "A learner is not running.",
                "Start the learner, or [remove it](../members.md#remove-a-member).",
            ),
            finding(
                "learner-waiting",
                "A learner has caught up, but has not been promoted.",
                "If it is meant to vote, run `etcdctl member promote ID`.",
            ),
            finding(
                "mixed-versions",
                "The members report different etcd releases, such as 3.6 and 3.7.",
                "Finish the [migration](../migrate.md#migrate) or the [downgrade](../migrate.md#downgrade). Once the cluster version has risen, the older release will no longer start on the data.",
            ),
        ],
    },
    Section {
        heading: "## Connections between members",
        last_column: "what to do",
        entries: &[
            finding(
                "link-down",
                "Two members serve clients, but are not connected to each other.",
                "Check the network between their peer ports, before another member fails.",
            ),
            finding(
                "stale-peer-url",
                "A member has a new peer URL, but the other members still connect to the old one.",
                "[Update the peer URL](../recovery.md#addresses-have-changed).",
            ),
            finding(
                "peer-certificate",
                "A member's peer certificate is refused, for example because it is from another CA or for another host.",
                "Give the member the cluster's [secret](../secret.md), or [a certificate from the cluster's CA](../tls.md).",
            ),
            finding(
                "peer-certificate-unfit",
                "A member's peer certificate fails the member's own checks, for example because it lacks the usage `clientAuth`. Peers with the same settings will refuse its next connection.",
                "[Renew the certificate](../tls.md#renewal) before any member restarts.",
            ),
            finding(
                "server-certificate",
                "A member runs, but its client port refuses every handshake, or has a certificate for another host, or from another CA than those of the others. Clients cannot connect to it.",
                "[Renew the certificate](../tls.md#renewal).",
            ),
            finding(
                "certificate-file",
                "A member cannot load a certificate, key or CA file, so its next start would fail. Or it cannot read a revocation list, and refuses all new connections on that port.",
                "[Repair the file](../tls.md#file-formats) that the member's log names.",
            ),
            finding(
                "other-cluster",
                "An endpoint or a member's address belongs to another cluster, or two clusters have the same ID.",
                "Find out which cluster has your keys. Stop the other one, and keep its data. See [different cluster IDs](../errors.md#members-belong-to-different-clusters) or [the same ID](../split-brain.md#two-clusters-have-the-same-id).",
            ),
            finding(
                "rival-cluster",
                "Split brain: after a restore, two clusters that started from the same data are running.",
                "[Keep one of the clusters](../split-brain.md#old-members-return-after-a-restore).",
            ),
        ],
    },
    Section {
        heading: "## Data",
        last_column: "what to do",
        entries: &[
            finding(
                "disk-hung",
                "A member's disk does not respond.",
                "Read the kernel's log on that host, and check the volume. A restart does not help while the disk hangs.",
            ),
            finding(
                "hash-mismatch",
                "The members' data has different hashes.",
                "Delete nothing, and [choose which data to keep](../split-brain.md#the-members-data-differs).",
            ),
            finding(
                "revision-mismatch",
                "The members have reached different revisions from the same raft log entries, so their data differs.",
                "Delete nothing, and [choose which data to keep](../split-brain.md#the-members-data-differs).",
            ),
            finding(
                "hashes-unknown",
                "`--compare` could not compare the keys of every voting member.",
                "Fix the cause, which is in another finding or in a line `not checked`. Then compare again.",
            ),
            finding(
                "alarm-corrupt",
                "The `CORRUPT` alarm is raised, so the cluster refuses requests.",
                "[Compare the members' data](../split-brain.md#the-members-data-differs). Disarm the alarm at once only if the doctor says that all voters have the same hash.",
            ),
            note(
                "repaired",
                "A member has repaired corrupted data within the last week.",
                "[Check its disk](../recovery.md#a-disk-is-damaged).",
            ),
            note(
                "read-failed",
                "A member [could not read its files](../recovery.md#a-read-fails) within the last week.",
                "Check its disk.",
            ),
        ],
    },
    Section {
        heading: "## Space",
        last_column: "what to do",
        entries: &[
            finding(
                "disk-full",
                "At most 10 % of a member's disk is free.",
                "[Free disk space](../recovery.md#a-disk-is-full). Delete nothing under `member/`.",
            ),
            finding(
                "alarm-nospace",
                "The `NOSPACE` alarm is raised, so the cluster refuses writes.",
                "[Remove data, or raise the quota](../recovery.md#the-database-is-full).",
            ),
            finding(
                "quota-near",
                "A database file has reached 80 % of its quota.",
                "[Remove data, or raise the quota](../recovery.md#the-database-is-full).",
            ),
            finding(
                "quota-soon",
                "At its current growth, a database file will reach its quota within an hour.",
                "[Find what fills the database](../inspect.md#find-what-fills-the-database). Remove data, or raise the quota.",
            ),
            finding(
                "unequal-quotas",
                "The members have different quotas. Reaching the lowest quota stops all writes.",
                "Give all members the highest `--quota-backend-bytes`.",
            ),
            finding(
                "limit-near",
                "A prefix has reached 80 % of its limit.",
                "[Clean up the prefix, or raise its limit](../share.md#clean-up-a-full-prefix).",
            ),
            finding(
                "limit-reached",
                "The limit of a prefix has refused a write within the last five minutes, or the prefix has reached 90 % of it and takes no new keys. A large value can be refused at any percentage.",
                "[Clean up the prefix, or raise its limit](../share.md#clean-up-a-full-prefix).",
            ),
            finding(
                "limit-ignored",
                "A key under `quorate/limits/` is not a valid rule. It was written through a member that does not check rules.",
                "[Set the rule again, or remove it](../share.md#limit-each-tenant).",
            ),
            finding(
                "limit-unenforced",
                "The cluster has limits, but a member runs Go etcd or an earlier Quorate, and refuses no write.",
                "[Migrate](../migrate.md) or [upgrade](../upgrade.md) that member.",
            ),
            finding(
                "move-unfinished",
                "The move of a prefix to or from this cluster is running, was interrupted, or waits for `--finish`. This is critical if it has stopped in the middle of its switch.",
                "[Resume, abort or finish the move](../grow.md#if-a-move-is-interrupted).",
            ),
            finding(
                "compaction-refused",
                "A client's compaction was refused, because its user lacks the role `root`. This is only a note if the members compact by themselves.",
                "[Decide who compacts](../share.md#decide-who-compacts).",
            ),
            finding(
                "no-compaction",
                "Old revisions are piling up, because nothing compacts the history.",
                "[Turn on automatic compaction](../tuning.md#limit-the-database-size).",
            ),
            note(
                "old-data",
                "A member keeps old data in [`aside`](../data-directory.md#the-directory-aside), for example after a restore, or [a database from before a snapshot](../data-directory.md#the-database-before-a-snapshot).",
                "Delete the old data once you have a new backup, and are sure that no writes are missing.",
            ),
        ],
    },
    Section {
        heading: "## Hosts",
        last_column: "what to do",
        entries: &[
            finding(
                "wrong-clock",
                "A member's clock differs by 30 s or more from the clock of the host that runs the doctor. Certificates, JWTs and backups depend on the time.",
                "Compare `date -u` on both hosts, and correct the wrong clock. The member needs no restart.",
            ),
            finding(
                "descriptors",
                "A member uses 80 % of the file descriptors that it allows for clients.",
                "Look for a client that leaks connections, or raise `LimitNOFILE` in the systemd unit.",
            ),
            finding(
                "memory-waits",
                "Watchers or lists have been [waiting for memory](../tuning.md#when-memory-is-short) for 5 s.",
                "Look for slow clients and large lists with `quorate top`, or give the member more memory.",
            ),
            finding(
                "memory-evictions",
                "A member has closed connections or streams whose clients did not read their responses.",
                "Find the clients' addresses in the member's log. Fix those clients, or give the member more memory.",
            ),
            finding(
                "connections-refused",
                "A member has closed new connections, because their host had too many for its memory.",
                "Fix the client that the finding names, or give the member [more memory](../tuning.md#what-a-client-can-hold).",
            ),
            finding(
                "streams-refused",
                "A member has refused new streams, or waits for a lock, for lack of memory.",
                "As for `connections-refused`.",
            ),
            finding(
                "watchers-refused",
                "A member has refused new watchers for lack of memory.",
                "As for `connections-refused`.",
            ),
            finding(
                "leases-refused",
                "A member has refused new leases, because there were too many without keys.",
                "Fix the client that the finding names. Its leases go when they expire.",
            ),
            finding(
                "tokens-ended",
                "A member has ended tokens early, because their user had too many for its memory.",
                "Make that user's clients keep their tokens, instead of logging in for each request.",
            ),
        ],
    },
    Section {
        heading: "## Speed",
        last_column: "what to do",
        entries: &[
            finding(
                "slow-sync",
                "A member's WAL fsyncs are slow.",
                "Move its data to [a faster disk](../tuning.md#choose-a-disk), or take other load off the disk. If the member is the leader, first transfer the leadership.",
            ),
            finding(
                "slow-peer",
                "Most round trips between two members take longer than the heartbeat interval.",
                "Fix the network, or [raise the timeouts](../tuning.md#set-timeouts-for-distant-members).",
            ),
            finding(
                "lag",
                "A member is at least 1,000 raft log entries behind.",
                "Read its log, because it may be catching up or defragmenting. Check its disk and network. If the finding persists, restart the member.",
            ),
            finding(
                "snapshots-repeat",
                "A member is sent one snapshot after another, and does not catch up.",
                "Read the reason in the sender's log, and see [If snapshots repeat](../members.md#if-snapshots-repeat).",
            ),
            finding(
                "leader-changes",
                "Leader elections are frequent: a member has seen more than three since its start, and more than one per hour.",
                "Unless you caused them, look for pauses of the disks, the CPUs or the network. To tolerate such pauses, [raise the timeouts](../tuning.md#set-timeouts-for-distant-members).",
            ),
        ],
    },
    Section {
        heading: "## Security",
        last_column: "what to do",
        entries: &[
            finding(
                "certificate-expiry",
                "A certificate of a member or a client has expired, or expires within 30 days.",
                "[Renew the certificate](../tls.md#renewal). With a secret, [issue the client's files again](../secret.md#renew-or-revoke-an-applications-certificate).",
            ),
            finding(
                "certificate-early",
                "A member's certificate is not valid yet.",
                "Check the clocks of the host that runs the doctor, and of the host that issued the certificate.",
            ),
            finding(
                "secret-file",
                "A running member can no longer load its secret file, so its next start would fail.",
                "Copy the file from another member.",
            ),
            finding(
                "secret-rotation",
                "A rotation of the secret is not finished.",
                "Take the next step of [the rotation](../secret.md#rotate-the-secret), which the doctor prints.",
            ),
            finding(
                "secret-mismatch",
                "Members refuse each other, because one signs with a secret that another does not trust.",
                "Put all of the members' secrets into every member's secret file, one per line.",
            ),
            finding(
                "token-refused",
                "A member refuses a login token that another member accepts. A member that has only just started may not know a simple token yet.",
                "Give all members [the same `--auth-token`](../users.md#tokens) with the same key, and check their clocks.",
            ),
            finding(
                "open-client-port",
                "Any host that reaches a client port can read and change all keys.",
                "Require client certificates, with [a secret](../secret.md) or [your own CA](../tls.md), or [enable authentication](../users.md#enable-authentication).",
            ),
            finding(
                "open-peer-port",
                "Any host that reaches a peer port can act as a member.",
                "Require peer certificates, with [a secret](../secret.md#convert-a-running-cluster) or [your own CA](../tls.md).",
            ),
            finding(
                "root-password",
                "A member was started with a root password that is not in force. `root` has another password, or authentication is disabled.",
                "[Change the password of `root`](../users.md#change-the-root-password), or enable authentication again. Or correct the member's settings.",
            ),
            finding(
                "audit-gaps",
                "A member has dropped lines of its audit log since it started.",
                "Free space on the disk of [the audit log](../audit.md#when-lines-are-lost), or move the log to a faster disk.",
            ),
        ],
    },
    Section {
        heading: "## Migration",
        last_column: "what to do",
        entries: &[
            finding(
                "migrate-setting",
                "This version of Quorate would refuse a setting of a member.",
                "[Change the setting](../migrate.md#flags), and restart the member with it before you migrate or upgrade.",
            ),
            finding(
                "migrate-certificate",
                "Quorate cannot use a certificate or a TLS setting of a Go member.",
                "Replace it with [one that Quorate accepts](../tls.md#which-certificates-are-accepted) before you migrate.",
            ),
            finding(
                "migrate-release",
                "A member runs a release of etcd that Quorate cannot replace.",
                "First bring the cluster to a release from 3.4 to 3.7.",
            ),
            finding(
                "migrate-patch",
                "The Go members run [patch releases](../migrate.md#older-patch-releases) that check permissions differently from each other.",
                "Install the Go release that the finding names.",
            ),
            finding(
                "migrate-compaction",
                "Authentication is on, and Go etcd may let a client compact that lacks the role `root`. Quorate will refuse that. This is only a note if no client seems to compact.",
                "[Grant the role, or let the members compact](../share.md#decide-who-compacts).",
            ),
            finding(
                "migrate-role",
                "A role has permissions that Go members and Quorate members may come to apply differently.",
                "[Split the role](../migrate.md#roles-with-many-permissions).",
            ),
            finding(
                "migrate-way-back",
                "The next step of the migration raises the cluster version. Your current release of Go etcd will then no longer start on the data.",
                "If you may still want to roll back, [set or keep the cap on the cluster version](../migrate.md#keep-the-way-back-open).",
            ),
        ],
    },
];

/// Adds the ID of each `Finding::new` in the sources under `path`.
fn collect_ids(path: &Path, ids: &mut BTreeSet<String>) {
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            collect_ids(&entry.unwrap().path(), ids);
        }
    } else if !path.ends_with(file!()) {
        for arguments in fs::read_to_string(path).unwrap().split("Finding::new(").skip(1) {
            let literal = arguments.trim_start().strip_prefix('"').and_then(|rest| rest.split('"').next());
            ids.insert(
                literal
                    .unwrap_or_else(|| panic!("{path:?}: the ID of a finding must be a literal"))
                    .to_owned(),
            );
        }
    }
}

#[test]
fn exactly_the_ids_that_the_checks_report_are_explained() {
    let mut reported = BTreeSet::new();
    collect_ids(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), &mut reported);

    for Entry { id, .. } in SECTIONS.iter().flat_map(|section| section.entries) {
        assert!(reported.remove(*id), "no check reports {id}, or it is explained twice");
    }
    assert!(reported.is_empty(), "add {reported:?} to SECTIONS");
}

#[test]
fn the_manual_has_todays_explanations() {
    let row = |entry: &Entry| {
        let id = format!("`{}`{}", entry.id, if entry.is_note { " (a note)" } else { "" });
        [id, entry.meaning.to_owned(), entry.last_cell.to_owned()]
    };
    let table = |section: &Section| {
        Table::new(section.heading, ["ID", "meaning", section.last_column], section.entries.iter().map(row))
    };
    manual::check("reference/findings.md", &SECTIONS.iter().map(table).collect::<Vec<_>>());
}
