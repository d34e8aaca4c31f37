//! The table of etcdutl's commands and flags, with their help texts.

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
    Version,
    Completion,
    Help,
}

pub static PROGRAM: Program<Action> =
    Program { root: &ROOT, groups: &[], flags_hint: None, repeats_usage_errors: true };

pub const TIMEOUT: Flag = Flag::new(
    "timeout",
    Kind::Duration,
    "10s",
    "time to wait for the database's file lock (0 means no limit)",
);

static GLOBAL: [Flag; 2] = [TIMEOUT, WRITE_OUT];

const fn directory(name: &'static str, usage: &'static str) -> Flag {
    Flag::string(name, "", usage).values(Values::Directories)
}

const DEFRAG: Command = Command {
    positional: Positional::Exactly(0),
    ..Command::leaf(
        "defrag",
        "Defragments the database of a stopped member",
        &[directory("data-dir", "the member's data directory (required)").required()],
        Action::Defrag,
    )
};

pub const RESTORE: Command = Command::leaf(
    "restore <filename> --data-dir {output dir} [options]",
    "Restores a snapshot into a new data directory",
    &[
        directory("data-dir", "data directory to create (default: <name>.etcd)"),
        directory("wal-dir", "WAL directory to create (default: inside the data directory)"),
        Flag::string(
            "initial-cluster",
            "default=http://localhost:2380",
            "members of the restored cluster, as name=peer-URL pairs",
        ),
        Flag::string("initial-cluster-token", "etcd-cluster", "unique token of the restored cluster"),
        Flag::string("initial-advertise-peer-urls", "http://localhost:2380", "this member's peer URLs"),
        Flag::string("name", "default", "this member's name"),
        Flag::bool(
            "skip-hash-check",
            "skip the checksum check (needed for a file copied from a data directory)",
        ),
        Flag::new(
            "initial-memory-map-size",
            Kind::Uint,
            "10737418240",
            "accepted for compatibility and only logged: the database is not memory-mapped",
        ),
        Flag::new("bump-revision", Kind::Uint, "0", "amount to add to the latest revision"),
        Flag::bool(
            "mark-compacted",
            "mark all revisions up to the bumped one as compacted (required with --bump-revision)",
        ),
    ],
    Action::SnapshotRestore,
);

pub const STATUS: Command = Command::leaf(
    "status <filename>",
    "Checks a database file and prints a summary",
    &[],
    Action::SnapshotStatus,
);

const SNAPSHOT: Command = Command {
    usage: "snapshot <subcommand>",
    short: "Restores and inspects snapshots",
    children: &[RESTORE, STATUS],
    ..Command::NONE
};

const HASHKV: Command = Command {
    positional: Positional::Exactly(1),
    ..Command::leaf(
        "hashkv <filename>",
        "Prints the hash of a database's key history",
        &[Flag::int("rev", "highest revision to hash (default: the latest)")],
        Action::HashKv,
    )
};

const MIGRATE: Command = Command {
    positional: Positional::Exactly(0),
    ..Command::leaf(
        "migrate",
        "Migrates a data directory to the storage version of another release",
        &[
            directory("data-dir", "the member's data directory (required)").required(),
            Flag::string("target-version", "", "X.Y, 3.5 or later (required)").required(),
            Flag::bool("force", "set the version even if the data may be incompatible with it"),
        ],
        Action::Migrate,
    )
};

static ROOT: Command = Command {
    usage: "etcdutl",
    short: "A tool for etcd snapshots and the data directories of stopped members.",
    persistent: &GLOBAL,
    children: &[
        DEFRAG,
        SNAPSHOT,
        HASHKV,
        Command::leaf("version", "Prints the version", &[], Action::Version),
        completion::command(Action::Completion),
        MIGRATE,
        Command::leaf("help [command]", "Prints the help of a command", &[], Action::Help),
    ],
    ..Command::NONE
};
