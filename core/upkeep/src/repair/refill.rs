//! An admitted member fills its new log.
//!
//! Meanwhile it votes only for a log that reaches its *floor*: the barrier, or else any entry of a term after the
//! admission. Such a log holds every committed entry that the member acknowledged before the damage. Without that vote,
//! two remaining voters could never elect a leader again.
//!
//! The floor ends once the member has applied the attributes that this process published. That entry is committed, and
//! later than every entry that the member has acknowledged, so its own log is enough of a floor.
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
    /// The member votes only for a candidate whose log reaches this entry.
    floor: EntryId,
    /// Set while the leader still counts on entries that the member has lost.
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

    /// The member may have acknowledged any entry of that leader, also one after the barrier.
    pub fn on_lost_entries(&mut self, lost: LostEntries, member: &mut Member) {
        self.floor = self.floor.max(EntryId { term: lost.term + 1, index: Index::ZERO });
        self.lost = Some(lost);
        self.limit_votes(member);
    }

    /// True if the leader cannot be asked to forget. Go etcd and earlier builds forget only in a new term.
    pub fn needs_new_term(&self, contacts: &Contacts) -> bool {
        self.lost.and_then(|lost| contacts.get(lost.leader)).is_some_and(|leader| leader.is_legacy())
    }

    /// Returns false if raft must not get this message.
    pub fn passes(&mut self, message: &Message, member: &Member) -> bool {
        let Some(lost) = self.lost else { return true };
        match message.r#type() {
            MessageType::MsgHeartbeat if message.raft_term() >= lost.term => {
                if message.commit_index() <= member.consensus().node().last_index() {
                    self.lost = None;
                }
                true
            }
            // This leader would repeat a rejected append at once, without end.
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
                contacts.answers().any(|answer| answer.leads()) || contacts.0.iter().any(|c| c.is_legacy());
            return Outcome::Pending((!has_leader).then(|| contacts.describe_lack_of_majority()));
        };
        if !leader.is_legacy() {
            leader.wish = Some(Wish::Forget);
            return Outcome::Pending(None);
        }

        let id = leader.member.id;
        let endpoints = leader.member.client_urls.join(",");
        let is_voter = |contact: &&super::contacts::Contact| {
            contact.member.id != id && !contact.member.is_learner && contact.is_intact()
        };
        let successor = contacts.0.iter().filter(is_voter).min_by_key(|contact| contact.is_legacy());
        Outcome::Pending(successor.map(|successor| {
            format!(
                "the leader is Go etcd or an earlier build, and sends the lost entries only in a new term; run \
                 `etcdctl --endpoints={endpoints} move-leader {:x}`",
                successor.member.id
            )
        }))
    }
}
