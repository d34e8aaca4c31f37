//! Forwards the requests that only the leader can answer, by HTTP on the peer port.
//!
//! A request is repeated until a leader gives a definite response (a result or a final refusal) or the call expires. A lease
//! renewal or TTL query can safely be served twice, so it is sent to each new leader at once, even if the previous leader
//! has not responded yet. A learner promotion has at most one request in flight.

use crate::{
    continuation::{ClusterStep, Continuation, LeaseStep},
    env::Env,
    peer::leases::{Follower, Renewals, Renewed, TimeToLive},
    status,
    waits::{Ticket, Wait},
};
use bytes::Bytes;
use call::{
    Status,
    peer::{Member, ReceivedResponse, Request},
};
use prost::Message;
use proto::{etcdserverpb as pb, leasepb};
use state::Reject;
use std::time::Duration;
use units::{MemberId, Term};

/// Milliseconds before a request that was forwarded to the leader and failed is sent again.
const RETRY_MS: u64 = 50;
/// While no leader is known, a request that must be forwarded checks for one at this interval, in milliseconds.
const LEADER_POLL_MS: u64 = 100;
/// Maximum bytes of a response from the leader. The limit is high because a response can list all keys of a lease.
const RESPONSE_BYTES_MAX: usize = 100 << 20;

#[derive(Debug, Default)]
pub struct Forwarder {
    /// The term of the last leader that was ready to answer lease requests. When it changes, all forwarded lease requests
    /// that are still unanswered are sent again.
    lessor_term: Term,
}

impl Forwarder {
    /// Sends to the leader the forwarded requests whose next attempt is due. If this member has become the leader itself,
    /// returns them instead, so that the caller can serve them locally.
    pub fn send_due(&mut self, env: &mut Env<'_>) -> Vec<Wait> {
        let status = env.member.consensus().status();
        // A new leader can answer lease requests only after it has started to track lease expiry.
        let has_lessor =
            status.leader != MemberId::NONE && (!env.is_leader() || env.member.deadlines().is_primary());
        if has_lessor && self.lessor_term != status.term {
            self.lessor_term = status.term;
            env.waits.restart_forwards(is_about_lease);
        }

        let follower = Follower { id: env.member.settings().member_id.0, term: status.term.0 };
        let mut local = Vec::new();
        for ticket in env.waits.take_due_forwards(env.now) {
            let Some(wait) = env.waits.get(ticket) else { continue };
            match env.member.state().members().get(status.leader) {
                Some(leader) if !env.is_leader() => {
                    let left_ms = (wait.since + env.member.settings().request_timeout_ms).since(env.now);
                    env.outbox.requests.push(request(
                        ticket,
                        &wait.next,
                        follower,
                        leader.peer_urls.clone(),
                        left_ms,
                    ));
                }
                Some(_) if has_lessor || !is_about_lease(wait) => local.extend(env.waits.take(ticket)),
                _ => env.waits.schedule_forward(ticket, env.now + LEADER_POLL_MS),
            }
        }
        local
    }
}

fn is_about_lease(wait: &Wait) -> bool {
    matches!(wait.next, Continuation::Lease(_))
}

/// Handles the leader's response to the forwarded request `ticket`. For a result or a final refusal, returns the waiting
/// call and the parsed response. Otherwise schedules another attempt and returns `None`.
pub fn complete(
    ticket: Ticket,
    answer: Option<ReceivedResponse>,
    env: &mut Env<'_>,
) -> Option<(Wait, LeaderResponse)> {
    let wait = env.waits.get(ticket)?;
    let Some(response) = answer.and_then(|answer| parse(&wait.next, &answer)) else {
        env.waits.schedule_forward(ticket, env.now + RETRY_MS);
        return None;
    };
    Some((env.waits.take(ticket)?, response))
}

