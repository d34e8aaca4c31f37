//! The table of etcdctl's commands and flags, with their help texts.
//!
//! The order of sibling commands affects only the suggestions for a mistyped command.

pub mod membership;

use cobra::completion;
use cobra::flag::{Flag, Kind, Values};
use cobra::spec::{self, Positional, Program};
use session::GLOBAL;

use super::action::Action;

type Command = spec::Command<Action>;

/// Headings of the root's help.
mod group {
    pub const KEY_VALUE: &str = "Key-value commands";
    pub const MAINTENANCE: &str = "Cluster maintenance commands";
    pub const CONCURRENCY: &str = "Concurrency commands";
    pub const AUTHENTICATION: &str = "Authentication commands";
    pub const UTILITY: &str = "Utility commands";
}

/// The last line of every help text.
pub const OPTIONS_HINT: &str =
    "Use \"etcdctl options\" for a list of global command-line options (applies to all commands).\n";

pub static PROGRAM: Program<Action> = Program {
    root: &ROOT,
    groups: &[
        group::KEY_VALUE,
        group::MAINTENANCE,
        group::CONCURRENCY,
        group::AUTHENTICATION,
        group::UTILITY,
    ],
    flags_hint: Some(OPTIONS_HINT),
    repeats_usage_errors: false,
};

const CONSISTENCY: Flag = Flag::string("consistency", "l", "linearizable (l) or serializable (s) read")
    .values(Values::OneOf(&["l", "s"]));
const CLUSTER: Flag = Flag::bool("cluster", "use the client URLs of all members instead of --endpoints");

pub static GET_FLAGS: [Flag; 15] = [
    CONSISTENCY,
    Flag::string("order", "", "ASCEND or DESCEND").values(Values::OneOf(&["ASCEND", "DESCEND"])),
    Flag::string("sort-by", "", "sort field: CREATE, KEY, MODIFY, VALUE or VERSION")
        .values(Values::OneOf(&["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"])),
    Flag::int("limit", "maximum number of results (0 means all)"),
    Flag::bool("prefix", "select all keys with the given prefix"),
    Flag::bool("from-key", "select all keys greater than or equal to the given key"),
    Flag::int("rev", "revision to read at (0 means the newest)"),
    Flag::bool("keys-only", "leave out the values"),
    Flag::bool("count-only", "only count the keys"),
    Flag::bool("print-value-only", "print values only, in the simple format"),
    Flag::int("min-create-rev", "lowest create revision"),
    Flag::int("max-create-rev", "highest create revision"),
    Flag::int("min-mod-rev", "lowest modification revision"),
    Flag::int("max-mod-rev", "highest modification revision"),
    Flag::bool("stream", "receive the result in chunks (RangeStream)"),
];

pub static PUT_FLAGS: [Flag; 4] = [
    Flag::string("lease", "0", "ID of the lease to attach, in hexadecimal"),
    Flag::bool("prev-kv", "print the key and value that were replaced"),
    Flag::bool("ignore-value", "keep the key's current value"),
    Flag::bool("ignore-lease", "keep the key's current lease"),
];

pub static DEL_FLAGS: [Flag; 4] = [
    Flag::bool("prefix", "select all keys with the given prefix"),
    Flag::bool("prev-kv", "print the deleted keys and values"),
    Flag::bool("from-key", "select all keys greater than or equal to the given key"),
    Flag::bool("range", "delete a range without the warning and its delay"),
];

pub static WATCH_FLAGS: [Flag; 5] = [
    Flag::bool("interactive", "read watch requests from standard input").short('i'),
    Flag::bool("prefix", "select all keys with the given prefix"),
    Flag::int("rev", "revision to start at"),
    Flag::bool("prev-kv", "print the key and value before each event"),
    Flag::bool("progress-notify", "ask the server for progress notifications"),
];

