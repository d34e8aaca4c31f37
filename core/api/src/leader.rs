//! What depends on the leader: waits for what it committed, requests sent on to it, and what a timeout says of it.

use super::{
    Api, Context,
    cluster::quorum,
    connected::Connected,
    forward::{self, Settled},
    status,
    waits::{Asker, Deadline, For, Then, Waiting},
};
use call::{
    Status,
    peer::{Answer, RequestError},
};
use member::Member;

/// How long a call waits until what was committed when it came is applied.
const APPLY_WAIT_MS: u64 = 1000;

/// True if nothing that is committed is still to be applied.
pub fn is_all_applied(member: &Member) -> bool {
    member.consensus().commit_max() <= member.applied_index()
}

impl Api {
    /// Who is connected. The transport's owner keeps it.
    pub fn connected_mut(&mut self) -> &mut Connected {
        &mut self.connected
    }

    pub(super) fn note_leader(&mut self, cx: &Context<'_>) {
        let leads = cx.member.consensus().is_leader();
        if leads && !self.leads {
            self.elected_ms = Some(cx.now_ms);
        }
        self.leads = leads;
    }

    /// Goes on at once if everything committed is applied, else when it is.
    pub(super) fn after_applied(&mut self, asker: Asker, then: Then, cx: &mut Context<'_>) {
        let what = For::Applied(cx.member.consensus().commit_max());
        if is_all_applied(cx.member) {
            let waiting = Waiting { asker, what, then, since_ms: cx.now_ms, begun: self.begun };
            return self.go_on(waiting, cx);
        }
        self.wait(asker, what, then, Deadline::at(cx.now_ms + APPLY_WAIT_MS), cx);
    }

    /// Sends a request on to the leader, as often as it takes.
    pub(super) fn ask_leader(&mut self, asker: Asker, then: Then, cx: &mut Context<'_>) {
        let by = self.own_deadline(cx);
        let ticket = self.wait(asker, For::Leader, then, by, cx);
        self.forwards.add(ticket);
    }

    pub(super) fn step_forwards(&mut self, cx: &mut Context<'_>) {
        for ticket in self.forwards.due(cx.now_ms) {
            let Some(waiting) = self.waits.get(ticket) else { continue };
            let leader = cx.member.consensus().standing().leader;
            let known = cx.member.state().members().get(leader).map(|member| member.peer_urls.clone());
            match known {
                None => self.forwards.wait_for_leader(ticket, cx.now_ms),
                Some(_) if cx.member.consensus().is_leader() => self.serve_forward(ticket, cx),
                Some(urls) => {
                    let until_ms = waiting.since_ms + self.config.request_timeout_ms;
                    let left_ms = until_ms.saturating_sub(cx.now_ms);
                    cx.outbox.requests.push(forward::request(ticket, &waiting.then, urls, left_ms));
                }
            }
        }
    }

    /// This member has become the leader meanwhile.
    fn serve_forward(&mut self, ticket: u64, cx: &mut Context<'_>) {
        let renews = self.waits.get(ticket).is_some_and(|w| matches!(w.then, Then::Renew { .. }));
        if renews && !cx.member.deadlines().is_primary() {
            return self.forwards.wait_for_leader(ticket, cx.now_ms);
        }
        let Some(Waiting { asker, then, .. }) = self.waits.take(ticket) else { return };
        match (asker, then) {
            (Asker::Client(stream), Then::Renew { .. }) => self.resume_keep_alives(stream, cx),
            (asker, then) => self.after_applied(asker, then, cx),
        }
    }

    /// How a request of [`call::Outbox::requests`] has ended. What does not settle the matter is asked again.
    pub fn answered(&mut self, ticket: u64, result: Result<Answer, RequestError>, cx: &mut Context<'_>) {
        let Some(waiting) = self.waits.get(ticket) else { return };
        let Some(settled) = result.ok().and_then(|answer| forward::settle(&waiting.then, &answer)) else {
            return self.forwards.retry(ticket, cx.now_ms);
        };
        let Some(Waiting { asker, then, .. }) = self.waits.take(ticket) else { return };
        match (asker, then, settled) {
            (Asker::Client(stream), _, Settled::Renewed { ttl }) => self.renewed(stream, ttl, cx),
            (Asker::Client(call), Then::TimeToLive(request, who), Settled::TimeToLive(found)) => {
                self.send_time_to_live(call, &who, request.id, found, cx);
            }
            (asker, _, Settled::Promoted(result)) => self.promoted_by_leader(asker, result, cx),
            (asker, then, settled) => unreachable!("{settled:?} settles no {then:?} of {asker:?}"),
        }
    }

    /// Why a proposal may have had no result: its leader was replaced, or could not be reached.
    pub(super) fn timeout_of(&self, since_ms: u64, cx: &Context<'_>) -> Status {
        let settings = cx.member.settings();
        if let Some(elected_ms) = self.elected_ms {
            let lost_ms = elected_ms.saturating_sub(2 * settings.election_ms);
            if lost_ms < since_ms && since_ms < elected_ms {
                return status::timeout_leader_lost();
            }
        }
        let own = settings.member_id;
        let connected = match cx.member.consensus().standing().leader {
            0 => true,
            leader if leader == own => {
                let members: Vec<u64> = cx.member.state().members().iter().map(|m| m.id).collect();
                self.connected.connected_since(own, &members, since_ms) >= quorum(members.len())
            }
            leader => self.connected.is_connected_since(leader, since_ms),
        };
        if connected { status::timeout() } else { status::timeout_connection_lost() }
    }
}
