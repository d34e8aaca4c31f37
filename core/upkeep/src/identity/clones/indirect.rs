//! Asks the other members which process they reach at this member's registered peer URLs, and answers the same question for them.
//!
//! Many hosts resolve their own name to themselves. A clone of such a host finds itself at the member's URL, while everyone
//! else finds the original. An IP address leads to the same host from everywhere, so only DNS names need this check.

use super::{PAUSE_TIMEOUTS, Responder};
use crate::{
    Context, Outputs, Response,
    identity::verdict::CheckState,
    members,
    poll::Poll,
    status::{self, Process},
};
use call::{HttpRequest, HttpResponse, http, peer::RequestId};
use member::Member;
use messages::process::{self, Sighting, Status};
use notation::Url;
use std::net::IpAddr;
use units::{Term, Time};

/// Maximum number of requests that this member handles at once in which a peer asks which process answers at that peer's
/// URLs. Each peer sends one at a time.
const QUESTIONS_MAX: usize = 32;

/// Asks the peers which process they reach at this member's registered peer URLs. If they reach another process with this
/// member's ID, this process runs on a copy of the member's disk.
#[derive(Debug, Default)]
pub struct IndirectCheck {
    in_flight: Poll<()>,
    next_at: Time,
    pub state: CheckState,
    /// True if the process that a peer last reached at this member's registered peer URLs has a different
    /// `--initial-cluster-token` than this process.
    pub has_other_cluster_token: bool,
}

fn is_name(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| !url.scheme().is_unix() && url.host().parse::<IpAddr>().is_err())
}

/// True if the peers must be asked which process they reach at this member's URLs: the member has peers, and one of its
/// registered peer URLs has a DNS name. `None` while the member is missing from the local membership.
pub fn is_needed(member: &Member) -> Option<bool> {
    let members = member.state().members();
    let own = members.get(member.settings().member_id)?;
    Some(members.len() > 1 && own.peer_urls.iter().any(|url| is_name(url)))
}

impl IndirectCheck {
    /// A member that has never taken part in an election starts in the state `Clear`. Unlike other members, it joins raft
    /// without waiting for its peers to confirm that no other process has its ID.
    pub fn new(member: &Member) -> IndirectCheck {
        let state =
            if member.consensus().status().term <= Term(1) { CheckState::Clear } else { CheckState::Pending };
        IndirectCheck { state, ..IndirectCheck::default() }
    }

    pub fn tick(&mut self, cx: &Context<'_>, out: &mut Outputs) {
        if !self.in_flight.is_complete() || cx.now < self.next_at {
            return;
        }

        let member::Settings { member_id, election_ms, .. } = *cx.member.settings();
        match is_needed(cx.member) {
            None => self.state.forget_duplicates(),
            Some(false) => self.conclude(Responder::Unknown, cx),
            Some(true) => {
                let body = http::json_text(&Sighting { member_id });
                for peer in members::peers(cx.member) {
                    let token = status::get_with_body(
                        &peer.peer_urls,
                        process::SIGHTING_PATH,
                        body.clone(),
                        election_ms,
                        cx,
                        out,
                    );
                    self.in_flight.add((), token);
                }
            }
        }
    }

    /// Handles a peer's answer to the question which process it reaches at this member's URLs. The first answer that
    /// names a process with this member's ID counts, and the remaining answers are ignored.
    pub fn on_response(&mut self, token: u64, response: &Response, process: &Process, cx: &Context<'_>) {
        if self.in_flight.take(token).is_none() {
            return;
        }

        let responder = Responder::of(response, process, cx.member);
        if responder != Responder::Unknown || self.in_flight.is_complete() {
            self.has_other_cluster_token =
                status::parse(response).is_some_and(|status| process.has_other_cluster_token(&status));
            self.conclude(responder, cx);
        }
    }

    fn conclude(&mut self, responder: Responder, cx: &Context<'_>) {
        self.in_flight.clear();
        let is_duplicate = responder == Responder::Duplicate;
        self.state = self.state.after(is_duplicate);

        let timeouts = if is_duplicate { 0 } else { PAUSE_TIMEOUTS };
        self.next_at = cx.now + timeouts * cx.member.settings().election_ms;
    }
}

/// On a peer's request, finds out which process answers at that peer's registered URLs, and relays the process's status.
#[derive(Debug, Default)]
pub struct Relay {
    /// The peers' requests that this member has yet to answer. For each, it has sent a status request to that peer's
    /// registered URLs.
    waiting: Poll<RequestId>,
}

impl Relay {
    /// Handles a peer's request to find out which process answers at a member's registered URLs, by sending a status
    /// request there. Responds at once with 503 if that member is unknown, or if too many such requests are in flight.
    pub fn on_request(&mut self, id: RequestId, request: &HttpRequest, cx: &Context<'_>, out: &mut Outputs) {
        let asked = serde_json::from_slice::<Sighting>(&request.body).ok();
        let asked = asked.and_then(|query| cx.member.state().members().get(query.member_id));

        match asked {
            Some(member) if self.waiting.awaited().len() < QUESTIONS_MAX => {
                // The peer waits one election timeout for this member's answer. Give the status request only half of
                // that, so that the answer reaches the peer in time.
                let timeout_ms = cx.member.settings().election_ms / 2;
                self.waiting.ask_status(id, &member.peer_urls, timeout_ms, cx, out);
            }
            _ => out.responses.push((id, nobody())),
        }
    }

    pub fn on_response(&mut self, token: u64, response: &Response, out: &mut Outputs) {
        if let Some(id) = self.waiting.take(token) {
            let answer = status::parse::<Status>(response).map_or_else(nobody, |status| http::json(&status));
            out.responses.push((id, answer));
        }
    }
}

fn nobody() -> HttpResponse {
    http::text_error(503, "no process of that member was found")
}
