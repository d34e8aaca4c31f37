//! The commands `member` and `cluster`.

use cobra::flag::{Flag, Kind};

use super::{Action, CONSISTENCY, Command, group, leaf};

const PEER_URLS: Flag = Flag::string("peer-urls", "", "peer URLs of the member, separated by commas");

pub const MEMBER: Command = Command {
    usage: "member <subcommand>",
    short: "Commands for members (see `etcdctl member --help`)",
    long: "Commands for members",
    group: group::MAINTENANCE,
    children: &[
        leaf(
            "add <memberName> [options]",
            "Adds a member",
            &[PEER_URLS, Flag::bool("learner", "add the member as a non-voting learner")],
            Action::MemberAdd,
        ),
        leaf("remove <memberID>", "Removes a member", &[], Action::MemberRemove),
        leaf(
            "update <memberID> [options]",
            "Changes a member's peer URLs",
            &[PEER_URLS],
            Action::MemberUpdate,
        ),
        Command {
            long: "Lists the members. In the simple format a line holds ID, status, name, peer addresses, client\n\
                   addresses and whether the member is a learner, separated by commas.\n",
            ..leaf("list", "Lists the members", &[CONSISTENCY], Action::MemberList)
        },
        leaf("promote <memberID>", "Promotes a learner to a voting member", &[], Action::MemberPromote),
        REPLACE,
        STOPPABLE,
    ],
    ..Command::NONE
};

const REPLACE: Command = Command {
    long: "Replaces a lost member (not in Go's etcdctl): removes the member, adds its replacement as a\n\
           learner, prints the command to start it, and promotes it once it has caught up.\n\
           To resume an interrupted replacement, run the same command again.\n",
    ..leaf(
        "replace <memberID|name> [options]",
        "Replaces a lost member with a new one",
        &[
            PEER_URLS,
            Flag::string("name", "", "name of the new member; by default that of the lost one"),
            Flag::bool("dry-run", "print the plan, and change nothing"),
            Flag::bool(
                "force",
                "proceed even if the member is not found, its state is unknown, or a learner exists",
            ),
        ],
        Action::MemberReplace,
    )
};

const STOPPABLE: Command = Command {
    long: "Asks whether a member is safe to stop (not in Go's etcdctl). The exit code is 0 only if it is.\n\
           After the command succeeds, no other member may stop until this member has restarted, or until\n\
           its reservation has expired. The default is the member at the endpoint, if there is only one endpoint.\n",
    usage_code: cobra::exit::BAD_ARGS,
    ..leaf(
        "stoppable [memberID|name] [options]",
        "Asks whether a member is safe to stop",
        &STOPPABLE_FLAGS,
        Action::MemberStoppable,
    )
};

const RELEASE: Command = Command {
    long: "Ends the wait of --quorate-stop-wait for the member at the only endpoint, as a second signal does.\n\
           The cluster may lose its quorum. A member that has not been told to stop is left alone.\n",
    ..leaf(
        "release",
        "Lets a waiting member stop at once, even if that is not safe",
        &[],
        Action::MemberRelease,
    )
};

const STOPPABLE_FLAGS: [Flag; 4] = [
    Flag::bool("cancel", "end the member's reservation; with --leaving, only a reservation of that kind"),
    Flag::bool("dry-run", "only ask; reserve nothing"),
    Flag::bool("leaving", "the member stops for good; the reservation lasts until its removal or --cancel"),
    Flag::new(
        "wait",
        Kind::DurationWithDays,
        "0s",
        "ask every second for this long, until the answer is yes",
    ),
];

const RECOVER_FLAGS: [Flag; 7] = [
    Flag::bool("dry-run", "change nothing; print the comparison and the commands to run"),
    Flag::new(
        "data-dir",
        Kind::Strings,
        "",
        "data directories of stopped survivors; the first one is recovered",
    ),
    Flag::new("wal-dir", Kind::Strings, "", "separate WAL directories, one for each --data-dir"),
    Flag::new(
        "survivor",
        Kind::Strings,
        "",
        "survivors on other hosts, as NAME=TERM:INDEX from a dry run there",
    ),
    Flag::new("lost", Kind::Strings, "", "names or IDs of the members whose data will never return"),
    Flag::new("bump-revision", Kind::Int, "1000000000", "amount by which the revision is raised"),
    Flag::bool(
        "force",
        "proceed even if an unidentified process listens at a lost member's peer URL, or its name lookup fails",
    ),
];

pub const CLUSTER: Command = Command {
    usage: "cluster <subcommand>",
    short: "Commands for the whole cluster (see `etcdctl cluster --help`)",
    long: "Commands for the whole cluster",
    group: group::MAINTENANCE,
    children: &[
        Command {
            long: "Resolves a split brain, in which the \"lost\" members have come back after a restore (not in Go's etcdctl).\n\
                   Without an ID, it compares the two clusters and changes nothing. With an ID, it keeps that cluster. The members\n\
                   of the other cluster then move their data to the directory aside and join it, even if they start later.\n\
                   One endpoint must belong to the cluster that is kept. It needs --initial-cluster-state=auto.\n",
            example: "  PROGRAM cluster keep\n  PROGRAM cluster keep 8e9e05c52164694d --endpoints 10.0.0.2:2379",
            ..leaf(
                "keep [clusterID]",
                "Chooses the cluster to keep in a split brain",
                &[],
                Action::ClusterKeep,
            )
        },
        Command {
            long: "Recovers a cluster that has permanently lost its quorum (not in Go's etcdctl). Compares the survivors'\n\
                   logs, and turns the most up-to-date one into a new cluster with one member. The old data is kept.\n\
                   Begin with --dry-run, which prints the next commands.\n",
            example: "  PROGRAM cluster recover --dry-run --endpoints 10.0.0.1:2379,10.0.0.2:2379\n  \
                  PROGRAM cluster recover --dry-run --data-dir /var/lib/etcd",
            ..leaf(
                "recover [options]",
                "Recovers a cluster from its surviving members",
                &RECOVER_FLAGS,
                Action::ClusterRecover,
            )
        },
    ],
    ..Command::NONE
};

/// The commands that Go's etcdctl lacks, as `quorate` offers them.
pub mod quorate {
    use super::{Command, RELEASE, REPLACE, STOPPABLE};

    pub static MEMBER: Command = Command {
        usage: "member <subcommand>",
        short: "Replaces a lost member, or asks whether a member is safe to stop",
        long: "Commands for members. To list, add, promote, update or remove members, use `etcdctl member`.",
        children: &[RELEASE, REPLACE, STOPPABLE],
        ..Command::NONE
    };

    pub static CLUSTER: Command = Command {
        short: "Recovers a cluster that has lost its quorum, or resolves a split brain",
        ..super::CLUSTER
    };
}
