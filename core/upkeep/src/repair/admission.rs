//! The first task of a WAL repair: the member stays silent in raft until it knows a term from which it may acknowledge entries.
//!
//! The member may have voted in a term that it has forgotten. If it acknowledged the entries of an earlier term's leader,
//! two leaders could commit. Either of two proofs rules that out:
//!
//! - The leader has appended a *barrier* after this process started, and committed it without this member. No later
//!   term had a leader then. A candidate that still holds a forgotten vote lacks the barrier, so it cannot win any more.
//! - Go etcd appends no barrier. Then *every* other voter must report its term, since a majority could
//!   miss that candidate. The leader of the highest term must also outlast its own check of the quorum.
//!
//! A voter that has lost its log too reports term 0. It may have been the candidate with the forgotten vote, and have won
//! with the vote of a member that had already reported its term. It cannot win any more, so the poll starts again, and then
//! sees the terms of those who voted for it. Waiting for its term instead would make two such members wait for each other.
//!
//! With five voters, the terms of a mere majority prove nothing. A barrier has two advantages over the poll: the member
//! need not wait for every voter, and afterwards its heartbeat responses may count toward linearizable reads.
//!
//! `tests/models/barrier.pml` checks these rules.

use super::{
    Admission, Outcome,
    contacts::{Contacts, Reply},
    protocol::Wish,
    sources::Sources,
};
use crate::Context;
use call::peer;
use messages::log::EntryId;
use proto::raftpb::{Message, MessageType};
use std::collections::{BTreeMap, BTreeSet};
use units::{Index, MemberId, Term, Time};

/// A leader without a quorum steps down within this many election timeouts.
const QUORUM_CHECK_TIMEOUTS: u64 = 2;

/// The names of the voters that have not told the member under repair their current raft term.
#[derive(Debug, thiserror::Error)]
#[error(
    "under a leader that is Go etcd, every voter must answer, and {} did not; start or \
     remove it, or run `etcdctl move-leader` to make a member of this build the leader",
    .0.join(" and ")
)]
struct SilentVoters(Vec<String>);

/// The first and the last heartbeat received from the leader of the highest term so far.
#[derive(Clone, Copy, Debug, Default)]
struct Heartbeats {
    leader: MemberId,
    term: Term,
    first_at: Time,
    last_at: Time,
}

/// The evidence that a member that has lost its WAL may safely acknowledge entries from `term` on. Either the leader has
/// committed an entry (at index `barrier`) without this member, or all other voters have reported their terms. The fields
/// are copied into an [`Admission`].
struct Proof {
    term: Term,
    barrier: Option<Index>,
    members: Vec<peer::Member>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Wait {
    barrier: Option<EntryId>,
    heartbeats: Heartbeats,
    /// The raft term that each peer has reported to this member under repair. Only requests sent since `poll_from` count.
    terms: BTreeMap<MemberId, Term>,
    poll_from: Time,
    /// The members that have reported term 0, which means that they have lost their WAL too.
    emptied: BTreeSet<MemberId>,
    /// When this member next sends pre-vote requests, whose rejections reveal the voters' terms; 0 until it has sent the first.
    next_probe_at: Time,
}

impl Wait {
    pub fn observe(&mut self, message: &Message, now: Time) {
        let leader = message.sender();
        let term = message.raft_term();
        match message.r#type() {
            MessageType::MsgHeartbeat if term > self.heartbeats.term => {
                self.heartbeats = Heartbeats { leader, term, first_at: now, last_at: now };
            }
            MessageType::MsgHeartbeat if term == self.heartbeats.term => self.heartbeats.last_at = now,
            MessageType::MsgPreVoteResp if self.next_probe_at > Time::ZERO => {
                self.note_term(message.sender(), term)
            }
            _ => {}
        }
    }

    fn note_term(&mut self, id: MemberId, term: Term) {
        let known = self.terms.entry(id).or_default();
        *known = term.max(*known);
    }

    /// Records the raft term that each peer has reported. When a peer first reports term 0, which means that it has lost
    /// its WAL too, all recorded terms are discarded and collected again.
    fn note_answers(&mut self, contacts: &Contacts, cx: &Context<'_>) {
        for answer in contacts.answers() {
            if answer.term == Term::ZERO && self.emptied.insert(answer.member_id) {
                self.terms.clear();
                self.next_probe_at = Time::ZERO;
                // Collect terms again only after an election timeout. A pre-vote response does not identify its request,
                // so responses to earlier requests must have arrived, and been ignored, by then.
                self.poll_from = cx.now + cx.member.settings().election_ms;
                self.heartbeats = Heartbeats { first_at: cx.now, last_at: cx.now, ..self.heartbeats };
            }
        }

        for contact in &contacts.0 {
            if let Some(answer) = contact.answer()
                && contact.reply_asked_at >= self.poll_from
            {
                self.note_term(answer.member_id, answer.term);
            }
        }
    }

