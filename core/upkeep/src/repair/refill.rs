//! The last task of a WAL repair: the member has discarded its corrupt WAL, and catches up from the leader into a new one.
//!
//! Meanwhile it votes only for a candidate whose log reaches a *floor*. The floor is the empty entry that the leader has
//! committed without this member (the *barrier*). Without a barrier, it is any entry of a later term than the one in
//! which the new WAL begins. Such a log holds every committed entry that the member acknowledged before the corruption.
//! The member cannot simply abstain: if only it and one other voter remained, they could never elect a leader again.
//!
//! The floor is lifted once the member has applied the attributes that this process published. That entry is committed, and
//! later than every entry that the member has ever acknowledged, so raft's ordinary comparison with its own log suffices.
//!
//! `tests/models/barrier.pml` checks these rules.

use super::{Admission, Outcome, contacts::Contacts, protocol::Wish};
use crate::Context;
use member::{Member, raft::LostEntries};
use messages::log::EntryId;
use proto::raftpb::{Message, MessageType};
use units::Index;

#[derive(Clone, Debug)]
pub(super) struct Refill {
    /// While it catches up after losing its WAL, the member votes only for a candidate whose log reaches this entry.
    floor: EntryId,
    /// Set while the leader's match index for this member covers entries that the member has lost.
    lost: Option<LostEntries>,
}

impl Refill {
    pub fn new(admission: &Admission) -> Refill {
        let floor = match admission.barrier {
            Some(index) => EntryId { term: admission.term, index },
            None => EntryId { term: admission.term + 1, index: Index::ZERO },
        };
        Refill { floor, lost: None }
    }

    pub fn limit_votes(&self, member: &mut Member) {
        member.node_mut().set_vote_floor(self.floor);
        member.node_mut().set_abstaining(false);
    }

    /// Handles the discovery that a leader's match index for this member covers entries that were lost with the WAL. From
    /// then on, the member votes only for candidates that have an entry of a later term than that leader's. Before it
    /// lost its WAL, it may have acknowledged any entry of that leader's term, even one beyond `self.floor`.
    pub fn on_lost_entries(&mut self, lost: LostEntries, member: &mut Member) {
        self.floor = self.floor.max(EntryId { term: lost.term + 1, index: Index::ZERO });
        self.lost = Some(lost);
        self.limit_votes(member);
    }

    /// True if the repair can continue only in a new term: the leader is Go etcd, and its match index for this member
    /// covers entries that this member has lost. Go etcd resets a match index only in a new term.
    pub fn needs_new_term(&self, contacts: &Contacts) -> bool {
        self.lost.and_then(|lost| contacts.get(lost.leader)).is_some_and(|leader| leader.is_go())
    }

    /// Returns false if this incoming raft message must be dropped, because it is an append from a leader whose match
    /// index for this member still covers entries that this member has lost.
    pub fn passes(&mut self, message: &Message, member: &Member) -> bool {
        let Some(lost) = self.lost else { return true };
        match message.r#type() {
            MessageType::MsgHeartbeat if message.raft_term() >= lost.term => {
                if message.commit_index() <= member.consensus().node().last_index() {
                    self.lost = None;
                }
                true
            }
            // Drop the appends of a leader with a stale match index. It would resend a rejected append at once, in an
            // endless loop.
            MessageType::MsgApp => message.raft_term() != lost.term,
            _ => true,
        }
    }

    pub fn tick(&mut self, contacts: &mut Contacts, cx: &mut Context<'_>) -> Outcome {
        if cx.member.is_published() {
            self.floor = EntryId::default();
            self.limit_votes(cx.member);
            return Outcome::Repaired;
        }

        let Some(leader) = self.lost.and_then(|lost| contacts.get_mut(lost.leader)) else {
            let has_leader =
                contacts.answers().any(|answer| answer.leads()) || contacts.0.iter().any(|c| c.is_go());
            return Outcome::Pending((!has_leader).then(|| contacts.describe_lack_of_majority()));
        };
        if !leader.is_go() {
            leader.wish = Some(Wish::Forget);
            return Outcome::Pending(None);
        }

        let id = leader.member.id;
        let endpoints = leader.member.client_urls.join(",");
        let is_voter = |contact: &&super::contacts::Contact| {
            contact.member.id != id && !contact.member.is_learner && contact.is_intact()
        };
        let successor = contacts.0.iter().filter(is_voter).min_by_key(|contact| contact.is_go());
        Outcome::Pending(successor.map(|successor| {
            format!(
                "the leader is Go etcd, and sends the lost entries only in a new term; run \
                 `etcdctl --endpoints={endpoints} move-leader {:x}`",
                successor.member.id
            )
        }))
    }
}
