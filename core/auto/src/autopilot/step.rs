//! The changes to the membership and to member attributes that the autopilot proposes. Each is an ordinary log entry,
//! which Go etcd can apply too.
//! `tests/models/replacement.pml` checks these rules.

use crate::Urls;
use member::Member;
pub(super) use messages::members::placeholder_urls;
use proto::raftpb::{ConfChange, ConfChangeType, Entry, EntryType};
use state::{
    Membership,
    command::{self, Command},
    member::{self as membership, Attributes},
};
use units::{Index, MemberId};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StepKind {
    /// Gives a dead member a placeholder URL, so that another member can register its address. Peer URLs must be unique.
    Vacate,
    /// Adds an empty host as a learner.
    Admit,
    /// Removes a dead or failing voter once the learner that replaces it has caught up.
    Remove,
    Promote,
    /// Removes a learner that has fallen silent, is failing, or does not catch up.
    Clear,
    /// Gives a member permission to stop. No other member gets permission until this one is back, or the permission expires.
    Reserve,
    /// Gives a member permission to stop for good. The permission does not expire.
    Leave,
    /// Ends a permission to stop whose time is up.
    Expire,
    /// Ends a permission to stop at an operator's request.
    Cancel,
    /// Updates the peer URLs of a member that has started at a new address.
    Relocate,
    /// Removes a voter because the cluster has more than `--quorate-cluster-size`.
    Shrink,
    /// Removes a learner that is not needed after all. Its host becomes empty again, and waits until the cluster needs a voter.
    Dismiss,
    /// Removes a member that an operator has added but never started, so that an empty host can join.
    Withdraw,
    /// Publishes a member's attribute `is_auto` again, because some other members have lost it (Go etcd does not store it).
    Announce,
}

impl StepKind {
    pub const ALL: [StepKind; 14] = {
        use StepKind::*;
        [
            Vacate, Admit, Remove, Promote, Clear, Reserve, Leave, Expire, Cancel, Relocate, Shrink, Dismiss,
            Withdraw, Announce,
        ]
    };

