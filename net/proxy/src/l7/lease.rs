//! The Lease methods that need more than forwarding: `LeaseTimeToLive` and `LeaseKeepAlive`.

mod renewals;

use super::{namespace::Namespace, upstream::Upstream};
use crate::serve::{
    grpc::{Caller, Requests, clientv3_status, stream_status},
    outbox::Outbox,
};
use client::{Error, method};
use proto::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use renewals::Renewals;
use std::sync::Arc;
use tokio::task::JoinSet;
use tonic::Status;

/// Limit on the renewals in flight per client stream.
const IN_FLIGHT_MAX: usize = 256;

#[derive(Debug)]
pub struct Leases {
    upstream: Arc<Upstream>,
    namespace: Namespace,
    renewals: Renewals,
}

impl Leases {
    /// Starts the task that renews leases, and must therefore be called within a tokio runtime.
    pub fn new(upstream: Arc<Upstream>, namespace: Namespace) -> Leases {
        let renewals = Renewals::new(Arc::clone(&upstream), None);
        Leases { upstream, namespace, renewals }
    }

    pub async fn time_to_live(
        &self,
        caller: Caller,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, Status> {
        let response = self.upstream.call(&caller, &method::LEASE_TIME_TO_LIVE, request).await;
        let mut response = response.map_err(|error| clientv3_status(&error))?;
        self.namespace.strip_lease(&mut response);
        Ok(response)
    }

    /// Serves a client's keep-alive stream. Responses are sent as they arrive from the cluster. As on a member, a refused
    /// renewal ends the stream with its error. As in etcd's proxy, a stream that its client closes ends with `context canceled`.
    pub async fn keep_alive(
        &self,
        caller: Caller,
        mut requests: Requests<LeaseKeepAliveRequest>,
        outbox: Outbox,
    ) -> Result<(), Status> {
        // Permissions depend on the token, so an authenticated client gets its own upstream stream.
        let own = caller.token.clone().map(|token| Renewals::new(Arc::clone(&self.upstream), Some(token)));
        let renewals = own.as_ref().unwrap_or(&self.renewals);

        let mut in_flight = JoinSet::new();
        loop {
            tokio::select! {
                request = requests.next(), if in_flight.len() < IN_FLIGHT_MAX => {
                    let Some(LeaseKeepAliveRequest { id }) = request? else { break };
                    let renewed = renewals.renew(id);
                    let upstream = Arc::clone(&self.upstream);
                    let caller = caller.clone();
                    in_flight.spawn(async move { keep_alive_response(&upstream, &caller, id, renewed.await?).await });
                }
                Some(renewed) = in_flight.join_next() => send(renewed, &outbox).await?,
            }
        }

        // The client has half-closed its stream, but still gets the responses in flight.
        while let Some(renewed) = in_flight.join_next().await {
            send(renewed, &outbox).await?;
        }
        Err(Status::cancelled("context canceled"))
    }
}

type Renewed = Result<Result<LeaseKeepAliveResponse, Error>, tokio::task::JoinError>;

async fn send(renewed: Renewed, outbox: &Outbox) -> Result<(), Status> {
    let response = renewed.map_err(|error| Status::internal(error.to_string()))?;
    outbox.send(&response.map_err(|error| stream_status(&error))?).await;
    Ok(())
}

/// Builds the response to a renewal. If the lease is missing, the response is filled from a
/// `LeaseTimeToLive` call instead, as in etcd's proxy.
async fn keep_alive_response(
    upstream: &Upstream,
    caller: &Caller,
    id: i64,
    renewed: LeaseKeepAliveResponse,
) -> Result<LeaseKeepAliveResponse, Error> {
    if renewed.ttl > 0 {
        return Ok(renewed);
    }

    let request = LeaseTimeToLiveRequest { id, keys: false };
    let lease = upstream.call(caller, &method::LEASE_TIME_TO_LIVE, request).await?;
    Ok(LeaseKeepAliveResponse { header: lease.header, id: lease.id, ttl: lease.ttl })
}
