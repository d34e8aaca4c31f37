//! The JSON request on the peer port by which a member under repair reports its progress, and asks a peer for help.

use call::peer;
use messages::process::Status;
use serde::{Deserialize, Serialize};
use std::fmt;
use units::{Index, MemberId, Term};

pub const PATH: &str = "/quorate/repair";

/// The state of a repair, as operators see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    FetchesDatabase,
    AwaitsMajority,
    RefillsLog,
    AwaitsNewTerm,
}

impl Step {
    pub const ALL: [Step; 4] =
        [Step::FetchesDatabase, Step::AwaitsMajority, Step::RefillsLog, Step::AwaitsNewTerm];

    /// The value of the label `step` in metrics and log lines.
    pub fn label(self) -> &'static str {
        match self {
            Step::FetchesDatabase => "fetches_database",
            Step::AwaitsMajority => "awaits_majority",
            Step::RefillsLog => "refills_log",
            Step::AwaitsNewTerm => "awaits_new_term",
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Step::FetchesDatabase => "database corrupted, fetching a copy",
            Step::AwaitsMajority => "WAL corrupted, waiting for a majority without it",
            Step::RefillsLog => "WAL corrupted, catching up without a vote",
            Step::AwaitsNewTerm => "WAL corrupted, waiting for `etcdctl move-leader`",
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Wish {
    /// Asks the leader to reset its match index for the member under repair, and to append an empty entry (the
    /// *barrier*). Committing that entry shows that the cluster works without the member under repair.
    Forget,
    /// Asks the peer to send a snapshot of its database to the member under repair.
    Database,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Query {
    pub cluster_id: u64,
    pub member_id: MemberId,
    pub step: Step,
    pub wish: Option<Wish>,
    /// Asks the receiver, if it leads, to transfer leadership to this voter. The member under repair sets this when it
    /// has found that the leader's data differs from the other members'.
    pub successor: Option<MemberId>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Answer {
    pub member_id: MemberId,
    pub term: Term,
    pub leader: MemberId,
    pub commit: Index,
    pub applied: Index,
    pub members: Vec<peer::Member>,
    pub is_sender_removed: bool,
    /// The state of the answering member's own repair, if it is under repair too.
    pub step: Option<Step>,
    /// True if the answering member's database may be copied: it serves clients, and is not known to differ from the majority's.
    pub can_offer: bool,
    /// True while the answering member is sending a snapshot to the member under repair.
    pub is_sending: bool,
    /// The index of the empty entry that the leader has appended at the request of the member under repair
    /// ([`Wish::Forget`]). Its commit shows that the cluster works without that member.
    pub barrier: Option<Index>,
    pub status: Status,
}

impl Answer {
    pub fn leads(&self) -> bool {
        self.leader == self.member_id
    }
}