pub const PUT: Command = Command {
    usage: "put [options] <key> <value> (<value> can also be given from stdin)",
    short: "Stores a value under a key",
    long: "Stores a value under a key.\n\nWithout <value>, and without '--ignore-value', the value is all of \
           standard input.\nA value that begins with '-' looks like a flag unless '--' precedes it:\n\n  \
           etcdctl put <key> -- <value>\n",
    group: group::KEY_VALUE,
    flags: &PUT_FLAGS,
    action: Some(Action::Put),
    ..Command::NONE
};

pub const GET: Command = Command {
    usage: "get [options] <key> [range_end]",
    short: "Reads a key or a range of keys",
    group: group::KEY_VALUE,
    flags: &GET_FLAGS,
    action: Some(Action::Get),
    ..Command::NONE
};

pub const DEL: Command = Command {
    usage: "del [options] <key> [range_end]",
    short: "Deletes a key or the range [key, range_end)",
    group: group::KEY_VALUE,
    flags: &DEL_FLAGS,
    action: Some(Action::Del),
    ..Command::NONE
};

/// The commands allowed as requests in `txn`. They take no global flags.
pub static TXN_OPS: Command = Command { children: &[PUT, GET, DEL], ..Command::NONE };

const TXN: Command = Command {
    usage: "txn [options]",
    short: "Runs a transaction read from standard input",
    long: "Runs a transaction read from standard input: comparisons, the requests to make if all of them\n\
           hold, and those to make otherwise. Give one per line; an empty line ends each of the three \
           parts.\n\nFor example:\n\n  mod(\"key1\") > \"0\"\n\n  put key1 \"changed\"\n\n  put key1 \"created\"\n",
    group: group::KEY_VALUE,
    flags: &[Flag::bool("interactive", "prompt for each part").short('i')],
    action: Some(Action::Txn),
    ..Command::NONE
};

const COMPACTION: Command = Command {
    usage: "compaction [options] <revision>",
    short: "Compacts the history before a revision",
    group: group::KEY_VALUE,
    flags: &[Flag::bool("physical", "wait until the old revisions are removed from disk")],
    action: Some(Action::Compaction),
    ..Command::NONE
};

pub static WATCH: Command = WATCH_ROW;
const WATCH_ROW: Command = Command {
    usage: "watch [options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]",
    short: "Prints changes of keys as they happen",
    group: group::KEY_VALUE,
    flags: &WATCH_FLAGS,
    action: Some(Action::Watch),
    ..Command::NONE
};

const LEASE: Command = Command {
    usage: "lease <subcommand>",
    short: "Commands for leases (see `etcdctl lease --help`)",
    long: "Commands for leases",
    group: group::KEY_VALUE,
    children: &[
        Command::leaf("grant <ttl>", "Creates a lease", &[], Action::LeaseGrant),
        Command::leaf("revoke <leaseID>", "Revokes a lease", &[], Action::LeaseRevoke),
        Command::leaf(
            "timetolive <leaseID> [options]",
            "Prints a lease's remaining TTL",
            &[Flag::bool("keys", "print the keys attached to the lease")],
            Action::LeaseTimeToLive,
        ),
        Command::leaf("list", "Lists the leases", &[], Action::LeaseList).without_arguments(),
        Command::leaf(
            "keep-alive [options] <leaseID>",
            "Renews a lease until interrupted",
            &[Flag::bool("once", "renew the lease once")],
            Action::LeaseKeepAlive,
        ),
    ],
    ..Command::NONE
};

const ALARM: Command = Command {
    usage: "alarm <subcommand>",
    short: "Commands for alarms (see `etcdctl alarm --help`)",
    long: "Commands for alarms",
    group: group::MAINTENANCE,
    children: &[
        Command::leaf("disarm", "Disarms the active alarms", &[], Action::AlarmDisarm),
        Command::leaf("list", "Lists the alarms", &[], Action::AlarmList),
    ],
    ..Command::NONE
};

const DEFRAG: Command = Command {
    usage: "defrag",
    short: "Defragments the members' databases to release unused disk space",
    group: group::MAINTENANCE,
    persistent: &[CLUSTER],
    action: Some(Action::Defrag),
    positional: Positional::None,
    ..Command::NONE
};

