//! Dispatches each request to its service, and rejects unknown methods.

use super::{
    cluster::Cluster, forward, kv::Kv, lease::Leases, txn, upstream::Upstream, watch::Watches, web::Web,
};
use crate::serve::{
    Request, Response,
    grpc::{self, Caller},
    shape::with_go_status,
};
use client::{Raw, method::Rpc};
use http::{StatusCode, Version, header::CONTENT_TYPE};
use proto::etcdserverpb as pb;
use std::sync::Arc;
use tonic::{Code, Status};

/// All services of the proxy.
pub struct Services {
    pub upstream: Arc<Upstream>,
    pub kv: Kv,
    pub watches: Watches,
    pub leases: Leases,
    /// If `None`, `MemberList` is forwarded to the cluster.
    pub cluster: Option<Cluster>,
    pub web: Web,
}

impl Services {
    pub async fn handle(self: Arc<Self>, request: Request) -> Response {
        if request.version() != Version::HTTP_2 {
            return self.web.handle(request.method(), request.uri().path(), request.headers()).await;
        }

        let content_type = request.headers().get(CONTENT_TYPE);
        let content_type = content_type.and_then(|value| value.to_str().ok()).unwrap_or_default();
        if !content_type.starts_with("application/grpc") {
            let text = format!("invalid gRPC request content-type {}", notation::quote(content_type));
            let mut response = Status::new(Code::InvalidArgument, text).into_http();
            *response.status_mut() = StatusCode::UNSUPPORTED_MEDIA_TYPE;
            return with_go_status(response);
        }

        with_go_status(self.call(request).await)
    }

    async fn call(self: Arc<Self>, request: Request) -> Response {
        let services = &self;
        let Some(rpc) = Rpc::with_path(request.uri().path()) else {
            return unknown(request.uri().path()).into_http();
        };

        match rpc {
            Rpc::Range => grpc::unary(request, |caller, range| services.kv.range(caller, range)).await,
            Rpc::Put => grpc::unary(request, |caller, put| services.kv.put(caller, put)).await,
            Rpc::DeleteRange => {
                grpc::unary(request, |caller, delete| services.kv.delete(caller, delete)).await
            }
            Rpc::Txn => {
                let handle = |caller: Caller, body| async move {
                    let txn = txn::decode(&services.upstream, &caller, body).await?;
                    services.kv.txn(caller, txn).await
                };
                grpc::unary(request, handle).await
            }
            Rpc::Compact => {
                grpc::unary(request, |caller, compaction| services.kv.compact(caller, compaction)).await
            }
            Rpc::RangeStream => {
                Status::unimplemented("RangeStream is not supported by the gRPC proxy").into_http()
            }
            Rpc::Watch => {
                let own = Arc::clone(&self);
                let work = move |caller, requests, outbox| async move {
                    own.watches.stream(caller, requests, outbox).await
                };
                grpc::streaming(request, work).await
            }
            Rpc::LeaseTimeToLive => {
                let handle = |caller, lease| async move {
                    Ok(Raw::of(&services.leases.time_to_live(caller, lease).await?))
                };
                grpc::unary(request, handle).await
            }
            Rpc::LeaseKeepAlive => {
                let own = Arc::clone(&self);
                let work = move |caller, requests, outbox| async move {
                    own.leases.keep_alive(caller, requests, outbox).await
                };
                grpc::streaming(request, work).await
            }
            // Go's proxy does not implement this method either; clients must call a member directly.
            Rpc::MemberPromote => Status::unknown("not implemented").into_http(),
            Rpc::MemberList if self.cluster.is_some() => {
                let members = |_: Caller, _: pb::MemberListRequest| async move {
                    Ok(Raw::of(&services.cluster.as_ref().map(Cluster::members).unwrap_or_default()))
                };
                grpc::unary(request, members).await
            }
            _ if forward::accepts(rpc) => forward::handle(&self.upstream, rpc, request).await,
            _ => unknown(rpc.path()).into_http(),
        }
    }
}

/// Returns grpc-go's status for an unknown method or service.
fn unknown(path: &str) -> Status {
    match path.trim_start_matches('/').rsplit_once('/') {
        Some((service, method)) if forward::serves(service) => {
            Status::unimplemented(format!("unknown method {method} for service {service}"))
        }
        Some((service, _)) => Status::unimplemented(format!("unknown service {service}")),
        None => Status::unimplemented(format!("malformed method name: {}", notation::quote(path))),
    }
}
