//! Asks the other members which process they find at this member's registered peer URLs, and answers that question.
//!
//! Many hosts resolve their own name to themselves. A copy of such a host finds itself at the member's URL, while
//! everyone else finds the original. An address leads to the same host from everywhere, so only names need this check.

use super::{PAUSE_TIMEOUTS, Responder};
use crate::{
    Context, Outputs, Response,
    identity::verdict::CheckState,
    status::{self, Process},
};
use call::{HttpRequest, HttpResponse, http, peer::RequestId};
use member::Member;
use messages::process::{self, Sighting, Status};
use notation::Url;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};
use units::{Term, Time};

/// Maximum number of questions that a member answers at once. Each peer asks one at a time.
const QUESTIONS_MAX: usize = 32;

/// Asks the peers to check this member's URLs.
#[derive(Debug, Default)]
pub struct IndirectCheck {
    in_flight: BTreeSet<u64>,
    next_at: Time,
    pub state: CheckState,
    /// True if the process that the last check has found has another cluster token.
    pub has_other_cluster_token: bool,
}

fn is_name(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| !url.scheme().is_unix() && url.host().parse::<IpAddr>().is_err())
}

/// Whether the member has peers, and is registered under a name. `None` while its state does not list it.
pub fn is_needed(member: &Member) -> Option<bool> {
    let members = member.state().members();
    let own = members.get(member.settings().member_id)?;
    Some(members.len() > 1 && own.peer_urls.iter().any(|url| is_name(url)))
}

impl IndirectCheck {
    /// A member that has never taken part in an election does not wait for the first check.
    pub fn new(member: &Member) -> IndirectCheck {
        let state =
            if member.consensus().status().term <= Term(1) { CheckState::Clear } else { CheckState::Pending };
        IndirectCheck { state, ..IndirectCheck::default() }
    }

    pub fn tick(&mut self, cx: &Context<'_>, out: &mut Outputs) {
        if !self.in_flight.is_empty() || cx.now < self.next_at {
            return;
        }

        let member::Settings { member_id, election_ms, .. } = *cx.member.settings();
        match is_needed(cx.member) {
            None => self.state.forget_duplicates(),
            Some(false) => self.conclude(Responder::Unknown, cx),
            Some(true) => {
                let body = http::json_text(&Sighting { member_id });
                for peer in cx.member.state().members().iter().filter(|peer| peer.id != member_id) {
                    let token = status::get_with_body(
                        &peer.peer_urls,
                        process::SIGHTING_PATH,
                        body.clone(),
                        election_ms,
                        cx,
                        out,
                    );
                    self.in_flight.insert(token);
                }
            }
        }
    }

    /// The first peer that finds a process decides.
    pub fn on_response(&mut self, token: u64, response: &Response, process: &Process, cx: &Context<'_>) {
        if !self.in_flight.remove(&token) {
            return;
        }

        let responder = Responder::of(response, process, cx.member);
        if responder != Responder::Unknown || self.in_flight.is_empty() {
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

/// Checks the URLs of other members for them.
#[derive(Debug, Default)]
pub struct Relay {
    /// The questions that wait, by the token of this member's request.
    waiting: BTreeMap<u64, RequestId>,
}

impl Relay {
    /// Queues the response, at once or when the member in question has answered.
    pub fn on_request(&mut self, id: RequestId, request: &HttpRequest, cx: &Context<'_>, out: &mut Outputs) {
        let asked = serde_json::from_slice::<Sighting>(&request.body).ok();
        let asked = asked.and_then(|query| cx.member.state().members().get(query.member_id));

        match asked {
            Some(member) if self.waiting.len() < QUESTIONS_MAX => {
                // The asking member waits for a whole election timeout.
                let timeout_ms = cx.member.settings().election_ms / 2;
                let token = status::get(&member.peer_urls, process::PATH, timeout_ms, cx, out);
                self.waiting.insert(token, id);
            }
            _ => out.responses.push((id, nobody())),
        }
    }

    pub fn on_response(&mut self, token: u64, response: &Response, out: &mut Outputs) {
        if let Some(id) = self.waiting.remove(&token) {
            let answer = status::parse::<Status>(response).map_or_else(nobody, |status| http::json(&status));
            out.responses.push((id, answer));
        }
    }
}

fn nobody() -> HttpResponse {
    http::text_error(503, "no process of that member was found")
}
