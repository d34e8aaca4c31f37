//! Forwards calls to the cluster without decoding their messages. Most methods are handled this way.

use super::upstream::Upstream;
use crate::serve::{
    Request, Response,
    grpc::{self, Caller, Outbox, Requests, clientv3_status, upstream_status},
};
use client::{
    Error, Raw, ServerStream,
    method::{self, ServerStreaming, Unary},
};
use std::sync::Arc;
use tonic::Status;

/// Unary methods whose errors keep their status code.
static UNARY: [Unary<Raw, Raw>; 35] = [
    method::LEASE_GRANT.raw(),
    method::MEMBER_ADD.raw(),
    method::MEMBER_REMOVE.raw(),
    method::MEMBER_UPDATE.raw(),
    method::ALARM.raw(),
    method::STATUS.raw(),
    method::DEFRAGMENT.raw(),
    method::HASH.raw(),
    method::HASH_KV.raw(),
    method::MOVE_LEADER.raw(),
    method::DOWNGRADE.raw(),
    method::AUTH_ENABLE.raw(),
    method::AUTH_DISABLE.raw(),
    method::AUTH_STATUS.raw(),
    method::AUTHENTICATE.raw(),
    method::USER_ADD.raw(),
    method::USER_GET.raw(),
    method::USER_LIST.raw(),
    method::USER_DELETE.raw(),
    method::USER_CHANGE_PASSWORD.raw(),
    method::USER_GRANT_ROLE.raw(),
    method::USER_REVOKE_ROLE.raw(),
    method::ROLE_ADD.raw(),
    method::ROLE_GET.raw(),
    method::ROLE_LIST.raw(),
    method::ROLE_DELETE.raw(),
    method::ROLE_GRANT_PERMISSION.raw(),
    method::ROLE_REVOKE_PERMISSION.raw(),
    method::CAMPAIGN.raw(),
    method::PROCLAIM.raw(),
    method::LEADER.raw(),
    method::RESIGN.raw(),
    method::LOCK.raw(),
    method::UNLOCK.raw(),
    method::MEMBER_LIST.raw(),
];

/// Unary methods for which Go's proxy reports etcd's errors with the code `UNKNOWN`.
static UNARY_WITHOUT_CODE: [Unary<Raw, Raw>; 2] = [method::LEASE_REVOKE.raw(), method::LEASE_LEASES.raw()];

/// Server-streaming methods.
static STREAMS: [ServerStreaming<Raw, Raw>; 2] = [method::SNAPSHOT.raw(), method::OBSERVE.raw()];

/// A method that is forwarded.
#[derive(Clone, Copy, Debug)]
pub enum Method {
    /// A unary method, and the function that converts its errors.
    Unary(&'static Unary<Raw, Raw>, fn(&Error) -> Status),
    Stream(&'static ServerStreaming<Raw, Raw>),
}

impl Method {
    pub fn with_path(path: &str) -> Option<Method> {
        let unary = |methods: &'static [Unary<Raw, Raw>]| methods.iter().find(|method| method.path == path);
        let stream = || STREAMS.iter().find(|method| method.path == path);
        unary(&UNARY)
            .map(|method| Method::Unary(method, upstream_status))
            .or_else(|| Some(Method::Unary(unary(&UNARY_WITHOUT_CODE)?, clientv3_status)))
            .or_else(|| stream().map(Method::Stream))
    }
}

/// Whether any method of `service` is forwarded.
pub fn serves(service: &str) -> bool {
    let of = |path: &str| path.trim_start_matches('/').split('/').next() == Some(service);
    UNARY.iter().any(|method| of(method.path))
}

pub async fn handle(upstream: &Arc<Upstream>, method: Method, request: Request) -> Response {
    match method {
        Method::Unary(method, to_status) => {
            let handle = |caller: Caller, message: Raw| async move {
                upstream.call(&caller, method, message).await.map_err(|error| to_status(&error))
            };
            grpc::unary(request, handle).await
        }
        Method::Stream(method) => {
            let upstream = Arc::clone(upstream);
            let work = move |caller, requests, responses| async move {
                forward_stream(&upstream, method, caller, requests, responses).await
            };
            grpc::streaming(request, "server_stream", work).await
        }
    }
}

async fn forward_stream(
    upstream: &Upstream,
    method: &'static ServerStreaming<Raw, Raw>,
    caller: Caller,
    mut requests: Requests<Raw>,
    responses: Outbox<Raw>,
) -> Result<(), Status> {
    let message = requests.next().await?.ok_or_else(|| Status::internal("Missing request message."))?;
    let opened = ServerStream::open(&upstream.client_of(&caller), method, caller.call, message).await;
    let mut stream = opened.map_err(|error| upstream_status(&error))?;
    while let Some(response) = stream.next().await.map_err(|error| upstream_status(&error))? {
        responses.send(response).await;
    }
    Ok(())
}
