//! Describes a running or a stopped member as a [`Survivor`].

use crate::raft::Node;
use messages::log::{EntryId, Peer, Survivor};
use proto::{Message, etcdserverpb::AlarmType, raftpb};
use state::{
    State,
    member::{Change, Member},
};
use units::{MemberId, Term};

/// Describes a running member.
pub fn describe_running(cluster_id: u64, member_id: MemberId, node: &Node, state: &State) -> Survivor {
    let status = node.status();
    let index = node.last_index();
    let unapplied = (state.consistent_index() + 1).through(index).filter_map(|index| node.entry(index));

    Survivor {
        cluster_id,
        member_id,
        last: EntryId { term: node.term_of(index).unwrap_or(Term::ZERO), index },
        commit: status.commit,
        leader: status.leader,
        ..from_state(state, unapplied)
    }
}

/// Builds a [`Survivor`] with the revision, members and alarms from `state`, and the pending membership changes from the
/// `unapplied` entries. The other fields have their defaults.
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
        suspects: state
            .alarms()
            .list(AlarmType::Corrupt as i32)
            .iter()
            .map(|it| MemberId(it.member_id))
            .collect(),
        ..Survivor::default()
    };

    for entry in unapplied.filter(|entry| entry.r#type() == raftpb::EntryType::EntryConfChange) {
        survivor.has_pending_change = true;
        if let Ok(change) = raftpb::ConfChange::decode(entry.data())
            && let Ok(Change::Add(member)) = Change::read(&change)
            && survivor.peer(member.id).is_none()
        {
            // List the added member as a non-voter, because the entry that adds it is not known to be committed.
            survivor.members.push(Peer { is_voter: false, ..peer(&member) });
        }
    }

    survivor
}
