//! The calls to a cluster, each with its own deadline.

use std::time::Duration;

use client::{CallOptions, Client, Config, EtcdError, method};
use proto::{
    etcdserverpb::{
        Compare, LeaseTimeToLiveRequest, RangeRequest, RangeResponse, RequestOp, StatusRequest,
        StatusResponse, TxnRequest, TxnResponse,
        compare::{CompareResult, TargetUnion},
        request_op::Request,
        response_op::Response,
    },
    mvccpb::KeyValue,
};

use crate::error::Error;

/// The default limit on a response, in bytes. A page of keys that exceeds it is read again in smaller pages.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

#[derive(Clone, Debug)]
pub struct Cluster {
    pub client: Client,
    /// The time limit of each call.
    pub timeout: Duration,
    /// True if a member may serve a read from its own state. That needs no leader, and may be out of date.
    pub allows_stale_reads: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct Lease {
    pub seconds_left: i64,
    pub seconds_granted: i64,
}

impl Cluster {
    /// # Errors
    /// The configuration or the login is refused, or the login takes too long.
    pub async fn connect(mut config: Config, timeout: Duration) -> Result<Cluster, client::Error> {
        if config.max_recv_bytes == 0 {
            config.max_recv_bytes = RESPONSE_BYTES_MAX.max(config.max_send_bytes);
        }
        Ok(Cluster { client: Client::connect(config).await?, timeout, allows_stale_reads: false })
    }

    pub(crate) fn call(&self) -> CallOptions {
        CallOptions::with_timeout(self.timeout)
    }

    pub(crate) async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        let revision = request.revision;
        let request = RangeRequest { serializable: self.allows_stale_reads, ..request };
        self.client.call(&method::RANGE, self.call(), request).await.map_err(|error| match error {
            error if error.is(EtcdError::Compacted) => Error::Compacted(revision),
            error if error.is(EtcdError::FutureRevision) => Error::FutureRevision(revision),
            error => error.into(),
        })
    }

    /// Reads a part of a span that has been readable as a whole. A move refuses such a part if it lies within the moved prefix.
    pub(crate) async fn part(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        match self.range(request.clone()).await {
            Err(error)
                if matches!(error, Error::Compacted(_))
                    || error.reported().is_some_and(client::Error::is_closed_prefix) =>
            {
                self.ranges_for_move(vec![request]).await.ok().and_then(|mut found| found.pop()).ok_or(error)
            }
            read => read,
        }
    }

    /// Reads ranges at one revision, as `quorate move` does, so that no rule of a move refuses them.
    ///
    /// # Errors
    /// The call fails.
    pub async fn ranges_for_move(&self, requests: Vec<RangeRequest>) -> Result<Vec<RangeResponse>, Error> {
        if requests.is_empty() {
            return Ok(Vec::new());
        }
        let always = Compare {
            key: messages::moves::RULES.into(),
            result: CompareResult::Greater.into(),
            target_union: Some(TargetUnion::Version(-1)),
            ..Compare::default()
        };
        let success =
            requests.into_iter().map(|it| RequestOp { request: Some(Request::RequestRange(it)) }).collect();
        let done = self.txn(TxnRequest { compare: vec![always], success, failure: Vec::new() }).await?;

        let ranges = done.responses.into_iter().map(|it| match it.response {
            Some(Response::ResponseRange(range)) => Ok(range),
            _ => Err(client::Error::UnexpectedEof.into()),
        });
        ranges.collect()
    }

    /// Reads a key at `revision`, or now if that is 0. Also returns the revision that was read.
    pub(crate) async fn get(&self, key: &[u8], revision: i64) -> Result<(Option<KeyValue>, i64), Error> {
        if key.is_empty() {
            return Err(Error::EmptyKey);
        }
        let request = RangeRequest { key: key.to_vec().into(), revision, ..RangeRequest::default() };
        let mut response = self.range(request).await?;
        let read = if revision == 0 { response.header.unwrap_or_default().revision } else { revision };
        Ok((response.kvs.pop(), read))
    }

    pub(crate) async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, client::Error> {
        self.client.call(&method::TXN, self.call(), request).await
    }

    /// Returns `None` if the lease has ended. Does not ask for its keys, which the user may have no permission to read.
    ///
    /// # Errors
    /// The call fails; it needs a leader.
    pub async fn lease(&self, id: i64) -> Result<Option<Lease>, Error> {
        let request = LeaseTimeToLiveRequest { id, keys: false };
        let found = self.client.call(&method::LEASE_TIME_TO_LIVE, self.call(), request).await?;
        Ok((found.ttl >= 0).then_some(Lease { seconds_left: found.ttl, seconds_granted: found.granted_ttl }))
    }

    /// Returns `None` if the member does not respond, or refuses this user.
    pub(crate) async fn status(&self) -> Option<StatusResponse> {
        self.client.call(&method::STATUS, self.call(), StatusRequest {}).await.ok()
    }
}
