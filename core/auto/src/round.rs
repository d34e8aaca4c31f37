//! A round sends one query to several hosts and collects their answers.

use crate::{
    Urls,
    protocol::{EmptyReport, MemberReport, Query, REPORT_PATH, Report},
};
use call::{
    http::json_text,
    peer::{ReceivedResponse, Request, RequestError, Versions},
};
use serde::Serialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use units::MemberId;

/// Maximum size of a response body. A member's report takes a few hundred bytes for each member of its cluster.
const RESPONSE_BYTES_MAX: usize = 256 << 10;

pub(crate) type Response = Result<ReceivedResponse, RequestError>;

#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant, reason = "most reports come from members")]
pub(crate) enum Answer {
    Empty(EmptyReport),
    Member(MemberReport),
    /// The server has answered the query with 404, as Go etcd does.
    Go,
    /// The server is not etcd: it has answered the status query with 404, and has no etcd version at `/version` either.
    /// Only [`Round::identify_go`] makes that second request.
    NotEtcd,
    /// The server is a member whose `--initial-cluster-token` differs from the one in the query.
    OtherToken,
    Failed(String),
}

impl Answer {
    fn parse(response: &Response) -> Answer {
        match response {
            Ok(response) if response.status == 404 => Answer::Go,
            Ok(response) if response.status == 200 => match serde_json::from_slice(&response.body) {
                Ok(Report::Empty(report)) => Answer::Empty(report),
                Ok(Report::Member(report)) if report.token_differs => Answer::OtherToken,
                Ok(Report::Member(report)) => Answer::Member(report),
                Err(error) => Answer::Failed(format!("invalid response: {error}")),
            },
            failed => Answer::Failed(failure_text(failed)),
        }
    }

    /// Tells Go etcd from another web server by the response to `GET /version`.
    fn parse_version(response: &Response) -> Answer {
        match response {
            Ok(received) if received.status < 500 => match serde_json::from_slice::<Versions>(&received.body)
            {
                Ok(versions) if !versions.server.is_empty() => Answer::Go,
                _ => Answer::NotEtcd,
            },
            failed => Answer::Failed(failure_text(failed)),
        }
    }
}

pub(crate) fn failure_text(response: &Response) -> String {
    match response {
        Ok(response) => format!("HTTP status {}", response.status),
        Err(RequestError::Failed(error)) => error.clone(),
        Err(RequestError::TimedOut) => "timed out".into(),
        Err(RequestError::TooLarge) => "the response is too large".into(),
        Err(RequestError::TooMany) => "too many requests in flight".into(),
    }
}

/// Gives each outgoing request a token that identifies its response, and queues the request for sending.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    last_token: u64,
    pub unsent: Vec<Request>,
}

impl Requests {
    /// Queues a `POST` request with a JSON body, and returns the token that its response will carry.
    pub fn post(&mut self, urls: &Urls, path: &str, body: &impl Serialize, timeout_ms: u64) -> u64 {
        self.last_token += 1;
        self.unsent.push(Request {
            token: self.last_token,
            urls: urls.clone(),
            method: "POST",
            path: path.to_owned(),
            headers: vec![("Content-Type", "application/json".into())],
            body: json_text(body).into(),
            timeout: Duration::from_millis(timeout_ms),
            response_bytes_max: RESPONSE_BYTES_MAX,
        });
        self.last_token
    }

    fn get(&mut self, urls: &Urls, path: &str, timeout_ms: u64) -> u64 {
        self.last_token += 1;
        self.unsent.push(Request {
            token: self.last_token,
            urls: urls.clone(),
            method: "GET",
            path: path.to_owned(),
            headers: Vec::new(),
            body: Default::default(),
            timeout: Duration::from_millis(timeout_ms),
            response_bytes_max: RESPONSE_BYTES_MAX,
        });
        self.last_token
    }

    /// Sends `query` to each host, at all its URLs in parallel, so that a dead URL cannot use up the host's timeout.
    pub fn start_round(&mut self, hosts: BTreeSet<&Urls>, query: &Query, timeout_ms: u64) -> Round {
        let targets =
            hosts.into_iter().flat_map(|urls| urls.iter().map(move |url| (vec![url.clone()], urls)));
        let pending =
            targets.map(|(url, urls)| (self.post(&url, REPORT_PATH, query, timeout_ms), urls.clone()));
        Round { pending: pending.collect(), ..Round::default() }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Round {
    /// The hosts that have not answered, by the token of their request.
    pending: BTreeMap<u64, Urls>,
    /// True once the hosts that answered 404 have been asked for `/version`, to tell Go etcd from other web servers
    /// ([`Round::identify_go`]). The requests in `pending` are then those `/version` requests.
    is_identifying: bool,
    pub answers: BTreeMap<Urls, Answer>,
}

impl Round {
    /// Records a host's response. Ignores a response whose token belongs to no pending request of this round.
    pub fn on_response(&mut self, token: u64, response: &Response) {
        if let Some(urls) = self.pending.remove(&token) {
            // The host has answered, so the requests to its other URLs are not waited for.
            if response.is_ok() {
                self.pending.retain(|_, other| *other != urls);
            }
            let parse = if self.is_identifying { Answer::parse_version } else { Answer::parse };
            self.answers.insert(urls, parse(response));
        }
    }

    /// Once all hosts have answered, sends `GET /version` to those that answered 404, because a 404 may come from Go
    /// etcd or from any other web server. Does so only once per round.
    pub fn identify_go(&mut self, requests: &mut Requests, timeout_ms: u64) {
        if !self.is_complete() || self.is_identifying {
            return;
        }

        self.is_identifying = true;
        let go = self.answers.iter().filter(|(_, answer)| matches!(answer, Answer::Go));
        self.pending =
            go.map(|(urls, _)| (requests.get(urls, "/version", timeout_ms), urls.clone())).collect();
    }

    pub fn includes(&self, host: &Urls) -> bool {
        self.answers.contains_key(host) || self.pending.values().any(|urls| urls == host)
    }

    pub fn is_complete(&self) -> bool {
        self.pending.is_empty()
    }

    pub fn members(&self) -> impl Iterator<Item = &MemberReport> {
        self.answers.values().filter_map(|answer| match answer {
            Answer::Member(report) => Some(report),
            _ => None,
        })
    }

    pub fn member(&self, cluster_id: u64, member_id: MemberId) -> Option<&MemberReport> {
        self.members().find(|report| (report.cluster_id, report.member_id) == (cluster_id, member_id))
    }
}
