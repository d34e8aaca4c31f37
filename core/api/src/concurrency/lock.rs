//! The Lock methods. Each lock name has a [`queue`] of keys, and the owner of the oldest key holds the lock.

use super::{
    recipe::{Recipe, Step, Subrequest, decode},
    waiter::Waiter,
};
use crate::request::Call;
use bytes::Bytes;
use call::Status;
use proto::queue;
use proto::{
    etcdserverpb::{self as pb, request_op::Request},
    method::Rpc,
    v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse},
};

pub fn recipe(rpc: Rpc, call: &mut Call) -> Result<Box<dyn Recipe>, Status> {
    Ok(match rpc {
        Rpc::Unlock => Box::new(Unlock(call.decode()?)),
        _ => {
            Box::new(Lock { request: call.decode()?, key: Bytes::new(), revision: 0, stage: Stage::Entering })
        }
    })
}

fn delete(key: &Bytes) -> Subrequest {
    Subrequest::DeleteRange(pb::DeleteRangeRequest { key: key.clone(), ..Default::default() })
}

#[derive(Debug)]
enum Stage {
    /// The key with which this client queues for the lock is being created, or looked up if it exists.
    Entering,
    Waiting(Waiter),
    /// All clients ahead in the lock's queue have left. This client checks that its own key still exists before it gets the
    /// lock.
    Confirming,
}

#[derive(Debug)]
struct Lock {
    request: LockRequest,
    key: Bytes,
    /// The create revision of `key`.
    revision: i64,
    stage: Stage,
}

impl Lock {
    fn locked(&self, header: Option<pb::ResponseHeader>) -> Step {
        Step::reply(&LockResponse { header, key: self.key.clone() })
    }

    fn entered(&mut self, response: pb::TxnResponse) -> Step {
        let revision = queue::create_revision(&response);
        self.revision = revision;

        // The transaction's second operation has read the oldest key under the lock's prefix, whose creator holds the lock.
        let owner = response.responses.get(1).and_then(queue::first_kv);
        if owner.is_none_or(|owner| owner.create_revision == revision) {
            return self.locked(response.header);
        }

        let mut waiter = Waiter::new(queue::prefix(&self.request.name), revision);
        let lookup = waiter.lookup();
        self.stage = Stage::Waiting(waiter);
        lookup
    }
}

impl Recipe for Lock {
    fn lease(&self) -> i64 {
        self.request.lease
    }

    fn start(&mut self, lease: i64) -> Step {
        self.key = queue::key(&self.request.name, lease);
        let owner = Request::RequestRange(queue::owner(&queue::prefix(&self.request.name)));
        Step::Request(Subrequest::Txn(queue::enter(&self.key, Bytes::new(), lease, Some(owner))))
    }

    fn on_response(&mut self, response: Bytes) -> Step {
        match &mut self.stage {
            Stage::Entering => self.entered(decode(response)),
            Stage::Waiting(waiter) => waiter.on_response(response).unwrap_or_else(|| {
                self.stage = Stage::Confirming;
                Step::Request(Subrequest::Range(queue::get(&self.key)))
            }),
            Stage::Confirming => {
                let own: pb::RangeResponse = decode(response);
                match queue::has_kept_place(&own, self.revision) {
                    true => self.locked(own.header),
                    false => Step::refuse("mutex: session is expired"),
                }
            }
        }
    }

    fn on_error(&mut self, status: Status) -> Step {
        Step::Abort(status)
    }

    fn cleanup(&self) -> Option<Subrequest> {
        (!matches!(self.stage, Stage::Entering))
            .then(|| Subrequest::Txn(queue::leave(&self.key, self.revision)))
    }
}

#[derive(Debug)]
struct Unlock(UnlockRequest);

impl Recipe for Unlock {
    fn start(&mut self, _: i64) -> Step {
        Step::Request(delete(&self.0.key))
    }

    fn on_response(&mut self, response: Bytes) -> Step {
        let deleted: pb::DeleteRangeResponse = decode(response);
        Step::reply(&UnlockResponse { header: deleted.header })
    }
}
