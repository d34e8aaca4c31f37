//! The reasons why a cluster does not admit an empty host that asks to join. The host receives the message, and logs it.

use state::space::QuotaTooLow;
use units::MemberId;

/// Why a cluster does not admit an empty host. That host logs the message, so in the messages below, "it" means the
/// cluster and "this host" means the empty host.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error(
        "its leader {0} was not started with --initial-cluster-state=auto, so it admits and replaces no member"
    )]
    LeaderNotAuto(String),
    #[error(
        "its leader {name} is registered at {}, where other hosts cannot reach it; if this lasts, restart it with another \
         --initial-advertise-peer-urls",
        .urls.join(",")
    )]
    LeaderLocal { name: String, urls: Vec<String> },
    #[error(transparent)]
    Quota(#[from] QuotaTooLow),
    #[error("the advertised peer URLs are invalid")]
    InvalidUrls,
    #[error("its leader is looking for this host in its list of hosts")]
    ReadingList,
    #[error(
        "its leader cannot read its list of hosts; the leader's log says why (docs/auto.md#sources-of-addresses)"
    )]
    ListUnreadable,
    #[error(
        "this host does not answer at any address in its leader's list of hosts; add it to the list of every member \
         (--initial-cluster changes only with a restart), or make the members verify peer certificates, with \
         --quorate-secret-file or --peer-trusted-ca-file (docs/auto.md#which-hosts-may-join)"
    )]
    Unlisted,
    #[error("{0} other hosts are waiting already")]
    TooManyApplicants(usize),
    #[error("its leader cannot reach this host at --initial-advertise-peer-urls")]
    Unreachable,
    #[error("its leader is about to admit a host")]
    Admitting,
    #[error("too few of its voters are up to date and staying")]
    NoQuorum,
    #[error("the CORRUPT alarm is active; see docs/split-brain.md#the-members-data-differs")]
    Corrupt,
    #[error("{0} is joining first")]
    OtherJoining(String),
    #[error("an operator has added a learner, and --max-learners allows no further one")]
    TooManyLearners,
    #[error("a member is about to stop")]
    MemberStopping,
    #[error("it has its {voters} voters; this host stays ready as a spare")]
    Full { voters: usize },
    #[error("an operator has added {0}, which has not started yet")]
    Unstarted(String),
    #[error("{name} is not known to run under auto, and is therefore never replaced; {}", by_hand(*.id))]
    NotAuto { name: String, id: MemberId },
    #[error("{name} is not replaced, because --quorate-replace-after is 0; {}", by_hand(*.id))]
    ReplacementOff { name: String, id: MemberId },
    #[error("no majority can report {name} as unreachable, because Go members do not report; {}", by_hand(*.id))]
    NoWitnesses { name: String, id: MemberId },
    #[error("{0} is behind or has fallen silent; its place is free once a majority finds it unreachable")]
    NotYetUnreachable(String),
}

fn by_hand(id: MemberId) -> String {
    format!("if it is gone for good, run `etcdctl member remove {id:x}`")
}
