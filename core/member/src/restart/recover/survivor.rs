//! The facts by which the survivors of a cluster are compared. Running and stopped members give the same report.

use crate::{raft::Node, restart::restored::EntryId};
use proto::{Message, raftpb};
use serde::{Deserialize, Serialize};
use state::{
    State,
    member::{Change, Member},
};

/// A member of the cluster, as a survivor knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    pub id: u64,
    /// Empty if the member has never started.
    pub name: String,
    pub peer_urls: Vec<String>,
    /// False for a learner, and for a member whose addition is not known to be committed.
    pub is_voter: bool,
}

/// A member's identity, the end of its log, and its view of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Survivor {
    pub cluster_id: u64,
    pub member_id: u64,
    /// The last entry of the log, committed or not.
    pub last: EntryId,
    /// The highest index that the member knows to be committed.
    pub commit: u64,
    /// The revision without the entries after `commit`.
    pub revision: i64,
    /// The leader that a running member follows, or 0.
    pub leader: u64,
    pub members: Vec<Peer>,
    /// True if the log holds a membership change that has not been applied.
    pub has_pending_change: bool,
    pub has_alarm: bool,
    /// The member's `--data-dir`, if known.
    pub data_dir: Option<String>,
    /// The member's `--wal-dir`, if it has one.
    pub wal_dir: Option<String>,
}

impl Survivor {
    /// The HTTP path at which a running member serves this report as JSON.
    pub const PATH: &str = "/quorate/log";

    /// Describes a running member.
    pub fn running(cluster_id: u64, member_id: u64, node: &Node, state: &State) -> Survivor {
        let (status, index) = (node.status(), node.last_index());
        let unapplied = (state.consistent_index() + 1..=index).filter_map(|index| node.entry(index));
        Survivor {
            cluster_id,
            member_id,
            last: EntryId { term: node.term_of(index).unwrap_or(0), index },
            commit: status.commit,
            leader: status.leader,
            ..Survivor::from_state(state, unapplied)
        }
    }

    /// Fills in the fields that follow from the state and the entries after it.
    pub(super) fn from_state(state: &State, unapplied: impl Iterator<Item = raftpb::Entry>) -> Survivor {
        let peer = |member: &Member| Peer {
            id: member.id,
            name: member.attributes.name.clone(),
            peer_urls: member.peer_urls.clone(),
            is_voter: !member.is_learner,
        };
        let mut survivor = Survivor {
            revision: state.revision(),
            members: state.members().iter().map(peer).collect(),
            has_alarm: !state.alarms().is_empty(),
            ..Survivor::default()
        };
        for entry in unapplied.filter(|entry| entry.r#type() == raftpb::EntryType::EntryConfChange) {
            survivor.has_pending_change = true;
            if let Ok(change) = raftpb::ConfChange::decode(entry.data())
                && let Ok(Change::Add(member)) = Change::read(&change)
                && survivor.peer(member.id).is_none()
            {
                survivor.members.push(Peer { is_voter: false, ..peer(&member) });
            }
        }
        survivor
    }

    pub fn peer(&self, id: u64) -> Option<&Peer> {
        self.members.iter().find(|peer| peer.id == id)
    }
}
