//! Requests that only the leader can answer, sent on to it over the peers' HTTP. What it answers decides: an answer
//! that settles the matter ends the wait, any other means to ask again, until the request timeout.
//!
//! It never sends anything, and knows a call by its ticket only. A call has at most one request under way.

use super::waits::{Then, Ticket};
use bytes::Bytes;
use call::peer::{Answer, Member, Request};
use prost::Message;
use proto::{etcdserverpb as pb, leasepb};
use std::time::Duration;

/// Between two tries.
const RETRY_MS: u64 = 50;
/// As [`RETRY_MS`], while there is no leader.
const LEADER_POLL_MS: u64 = 100;
/// Largest answer, in bytes: a lease may have many keys.
const ANSWER_BYTES_MAX: usize = 100 << 20;

/// Calls whose next try is to come.
#[derive(Debug, Default)]
pub struct Forwards {
    /// With the time of that try.
    waiting: Vec<(u64, Ticket)>,
}

impl Forwards {
    pub fn add(&mut self, ticket: Ticket) {
        self.waiting.push((0, ticket));
    }

    /// Those whose next try is due.
    pub fn due(&mut self, now_ms: u64) -> Vec<Ticket> {
        if self.waiting.is_empty() {
            return Vec::new();
        }
        let (due, waiting): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.waiting).into_iter().partition(|(at, _)| *at <= now_ms);
        self.waiting = waiting;
        due.into_iter().map(|(_, ticket)| ticket).collect()
    }

    pub fn wait_for_leader(&mut self, ticket: Ticket, now_ms: u64) {
        self.waiting.push((now_ms + LEADER_POLL_MS, ticket));
    }

    pub fn retry(&mut self, ticket: Ticket, now_ms: u64) {
        self.waiting.push((now_ms + RETRY_MS, ticket));
    }
}

/// The request that asks the member at these URLs for what comes `then`.
pub fn request(ticket: Ticket, then: &Then, urls: Vec<String>, timeout_ms: u64) -> Request {
    let protobuf = || vec![("Content-Type", "application/protobuf".to_owned())];
    let (path, headers, body) = match then {
        Then::Renew { lease } => {
            let body = pb::LeaseKeepAliveRequest { id: *lease }.encode_to_vec();
            ("/leases".to_owned(), protobuf(), body.into())
        }
        Then::TimeToLive(request, _) => {
            let body = leasepb::LeaseInternalRequest { lease_time_to_live_request: Some(*request) };
            ("/leases/internal".to_owned(), protobuf(), body.encode_to_vec().into())
        }
        Then::Promote { id, token } => {
            let token = token.iter().map(|token| ("Authorization", token.clone())).collect();
            (format!("/members/promote/{id}"), token, Bytes::new())
        }
        other => unreachable!("the leader is not asked for {other:?}"),
    };
    Request {
        token: ticket,
        urls,
        method: "POST",
        path,
        headers,
        body,
        timeout: Duration::from_millis(timeout_ms),
        response_bytes_max: ANSWER_BYTES_MAX,
    }
}

/// What the leader said that settles the matter.
#[derive(Clone, Debug, PartialEq)]
pub enum Settled {
    /// A keep-alive: seconds granted, 0 for a lease there is not.
    Renewed {
        ttl: i64,
    },
    /// `None`: there is no such lease.
    TimeToLive(Option<pb::LeaseTimeToLiveResponse>),
    Promoted(Result<Vec<pb::Member>, Unpromoted>),
}

/// Why the leader did not promote a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unpromoted {
    UnknownId,
    Voter,
    Behind,
}