const ENDPOINT: Command = Command {
    usage: "endpoint <subcommand>",
    short: "Commands for endpoints (see `etcdctl endpoint --help`)",
    long: "Commands for endpoints",
    group: group::MAINTENANCE,
    persistent: &[CLUSTER],
    children: &[
        Command::leaf("health", "Checks the health of each endpoint", &[], Action::EndpointHealth)
            .without_arguments(),
        Command::leaf("status", "Prints the status of each endpoint", &[], Action::EndpointStatus)
            .without_arguments(),
        Command {
            persistent: &[Flag::int("rev", "highest revision to hash (0 means the newest)")],
            ..Command::leaf(
                "hashkv",
                "Prints a hash of the history on each endpoint",
                &[],
                Action::EndpointHashKv,
            )
            .without_arguments()
        },
    ],
    ..Command::NONE
};

const MOVE_LEADER: Command = Command {
    group: group::MAINTENANCE,
    ..Command::leaf(
        "move-leader <transferee-member-id>",
        "Makes another member the leader",
        &[],
        Action::MoveLeader,
    )
};

const SNAPSHOT_EXAMPLE: &str = "  etcdctl snapshot save /backup/etcd.db\n  etcdctl snapshot save \
                                --endpoints=10.0.0.1:2379 /backup/etcd.db";

/// A command that etcdctl had up to 3.5. It is hidden, so that `snapshot s` still means `save`.
const fn moved(command: &spec::Command<utl::Action>, action: Action) -> Command {
    Command { hidden: true, ..Command::leaf(command.usage, command.short, command.flags, action) }
}

const SNAPSHOT: Command = Command {
    usage: "snapshot <subcommand>",
    short: "Commands for backups of a member",
    example: SNAPSHOT_EXAMPLE,
    group: group::MAINTENANCE,
    children: &[
        Command {
            example: SNAPSHOT_EXAMPLE,
            ..Command::leaf(
                "save <filename>",
                "Saves a member's database to a file",
                &[],
                Action::SnapshotSave,
            )
        },
        moved(&utl::RESTORE, Action::SnapshotRestore),
        moved(&utl::STATUS, Action::SnapshotStatus),
    ],
    ..Command::NONE
};

const DOWNGRADE: Command = Command {
    usage: "downgrade <TARGET_VERSION>",
    short: "Commands for downgrades (see `etcdctl downgrade --help`)",
    long: "Commands for downgrades",
    group: group::MAINTENANCE,
    children: &[
        Command::leaf(
            "validate <TARGET_VERSION>",
            "Checks that a downgrade is possible",
            &[],
            Action::DowngradeValidate,
        ),
        Command::leaf("enable <TARGET_VERSION>", "Starts a downgrade", &[], Action::DowngradeEnable),
        Command::leaf("cancel", "Stops a downgrade", &[], Action::DowngradeCancel).without_arguments(),
    ],
    ..Command::NONE
};

const LOCK: Command = Command {
    group: group::CONCURRENCY,
    ..Command::leaf(
        "lock <lockname> [exec-command arg1 arg2 ...]",
        "Acquires a lock and holds it",
        &[Flag::new("ttl", Kind::Int, "10", "TTL of the lock's lease, in seconds")],
        Action::Lock,
    )
};

const ELECT: Command = Command {
    group: group::CONCURRENCY,
    ..Command::leaf(
        "elect <election-name> [proposal]",
        "Campaigns in an election, or observes it",
        &[Flag::bool("listen", "watch the election").short('l')],
        Action::Elect,
    )
};

const AUTH: Command = Command {
    usage: "auth <enable or disable>",
    short: "Switches authentication on and off (see `etcdctl auth --help`)",
    long: "Switches authentication on and off",
    group: group::AUTHENTICATION,
    children: &[
        Command::leaf("enable", "Switches authentication on", &[], Action::AuthEnable),
        Command::leaf("disable", "Switches authentication off", &[], Action::AuthDisable),
        Command::leaf("status", "Prints whether authentication is enabled", &[], Action::AuthStatus),
    ],
    ..Command::NONE
};

