//! The election service: whoever is first in a name's queue leads, and its key's value is what it proclaims.
//!
//! It never looks at keys itself; [`queue`] says what a place in the queue is, [`errands`] asks.

use super::{
    decode, decode_for_stream,
    errands::{Ask, Errand, Step, decoded},
    methods::Route,
    queue::{self, Wait},
};
use bytes::Bytes;
use call::Status;
use prost::Message;
use proto::{
    etcdserverpb as pb,
    mvccpb::{KeyValue, event::EventType},
    v3electionpb::{
        CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
        ProclaimResponse, ResignRequest, ResignResponse,
    },
};

pub fn errand(route: Route, body: Bytes) -> Result<Box<dyn Errand>, Status> {
    Ok(match route {
        Route::Campaign => Box::new(Campaign {
            request: decode(body)?,
            leader: LeaderKey::default(),
            header: None,
            stage: Stage::Entering,
        }),
        Route::Proclaim => Box::new(Proclaim(decode(body)?)),
        Route::Resign => Box::new(Resign(decode(body)?)),
        Route::Observe => Box::new(Observe { request: decode_for_stream(body)?, sees: Sees::Owner }),
        _ => Box::new(Leader(decode(body)?)),
    })
}

const NO_LEADER_KEY: &str = "\"leader\" field must be provided";
const NOT_LEADER: &str = "election: not leader";

/// Gives the leader's key another value, if it is still the same key.
fn proclaim(leader: &LeaderKey, value: Bytes, lease: i64) -> Ask {
    let put = queue::put(&leader.key, value, lease);
    queue::if_created(&leader.key, leader.rev, vec![put], Vec::new())
}

fn resign(leader: &LeaderKey) -> Ask {
    queue::leave(&leader.key, leader.rev)
}

#[derive(Debug)]
enum Stage {
    /// Its key is being written, or found.
    Entering,
    /// Its key was there and gets the new value.
    Proclaiming,
    Waiting(Wait),
    /// All predecessors are gone; the candidate checks that its own key still exists.
    Confirming,
    /// The new value was refused for this reason: the key goes.
    Resigning(Status),
}

#[derive(Debug)]
struct Campaign {
    request: CampaignRequest,
    leader: LeaderKey,
    /// Of the first transaction, whenever the election is won.
    header: Option<pb::ResponseHeader>,
    stage: Stage,
}

impl Campaign {
    fn entered(&mut self, answer: &pb::TxnResponse) -> Step {
        self.header = answer.header;
        self.leader.rev = queue::created(answer);
        let own = answer.responses.first().and_then(queue::found);
        if own.is_some_and(|own| own.value != self.request.value) {
            self.stage = Stage::Proclaiming;
            return Step::Ask(proclaim(&self.leader, self.request.value.clone(), self.leader.lease));
        }
        self.wait()
    }

    fn wait(&mut self) -> Step {
        let mut wait = Wait::new(queue::prefix(&self.request.name), self.leader.rev);
        let look = wait.look();
        self.stage = Stage::Waiting(wait);
        look
    }
}

impl Errand for Campaign {
    fn lease(&self) -> i64 {
        self.request.lease
    }

    fn begin(&mut self, lease: i64) -> Step {
        let name = self.request.name.clone();
        self.leader = LeaderKey { key: queue::key(&name, lease), name, rev: 0, lease };
        Step::Ask(queue::enter(&self.leader.key, self.request.value.clone(), lease, None))
    }

    fn next(&mut self, answer: Bytes) -> Step {
        match &mut self.stage {
            Stage::Entering => self.entered(&decoded(answer)),
            Stage::Proclaiming => match decoded::<pb::TxnResponse>(answer).succeeded {
                true => self.wait(),
                false => Step::refuse(NOT_LEADER),
            },
            Stage::Waiting(wait) => wait.next(answer).unwrap_or_else(|| {
                self.stage = Stage::Confirming;
                Step::Ask(Ask::Range(queue::get(&self.leader.key)))
            }),
            Stage::Confirming if queue::has_kept_place(&decoded(answer.clone()), self.leader.rev) => {
                Step::reply(&CampaignResponse { header: self.header, leader: Some(self.leader.clone()) })
            }
            Stage::Confirming => Step::refuse(NOT_LEADER),
            Stage::Resigning(why) => Step::Fail(why.clone()),
        }
    }

