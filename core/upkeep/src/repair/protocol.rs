//! The one request by which a damaged member reports its step and asks for help, as JSON on the peer port.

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
            Step::FetchesDatabase => "database damaged, fetching a copy",
            Step::AwaitsMajority => "log damaged, waiting for a majority without it",
            Step::RefillsLog => "log damaged, catching up without a vote",
            Step::AwaitsNewTerm => "log damaged, waiting for `etcdctl move-leader`",
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Wish {
    /// The leader should forget which entries the sender has acknowledged, and append a barrier.
    Forget,
    /// The receiver should offer its database.
    Database,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Query {
    pub cluster_id: u64,
    pub member_id: MemberId,
    pub step: Step,
    pub wish: Option<Wish>,
    /// The receiver, if it leads, should hand over to this voter, because the other members contradict its data.
    #[serde(default)]
    pub successor: Option<MemberId>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Answer {
    pub member_id: MemberId,
    pub term: Term,
    pub leader: MemberId,
    pub commit: Index,
    pub applied: Index,
    pub members: Vec<peer::Member>,
    pub is_sender_removed: bool,
    /// Set if the answering member is being repaired itself.
    pub step: Option<Step>,
    /// True if the answering member serves clients from a database that no majority contradicts.
    pub can_offer: bool,
    /// True while a snapshot is on its way to the sender.
    pub is_sending: bool,
    /// The index of the empty entry that the leader has appended for this query.
    pub barrier: Option<Index>,
    /// `None` in the answer of an earlier build.
    pub status: Option<Status>,
}

impl Answer {
    pub fn leads(&self) -> bool {
        self.leader == self.member_id
    }
}