const PASSWORD_INTERACTIVE: Flag = Flag::new(
    "interactive",
    Kind::Bool,
    "true",
    "prompt twice for the password; if false, read one line from standard input",
);

const USER: Command = Command {
    usage: "user <subcommand>",
    short: "Commands for users (see `etcdctl user --help`)",
    long: "Commands for users",
    group: group::AUTHENTICATION,
    children: &[
        Command::leaf(
            "add <user name or user:password> [options]",
            "Adds a user",
            &[
                PASSWORD_INTERACTIVE,
                Flag::string("new-user-password", "", "the password"),
                Flag::bool("no-password", "add a user that authenticates only by certificate"),
            ],
            Action::UserAdd,
        ),
        Command::leaf("delete <user name>", "Deletes a user", &[], Action::UserDelete),
        Command::leaf(
            "get <user name> [options]",
            "Prints a user's roles",
            &[Flag::bool("detail", "print the permissions of the roles")],
            Action::UserGet,
        ),
        Command::leaf("list", "Lists the users", &[], Action::UserList),
        Command::leaf(
            "passwd <user name> [options]",
            "Changes a user's password",
            &[PASSWORD_INTERACTIVE],
            Action::UserPasswd,
        ),
        Command::leaf(
            "grant-role <user name> <role name>",
            "Grants a user a role",
            &[],
            Action::UserGrantRole,
        ),
        Command::leaf(
            "revoke-role <user name> <role name>",
            "Revokes a user's role",
            &[],
            Action::UserRevokeRole,
        ),
    ],
    ..Command::NONE
};

const PERMISSION_FLAGS: [Flag; 2] = [
    Flag::bool("prefix", "select all keys with the given prefix"),
    Flag::bool("from-key", "select all keys greater than or equal to the given key"),
];

const ROLE: Command = Command {
    usage: "role <subcommand>",
    short: "Commands for roles (see `etcdctl role --help`)",
    long: "Commands for roles",
    group: group::AUTHENTICATION,
    children: &[
        Command::leaf("add <role name>", "Adds a role", &[], Action::RoleAdd),
        Command::leaf("delete <role name>", "Deletes a role", &[], Action::RoleDelete),
        Command::leaf("get <role name>", "Prints a role's permissions", &[], Action::RoleGet),
        Command::leaf("list", "Lists the roles", &[], Action::RoleList),
        Command::leaf(
            "grant-permission [options] <role name> <permission type> <key> [endkey]",
            "Grants a role a permission",
            &PERMISSION_FLAGS,
            Action::RoleGrantPermission,
        ),
        Command::leaf(
            "revoke-permission <role name> <key> [endkey]",
            "Revokes a role's permission",
            &PERMISSION_FLAGS,
            Action::RoleRevokePermission,
        ),
    ],
    ..Command::NONE
};

const LOAD: Flag = Flag::string("load", "s", "size of the load: s, m, l or xl");
const AUTO_COMPACT: Flag = Flag::bool("auto-compact", "compact the history afterwards");
const AUTO_DEFRAG: Flag = Flag::bool("auto-defrag", "defragment the members afterwards");

const CHECK: Command = Command {
    usage: "check <subcommand>",
    short: "Commands that measure a cluster (see `etcdctl check --help`)",
    long: "Commands that measure a cluster",
    group: group::UTILITY,
    children: &[
        Command::leaf(
            "perf [options]",
            "Measures how fast the cluster writes",
            &[
                LOAD,
                Flag::string("prefix", "/etcdctl-check-perf/", "prefix of the keys written"),
                AUTO_COMPACT,
                AUTO_DEFRAG,
            ],
            Action::CheckPerf,
        )
        .without_arguments(),
        Command::leaf(
            "datascale [options]",
            "Measures the memory a server needs for a number of keys",
            &[
                LOAD,
                Flag::string("prefix", "/etcdctl-check-datascale/", "prefix of the keys written"),
                AUTO_COMPACT,
                AUTO_DEFRAG,
            ],
            Action::CheckDatascale,
        )
        .without_arguments(),
    ],
    ..Command::NONE
};