    fn failed(&mut self, status: Status) -> Step {
        match &self.stage {
            Stage::Proclaiming => {
                self.stage = Stage::Resigning(status);
                Step::Ask(resign(&self.leader))
            }
            Stage::Resigning(why) => Step::Fail(why.clone()),
            // Its key stays, and its place with it.
            Stage::Entering | Stage::Waiting(_) | Stage::Confirming => Step::Fail(status),
        }
    }

    fn farewell(&self) -> Option<Ask> {
        matches!(self.stage, Stage::Waiting(_) | Stage::Confirming).then(|| resign(&self.leader))
    }
}

#[derive(Debug)]
struct Proclaim(ProclaimRequest);

impl Errand for Proclaim {
    fn lease(&self) -> i64 {
        self.0.leader.as_ref().map_or(-1, |leader| leader.lease)
    }

    fn begin(&mut self, lease: i64) -> Step {
        match &self.0.leader {
            Some(leader) => Step::Ask(proclaim(leader, self.0.value.clone(), lease)),
            None => Step::refuse(NO_LEADER_KEY),
        }
    }

    fn next(&mut self, answer: Bytes) -> Step {
        let answer: pb::TxnResponse = decoded(answer);
        match answer.succeeded {
            true => Step::reply(&ProclaimResponse { header: answer.header }),
            false => Step::refuse(NOT_LEADER),
        }
    }
}

#[derive(Debug)]
struct Resign(ResignRequest);

impl Errand for Resign {
    fn lease(&self) -> i64 {
        self.0.leader.as_ref().map_or(-1, |leader| leader.lease)
    }

    fn begin(&mut self, _: i64) -> Step {
        self.0.leader.as_ref().map_or(Step::refuse(NO_LEADER_KEY), |leader| Step::Ask(resign(leader)))
    }

    /// Who does not lead any more has nothing to give up: that is no error.
    fn next(&mut self, answer: Bytes) -> Step {
        Step::reply(&ResignResponse { header: decoded::<pb::TxnResponse>(answer).header })
    }
}

#[derive(Debug)]
struct Leader(LeaderRequest);

impl Errand for Leader {
    fn begin(&mut self, _: i64) -> Step {
        Step::Ask(Ask::Range(queue::owner(&queue::prefix(&self.0.name))))
    }

    fn next(&mut self, answer: Bytes) -> Step {
        let mut found: pb::RangeResponse = decoded(answer);
        match found.kvs.pop() {
            Some(kv) => Step::reply(&LeaderResponse { header: found.header, kv: Some(kv) }),
            None => Step::refuse("election: no leader"),
        }
    }
}

/// Which answer an observer waits for.
#[derive(Clone, Copy, Debug)]
enum Sees {
    /// Who leads now.
    Owner,
    /// A first candidate.
    Newcomer,
    /// What the leader proclaims.
    Leader,
}

/// Tells every leader and all that it proclaims.
#[derive(Debug)]
struct Observe {
    request: LeaderRequest,
    sees: Sees,
}

fn told(header: Option<pb::ResponseHeader>, kv: KeyValue) -> Bytes {
    LeaderResponse { header, kv: Some(kv) }.encode_to_vec().into()
}

impl Observe {
    fn look(&mut self) -> Ask {
        self.sees = Sees::Owner;
        Ask::Range(queue::owner(&queue::prefix(&self.request.name)))
    }

    /// Tells of a new leader and follows it from then on.
    fn follow(&mut self, header: pb::ResponseHeader, kv: KeyValue) -> Step {
        self.sees = Sees::Leader;
        let follow = queue::watch(kv.key.clone(), Bytes::new(), header.revision + 1, None);
        Step::Send(vec![told(Some(header), kv)], Some(follow))
    }

    fn seen(&mut self, answer: pb::WatchResponse) -> Step {
        if !answer.cancel_reason.is_empty() {
            return Step::Finish;
        }
        if answer.canceled {
            // What happened meanwhile is compacted away.
            return Step::Ask(self.look());
        }
        let mut told_of = Vec::new();
        for event in answer.events {
            let (is_put, kv) = (event.r#type() == EventType::Put, event.kv.unwrap_or_default());
            match self.sees {
                Sees::Newcomer => {
                    let revision = kv.mod_revision;
                    let header = pb::ResponseHeader { revision, ..answer.header.unwrap_or_default() };
                    return self.follow(header, kv);
                }
                _ if is_put => told_of.push(told(answer.header, kv)),
                _ => return Step::Send(told_of, Some(self.look())),
            }
        }
        Step::Send(told_of, None)
    }
}

impl Errand for Observe {
    fn is_stream(&self) -> bool {
        true
    }

