//! Uncached KV calls to the cluster. Applies the namespace and, with `--experimental-serializable-ordering`, keeps the
//! revisions of range responses from decreasing.

use crate::{
    l7::{namespace::Namespace, upstream::Upstream},
    serve::grpc::Caller,
};
use client::{
    Code, Error, EtcdError, Raw,
    method::{self, Rpc, Unary},
};
use prost::Message;
use proto::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
    TxnRequest, TxnResponse,
};
use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

/// How long a cache may serve a response, counted from the start of its read. The proxy is not told of a changed permission, or
/// of a write that bypasses it.
pub const AGE_MAX: Duration = Duration::from_secs(1);

/// Limit on a read's attempts per endpoint with `--experimental-serializable-ordering`. A read is repeated while its
/// revision is below `Store::newest`. Attempts rotate over the members, so after this many rounds probably no member
/// has that revision.
const ROUNDS_MAX: usize = 5;
const NO_HIGHER_REVISION: &str =
    "etcdclient: no cluster members have a revision higher than the previously received revision";

#[derive(Debug)]
pub struct Store {
    pub upstream: Arc<Upstream>,
    pub namespace: Namespace,
    /// The highest revision read so far; `None` without `--experimental-serializable-ordering`.
    pub newest: Option<AtomicI64>,
}

impl Store {
    pub async fn range(&self, caller: &Caller, mut request: RangeRequest) -> Result<RangeResponse, Error> {
        self.check_key(&request.key)?;
        self.namespace.add_prefix(&mut request.key, &mut request.range_end);
        let Some(newest) = &self.newest else {
            let response = self.upstream.call(caller, &method::RANGE, request).await?;
            return Ok(self.namespace.strip_range(response));
        };

        let client = self.upstream.client_of(caller);
        let seen = newest.load(Relaxed);
        let attempts = if request.serializable { ROUNDS_MAX * client.current_endpoints().len() } else { 0 };
        for _ in 0..attempts {
            let response = client.call(&method::RANGE, caller.call, request.clone()).await?;
            let revision = response.header.map_or(0, |header| header.revision);
            if revision >= seen {
                newest.fetch_max(revision, Relaxed);
                return Ok(self.namespace.strip_range(response));
            }
        }

        // A linearizable read is never stale. If its revision is lower, the cluster was restored.
        let is_fallback = std::mem::take(&mut request.serializable);
        let response = client.call(&method::RANGE, caller.call, request).await;
        let response = response
            .map_err(|error| if is_fallback { Error::Plain(NO_HIGHER_REVISION.into()) } else { error })?;
        match response.header.map_or(0, |header| header.revision) {
            revision if revision < seen => newest.store(revision, Relaxed),
            revision => _ = newest.fetch_max(revision, Relaxed),
        }
        Ok(self.namespace.strip_range(response))
    }

    /// True if a response may have to be checked or changed. Otherwise [`Store::pass_on`] can stand in for the other calls.
    pub fn rewrites(&self) -> bool {
        self.newest.is_some() || !self.namespace.is_empty()
    }

    /// Makes a call, and returns its response without decoding it.
    pub async fn pass_on<Req>(&self, caller: &Caller, rpc: Rpc, request: Req) -> Result<Raw, Error>
    where
        Req: Message + Clone + Default + 'static,
    {
        self.upstream.call(caller, &Unary::of(rpc), request).await
    }

    pub async fn put(&self, caller: &Caller, mut request: PutRequest) -> Result<PutResponse, Error> {
        self.check_key(&request.key)?;
        self.namespace.add_prefix(&mut request.key, &mut bytes::Bytes::new());
        let mut response = self.upstream.call(caller, &method::PUT, request).await?;
        self.namespace.strip_pairs(&mut response.prev_kv);
        Ok(response)
    }

    pub async fn delete(
        &self,
        caller: &Caller,
        mut request: DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, Error> {
        self.check_key(&request.key)?;
        self.namespace.add_prefix(&mut request.key, &mut request.range_end);
        let mut response = self.upstream.call(caller, &method::DELETE_RANGE, request).await?;
        self.namespace.strip_pairs(&mut response.prev_kvs);
        Ok(response)
    }

    pub async fn txn(&self, caller: &Caller, mut request: TxnRequest) -> Result<TxnResponse, Error> {
        self.namespace.prefix_txn(&mut request);
        let encoded = Raw::of(&request);
        drop(request);

        // prost alone would fail on the response to a deep transaction, which has been applied by then.
        let Raw(body) = self.pass_on(caller, Rpc::Txn, encoded).await?;
        let mut response = proto::txn::decode_response(body)
            .map_err(|error| Error::Status { code: Code::Internal, message: error.to_string() })?;
        self.namespace.strip_txn(&mut response);
        Ok(response)
    }

    /// Rejects an empty key, which the cluster cannot detect once the prefix is added.
    fn check_key(&self, key: &[u8]) -> Result<(), Error> {
        match key.is_empty() && !self.namespace.is_empty() {
            true => Err(Error::of(EtcdError::EmptyKey)),
            false => Ok(()),
        }
    }
}