    pub fn tick(&mut self, contacts: &mut Contacts, compared: &Sources, cx: &mut Context<'_>) -> Outcome {
        let member::Settings { member_id, cluster_id, .. } = *cx.member.settings();
        self.note_answers(contacts, cx);

        // This member would get its new data from the leader of the highest known term. So wait until the peers' key
        // hashes have been compared with each other, and keep waiting if that leader's data differs from the other
        // peers'.
        let leading =
            contacts.answers().filter(|answer| answer.leads()).map(|answer| (answer.term, answer.member_id));
        let (_, leader) = leading.fold((self.heartbeats.term, self.heartbeats.leader), Ord::max);
        if !compared.allows(leader) {
            return Outcome::Pending(compared.replace_leader(leader, contacts));
        }

        let proof = match contacts.get(self.heartbeats.leader).map(|leader| &leader.reply) {
            Some(Reply::Go(members)) => self.poll_terms(members, cx),
            _ => Err(None),
        };

        match proof.or_else(|reason| self.pass_barrier(contacts).ok_or(reason)) {
            Ok(Proof { term, barrier, members }) if members.iter().any(|member| member.id == member_id) => {
                let admission = Admission { member_id, cluster_id, term, barrier, members };
                match admission.flaw(None) {
                    None => Outcome::Admitted(admission),
                    Some(flaw) => Outcome::Pending(Some(flaw.into())),
                }
            }
            Ok(_) => Outcome::Pending(Some("the leader does not list this member".into())),
            Err(Some(silent)) => Outcome::Pending(Some(silent.to_string())),
            Err(None) => Outcome::Pending(Some(contacts.describe_lack_of_majority())),
        }
    }

    /// Asks the leader to append an empty entry (the barrier). Once the leader has committed it without this member,
    /// which shows that the cluster works without this member's corrupt WAL, returns that evidence.
    fn pass_barrier(&mut self, contacts: &mut Contacts) -> Option<Proof> {
        let leader = contacts.answers().filter(|answer| answer.leads()).max_by_key(|answer| answer.term)?;

        self.barrier.take_if(|barrier| barrier.term != leader.term);
        self.barrier = self.barrier.or(leader.barrier.map(|index| EntryId { term: leader.term, index }));
        if let Some(EntryId { term, index }) = self.barrier {
            let is_committed = leader.commit >= index;
            return is_committed.then(|| Proof {
                term,
                barrier: Some(index),
                members: leader.members.clone(),
            });
        }

        if let Some(contact) = contacts.get_mut(leader.member_id)
            && contact.is_settled()
        {
            contact.wish = Some(Wish::Forget);
        }
        None
    }

    /// Asks the other voters for their raft terms. Once all have answered, and no term is higher than the leader's,
    /// returns the evidence that this member may discard its corrupt WAL and follow that leader.
    fn poll_terms(
        &mut self,
        members: &[peer::Member],
        cx: &mut Context<'_>,
    ) -> Result<Proof, Option<SilentVoters>> {
        let member::Settings { member_id, election_ms, .. } = *cx.member.settings();
        let voters = members.iter().filter(|member| !member.is_learner && member.id != member_id);
        let silent: Vec<_> = voters.filter(|voter| !self.terms.contains_key(&voter.id)).collect();

        if cx.now >= self.next_probe_at.max(self.poll_from) && !silent.is_empty() {
            self.next_probe_at = cx.now + election_ms;
            cx.jobs.messages.extend(silent.iter().map(|voter| term_probe(member_id, voter.id)));
        }
        if !silent.is_empty() {
            return Err(Some(SilentVoters(silent.iter().map(|voter| voter.name.clone()).collect())));
        }

        let Heartbeats { term, first_at, last_at, .. } = self.heartbeats;
        let has_quorum =
            last_at - first_at > QUORUM_CHECK_TIMEOUTS * election_ms && cx.now - last_at < election_ms;
        let is_highest = self.terms.values().all(|reported| *reported <= term);
        if has_quorum && is_highest && !members.is_empty() {
            Ok(Proof { term, barrier: None, members: members.to_vec() })
        } else {
            Err(None)
        }
    }
}

/// Builds a pre-vote request for term 1, as a way to learn a voter's term. The voter rejects it with its own term, and
/// changes no state.
fn term_probe(from: MemberId, to: MemberId) -> Message {
    let r#type = Some(MessageType::MsgPreVote as i32);
    Message { r#type, from: Some(from.0), to: Some(to.0), term: Some(1), ..Message::default() }
}
