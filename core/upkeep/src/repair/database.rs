//! A member with a damaged database asks one other member at a time for a copy.
//!
//! It may win an election meanwhile, because it may be the only one with the whole log. It then hands over at once.

use super::{
    Outcome,
    contacts::{Contact, Contacts},
    protocol::Wish,
    sources::Sources,
};
use crate::Context;
use call::peer;
use units::{MemberId, Time};

/// The pause before the next request doubles with each one that brings no database, up to this many election timeouts.
const PAUSE_TIMEOUTS_MAX: u64 = 16;
/// Election timeouts for which only members that cannot offer a database must answer, before the log is given up too.
const LEGACY_TIMEOUTS: u64 = 3;

#[derive(Clone, Debug, Default)]
pub(super) struct Fetch {
    /// The member that was asked last.
    source: MemberId,
    requests: u32,
    next_request_at: Time,
    transfers: usize,
    /// Since when a majority without this member answers, and none of it can offer a database.
    only_legacy_since: Option<Time>,
}

impl Fetch {
    pub fn tick(&mut self, contacts: &mut Contacts, compared: &Sources, cx: &mut Context<'_>) -> Outcome {
        if !cx.member.lacks_database() {
            return Outcome::Repaired;
        }

        self.hand_over(contacts, cx);
        let wrong_leader = compared.replace_leader(cx.member.consensus().status().leader, contacts);
        let is_sending = contacts.answers().any(|answer| answer.is_sending);
        if is_sending || !cx.member.needs_offer() {
            return Outcome::Pending(wrong_leader);
        }

        let applied = cx.member.applied_index();
        let offering = contacts.answers().filter(|answer| answer.can_offer && answer.applied >= applied);
        let mut sources: Vec<_> = offering.filter(|answer| compared.allows(answer.member_id)).collect();
        if sources.iter().any(|answer| compared.is_confirmed(answer.member_id)) {
            sources.retain(|answer| compared.is_confirmed(answer.member_id));
        }

        // The leader is asked first, and each further request goes to the next source.
        sources.sort_by_key(|answer| !answer.leads());
        let Some(source) = sources.get(self.requests as usize % sources.len().max(1)).map(|a| a.member_id)
        else {
            if compared.is_comparing() {
                return Outcome::Pending(None);
            }
            if self.has_only_legacy(contacts, cx) {
                return Outcome::NeedsRefill;
            }
            return Outcome::Pending(Some(contacts.describe_lack_of_majority()));
        };

        self.only_legacy_since = None;
        if cx.now >= self.next_request_at
            && contacts.get(self.source).is_none_or(Contact::is_settled)
            && let Some(contact) = contacts.get_mut(source)
        {
            contact.wish = Some(Wish::Database);
            let timeouts = 2u64.saturating_pow(self.requests).min(PAUSE_TIMEOUTS_MAX);
            self.next_request_at = cx.now + timeouts * cx.member.settings().election_ms;
            self.source = source;
            self.requests += 1;
        }

        let reason =
            "no copy of the database has arrived; check the free disk space, and the other members' logs";
        Outcome::Pending((self.requests > 2).then(|| reason.into()))
    }

    /// Transfers the leadership to the intact voters in turn.
    fn hand_over(&mut self, contacts: &Contacts, cx: &mut Context<'_>) {
        if !cx.member.consensus().is_leader() || cx.member.consensus().node().transferee().is_some() {
            return;
        }

        let is_intact =
            |contact: &Contact| contact.is_legacy() || contact.answer().is_some_and(|a| a.step.is_none());
        let voters = cx.member.state().members().voters().map(|voter| voter.id);
        let intact: Vec<MemberId> = voters.filter(|id| contacts.get(*id).is_some_and(is_intact)).collect();
        if let Some(successor) = intact.get(self.transfers % intact.len().max(1)) {
            self.transfers += 1;
            cx.member.transfer_leader(*successor);
        }
    }

    /// Go etcd and earlier builds send a database only to a member whose log is behind. Returns true if
    /// they are all that is left to ask, and can do without this member.
    fn has_only_legacy(&mut self, contacts: &Contacts, cx: &Context<'_>) -> bool {
        let has_legacy_majority = |members: &[peer::Member]| {
            let voters = || members.iter().filter(|member| !member.is_learner);
            let legacy = voters().filter(|voter| contacts.get(voter.id).is_some_and(Contact::is_legacy));
            legacy.count() >= units::quorum(voters().count())
        };

        // The list in the scratch database may be old or empty, because the member applies nothing while it hears a leader.
        let is_majority =
            contacts.member_lists().next().is_some() && contacts.member_lists().all(has_legacy_majority);

        self.only_legacy_since = is_majority.then(|| self.only_legacy_since.unwrap_or(cx.now));
        let wait_ms = LEGACY_TIMEOUTS * cx.member.settings().election_ms;
        self.only_legacy_since.is_some_and(|since| cx.now - since >= wait_ms)
    }
}
