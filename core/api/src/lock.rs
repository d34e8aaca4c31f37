//! The lock service: whoever is first in a name's queue has the lock.
//!
//! It never looks at keys itself; [`queue`] says what a place in the queue is, [`errands`] asks.

use super::{
    decode,
    errands::{Ask, Errand, Step, decoded},
    methods::Route,
    queue::{self, Wait},
};
use bytes::Bytes;
use call::Status;
use proto::{
    etcdserverpb::{self as pb, request_op::Request},
    v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse},
};

pub fn errand(route: Route, body: Bytes) -> Result<Box<dyn Errand>, Status> {
    Ok(match route {
        Route::Unlock => Box::new(Unlock(decode(body)?)),
        _ => {
            Box::new(Lock { request: decode(body)?, key: Bytes::new(), revision: 0, stage: Stage::Entering })
        }
    })
}

fn delete(key: &Bytes) -> Ask {
    Ask::DeleteRange(pb::DeleteRangeRequest { key: key.clone(), ..Default::default() })
}

#[derive(Debug)]
enum Stage {
    /// Its key is being written, or found.
    Entering,
    Waiting(Wait),
    /// Nobody is before it any more; its own key may have gone meanwhile.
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

    fn entered(&mut self, answer: pb::TxnResponse) -> Step {
        let revision = queue::created(&answer);
        self.revision = revision;
        let owner = answer.responses.get(1).and_then(queue::found);
        if owner.is_none_or(|owner| owner.create_revision == revision) {
            return self.locked(answer.header);
        }
        let mut wait = Wait::new(queue::prefix(&self.request.name), revision);
        let look = wait.look();
        self.stage = Stage::Waiting(wait);
        look
    }
}

impl Errand for Lock {
    fn lease(&self) -> i64 {
        self.request.lease
    }

    fn begin(&mut self, lease: i64) -> Step {
        self.key = queue::key(&self.request.name, lease);
        let owner = Request::RequestRange(queue::owner(&queue::prefix(&self.request.name)));
        Step::Ask(queue::enter(&self.key, Bytes::new(), lease, Some(owner)))
    }

    fn next(&mut self, answer: Bytes) -> Step {
        match &mut self.stage {
            Stage::Entering => self.entered(decoded(answer)),
            Stage::Waiting(wait) => wait.next(answer).unwrap_or_else(|| {
                self.stage = Stage::Confirming;
                Step::Ask(Ask::Range(queue::get(&self.key)))
            }),
            Stage::Confirming => {
                let own: pb::RangeResponse = decoded(answer);
                match queue::has_kept_place(&own, self.revision) {
                    true => self.locked(own.header),
                    false => Step::refuse("mutex: session is expired"),
                }
            }
        }
    }

    fn failed(&mut self, status: Status) -> Step {
        Step::Leave(status)
    }

    fn farewell(&self) -> Option<Ask> {
        (!matches!(self.stage, Stage::Entering)).then(|| queue::leave(&self.key, self.revision))
    }
}

#[derive(Debug)]
struct Unlock(UnlockRequest);

impl Errand for Unlock {
    fn begin(&mut self, _: i64) -> Step {
        Step::Ask(delete(&self.0.key))
    }

    fn next(&mut self, answer: Bytes) -> Step {
        let deleted: pb::DeleteRangeResponse = decoded(answer);
        Step::reply(&UnlockResponse { header: deleted.header })
    }
}
