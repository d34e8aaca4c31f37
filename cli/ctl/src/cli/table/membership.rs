//! The command `member`.

use cobra::flag::Flag;

use super::{Action, CONSISTENCY, Command, group};

const PEER_URLS: Flag = Flag::string("peer-urls", "", "peer URLs of the member, separated by commas");

pub const MEMBER: Command = Command {
    usage: "member <subcommand>",
    short: "Commands for members (see `etcdctl member --help`)",
    long: "Commands for members",
    group: group::MAINTENANCE,
    children: &[
        Command::leaf(
            "add <memberName> [options]",
            "Adds a member",
            &[PEER_URLS, Flag::bool("learner", "add the member as a non-voting learner")],
            Action::MemberAdd,
        ),
        Command::leaf("remove <memberID>", "Removes a member", &[], Action::MemberRemove),
        Command::leaf(
            "update <memberID> [options]",
            "Changes a member's peer URLs",
            &[PEER_URLS],
            Action::MemberUpdate,
        ),
        Command {
            long: "Lists the members. In the simple format a line holds ID, status, name, peer addresses, client\n\
                   addresses and whether the member is a learner, separated by commas.\n",
            ..Command::leaf("list", "Lists the members", &[CONSISTENCY], Action::MemberList)
                .without_arguments()
        },
        Command::leaf(
            "promote <memberID>",
            "Promotes a learner to a voting member",
            &[],
            Action::MemberPromote,
        ),
    ],
    ..Command::NONE
};
