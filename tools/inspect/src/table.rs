//! The command lines of `quorate dump-db`, `dump-logs` and `verify`.

use cobra::flag::{Flag, Kind, Values};
use cobra::spec::Positional;
use utl::TIMEOUT;

type Command = cobra::spec::Command<Action>;
pub type Invocation = cobra::resolve::Invocation<Action>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    DumpBuckets,
    DumpBucket,
    DumpHash,
    DumpLogs,
    Verify,
}

pub static DUMP_DB: Command = Command {
    persistent: &[TIMEOUT],
    usage: "dump-db <subcommand>",
    short: "Prints the contents of a database, as etcd-dump-db does",
    children: &[
        Command {
            positional: Positional::Exactly(1),
            ..Command::leaf("list-bucket <data-dir or file>", "Lists the buckets", &[], Action::DumpBuckets)
        },
        Command {
            positional: Positional::Exactly(2),
            ..Command::leaf(
                "iterate-bucket <data-dir or file> <bucket>",
                "Lists the keys and values of a bucket in reverse order",
                &[
                    Flag::new("limit", Kind::Uint, "0", "maximum number of keys (0 means all)"),
                    Flag::bool("decode", "decode the keys and values"),
                ],
                Action::DumpBucket,
            )
        },
        Command {
            positional: Positional::Exactly(1),
            ..Command::leaf(
                "hash <data-dir or file>",
                "Prints a database hash that can be compared between members",
                &[],
                Action::DumpHash,
            )
        },
    ],
    ..Command::NONE
};

pub static DUMP_LOGS: Command = Command {
    positional: Positional::Exactly(1),
    ..Command::leaf(
        "dump-logs <data-dir>",
        "Prints the entries of a WAL, as etcd-dump-logs does",
        &[
            Flag::string("wal-dir", "", "WAL directory (default: inside the data directory)")
                .values(Values::Directories),
            Flag::new(
                "start-index",
                Kind::Uint,
                "0",
                "index of the first entry (default: the one after the last snapshot)",
            ),
            Flag::new("end-index", Kind::Uint, "18446744073709551615", "index at which to stop (exclusive)"),
            Flag::string(
                "entry-type",
                "Normal,ConfigChange",
                "entry types to print: Normal, ConfigChange, Request, InternalRaftRequest, IRRRange, IRRPut, \
                 IRRDeleteRange, IRRTxn, IRRCompaction, IRRLeaseGrant, IRRLeaseRevoke, IRRLeaseCheckpoint",
            ),
            Flag::string(
                "stream-decoder",
                "",
                "program that reads one hexadecimal entry per line and prints STATUS|TEXT",
            ),
            Flag::bool("raw", "print every WAL record in file order"),
        ],
        Action::DumpLogs,
    )
};

pub static VERIFY: Command = Command {
    persistent: &[TIMEOUT],
    positional: Positional::Exactly(1),
    long: "Checks that a member's database is consistent with its WAL.\n\nTo check a backup, use \"quorate backup verify\".\n",
    usage_code: cobra::exit::BAD_ARGS,
    ..Command::leaf(
        "verify <data-dir>",
        "Checks that a member's database is consistent with its WAL",
        &[Flag::bool("exact", "require the same index and term in database and WAL, as after a restore")],
        Action::Verify,
    )
};
