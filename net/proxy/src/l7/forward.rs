//! Forwards calls to the cluster without decoding their messages. Most methods are handled this way.

use super::upstream::Upstream;
use crate::serve::{
    Request, Response,
    grpc::{self, Caller, Requests, clientv3_status, upstream_status},
    outbox::Outbox,
};
use client::{
    Error, Raw, ServerStream,
    method::{Kind, Rpc, ServerStreaming, Unary},
};
use std::sync::Arc;
use tonic::Status;

/// Whether the proxy offers `service`. Like Go's proxy, it lacks gRPC's health service.
pub fn serves(service: &str) -> bool {
    service != Rpc::HealthCheck.service() && Rpc::ALL.iter().any(|rpc| rpc.service() == service)
}

/// Whether `rpc` may be forwarded. A method of the KV service may not, because it would bypass the namespace and the cache.
pub fn accepts(rpc: Rpc) -> bool {
    rpc.kind() != Kind::Bidirectional
        && ![Rpc::Range, Rpc::HealthCheck].map(Rpc::service).contains(&rpc.service())
}

/// Forwards a call of a method that this module [`accepts`].
pub async fn handle(upstream: &Arc<Upstream>, rpc: Rpc, request: Request) -> Response {
    if rpc.kind() == Kind::ServerStreaming {
        let upstream = Arc::clone(upstream);
        let work = move |caller, requests, responses| async move {
            forward_stream(&upstream, &ServerStreaming::of(rpc), caller, requests, responses).await
        };
        return grpc::streaming(request, work).await;
    }

    let to_status: fn(&Error) -> Status = match rpc {
        // For these methods, Go's proxy reports etcd's errors with the code `UNKNOWN`.
        Rpc::LeaseRevoke | Rpc::LeaseLeases => clientv3_status,
        _ => upstream_status,
    };

    let method = &Unary::<Raw, Raw>::of(rpc);
    let handle = |caller: Caller, message: Raw| async move {
        upstream.call(&caller, method, message).await.map_err(|error| to_status(&error))
    };
    grpc::unary(request, handle).await
}

async fn forward_stream(
    upstream: &Upstream,
    method: &ServerStreaming<Raw, Raw>,
    caller: Caller,
    mut requests: Requests<Raw>,
    responses: Outbox,
) -> Result<(), Status> {
    let message = requests.next().await?.ok_or_else(|| Status::internal("Missing request message."))?;
    let opened = ServerStream::open(&upstream.client_of(&caller), method, caller.call, message).await;
    let mut stream = opened.map_err(|error| upstream_status(&error))?;

    while let Some(response) = stream.next().await.map_err(|error| upstream_status(&error))? {
        responses.send(&response).await;
    }
    Ok(())
}