fn request(
    ticket: Ticket,
    next: &Continuation,
    follower: Follower,
    urls: Vec<String>,
    timeout_ms: u64,
) -> Request {
    let protobuf = || vec![("Content-Type", "application/protobuf".to_owned())];
    let (path, headers, body) = match next {
        Continuation::Lease(LeaseStep::Forward(renewals)) => {
            let body = Renewals { follower: Some(follower), ..renewals.clone() }.encode_to_vec();
            ("/leases".to_owned(), protobuf(), body.into())
        }
        Continuation::Lease(LeaseStep::TimeToLive(request, _)) => {
            let body = TimeToLive { request: Some(*request), follower: Some(follower) };
            ("/leases/internal".to_owned(), protobuf(), body.encode_to_vec().into())
        }
        Continuation::Cluster(ClusterStep::Promote { id, caller }) => {
            (format!("/members/promote/{id}"), caller.to_headers(), Bytes::new())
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
        response_bytes_max: RESPONSE_BYTES_MAX,
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum LeaderResponse {
    Renewed(Renewed),
    /// The leader's response to a `LeaseTimeToLive` request; `None` if the lease does not exist.
    TimeToLive(Option<pb::LeaseTimeToLiveResponse>),
    Promoted(Result<Vec<pb::Member>, Status>),
}

/// Parses the leader's response to a forwarded request. Returns `None` if it is neither a result nor a final refusal, so
/// that the request must be repeated.
fn parse(next: &Continuation, answer: &ReceivedResponse) -> Option<LeaderResponse> {
    match (next, answer.status) {
        (Continuation::Lease(LeaseStep::Forward(asked)), 404) => {
            Some(LeaderResponse::Renewed(Renewed { lease: asked.lease, ..Renewed::default() }))
        }
        (Continuation::Lease(LeaseStep::Forward(asked)), 200) => {
            let renewed = Renewed::decode(answer.body.clone()).ok()?;
            let fits = renewed.lease == asked.lease && renewed.further.len() <= asked.further.len();
            fits.then_some(LeaderResponse::Renewed(renewed))
        }
        (Continuation::Lease(LeaseStep::TimeToLive(..)), 404) => Some(LeaderResponse::TimeToLive(None)),
        (Continuation::Lease(LeaseStep::TimeToLive(request, _)), 200) => {
            let response = leasepb::LeaseInternalResponse::decode(answer.body.clone()).ok()?;
            let response = response.lease_time_to_live_response.filter(|r| r.id == request.id)?;
            Some(LeaderResponse::TimeToLive(Some(response)))
        }
        (Continuation::Cluster(ClusterStep::Promote { .. }), 404) => {
            Some(LeaderResponse::Promoted(Err(status::of_reject(&Reject::MemberNotFound))))
        }
        (Continuation::Cluster(ClusterStep::Promote { .. }), 412) => {
            let text = String::from_utf8_lossy(&answer.body);
            let refused = |part: &str| text.contains(part);
            // The second error text below is a prefix of the first, so the longer one must be tested first.
            if refused("can only promote a learner member which is in sync with leader") {
                Some(LeaderResponse::Promoted(Err(status::learner_not_ready())))
            } else if refused("can only promote a learner member") {
                Some(LeaderResponse::Promoted(Err(status::of_reject(&Reject::MemberNotLearner))))
            } else {
                None
            }
        }
        (Continuation::Cluster(ClusterStep::Promote { .. }), 200) => {
            let members: Vec<Member> = serde_json::from_slice(&answer.body).ok()?;
            let members = members.into_iter().map(|member| pb::Member {
                id: member.id.0,
                name: member.name,
                peer_ur_ls: member.peer_urls,
                client_ur_ls: member.client_urls,
                is_learner: member.is_learner,
            });
            Some(LeaderResponse::Promoted(Ok(members.collect())))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::credentials::Forwarded;
    use units::Time;

    fn promote() -> Continuation {
        Continuation::Cluster(ClusterStep::Promote { id: MemberId(9), caller: Forwarded::Token("t".into()) })
    }

    fn answer(status: u16, body: impl Into<Bytes>) -> ReceivedResponse {
        ReceivedResponse { status, headers: Vec::new(), body: body.into() }
    }

    #[test]
    fn only_definite_responses_are_parsed() {
        let renew =
            Continuation::Lease(LeaseStep::Forward(Renewals { lease: 7, follower: None, further: vec![8] }));
        let renewed = |ttl, further: &[i64]| Renewed { lease: 7, ttl, further: further.to_vec() };
        let request = pb::LeaseTimeToLiveRequest { id: 7, keys: true };
        let time_to_live = Continuation::Lease(LeaseStep::TimeToLive(request, Default::default()));
        let kept = |id| pb::LeaseKeepAliveResponse { header: None, id, ttl: 60 }.encode_to_vec();
        let found = pb::LeaseTimeToLiveResponse { id: 7, ttl: 3, granted_ttl: 60, ..Default::default() };
        let response = leasepb::LeaseInternalResponse { lease_time_to_live_response: Some(found.clone()) };
        let not_ready = "etcdserver: can only promote a learner member which is in sync with leader\n";
        for (next, answer, expected) in [
            (&renew, answer(200, kept(7)), Some(LeaderResponse::Renewed(renewed(60, &[])))),
            (
                &renew,
                answer(200, renewed(0, &[5]).encode_to_vec()),
                Some(LeaderResponse::Renewed(renewed(0, &[5]))),
            ),
            (&renew, answer(200, renewed(60, &[5, 5]).encode_to_vec()), None),
            (&renew, answer(200, kept(8)), None),
            (&renew, answer(404, "lease not found\n"), Some(LeaderResponse::Renewed(renewed(0, &[])))),
            (&renew, answer(408, "late"), None),
            (&renew, answer(400, "not a primary lessor\n"), None),
            (
                &time_to_live,
                answer(200, response.encode_to_vec()),
                Some(LeaderResponse::TimeToLive(Some(found))),
            ),
            (&time_to_live, answer(404, ""), Some(LeaderResponse::TimeToLive(None))),
            (&time_to_live, answer(500, "not a primary lessor\n"), None),
            (
                &promote(),
                answer(404, ""),
                Some(LeaderResponse::Promoted(Err(status::of_reject(&Reject::MemberNotFound)))),
            ),
            (
                &promote(),
                answer(412, not_ready),
                Some(LeaderResponse::Promoted(Err(status::learner_not_ready()))),
            ),
            (&promote(), answer(412, "membership: can only promote a learner member\n"), {
                Some(LeaderResponse::Promoted(Err(status::of_reject(&Reject::MemberNotLearner))))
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
                Some(LeaderResponse::Promoted(Ok(vec![member])))
            }),
        ] {
            assert_eq!(parse(next, &answer), expected, "{next:?} {answer:?}");
        }
    }

    #[test]
    fn a_request_is_sent_once_when_it_is_due() {
        let mut waits = crate::waits::Waits::default();
        waits.schedule_forward(7, Time(100));
        assert!(waits.take_due_forwards(Time(50)).is_empty());
        assert_eq!(waits.take_due_forwards(Time(100)), [7]);
        assert!(waits.take_due_forwards(Time(200)).is_empty());
        let request = request(7, &promote(), Follower::default(), vec!["http://a:1".into()], 4000);
        assert_eq!((request.path.as_str(), request.timeout), ("/members/promote/9", Duration::from_secs(4)));
        assert_eq!(request.headers, [("Authorization", "t".to_owned())]);
    }
}
