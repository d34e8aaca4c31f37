//! A member's report on its raft log. `quorate restore` uses it to compare the surviving members of a cluster. The report
//! has the same format for running and stopped members.

use crate::apply_checks::ApplyChecks;
use serde::{Deserialize, Serialize};
use units::{Index, MemberId, Term};

/// `GET` returns a [`Survivor`].
pub const PATH: &str = "/quorate/log";

/// The term and index of a log entry. A log is more up to date than another if its last entry has a greater ID.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EntryId {
    pub term: Term,
    pub index: Index,
}

impl EntryId {
    /// The first entry of a new cluster's log.
    pub const FIRST: EntryId = EntryId { term: Term(1), index: Index(1) };
}

/// One entry in the member list that a member includes in its report on its raft log ([`Survivor`]).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    pub id: MemberId,
    /// Empty if the member has never started.
    pub name: String,
    pub peer_urls: Vec<String>,
    /// False for a learner, and for a member whose addition is not known to be committed.
    pub is_voter: bool,
}

impl Peer {
    /// False if the member's peer URL is a placeholder, because an empty host has taken its address.
    pub fn has_address(&self) -> bool {
        self.peer_urls != crate::members::placeholder_urls(self.id)
    }
}

/// A member's identity, the end of its log, and its view of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Survivor {
    pub cluster_id: u64,
    pub member_id: MemberId,
    /// The last entry of the log, committed or not.
    pub last: EntryId,
    /// The highest index that the member knows to be committed.
    pub commit: Index,
    /// The member's revision as of `commit`, not counting later entries.
    pub revision: i64,
    /// The leader that a running member follows, or 0.
    pub leader: MemberId,
    pub members: Vec<Peer>,
    /// True if the log holds a membership change that has not been applied.
    pub has_pending_change: bool,
    pub has_alarm: bool,
    /// The members whose data may be corrupt: those that a CORRUPT alarm names (ID 0 means all members), and the
    /// reporting member if its data differs from the majority's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub suspects: Vec<MemberId>,
    /// The member's `--data-dir`, if known. A running member reveals its directories only to `root`.
    pub data_dir: Option<String>,
    /// The member's `--wal-dir`, if it has one.
    pub wal_dir: Option<String>,
    /// Which Go etcd release's permission checks a running member makes when it applies entries. This matters only while
    /// the cluster version is below 3.7.
    #[serde(default, skip_serializing_if = "ApplyChecks::is_all")]
    pub apply_checks: ApplyChecks,
}

impl Survivor {
    pub fn peer(&self, id: MemberId) -> Option<&Peer> {
        self.members.iter().find(|peer| peer.id == id)
    }
}
