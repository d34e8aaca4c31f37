//! The inputs and outputs that all background checks share: the member, the time, and the queues of peer requests and events.

use crate::Event;
use call::{
    HttpResponse,
    peer::{ReceivedResponse, Request, RequestError, RequestId},
};
use member::Member;
use std::time::Duration;
use units::Time;

/// Maximum size of a peer's response body. The longest response is a member list.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

pub type Response = Result<ReceivedResponse, RequestError>;

#[derive(Debug)]
pub struct Context<'a> {
    pub member: &'a mut Member,
    /// The member's output queues, through which a background check starts jobs on the reader threads and sends raft messages.
    pub jobs: &'a mut member::Outputs,
    pub now: Time,
}

#[derive(Debug, Default)]
pub struct Outputs {
    pub requests: Vec<Request>,
    /// Responses to peer requests that could not be answered at once.
    pub responses: Vec<(RequestId, HttpResponse)>,
    pub events: Vec<Event>,
    last_token: u64,
}

impl Outputs {
    pub fn is_empty(&self) -> bool {
        self.requests.is_empty() && self.responses.is_empty() && self.events.is_empty()
    }

    /// Queues a request to a peer, and returns the token that its response will carry.
    pub fn request(
        &mut self,
        urls: &[String],
        method: &'static str,
        path: &str,
        body: String,
        timeout_ms: u64,
    ) -> u64 {
        self.last_token += 1;
        self.requests.push(Request {
            token: self.last_token,
            urls: urls.to_vec(),
            method,
            path: path.to_owned(),
            headers: Vec::new(),
            body: body.into(),
            timeout: Duration::from_millis(timeout_ms),
            response_bytes_max: RESPONSE_BYTES_MAX,
        });
        self.last_token
    }
}