    /// Returns the metric label and the log message for this kind of change.
    pub fn texts(self) -> (&'static str, &'static str) {
        match self {
            StepKind::Vacate => ("vacate", "released the address of an unreachable member for its successor"),
            StepKind::Admit => ("admit", "admitted a newcomer as a learner"),
            StepKind::Remove => ("remove", "removed an unreachable member in favor of its successor"),
            StepKind::Promote => ("promote", "promoted a learner that has caught up"),
            StepKind::Clear => ("clear", "removed a learner that has fallen silent"),
            StepKind::Reserve => ("reserve", "reserved a member for stopping"),
            StepKind::Leave => ("leave", "reserved a member for leaving the cluster"),
            StepKind::Cancel => ("cancel", "cancelled a reservation for stopping"),
            StepKind::Expire => ("expire", "ended an expired reservation for stopping"),
            StepKind::Relocate => ("relocate", "updated the peer URLs of a member that has moved"),
            StepKind::Shrink => ("shrink", "removed a voter beyond --quorate-cluster-size"),
            StepKind::Dismiss => ("dismiss", "removed a learner that is no longer needed"),
            StepKind::Withdraw => ("withdraw", "removed a member that was added but never started"),
            StepKind::Announce => ("announce", "told all members that a member runs under auto"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub kind: StepKind,
    pub member_id: MemberId,
    /// The member's name, or its ID if it has none.
    pub name: String,
    pub peer_urls: Urls,
    /// For [`StepKind::Remove`], the ID of the learner that takes the member's place.
    pub successor: Option<MemberId>,
}

/// True if a log entry after `index` sets the attributes of member `id`. Also true if such an entry cannot be ruled out,
/// because part of the log after `index` has been compacted.
pub(super) fn may_have_attributes_after(leader: &Member, id: MemberId, index: Index) -> bool {
    let node = leader.consensus().node();
    let sets_them = |entry: Entry| {
        if entry.r#type() != EntryType::EntryNormal {
            return false;
        }
        let Some(Ok(request)) = entry.data.as_ref().map(command::read) else { return false };
        matches!(request.command, Command::MemberAttributes { member, .. } if member == id)
    };

    (index + 1).through(node.last_index()).any(|index| node.entry(index).is_none_or(sets_them))
}

impl Step {
    pub(super) fn new(kind: StepKind, member: &membership::Member) -> Step {
        let name = member.name_or_id();
        let peer_urls = member.peer_urls.clone();
        Step { kind, member_id: member.id, name, peer_urls, successor: None }
    }

    /// Returns the raft conf change that makes this change, or `None` if only a member's attributes change.
    pub(super) fn conf_change(&self) -> Option<ConfChange> {
        use ConfChangeType::*;
        let id = self.member_id;
        let peer_urls = self.peer_urls.clone();

        let (kind, context) = match self.kind {
            StepKind::Vacate => {
                (ConfChangeUpdateNode, Some(membership::update_context(id, placeholder_urls(id))))
            }
            StepKind::Relocate => (ConfChangeUpdateNode, Some(membership::update_context(id, peer_urls))),
            StepKind::Admit => {
                let attributes = Attributes { is_auto: true, ..Attributes::default() };
                let learner = membership::Member { id, peer_urls, is_learner: true, attributes };
                (ConfChangeAddLearnerNode, Some(membership::add_context(&learner)))
            }
            StepKind::Promote => (ConfChangeAddNode, Some(membership::promote_context(id))),
            StepKind::Remove
            | StepKind::Clear
            | StepKind::Shrink
            | StepKind::Dismiss
            | StepKind::Withdraw => (ConfChangeRemoveNode, None),
            StepKind::Reserve
            | StepKind::Leave
            | StepKind::Expire
            | StepKind::Cancel
            | StepKind::Announce => return None,
        };

        Some(ConfChange { id: None, r#type: Some(kind as i32), node_id: Some(id.0), context })
    }

    /// Appends this change to the leader's log, and returns its index. Returns `None` if it cannot be appended at the moment.
    pub(super) fn append(&self, leader: &mut Member) -> Option<Index> {
        if let Some(change) = self.conf_change() {
            return leader.append_change(change);
        }

        // The log entry appended below replaces all of the member's attributes. Do not append it while an earlier change
        // of those attributes is not applied yet, because it would undo that change.
        if may_have_attributes_after(leader, self.member_id, leader.applied_index()) {
            return None;
        }

        let member = leader.state().members().get(self.member_id)?.clone();
        if self.kind == StepKind::Announce {
            return leader.append_attributes(member.id, Attributes { is_auto: true, ..member.attributes });
        }

        // A permission to stop is stored as a number in the member's attributes. Members measure its age from when that
        // number changed, so each permission needs a new number. The applied index provides one.
        let number = leader.applied_index().0;
        let mut append = |stop_reservation| {
            leader.append_attributes(member.id, Attributes { stop_reservation, ..member.attributes.clone() })
        };
        match self.kind {
            StepKind::Reserve => append(number),
            StepKind::Leave => append(Attributes::LEAVING),
            // Setting `stop_reservation` to 0 does not cancel a permission to leave for good (`LEAVING`). So first turn
            // that into an ordinary permission to stop, and then cancel it.
            _ if member.is_leaving() => append(number).and_then(|_| append(0)),
            _ => append(0),
        }
    }

    /// True if the membership shows the effect of this change. An operator's concurrent change can make it a no-op.
    pub(super) fn has_taken_effect(&self, members: &Membership) -> bool {
        let Some(member) = members.get(self.member_id) else {
            return self
                .conf_change()
                .is_some_and(|change| change.r#type() == ConfChangeType::ConfChangeRemoveNode);
        };

        match self.kind {
            StepKind::Vacate => member.peer_urls == placeholder_urls(member.id),
            StepKind::Admit | StepKind::Relocate => member.peer_urls == self.peer_urls,
            StepKind::Promote => !member.is_learner,
            StepKind::Remove
            | StepKind::Clear
            | StepKind::Shrink
            | StepKind::Dismiss
            | StepKind::Withdraw => false,
            StepKind::Announce => member.attributes.is_auto,
            StepKind::Reserve => member.is_reserved(),
            StepKind::Leave => member.is_leaving(),
            StepKind::Expire | StepKind::Cancel => !member.is_reserved(),
        }
    }
}
