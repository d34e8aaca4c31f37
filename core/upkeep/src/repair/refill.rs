//! An admitted member fills its new log, and abstains meanwhile.
//!
//! It votes again once it has applied the attributes that this process published. That entry is committed, and later
//! than every entry that the member acknowledged before the damage, so the member holds all of them that still matter.

use super::{Outcome, contacts::Contacts, protocol::Wish};
use crate::Context;
use member::{Member, raft::LostEntries};
use proto::raftpb::{Message, MessageType};

#[derive(Clone, Debug, Default)]
pub(super) struct Refill {
    /// Set while the leader still counts on entries that the member has lost.
    lost: Option<LostEntries>,
}

impl Refill {
    pub fn on_lost_entries(&mut self, lost: LostEntries) {
        self.lost = Some(lost);
    }

    /// True if the leader cannot be asked to forget. Go etcd and earlier builds forget only in a new term.
    pub fn needs_new_term(&self, contacts: &Contacts) -> bool {
        self.lost.and_then(|lost| contacts.get(lost.leader)).is_some_and(|leader| leader.is_unaware())
    }

    pub fn passes(&mut self, message: &Message, member: &Member) -> bool {
        let Some(lost) = self.lost else { return true };
        match message.r#type() {
            MessageType::MsgHeartbeat if message.term() >= lost.term => {
                if message.commit() <= member.consensus().node().last_index() {
                    self.lost = None;
                }
                true
            }
            // This leader would repeat a rejected append at once, without end.
            MessageType::MsgApp => message.term() != lost.term,
            _ => true,
        }
    }

    pub fn tick(&mut self, contacts: &mut Contacts, cx: &mut Context<'_>) -> Outcome {
        if cx.member.is_published() {
            cx.member.node_mut().set_abstaining(false);
            return Outcome::Repaired;
        }
        let Some(leader) = self.lost.and_then(|lost| contacts.get_mut(lost.leader)) else {
            let has_leader =
                contacts.answers().any(|answer| answer.leads()) || contacts.0.iter().any(|c| c.is_unaware());
            return Outcome::Pending((!has_leader).then(|| contacts.describe_lack_of_majority()));
        };
        if !leader.is_unaware() {
            leader.wish = Some(Wish::Forget);
            return Outcome::Pending(None);
        }
        let id = leader.member.id;
        let endpoints = leader.member.client_urls.join(",");
        let is_voter = |contact: &&super::contacts::Contact| {
            let is_intact = contact.is_unaware() || contact.answer().is_some_and(|answer| answer.can_offer);
            contact.member.id != id && !contact.member.is_learner && is_intact
        };
        let successor = contacts.0.iter().filter(is_voter).min_by_key(|contact| contact.is_unaware());
        Outcome::Pending(successor.map(|successor| {
            format!(
                "the leader is Go etcd or an earlier build, and sends the lost entries only in a new term; run \
                 `etcdctl --endpoints={endpoints} move-leader {:x}`",
                successor.member.id
            )
        }))
    }
}
