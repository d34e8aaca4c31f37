//! A lock or election method as a state machine: it makes internal KV, lease and watch requests, and each response
//! determines its next step.

use crate::status;
use bytes::Bytes;
use call::Status;
use prost::Message;
use proto::{etcdserverpb as pb, method::Rpc};
use std::fmt::Debug;

/// An internal request that the server makes to its own services on behalf of a lock or election call.
#[derive(Clone, Debug, PartialEq)]
pub enum Subrequest {
    LeaseGrant(pb::LeaseGrantRequest),
    Range(pb::RangeRequest),
    DeleteRange(pb::DeleteRangeRequest),
    Txn(pb::TxnRequest),
    /// Opens a watch, whose responses arrive until the lock or election call makes its next request.
    Watch(pb::WatchCreateRequest),
}

impl Subrequest {
    pub fn encode(self) -> (Rpc, Bytes) {
        let (rpc, body) = match self {
            Subrequest::LeaseGrant(request) => (Rpc::LeaseGrant, request.encode_to_vec()),
            Subrequest::Range(request) => (Rpc::Range, request.encode_to_vec()),
            Subrequest::DeleteRange(request) => (Rpc::DeleteRange, request.encode_to_vec()),
            Subrequest::Txn(request) => (Rpc::Txn, request.encode_to_vec()),
            Subrequest::Watch(request) => {
                let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(request));
                (Rpc::Watch, pb::WatchRequest { request_union }.encode_to_vec())
            }
        };
        (rpc, body.into())
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    Request(Subrequest),
    /// Send these messages to the client of a streaming call. Then make the given internal request or, with `None`, keep
    /// waiting for events from the current watch.
    Send(Vec<Bytes>, Option<Subrequest>),
    /// End a unary call with this response.
    Reply(Bytes),
    /// End a streaming response with OK.
    Finish,
    Fail(Status),
    /// Send the request from [`Recipe::cleanup`], which removes the caller's key, then fail the call with this status.
    Abort(Status),
}

impl Step {
    pub const WAIT: Step = Step::Send(Vec::new(), None);

    pub fn reply(message: &impl Message) -> Step {
        Step::Reply(message.encode_to_vec().into())
    }

    pub fn refuse(text: &str) -> Step {
        Step::Fail(status::new(status::UNKNOWN, text))
    }
}

pub trait Recipe: Debug + Send {
    /// The lease ID in the client's lock or election request. If it is 0, a new lease is granted before [`Recipe::start`].
    /// Methods that use no lease return -1.
    fn lease(&self) -> i64 {
        -1
    }

    fn is_stream(&self) -> bool {
        false
    }

    fn start(&mut self, lease: i64) -> Step;

    fn on_response(&mut self, response: Bytes) -> Step;

    fn on_error(&mut self, status: Status) -> Step {
        Step::Fail(status)
    }

    /// Returns the request that deletes the client's key from the lock's or election's queue if the call is aborted. As in
    /// etcd, the request is sent without credentials. It therefore fails if authentication is on, and the key stays until
    /// its lease ends.
    fn cleanup(&self) -> Option<Subrequest> {
        None
    }
}

/// Decodes the response to a [`Subrequest`].
pub fn decode<M: Message + Default>(response: Bytes) -> M {
    M::decode(response).expect("this member has encoded it")
}
