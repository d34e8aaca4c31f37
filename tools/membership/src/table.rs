//! The command lines of `quorate member` and `quorate cluster`.

use cobra::flag::{Flag, Kind};

type Command = cobra::spec::Command<Action>;
pub type Invocation = cobra::resolve::Invocation<Action>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Release,
    Replace,
    Stoppable,
    Bootstrap,
    Keep,
}

const PEER_URLS: Flag = Flag::string("peer-urls", "", "peer URLs of the member, separated by commas");

pub static MEMBER: Command = Command {
    usage: "member <subcommand>",
    short: "Replaces a lost member, or asks whether a member is safe to stop",
    long: "Commands for members. To list, add, promote, update or remove members, use `etcdctl member`.",
    children: &[RELEASE, REPLACE, STOPPABLE],
    ..Command::NONE
};

const REPLACE: Command = Command {
    long: "Replaces a lost member: removes the member, adds its replacement as a\n\
           learner, prints the command to start it, and promotes it once it has caught up.\n\
           To resume an interrupted replacement, run the same command again.\n",
    ..Command::leaf(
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
        Action::Replace,
    )
};

const STOPPABLE: Command = Command {
    long: "Asks whether a member is safe to stop. The exit code is 0 only if it is.\n\
           After the command succeeds, no other member may stop until this member has restarted, or until\n\
           its reservation has expired. The default is the member at the endpoint, if there is only one endpoint.\n",
    usage_code: cobra::exit::BAD_ARGS,
    ..Command::leaf(
        "stoppable [memberID|name] [options]",
        "Asks whether a member is safe to stop",
        &STOPPABLE_FLAGS,
        Action::Stoppable,
    )
};

const RELEASE: Command = Command {
    long: "Ends the wait of --quorate-stop-wait for the member at the only endpoint, as a second signal does.\n\
           The cluster may lose its quorum. A member that has not been told to stop is left alone.\n",
    ..Command::leaf(
        "release",
        "Lets a waiting member stop at once, even if that is not safe",
        &[],
        Action::Release,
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

const BOOTSTRAP: Command = Command {
    long: "Lets empty hosts with --quorate-founding=false bootstrap a cluster, once. It needs the cluster's secret, and waits until the\n\
           cluster works. It refuses if a listed host has data, has seen a cluster, or does not answer.\n",
    example: "  quorate cluster bootstrap\n  quorate cluster bootstrap --peer-urls https://10.0.0.1:2380 --secret-file secret",
    positional: cobra::spec::Positional::Exactly(0),
    ..Command::leaf(
        "bootstrap",
        "Lets empty hosts bootstrap a cluster, once",
        &[Flag::string("peer-urls", "", "the peer URLs of one of the hosts; by default those of this host")],
        Action::Bootstrap,
    )
};

pub static CLUSTER: Command = Command {
    usage: "cluster <subcommand>",
    short: "Bootstraps a new cluster, or resolves a split brain",
    long: "Commands for the whole cluster",
    children: &[
        BOOTSTRAP,
        Command {
            long: "Resolves a split brain, in which the \"lost\" members have come back after a restore.\n\
                   Without an ID, it compares the two clusters and changes nothing. With an ID, it keeps that cluster. The members\n\
                   of the other cluster then move their data to the directory aside and join it, even if they start later.\n\
                   One endpoint must belong to the cluster that is kept, or to one that was restored from it. A member without\n\
                   --initial-cluster-state=auto does not move its data: stop it, and do that yourself.\n",
            example: "  quorate cluster keep\n  quorate cluster keep 8e9e05c52164694d --endpoints 10.0.0.2:2379",
            ..Command::leaf(
                "keep [clusterID]",
                "Chooses the cluster to keep in a split brain",
                &[],
                Action::Keep,
            )
        },
    ],
    ..Command::NONE
};
