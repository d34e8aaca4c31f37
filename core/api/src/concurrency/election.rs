//! The Election methods. Each candidate creates a key under the election's name, and these keys form a [`queue`]. The oldest
//! key belongs to the leader, and holds the value that the leader has proclaimed.

use super::{
    recipe::{Recipe, Step, Subrequest, decode},
    waiter::{self, Waiter},
};
use crate::request::Call;
use bytes::Bytes;
use call::Status;
use prost::Message;
use proto::queue;
use proto::{
    etcdserverpb as pb,
    method::Rpc,
    mvccpb::{KeyValue, event::EventType},
    v3electionpb::{
        CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
        ProclaimResponse, ResignRequest, ResignResponse,
    },
};

pub fn recipe(rpc: Rpc, call: &mut Call) -> Result<Box<dyn Recipe>, Status> {
    Ok(match rpc {
        Rpc::Campaign => Box::new(Campaign {
            request: call.decode()?,
            leader: LeaderKey::default(),
            header: None,
            stage: Stage::Entering,
        }),
        Rpc::Proclaim => Box::new(Proclaim(call.decode()?)),
        Rpc::Resign => Box::new(Resign(call.decode()?)),
        Rpc::Observe => {
            Box::new(Observe { request: call.decode_for_stream()?, stage: ObserveStage::ReadingLeader })
        }
        _ => Box::new(Leader(call.decode()?)),
    })
}

const NO_LEADER_KEY: &str = "\"leader\" field must be provided";
const NOT_LEADER: &str = "election: not leader";

/// Builds the transaction that sets the value of an election leader's key. It has no effect if the key has been deleted
/// since the leader's campaign.
fn proclaim(leader: &LeaderKey, value: Bytes, lease: i64) -> Subrequest {
    let put = queue::put(&leader.key, value, lease);
    Subrequest::Txn(queue::if_created(&leader.key, leader.rev, vec![put], Vec::new()))
}

fn resign(leader: &LeaderKey) -> Subrequest {
    Subrequest::Txn(queue::leave(&leader.key, leader.rev))
}

#[derive(Debug)]
enum Stage {
    /// The candidate's key is being created, or looked up if it exists.
    Entering,
    /// The candidate's key already existed with another value, which is being replaced.
    Proclaiming,
    Waiting(Waiter),
    /// All candidates ahead of this one have left the election. The candidate checks that its own key still exists before it
    /// is reported as the leader.
    Confirming,
    /// Replacing the value of the candidate's key failed with this status, and the key is being deleted.
    Resigning(Status),
}

#[derive(Debug)]
struct Campaign {
    request: CampaignRequest,
    leader: LeaderKey,
    /// The header of the transaction that created or found the candidate's key. As in etcd, the Campaign response
    /// carries this header, even if the election is won much later.
    header: Option<pb::ResponseHeader>,
    stage: Stage,
}

impl Campaign {
    fn entered(&mut self, response: &pb::TxnResponse) -> Step {
        self.header = response.header;
        self.leader.rev = queue::create_revision(response);

        let own = response.responses.first().and_then(queue::first_kv);
        if own.is_some_and(|own| own.value != self.request.value) {
            self.stage = Stage::Proclaiming;
            return Step::Request(proclaim(&self.leader, self.request.value.clone(), self.leader.lease));
        }
        self.wait()
    }

    fn wait(&mut self) -> Step {
        let mut wait = Waiter::new(queue::prefix(&self.request.name), self.leader.rev);
        let lookup = wait.lookup();
        self.stage = Stage::Waiting(wait);
        lookup
    }
}

impl Recipe for Campaign {
    fn lease(&self) -> i64 {
        self.request.lease
    }

    fn start(&mut self, lease: i64) -> Step {
        let name = self.request.name.clone();
        self.leader = LeaderKey { key: queue::key(&name, lease), name, rev: 0, lease };
        Step::Request(Subrequest::Txn(queue::enter(
            &self.leader.key,
            self.request.value.clone(),
            lease,
            None,
        )))
    }

    fn on_response(&mut self, response: Bytes) -> Step {
        match &mut self.stage {
            Stage::Entering => self.entered(&decode(response)),
            Stage::Proclaiming => match decode::<pb::TxnResponse>(response).succeeded {
                true => self.wait(),
                false => Step::refuse(NOT_LEADER),
            },
            Stage::Waiting(wait) => wait.on_response(response).unwrap_or_else(|| {
                self.stage = Stage::Confirming;
                Step::Request(Subrequest::Range(queue::get(&self.leader.key)))
            }),
            Stage::Confirming if queue::has_kept_place(&decode(response.clone()), self.leader.rev) => {
                Step::reply(&CampaignResponse { header: self.header, leader: Some(self.leader.clone()) })
            }
            Stage::Confirming => Step::refuse(NOT_LEADER),
            Stage::Resigning(cause) => Step::Fail(cause.clone()),
        }
    }