const MAKE_MIRROR: Command = Command {
    group: group::UTILITY,
    ..Command::leaf(
        "make-mirror [options] <destination>",
        "Copies keys to another cluster and follows their changes",
        &[
            Flag::string("prefix", "", "prefix of the keys to copy"),
            Flag::int("rev", "revision to start at"),
            Flag::new("max-txn-ops", Kind::Uint, "128", "maximum number of changes per transaction"),
            Flag::string("dest-prefix", "", "prefix that replaces --prefix in the destination"),
            Flag::bool("no-dest-prefix", "drop the prefix in the destination"),
            Flag::string("dest-cert", "", "client TLS certificate file for the destination"),
            Flag::string("dest-key", "", "client TLS key file for the destination"),
            Flag::string("dest-cacert", "", "CA file for verifying the destination"),
            Flag::new(
                "dest-insecure-transport",
                Kind::Bool,
                "true",
                "connect to the destination without TLS",
            ),
            Flag::string("dest-user", "", "name[:password] for the destination"),
            Flag::string("dest-password", "", "password for the destination"),
        ],
        Action::MakeMirror,
    )
};

const COMPLETION: Command = Command {
    long: "Prints a script that completes etcdctl's commands and flags.\n\nLoad it into a running shell:\n\n  \
           bash:        source <(etcdctl completion bash)\n  zsh:         source <(etcdctl completion zsh)\n  \
           fish:        etcdctl completion fish | source\n  PowerShell:  etcdctl completion powershell | \
           Out-String | Invoke-Expression\n",
    group: group::UTILITY,
    ..completion::command(Action::Completion)
};

const OPTIONS: Command = Command {
    group: group::UTILITY,
    ..Command::leaf("options", "Lists the global flags", &[], Action::Options)
};

const VERSION: Command =
    Command { group: group::UTILITY, ..Command::leaf("version", "Prints the version", &[], Action::Version) };

const HELP: Command = Command {
    long: "Prints the help of any command: etcdctl help [path to command].",
    group: group::UTILITY,
    ..Command::leaf("help [command]", "Prints the help of a command", &[], Action::Help)
};

pub static ROOT: Command = Command {
    usage: "etcdctl",
    short: "A command-line client for etcd.",
    persistent: &GLOBAL,
    children: &[
        GET,
        PUT,
        DEL,
        TXN,
        COMPACTION,
        ALARM,
        DEFRAG,
        ENDPOINT,
        MOVE_LEADER,
        WATCH_ROW,
        VERSION,
        LEASE,
        membership::MEMBER,
        SNAPSHOT,
        MAKE_MIRROR,
        LOCK,
        ELECT,
        AUTH,
        USER,
        ROLE,
        CHECK,
        COMPLETION,
        DOWNGRADE,
        OPTIONS,
        HELP,
    ],
    ..Command::NONE
};

#[cfg(test)]
mod tests {
    use super::*;

    fn walk(command: &'static Command, visit: &mut impl FnMut(&'static Command)) {
        visit(command);
        command.children.iter().for_each(|child| walk(child, visit));
    }

    #[test]
    fn defaults_parse_and_names_are_unique() {
        walk(&ROOT, &mut |command| {
            let flags: Vec<&Flag> = command.flags.iter().chain(command.persistent).collect();
            for (at, flag) in flags.iter().enumerate() {
                assert!(flags[..at].iter().all(|other| other.name != flag.name), "{}", flag.name);
                assert!(!flag.usage.contains('`'), "{}", flag.name);
            }
            drop(cobra::flag::Flags::new(command.flags.iter().chain(command.persistent)));
            assert!(command.action.is_some() == command.children.is_empty(), "{}", command.usage);
        });
    }
}