/// What the leader's answer settles; `None`: ask again.
pub fn settle(then: &Then, answer: &Answer) -> Option<Settled> {
    match (then, answer.status) {
        (Then::Renew { .. }, 404) => Some(Settled::Renewed { ttl: 0 }),
        (Then::Renew { lease, .. }, 200) => {
            let response = pb::LeaseKeepAliveResponse::decode(answer.body.clone()).ok()?;
            (response.id == *lease).then_some(Settled::Renewed { ttl: response.ttl })
        }
        (Then::TimeToLive(..), 404) => Some(Settled::TimeToLive(None)),
        (Then::TimeToLive(request, _), 200) => {
            let response = leasepb::LeaseInternalResponse::decode(answer.body.clone()).ok()?;
            let response = response.lease_time_to_live_response.filter(|r| r.id == request.id)?;
            Some(Settled::TimeToLive(Some(response)))
        }
        (Then::Promote { .. }, 404) => Some(Settled::Promoted(Err(Unpromoted::UnknownId))),
        (Then::Promote { .. }, 412) => {
            let text = String::from_utf8_lossy(&answer.body);
            let refused = |part: &str| text.contains(part);
            if refused("can only promote a learner member which is in sync with leader") {
                Some(Settled::Promoted(Err(Unpromoted::Behind)))
            } else if refused("can only promote a learner member") {
                Some(Settled::Promoted(Err(Unpromoted::Voter)))
            } else {
                None
            }
        }
        (Then::Promote { .. }, 200) => {
            let members: Vec<Member> = serde_json::from_slice(&answer.body).ok()?;
            let members = members.into_iter().map(|member| pb::Member {
                id: member.id,
                name: member.name,
                peer_ur_ls: member.peer_urls,
                client_ur_ls: member.client_urls,
                is_learner: member.is_learner,
            });
            Some(Settled::Promoted(Ok(members.collect())))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn promote() -> Then {
        Then::Promote { id: 9, token: Some("t".into()) }
    }

    fn answer(status: u16, body: impl Into<Bytes>) -> Answer {
        Answer { status, headers: Vec::new(), body: body.into() }
    }

    #[test]
    fn what_an_answer_settles() {
        let renew = Then::Renew { lease: 7 };
        let request = pb::LeaseTimeToLiveRequest { id: 7, keys: true };
        let ask = Then::TimeToLive(request, Default::default());
        let kept = |id| pb::LeaseKeepAliveResponse { header: None, id, ttl: 60 }.encode_to_vec();
        let found = pb::LeaseTimeToLiveResponse { id: 7, ttl: 3, granted_ttl: 60, ..Default::default() };
        let response = leasepb::LeaseInternalResponse { lease_time_to_live_response: Some(found.clone()) };
        let not_ready = "etcdserver: can only promote a learner member which is in sync with leader\n";
        for (what, answer, settled) in [
            (&renew, answer(200, kept(7)), Some(Settled::Renewed { ttl: 60 })),
            (&renew, answer(200, kept(8)), None),
            (&renew, answer(404, "lease not found\n"), Some(Settled::Renewed { ttl: 0 })),
            (&renew, answer(408, "late"), None),
            (&renew, answer(400, "not a primary lessor\n"), None),
            (&ask, answer(200, response.encode_to_vec()), Some(Settled::TimeToLive(Some(found)))),
            (&ask, answer(404, ""), Some(Settled::TimeToLive(None))),
            (&ask, answer(500, "not a primary lessor\n"), None),
            (&promote(), answer(404, ""), Some(Settled::Promoted(Err(Unpromoted::UnknownId)))),
            (&promote(), answer(412, not_ready), Some(Settled::Promoted(Err(Unpromoted::Behind)))),
            (&promote(), answer(412, "membership: can only promote a learner member\n"), {
                Some(Settled::Promoted(Err(Unpromoted::Voter)))
            }),
            (&promote(), answer(412, "cluster ID mismatch"), None),
            (&promote(), answer(500, "{}"), None),
            (&promote(), answer(200, "[{\"id\":9,\"peerURLs\":[\"http://a:1\"],\"name\":\"n\"}]\n"), {
                let member = pb::Member {
                    id: 9,
                    name: "n".into(),
                    peer_ur_ls: vec!["http://a:1".into()],
                    ..Default::default()
                };
                Some(Settled::Promoted(Ok(vec![member])))
            }),
        ] {
            assert_eq!(settle(what, &answer), settled, "{what:?} {answer:?}");
        }
    }

    #[test]
    fn a_request_is_made_again() {
        let mut forwards = Forwards::default();
        forwards.add(7);
        assert_eq!(forwards.due(0), [7], "at once");
        forwards.wait_for_leader(7, 0);
        assert!(forwards.due(50).is_empty());
        assert_eq!(forwards.due(100), [7], "after a while");
        let request = request(7, &promote(), vec!["http://a:1".into()], 4000);
        assert_eq!((request.path.as_str(), request.timeout), ("/members/promote/9", Duration::from_secs(4)));
        assert_eq!(request.headers, [("Authorization", "t".to_owned())]);
        forwards.retry(7, 2000);
        assert_eq!(forwards.due(2050), [7], "again");
    }
}
