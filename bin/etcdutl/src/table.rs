//! The table of etcdutl's commands and flags, with their help texts.
//!
//! Commands that Go's etcdutl lacks are grouped under `tools`. That name shares no prefix with Go's commands, so their
//! abbreviations stay unambiguous.

use cobra::completion;
use cobra::flag::{Flag, Kind, Values};
use cobra::format::WRITE_OUT;
use cobra::spec::{self, Positional, Program};

type Command = spec::Command<Action>;

/// A resolved command with its flags and arguments.
pub type Invocation = cobra::resolve::Invocation<Action>;

/// Identifies the command to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Defrag,
    SnapshotRestore,
    SnapshotStatus,
    HashKv,
    Migrate,
    DumpBuckets,
    DumpBucket,
    DumpHash,
    DumpLogs,
    Verify,
    Version,
    Completion,
    Help,
}

pub static PROGRAM: Program<Action> =
    Program { root: &ROOT, groups: &[], flags_hint: None, repeats_mistakes: true };

static GLOBAL: [Flag; 2] = [
    Flag::new(
        "timeout",
        Kind::Duration,
        "10s",
        "how long to wait for whoever has the database open, 0 for ever",
    ),
    WRITE_OUT,
];

const fn leaf(usage: &'static str, short: &'static str, flags: &'static [Flag], action: Action) -> Command {
    Command { usage, short, flags, action: Some(action), ..Command::NONE }
}

const fn directory(name: &'static str, usage: &'static str) -> Flag {
    Flag::string(name, "", usage).values(Values::Directories)
}

const DEFRAG: Command = leaf(
    "defrag",
    "Rewrites the database of a member that does not run, without its free pages",
    &[directory("data-dir", "the member's data directory (required)").required()],
    Action::Defrag,
);

const RESTORE: Command = leaf(
    "restore <filename> --data-dir {output dir} [options]",
    "Makes a new member's data directory of a saved snapshot",
    &[
        directory("data-dir", "directory to make; <name>.etcd if none is given"),
        directory("wal-dir", "directory for the log; within the data directory if none is given"),
        Flag::string(
            "initial-cluster",
            "default=http://localhost:2380",
            "the members that begin anew together",
        ),
        Flag::string("initial-cluster-token", "etcd-cluster", "what tells this cluster from others"),
        Flag::string("initial-advertise-peer-urls", "http://localhost:2380", "this member's peer URLs"),
        Flag::string("name", "default", "this member's name"),
        Flag::bool("skip-hash-check", "take a file without checksum, as is copied from a data directory"),
        Flag::new(
            "initial-memory-map-size",
            Kind::Uint,
            "10737418240",
            "only logged, for scripts that set it: this program maps no memory",
        ),
        Flag::new("bump-revision", Kind::Uint, "0", "by how much the latest revision is raised"),
        Flag::bool(
            "mark-compacted",
            "mark all revisions up to the raised one as compacted (goes with --bump-revision)",
        ),
    ],
    Action::SnapshotRestore,
);

const SNAPSHOT: Command = Command {
    usage: "snapshot <subcommand>",
    short: "Restores saved snapshots and looks into them",
    children: &[
        RESTORE,
        leaf("status <filename>", "Checks a database file and sums it up", &[], Action::SnapshotStatus),
    ],
    ..Command::NONE
};

const HASHKV: Command = Command {
    positional: Positional::Exactly(1),
    ..leaf(
        "hashkv <filename>",
        "Prints the hash of a database's key history",
        &[Flag::int("rev", "the newest revision that counts (default: the latest)")],
        Action::HashKv,
    )
};

const MIGRATE: Command = leaf(
    "migrate",
    "Brings a data directory to the storage version of another release",
    &[
        directory("data-dir", "the member's data directory (required)").required(),
        Flag::string("target-version", "", "X.Y, 3.5 or later (required)").required(),
        Flag::bool("force", "set the version even if the data may not fit it"),
    ],
    Action::Migrate,
);

const DUMP_DB: Command = Command {
    usage: "dump-db <subcommand>",
    short: "Shows what a database holds, as etcd-dump-db does",
    children: &[
        Command {
            positional: Positional::Exactly(1),
            ..leaf("list-bucket <data-dir or file>", "Lists the buckets", &[], Action::DumpBuckets)
        },
        Command {
            positional: Positional::Exactly(2),
            ..leaf(
                "iterate-bucket <data-dir or file> <bucket>",
                "Lists the keys and values of a bucket, the last first",
                &[
                    Flag::new("limit", Kind::Uint, "0", "how many, 0 for all"),
                    Flag::bool("decode", "show what the values mean"),
                ],
                Action::DumpBucket,
            )
        },
        Command {
            positional: Positional::Exactly(1),
            ..leaf(
                "hash <data-dir or file>",
                "Prints the hash of all that members have in common",
                &[],
                Action::DumpHash,
            )
        },
    ],
    ..Command::NONE
};

const DUMP_LOGS: Command = Command {
    positional: Positional::Exactly(1),
    ..leaf(
        "dump-logs <data-dir>",
        "Shows the entries of a log, as etcd-dump-logs does",
        &[
            directory("wal-dir", "the log's directory; within the data directory if none is given"),
            Flag::new(
                "start-index",
                Kind::Uint,
                "0",
                "the first entry; after the last snapshot if none is given",
            ),
            Flag::new("end-index", Kind::Uint, "18446744073709551615", "the entry to stop before"),
            Flag::string(
                "entry-type",
                "Normal,ConfigChange",
                "which entries: these or Request, InternalRaftRequest, IRRRange, IRRPut, IRRDeleteRange, IRRTxn, \
                 IRRCompaction, IRRLeaseGrant, IRRLeaseRevoke, IRRLeaseCheckpoint",
            ),
            Flag::string(
                "stream-decoder",
                "",
                "program that answers each line, an entry in hexadecimal, with STATUS|TEXT",
            ),
            Flag::bool("raw", "show every record as it stands in the files"),
        ],
        Action::DumpLogs,
    )
};

const VERIFY: Command = Command {
    positional: Positional::Exactly(1),
    ..leaf(
        "verify <data-dir>",
        "Checks that the log and the database of a member fit each other",
        &[Flag::bool("exact", "the database must be exactly as far as the log, as after a restore")],
        Action::Verify,
    )
};

const TOOLS: Command = Command {
    usage: "tools <subcommand>",
    short: "Shows and checks what files hold (not in Go's etcdutl)",
    children: &[DUMP_DB, DUMP_LOGS, VERIFY],
    ..Command::NONE
};

static ROOT: Command = Command {
    usage: "etcdutl",
    short: "A tool for the files of etcd members that do not run.",
    persistent: &GLOBAL,
    children: &[
        DEFRAG,
        SNAPSHOT,
        HASHKV,
        leaf("version", "Prints the version", &[], Action::Version),
        completion::command(Action::Completion),
        MIGRATE,
        TOOLS,
        leaf("help [command]", "Prints the help of a command", &[], Action::Help),
    ],
    ..Command::NONE
};