    fn on_error(&mut self, status: Status) -> Step {
        match &self.stage {
            Stage::Proclaiming => {
                self.stage = Stage::Resigning(status);
                Step::Request(resign(&self.leader))
            }
            Stage::Resigning(cause) => Step::Fail(cause.clone()),
            // The call fails, but the candidate's key is not deleted, so it keeps its place in the election.
            Stage::Entering | Stage::Waiting(_) | Stage::Confirming => Step::Fail(status),
        }
    }

    fn cleanup(&self) -> Option<Subrequest> {
        matches!(self.stage, Stage::Waiting(_) | Stage::Confirming).then(|| resign(&self.leader))
    }
}

#[derive(Debug)]
struct Proclaim(ProclaimRequest);

impl Recipe for Proclaim {
    fn lease(&self) -> i64 {
        self.0.leader.as_ref().map_or(-1, |leader| leader.lease)
    }

    fn start(&mut self, lease: i64) -> Step {
        match &self.0.leader {
            Some(leader) => Step::Request(proclaim(leader, self.0.value.clone(), lease)),
            None => Step::refuse(NO_LEADER_KEY),
        }
    }

    fn on_response(&mut self, response: Bytes) -> Step {
        let response: pb::TxnResponse = decode(response);
        match response.succeeded {
            true => Step::reply(&ProclaimResponse { header: response.header }),
            false => Step::refuse(NOT_LEADER),
        }
    }
}

#[derive(Debug)]
struct Resign(ResignRequest);

impl Recipe for Resign {
    fn lease(&self) -> i64 {
        self.0.leader.as_ref().map_or(-1, |leader| leader.lease)
    }

    fn start(&mut self, _: i64) -> Step {
        self.0.leader.as_ref().map_or(Step::refuse(NO_LEADER_KEY), |leader| Step::Request(resign(leader)))
    }

    /// Resigning succeeds even if the caller is no longer the leader.
    fn on_response(&mut self, response: Bytes) -> Step {
        Step::reply(&ResignResponse { header: decode::<pb::TxnResponse>(response).header })
    }
}

#[derive(Debug)]
struct Leader(LeaderRequest);

impl Recipe for Leader {
    fn start(&mut self, _: i64) -> Step {
        Step::Request(Subrequest::Range(queue::owner(&queue::prefix(&self.0.name))))
    }

