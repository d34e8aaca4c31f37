//! Requests and responses of the client API, and their gRPC paths.

use bytes::Bytes;
use call::{HttpRequest, HttpResponse, Status, code, peer};
use proto::{
    Message, etcdserverpb as pb,
    method::Rpc,
    v3lockpb::{LockRequest, UnlockRequest},
};
use std::fmt;

pub use call::CallId;

/// Builds a call's ID from its number. Every call has its own connection.
pub fn call_id(number: u64) -> CallId {
    CallId { connection: number, stream: 1 }
}

macro_rules! requests {
    ($($name:ident $message:path,)*) => {
        /// A client request. There is one variant for each gRPC method, which holds the method's request message.
        #[derive(Clone, Debug)]
        pub enum Request { $($name($message),)* }

        impl Request {
            pub fn path(&self) -> &'static str {
                match self { $(Request::$name(_) => Rpc::$name.path(),)* }
            }

            pub fn body(&self) -> Bytes {
                match self { $(Request::$name(message) => message.encode_to_vec().into(),)* }
            }
        }
    };
}

requests! {
    Range pb::RangeRequest,
    RangeStream pb::RangeRequest,
    Put pb::PutRequest,
    DeleteRange pb::DeleteRangeRequest,
    Txn pb::TxnRequest,
    Compact pb::CompactionRequest,
    Watch pb::WatchRequest,
    LeaseGrant pb::LeaseGrantRequest,
    LeaseRevoke pb::LeaseRevokeRequest,
    LeaseKeepAlive pb::LeaseKeepAliveRequest,
    LeaseTimeToLive pb::LeaseTimeToLiveRequest,
    MemberAdd pb::MemberAddRequest,
    MemberRemove pb::MemberRemoveRequest,
    MemberPromote pb::MemberPromoteRequest,
    MoveLeader pb::MoveLeaderRequest,
    Defragment pb::DefragmentRequest,
    HashKv pb::HashKvRequest,
    Lock LockRequest,
    Unlock UnlockRequest,
    Snapshot pb::SnapshotRequest,
    Authenticate pb::AuthenticateRequest,
    AuthEnable pb::AuthEnableRequest,
    AuthDisable pb::AuthDisableRequest,
    UserAdd pb::AuthUserAddRequest,
    UserGrantRole pb::AuthUserGrantRoleRequest,
    UserRevokeRole pb::AuthUserRevokeRoleRequest,
    UserDelete pb::AuthUserDeleteRequest,
    RoleAdd pb::AuthRoleAddRequest,
    RoleGrantPermission pb::AuthRoleGrantPermissionRequest,
    RoleRevokePermission pb::AuthRoleRevokePermissionRequest,
}

impl Request {
    /// Whether Go's clientv3 retries this KV request after it fails with `status`, provided that the caller's deadline
    /// has not passed.
    pub fn is_retried_after(&self, status: &Status) -> bool {
        let never_sent = status.message == "connection refused";
        match status.code {
            code::CANCELLED | code::DEADLINE_EXCEEDED => true,
            code::UNAVAILABLE => never_sent || matches!(self, Request::Range(_)),
            _ => status.message.ends_with("not supported for learner"),
        }
    }
}

/// A part of a response, as the client receives it.
#[derive(Clone, Debug)]
pub enum Frame {
    /// A complete unary response.
    Reply(Bytes),
    /// A part of a long unary response, and the number of bytes that follow it.
    Chunk {
        bytes: Bytes,
        remaining: usize,
    },
    /// One message of a stream.
    Message(Bytes),
    /// The start of such a message, and the number of bytes that follow it as [`Frame::Shared`].
    Head {
        bytes: Bytes,
        remaining: usize,
    },
    Shared(Bytes),
    Finish,
    Fail(Status),
    /// The connection broke.
    Broken,
}

/// How a call ended.
#[derive(Clone, Debug)]
pub enum CallResult {
    /// The call succeeded with these messages. A unary call has one.
    Done(Vec<Bytes>),
    /// The call was refused with this error and had no effect.
    NotDone(String),
    /// The quota was exceeded. As in etcd, the write may have been applied all the same.
    Full,
    /// The outcome is unknown: the call timed out, the member had no leader, or the connection broke.
    Lost,
}

impl CallResult {
    pub fn of_status(status: Status) -> CallResult {
        let unsure = ["timed out", "deadline exceeded", "no leader"];
        if unsure.iter().any(|text| status.message.contains(text)) {
            CallResult::Lost
        } else if status.message.ends_with("database space exceeded") {
            CallResult::Full
        } else {
            CallResult::NotDone(status.message)
        }
    }

    /// Decodes a successful response. The messages of a stream are merged by protobuf's rules.
    pub fn message<M: Message + Default>(&self) -> Option<M> {
        let CallResult::Done(messages) = self else { return None };
        Some(M::decode(&messages.concat()[..]).expect("a member sends what the method says"))
    }
}

impl fmt::Display for CallResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CallResult::Done(messages) => {
                let bytes: usize = messages.iter().map(Bytes::len).sum();
                write!(f, "{} messages, {bytes} bytes", messages.len())
            }
            CallResult::NotDone(why) => write!(f, "not done: {why}"),
            CallResult::Full => write!(f, "database space exceeded"),
            CallResult::Lost => write!(f, "lost"),
        }
    }
}

/// Converts a request between members to the form in which it arrives.
pub fn received_request(request: peer::Request) -> HttpRequest {
    let headers = request.headers.into_iter();
    HttpRequest {
        method: request.method.to_owned(),
        path: request.path,
        query: String::new(),
        headers: headers.map(|(name, value)| (name.to_owned(), value.into())).collect(),
        body: request.body,
    }
}

pub fn received_response(response: HttpResponse) -> peer::ReceivedResponse {
    let headers = response.headers.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    peer::ReceivedResponse { status: response.status, headers, body: response.body }
}
