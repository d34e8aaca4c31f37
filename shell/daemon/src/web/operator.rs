//! Passes the requests for the routes under `/quorate/` to the server, and keeps those whose response comes later.

use super::http::Headers;
use auto::Verdict;
use call::{CallId, HttpRequest, HttpResponse, Origin, Outbox, http::with_headers};
use messages::stoppable::StopAction;
use server::{Route, RouteReply, RouteRequest, Server};
use std::collections::HashMap;

/// Tracks the requests that wait for the leader's verdict. The server limits their number, and answers each exactly once.
#[derive(Debug, Default)]
pub struct Operator {
    waiting: HashMap<u64, WaitingRequest>,
    last_token: u64,
    /// Responses to deliver at the end of the turn.
    answered: Vec<(CallId, HttpResponse)>,
}

#[derive(Debug)]
struct WaitingRequest {
    call: CallId,
    headers: Headers,
    action: StopAction,
}

impl Operator {
    pub(super) fn request(
        &mut self,
        route: &Route,
        headers: Headers,
        call: CallId,
        origin: &Origin,
        http: &HttpRequest,
        server: &mut Server,
    ) {
        self.last_token += 1;
        let token = self.last_token;
        let port = super::port(origin.listener_tag);

        match server.serve_route(route, &RouteRequest { token, port, origin, http }) {
            RouteReply::Now(response) => server.outbox().http(call, with_headers(response, headers)),
            RouteReply::Later => unreachable!("{} is no route of the peer port", route.path),
            RouteReply::AfterVerdict(action) => {
                self.waiting.insert(token, WaitingRequest { call, headers, action });
            }
        }
    }

    /// Queues the response to the request that waits for this verdict.
    pub fn answer(&mut self, token: u64, verdict: Verdict) {
        if let Some(WaitingRequest { call, headers, action }) = self.waiting.remove(&token) {
            self.answered.push((call, with_headers(server::verdict_response(action, verdict), headers)));
        }
    }

    pub fn deliver(&mut self, outbox: &mut Outbox) {
        for (call, response) in self.answered.drain(..) {
            outbox.http(call, response);
        }
    }
}