    fn begin(&mut self, _: i64) -> Step {
        Step::Ask(self.look())
    }

    fn next(&mut self, answer: Bytes) -> Step {
        if !matches!(self.sees, Sees::Owner) {
            return self.seen(decoded(answer));
        }
        let mut found: pb::RangeResponse = decoded(answer);
        let header = found.header.unwrap_or_default();
        match found.kvs.pop() {
            Some(kv) => self.follow(header, kv),
            None => {
                self.sees = Sees::Newcomer;
                let prefix = queue::prefix(&self.request.name);
                Step::Ask(queue::watch_all(&prefix, header.revision + 1))
            }
        }
    }

    /// Whatever it is, etcd ends the stream as if all were well.
    fn failed(&mut self, _: Status) -> Step {
        Step::Finish
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::{etcdserverpb::request_op::Request, mvccpb::Event};

    fn answer(message: &impl Message) -> Bytes {
        message.encode_to_vec().into()
    }

    fn kv(value: &'static str, revision: i64) -> KeyValue {
        KeyValue { key: "e/1".into(), value: value.into(), mod_revision: revision, ..Default::default() }
    }

    #[test]
    fn a_candidate_whose_new_value_is_refused_gives_up_its_place() {
        let request = CampaignRequest { name: "e".into(), lease: 1, value: "new".into() };
        let mut campaign = errand(Route::Campaign, answer(&request)).expect("a request");
        campaign.begin(1);
        assert_eq!(campaign.farewell(), None, "etcd too leaves a key that is on its way");
        let own = pb::RangeResponse { kvs: vec![kv("old", 7)], ..Default::default() };
        let own = pb::ResponseOp { response: Some(pb::response_op::Response::ResponseRange(own)) };
        let step = campaign.next(answer(&pb::TxnResponse { responses: vec![own], ..Default::default() }));
        assert!(matches!(step, Step::Ask(Ask::Txn(_))), "{step:?}");
        let why = Status { code: 2, message: "no space".to_owned() };
        let step = campaign.failed(why.clone());
        let Step::Ask(Ask::Txn(resign)) = step else { panic!("{step:?}") };
        assert!(matches!(resign.success[0].request, Some(Request::RequestDeleteRange(_))));
        assert_eq!(campaign.next(answer(&pb::TxnResponse::default())), Step::Fail(why));
    }

    #[test]
    fn an_observer_tells_all_that_is_proclaimed_until_the_leader_is_gone() {
        let request = LeaderRequest { name: "e".into() };
        let mut observe = errand(Route::Observe, answer(&request)).expect("a request");
        let look = observe.begin(-1);
        let header = Some(pb::ResponseHeader { revision: 5, ..Default::default() });
        let step = observe.next(answer(&pb::RangeResponse { header, ..Default::default() }));
        assert!(matches!(step, Step::Ask(Ask::Watch(_))), "{step:?}");

        let event = |kind: EventType, kv| Event { r#type: kind as i32, kv: Some(kv), prev_kv: None };
        let seen = |events| answer(&pb::WatchResponse { header, events, ..Default::default() });
        let step = observe.next(seen(vec![event(EventType::Put, kv("a", 8))]));
        let Step::Send(told, Some(Ask::Watch(follow))) = step else { panic!("{step:?}") };
        let first: LeaderResponse = decoded(told[0].clone());
        assert_eq!(first.header.map(|header| header.revision), Some(8), "the key's, not the message's");
        assert_eq!(follow.start_revision, 9);

        let events =
            [(EventType::Put, "b"), (EventType::Put, "c"), (EventType::Delete, ""), (EventType::Put, "d")];
        let step = observe.next(seen(events.map(|(kind, value)| event(kind, kv(value, 9))).to_vec()));
        let Step::Send(told, then) = step else { panic!("{step:?}") };
        assert_eq!((told.len(), then.map(Step::Ask)), (2, Some(look)), "who leads now is asked anew");
        assert_eq!(observe.failed(Status { code: 2, message: String::new() }), Step::Finish);
    }
}
