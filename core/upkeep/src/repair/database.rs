//! The repair of a corrupt database: the member asks one peer at a time for a snapshot.
//!
//! The member may win an election meanwhile, because it may be the only one with the whole log. It then transfers
//! leadership at once.

use super::{
    Outcome,
    contacts::{Contact, Contacts},
    protocol::Wish,
    sources::Sources,
};
use crate::Context;
use call::peer;
use units::{MemberId, Time};

/// Maximum election timeouts between two requests for a snapshot to replace the corrupt database. The pause doubles with
/// each request after which no snapshot arrives.
const PAUSE_TIMEOUTS_MAX: u64 = 16;
/// If only Go members could replace this member's corrupt database, it waits for this many election timeouts and then
/// discards its WAL too. Go etcd sends a snapshot only to a member that lacks log entries.
const GO_TIMEOUTS: u64 = 3;

#[derive(Clone, Debug, Default)]
pub(super) struct Fetch {
    /// The peer that was last asked for a snapshot.
    source: MemberId,
    requests: u32,
    next_request_at: Time,
    transfers: usize,
    /// Since when this member could get a snapshot only from Go etcd: no Quorate peer can send one, and the Go peers that
    /// answer form a majority.
    only_go_since: Option<Time>,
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

        // Ask the leader first, and then each of the other peers in turn.
        sources.sort_by_key(|answer| !answer.leads());
        let Some(source) = sources.get(self.requests as usize % sources.len().max(1)).map(|a| a.member_id)
        else {
            if compared.is_comparing() {
                return Outcome::Pending(None);
            }
            if self.has_only_go(contacts, cx) {
                return Outcome::NeedsRefill;
            }
            return Outcome::Pending(Some(contacts.describe_lack_of_majority()));
        };

        self.only_go_since = None;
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

    /// If this member leads, transfers leadership to a voter that is not under repair. Each attempt tries the next such voter.
    fn hand_over(&mut self, contacts: &Contacts, cx: &mut Context<'_>) {
        if !cx.member.consensus().is_leader() || cx.member.consensus().node().transferee().is_some() {
            return;
        }

        let is_intact =
            |contact: &Contact| contact.is_go() || contact.answer().is_some_and(|a| a.step.is_none());
        let voters = cx.member.state().members().voters().map(|voter| voter.id);
        let intact: Vec<MemberId> = voters.filter(|id| contacts.get(*id).is_some_and(is_intact)).collect();
        if let Some(successor) = intact.get(self.transfers % intact.len().max(1)) {
            self.transfers += 1;
            cx.member.transfer_leader(*successor);
        }
    }

    /// True if, for several election timeouts ([`GO_TIMEOUTS`]), the peers that run Go etcd have been a quorum by
    /// themselves. Go etcd sends a snapshot only to a member whose log is behind, so this member must then discard its
    /// WAL to get one.
    fn has_only_go(&mut self, contacts: &Contacts, cx: &Context<'_>) -> bool {
        let has_go_majority = |members: &[peer::Member]| {
            let voters = || members.iter().filter(|member| !member.is_learner);
            let go = voters().filter(|voter| contacts.get(voter.id).is_some_and(Contact::is_go));
            go.count() >= units::quorum(voters().count())
        };

        // Count the voters in the peers' member lists, not in the local one. This member runs on a temporary database in
        // place of its corrupt one, and applies no entries to it while it hears from a leader, so its own list may be
        // stale or empty.
        let is_majority =
            contacts.member_lists().next().is_some() && contacts.member_lists().all(has_go_majority);

        self.only_go_since = is_majority.then(|| self.only_go_since.unwrap_or(cx.now));
        let wait_ms = GO_TIMEOUTS * cx.member.settings().election_ms;
        self.only_go_since.is_some_and(|since| cx.now - since >= wait_ms)
    }
}
