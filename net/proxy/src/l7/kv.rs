//! The KV service. Serializable reads are served from a cache; linearizable reads only fill it.

mod cache;

use super::{keys::Keys, leasing::Leasing, store::Store};
use crate::{
    metrics,
    serve::grpc::{Caller, clientv3_status},
};
use bytes::Bytes;
use cache::{Cache, Generation, Lookup, Query};
use client::{EtcdError, Raw};
use prost::Message;
use proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse,
    RangeRequest, RequestOp, ResponseOp, TxnRequest, TxnResponse, request_op::Request, response_op::Response,
};
use std::sync::Arc;
use tonic::Status;

#[derive(Debug)]
pub struct Kv {
    store: Arc<Store>,
    /// Set with `--experimental-leasing-prefix`.
    leasing: Option<Arc<Leasing>>,
    cache: Cache,
}

impl Kv {
    pub fn new(store: Arc<Store>, leasing: Option<Arc<Leasing>>) -> Kv {
        Kv { store, leasing, cache: Cache::default() }
    }

    pub async fn range(&self, caller: Caller, request: RangeRequest) -> Result<Raw, Status> {
        let query = query(&caller, &request);
        if request.serializable {
            match self.cache.get(&query) {
                Lookup::Miss => metrics::CACHE_MISSES.add(1),
                Lookup::Hit(cached) => {
                    metrics::CACHE_HITS.add(1);
                    return Ok(Raw(cached));
                }
                Lookup::Compacted => {
                    metrics::CACHE_HITS.add(1);
                    return Err(Status::out_of_range(EtcdError::Compacted.message()));
                }
            }
        }

        let sent_at = self.cache.generation();
        let response = match &self.leasing {
            Some(leasing) => leasing.range(&caller, request).await,
            None => self.store.range(&caller, request).await,
        };
        let response = response.map_err(|error| clientv3_status(&error))?;

        let cached = Bytes::from(response.encode_to_vec());
        self.cache.add(query, cached.clone(), sent_at);
        self.update_metric();
        Ok(Raw(cached))
    }

    pub async fn put(&self, caller: Caller, request: PutRequest) -> Result<PutResponse, Status> {
        let _written = self.begin_write(vec![Keys::one(&request.key)]);
        let response = match &self.leasing {
            Some(leasing) => leasing.put(&caller, request).await,
            None => self.store.put(&caller, request).await,
        };
        response.map_err(|error| clientv3_status(&error))
    }

    pub async fn delete(
        &self,
        caller: Caller,
        request: DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, Status> {
        let _written = self.begin_write(vec![Keys::of(&request.key, &request.range_end)]);
        let response = match &self.leasing {
            Some(leasing) => leasing.delete(&caller, request).await,
            None => self.store.delete(&caller, request).await,
        };
        response.map_err(|error| clientv3_status(&error))
    }

    pub async fn txn(&self, caller: Caller, request: TxnRequest) -> Result<TxnResponse, Status> {
        // Invalidate the compared keys, so that the client's next read is at least as fresh as the comparison.
        for compare in &request.compare {
            self.cache.invalidate(Keys::of(&compare.key, &compare.range_end));
        }

        let _written = self.begin_write(Keys::written_by(&request));
        let sent_at = self.cache.generation();
        let response = match &self.leasing {
            Some(leasing) => leasing.txn(&caller, request.clone()).await,
            None => self.store.txn(&caller, request.clone()).await,
        };
        let response = response.map_err(|error| clientv3_status(&error))?;

        self.cache_reads(&caller, &request, &response, sent_at);
        Ok(response)
    }

    pub async fn compact(
        &self,
        caller: Caller,
        request: CompactionRequest,
    ) -> Result<CompactionResponse, Status> {
        let response = self.store.compact(&caller, request).await.map_err(|error| clientv3_status(&error))?;
        self.cache.compact(request.revision);
        Ok(response)
    }

    /// Caches the range responses within a transaction.
    fn cache_reads(
        &self,
        caller: &Caller,
        request: &TxnRequest,
        response: &TxnResponse,
        sent_at: Generation,
    ) {
        let requests = if response.succeeded { &request.success } else { &request.failure };
        for (RequestOp { request }, ResponseOp { response }) in requests.iter().zip(&response.responses) {
            match (request, response) {
                (Some(Request::RequestRange(range)), Some(Response::ResponseRange(cached))) => {
                    self.cache.add(query(caller, range), cached.encode_to_vec().into(), sent_at);
                }
                (Some(Request::RequestTxn(request)), Some(Response::ResponseTxn(response))) => {
                    self.cache_reads(caller, request, response, sent_at);
                }
                _ => {}
            }
        }
    }

    /// Invalidates `keys` now and again when the guard is dropped, since reads during the write may cache old values.
    fn begin_write(&self, keys: Vec<Keys>) -> WriteGuard<'_> {
        for range in &keys {
            self.cache.invalidate(range.clone());
        }
        WriteGuard { kv: self, keys }
    }

    fn update_metric(&self) {
        metrics::CACHE_KEYS.set(self.cache.len());
    }
}

/// Invalidates its keys when the write completes or its client cancels it.
struct WriteGuard<'a> {
    kv: &'a Kv,
    keys: Vec<Keys>,
}

impl Drop for WriteGuard<'_> {
    fn drop(&mut self) {
        for range in self.keys.drain(..) {
            self.kv.cache.invalidate(range);
        }
        self.kv.update_metric();
    }
}

/// Builds the cache query. It ignores `serializable`, so that a linearizable read fills the cache too.
fn query(caller: &Caller, request: &RangeRequest) -> Query {
    let mut id = caller.token.as_ref().map_or_else(Vec::new, |token| token.as_bytes().to_vec());
    // A header value has no zero byte, so this separates the token from the request.
    id.push(0);
    let stale = RangeRequest { serializable: true, ..request.clone() };
    stale.encode(&mut id).expect("a vector has room");
    let keys = Keys::of(&request.key, &request.range_end);
    Query { id, keys, revision: request.revision }
}
