//! The commands and their flags.

use cobra::{
    flag::{Flag, Kind},
    spec::Positional,
};
use follow::flags::{DATA_DIR, WAL_DIR, WORK_DIR};

use crate::flags::{CHAIN, FROM, HOSTS, IDENTITY, INSTANCE, TO_REVISION, TO_TIME, UNENCRYPTED};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Run,
    Restore,
    Seed,
    List,
    Verify,
    Expire,
    NewBase,
    Keygen,
}

type Command = cobra::spec::Command<Action>;
pub type Invocation = cobra::resolve::Invocation<Action>;

const fn leaf(usage: &'static str, short: &'static str, flags: &'static [Flag], action: Action) -> Command {
    Command { usage, short, flags, action: Some(action), positional: Positional::Exactly(0), ..Command::NONE }
}

const KEEP_FOR: Flag = Flag::string(
    "keep-for",
    "7d",
    "keep each chain until its newest write is this old; \"forever\" deletes nothing",
);
const KEEP_CHAINS: Flag = Flag::new(
    "keep-chains",
    Kind::Uint,
    "2",
    "keep at least this many chains of each timeline, however old they are",
);
const SKIP_HASH_CHECK: Flag = Flag::bool(
    "skip-hash-check",
    "do not compare the result with the hashes and revisions that were recorded from the cluster",
);

const RUN: Command = Command {
    long: "Runs the backup agent. It uploads a snapshot of the local member, and then every committed write within 10 s.\n\
           Run it on every host: one agent uploads, and the others stand by. The member may be Go etcd 3.5 or newer.\n\
           If authentication is enabled, the agent needs the role root.\n",
    example: "  quorate backup run --data-dir /var/lib/etcd --to /mnt/backup\n  \
              quorate backup run --data-dir /var/lib/etcd --to s3://backups/etcd --recipient age1...",
    ..leaf(
        "run --data-dir DIR --to URL [options]",
        "Backs up a running member continuously",
        &[
            DATA_DIR.overridable(),
            WAL_DIR.overridable(),
            WORK_DIR,
            Flag::string("to", "", "the backup location: a directory, or s3://BUCKET/PREFIX").required(),
            Flag::new("recipient", Kind::Strings, "", "public key to encrypt for; may be repeated"),
            Flag {
                usage: "file with a private key to encrypt for and verify with; may be repeated",
                ..IDENTITY
            },
            Flag::bool("verify", "restore each chain and compare hashes; on by default with --identity"),
            Flag {
                usage: "allow an unencrypted backup in a bucket, or after an encrypted chain",
                ..UNENCRYPTED
            },
            INSTANCE,
            Flag::string("base-interval", "24h", "start a new chain after this time"),
            KEEP_FOR,
            KEEP_CHAINS,
            Flag::bool("write-only", "never list, read or delete; every host then writes its own chains"),
            Flag::string(
                "password-file",
                "",
                "file with the password of --user; a changed password needs no restart",
            )
            .overridable(),
            Flag::bool(
                "keep-trying",
                "never exit after an error; reconnect to the member and the backup location instead",
            ),
            Flag::string("listen-metrics", "", "serve /metrics at this address, such as 127.0.0.1:2382")
                .overridable(),
        ],
        Action::Run,
    )
};

const RESTORE: Command = Command {
    long: "Writes a snapshot of the latest state, or of an earlier one, and prints how to create a cluster from it.\n\
           It changes neither the backup nor any cluster. The exit code is 3 if the backup is corrupted.\n",
    example: "  quorate backup restore --from /mnt/backup --output etcd.db --to-time \"10m ago\"",
    ..leaf(
        "restore --from URL --output FILE [options]",
        "Writes a snapshot file of any moment in the backup",
        &[
            FROM.required(),
            Flag::string("output", "", "the snapshot to write; it must not exist").short('o').required(),
            TO_TIME,
            TO_REVISION,
            IDENTITY,
            UNENCRYPTED,
            INSTANCE,
            CHAIN,
            SKIP_HASH_CHECK,
        ],
        Action::Restore,
    )
};

/// For the Helm chart.
const SEED: Command = Command {
    long: "Run this before the member, on every host of a cluster that uses --initial-cluster-state=auto. The last host in --hosts waits until all \
           others run without data,\n\
           and then restores the backup into its data directory. If any host has data, nothing is \
           restored.\n\
           --from may also name a snapshot file.\n",
    hidden: true,
    ..leaf(
        "seed --from URL --data-dir DIR --name NAME --peer-url URL --hosts NAME=URL,... [options]",
        "Restores a cluster that uses --initial-cluster-state=auto, if no host has data",
        &[
            FROM.required(),
            Flag::string("data-dir", "", "this host's data directory, which also holds its WAL").required(),
            Flag::string("name", "", "this host's name").required(),
            Flag::string("peer-url", "", "this host's advertised peer URL").required(),
            HOSTS.required(),
            TO_TIME,
            TO_REVISION,
            IDENTITY,
            UNENCRYPTED,
            INSTANCE,
            CHAIN,
            SKIP_HASH_CHECK,
            WORK_DIR,
        ],
        Action::Seed,
    )
};

const VERIFY: Command = Command {
    long: "Restores the newest chain into a temporary file, and compares it with the hashes that were recorded from the cluster.\n\
           The exit code is 3 if the backup is corrupted.\n",
    usage_code: cobra::exit::BAD_ARGS,
    ..leaf(
        "verify --from URL [options]",
        "Makes a test restore, and compares hashes",
        &[
            FROM.required(),
            IDENTITY,
            UNENCRYPTED,
            INSTANCE,
            CHAIN,
            Flag::bool("all", "verify every chain, and check that a restore needs no --chain"),
            Flag::string(
                "max-age",
                "1h",
                "fail if the latest restorable state is older than this; 0 for no limit; with --chain, only if given",
            ).overridable(),
            WORK_DIR,
            Flag::new(
                "record",
                Kind::Bool,
                "true",
                "record the result in the backup location, for `list`, retention and metrics",
            ),
        ],
        Action::Verify,
    )
};

const EXPIRE: Command = Command {
    long: "Shows the expired chains of each timeline, and deletes them if you add --apply. The last chain of a timeline never\n\
           expires. --chain and --history select a chain or a whole timeline, whatever its age.\n",
    ..leaf(
        "expire --from URL [options]",
        "Deletes old chains, or a whole timeline",
        &[
            FROM.required(),
            INSTANCE,
            KEEP_FOR,
            KEEP_CHAINS,
            Flag::string("chain", "", "delete only this chain"),
            Flag::string("history", "", "delete the whole timeline that contains this chain"),
            Flag::bool("apply", "delete the chains; without this flag, nothing is changed"),
        ],
        Action::Expire,
    )
};

pub static COMMAND: Command = Command {
    usage: "backup <subcommand>",
    short: "Backs up continuously, and restores to any second",
    children: &[
        RUN,
        RESTORE,
        SEED,
        leaf(
            "list --from URL [options]",
            "Shows which times can be restored",
            &[FROM.required(), INSTANCE],
            Action::List,
        ),
        VERIFY,
        EXPIRE,
        leaf(
            "new-base --from URL [options]",
            "Asks the backup agent to start a new chain",
            &[FROM.required(), INSTANCE],
            Action::NewBase,
        ),
        leaf(
            "keygen --output FILE",
            "Writes a private key, and prints its public key",
            &[Flag::string("output", "", "the file to write; it must not exist").short('o').required()],
            Action::Keygen,
        ),
    ],
    ..Command::NONE
};