    fn on_response(&mut self, response: Bytes) -> Step {
        let mut found: pb::RangeResponse = decode(response);
        match found.kvs.pop() {
            Some(kv) => Step::reply(&LeaderResponse { header: found.header, kv: Some(kv) }),
            None => Step::refuse("election: no leader"),
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum ObserveStage {
    /// A Range request for the current leader's key is in flight.
    ReadingLeader,
    /// The election has no candidates. The `Observe` call watches the election's prefix until a candidate creates its key.
    WatchingQueue,
    /// The observer watches the leader's key.
    WatchingLeader,
}

/// The Observe method: streams each leader of an election, and each value that the leader proclaims.
#[derive(Debug)]
struct Observe {
    request: LeaderRequest,
    stage: ObserveStage,
}

fn leader_message(header: Option<pb::ResponseHeader>, kv: KeyValue) -> Bytes {
    LeaderResponse { header, kv: Some(kv) }.encode_to_vec().into()
}

impl Observe {
    fn lookup(&mut self) -> Subrequest {
        self.stage = ObserveStage::ReadingLeader;
        Subrequest::Range(queue::owner(&queue::prefix(&self.request.name)))
    }

    /// Sends `kv`, the key of the election's new leader, to the client, and starts to watch that key.
    fn follow(&mut self, header: pb::ResponseHeader, kv: KeyValue) -> Step {
        self.stage = ObserveStage::WatchingLeader;
        let follow = waiter::watch(kv.key.clone(), Bytes::new(), header.revision + 1, None);
        Step::Send(vec![leader_message(Some(header), kv)], Some(follow))
    }

    fn on_events(&mut self, response: pb::WatchResponse) -> Step {
        if !response.cancel_reason.is_empty() {
            return Step::Finish;
        }
        if response.canceled {
            // The watch was canceled because its events were compacted, so read the election's current leader again.
            return Step::Request(self.lookup());
        }

        let mut messages = Vec::new();
        for event in response.events {
            let is_put = event.r#type() == EventType::Put;
            let kv = event.kv.unwrap_or_default();
            match self.stage {
                // This watch filters out deletions, so its first event names the new leader.
                ObserveStage::WatchingQueue => {
                    let revision = kv.mod_revision;
                    let header = pb::ResponseHeader { revision, ..response.header.unwrap_or_default() };
                    return self.follow(header, kv);
                }
                _ if is_put => messages.push(leader_message(response.header, kv)),
                // The leader's key was deleted.
                _ => return Step::Send(messages, Some(self.lookup())),
            }
        }
        Step::Send(messages, None)
    }
}

impl Recipe for Observe {
    fn is_stream(&self) -> bool {
        true
    }

    fn start(&mut self, _: i64) -> Step {
        Step::Request(self.lookup())
    }

    fn on_response(&mut self, response: Bytes) -> Step {
        if !matches!(self.stage, ObserveStage::ReadingLeader) {
            return self.on_events(decode(response));
        }

        let mut found: pb::RangeResponse = decode(response);
        let header = found.header.unwrap_or_default();
        match found.kvs.pop() {
            Some(kv) => self.follow(header, kv),
            None => {
                self.stage = ObserveStage::WatchingQueue;
                let prefix = queue::prefix(&self.request.name);
                Step::Request(waiter::watch_all(&prefix, header.revision + 1))
            }
        }
    }

    /// etcd ends the stream with OK after any error.
    fn on_error(&mut self, _: Status) -> Step {
        Step::Finish
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::{etcdserverpb::request_op::Request, mvccpb::Event};

    fn encode(message: &impl Message) -> Bytes {
        message.encode_to_vec().into()
    }

    fn call(request: &impl Message) -> Call {
        let id = call::CallId { connection: 1, stream: 1 };
        Call {
            id,
            body: encode(request),
            credentials: Default::default(),
            deadline: crate::waits::Deadline::NONE,
        }
    }

    fn kv(value: &'static str, revision: i64) -> KeyValue {
        KeyValue { key: "e/1".into(), value: value.into(), mod_revision: revision, ..Default::default() }
    }

    #[test]
    fn a_candidate_whose_new_value_is_refused_gives_up_its_place() {
        let request = CampaignRequest { name: "e".into(), lease: 1, value: "new".into() };
        let mut campaign = recipe(Rpc::Campaign, &mut call(&request)).expect("a request");
        campaign.start(1);
        assert_eq!(campaign.cleanup(), None, "etcd too leaves a key that is on its way");
        let own = pb::RangeResponse { kvs: vec![kv("old", 7)], ..Default::default() };
        let own = pb::ResponseOp { response: Some(pb::response_op::Response::ResponseRange(own)) };
        let step =
            campaign.on_response(encode(&pb::TxnResponse { responses: vec![own], ..Default::default() }));
        assert!(matches!(step, Step::Request(Subrequest::Txn(_))), "{step:?}");
        let cause = Status { code: call::code::UNKNOWN, message: "no space".to_owned() };
        let step = campaign.on_error(cause.clone());
        let Step::Request(Subrequest::Txn(resign)) = step else { panic!("{step:?}") };
        assert!(matches!(resign.success[0].request, Some(Request::RequestDeleteRange(_))));
        assert_eq!(campaign.on_response(encode(&pb::TxnResponse::default())), Step::Fail(cause));
    }

    #[test]
    fn an_observer_tells_all_that_is_proclaimed_until_the_leader_is_gone() {
        let request = LeaderRequest { name: "e".into() };
        let mut observe = recipe(Rpc::Observe, &mut call(&request)).expect("a request");
        let lookup = observe.start(-1);
        let header = Some(pb::ResponseHeader { revision: 5, ..Default::default() });
        let step = observe.on_response(encode(&pb::RangeResponse { header, ..Default::default() }));
        assert!(matches!(step, Step::Request(Subrequest::Watch(_))), "{step:?}");

        let event = |kind: EventType, kv| Event { r#type: kind as i32, kv: Some(kv), prev_kv: None };
        let seen = |events| encode(&pb::WatchResponse { header, events, ..Default::default() });
        let step = observe.on_response(seen(vec![event(EventType::Put, kv("a", 8))]));
        let Step::Send(messages, Some(Subrequest::Watch(follow))) = step else { panic!("{step:?}") };
        let first: LeaderResponse = decode(messages[0].clone());
        assert_eq!(first.header.map(|header| header.revision), Some(8), "the key's, not the message's");
        assert_eq!(follow.start_revision, 9);

        let events =
            [(EventType::Put, "b"), (EventType::Put, "c"), (EventType::Delete, ""), (EventType::Put, "d")];
        let step = observe.on_response(seen(events.map(|(kind, value)| event(kind, kv(value, 9))).to_vec()));
        let Step::Send(messages, then) = step else { panic!("{step:?}") };
        assert_eq!(
            (messages.len(), then.map(Step::Request)),
            (2, Some(lookup)),
            "who leads now is asked anew"
        );
        assert_eq!(
            observe.on_error(Status { code: call::code::UNKNOWN, message: String::new() }),
            Step::Finish
        );
    }
}
