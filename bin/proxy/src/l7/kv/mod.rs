//! The KV service. Serializable reads are served from a cache; linearizable reads only fill it.

mod cache;

use super::{keys::Keys, leasing::Leasing, store::Store};
use crate::{
    metrics,
    serve::grpc::{Caller, retold},
};
use bytes::Bytes;
use cache::{Cache, Found, Moment, Question};
use client::Raw;
use prost::Message;
use proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse,
    RangeRequest, RequestOp, ResponseOp, TxnRequest, TxnResponse, request_op::Request, response_op::Response,
};
use std::sync::Arc;
use tonic::Status;

const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";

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
        let question = question(&caller, &request);
        if request.serializable {
            match self.cache.get(&question) {
                Found::Nothing => metrics::CACHE_MISSES.add(1),
                found => {
                    metrics::CACHE_HITS.add(1);
                    return match found {
                        Found::Answer(answer) => Ok(Raw(answer)),
                        _ => Err(Status::out_of_range(COMPACTED)),
                    };
                }
            }
        }
        let asked = self.cache.now();
        let response = match &self.leasing {
            Some(leasing) => leasing.range(&caller, request).await,
            None => self.store.range(&caller, request).await,
        };
        let response = response.map_err(|error| retold(&error))?;
        let answer = Bytes::from(response.encode_to_vec());
        self.cache.add(question, answer.clone(), asked);
        self.count();
        Ok(Raw(answer))
    }

    pub async fn put(&self, caller: Caller, request: PutRequest) -> Result<PutResponse, Status> {
        let _written = self.writes(vec![Keys::one(&request.key)]);
        let response = match &self.leasing {
            Some(leasing) => leasing.put(&caller, request).await,
            None => self.store.put(&caller, request).await,
        };
        response.map_err(|error| retold(&error))
    }

    pub async fn delete(
        &self,
        caller: Caller,
        request: DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, Status> {
        let _written = self.writes(vec![Keys::of(&request.key, &request.range_end)]);
        let response = match &self.leasing {
            Some(leasing) => leasing.delete(&caller, request).await,
            None => self.store.delete(&caller, request).await,
        };
        response.map_err(|error| retold(&error))
    }

    pub async fn txn(&self, caller: Caller, request: TxnRequest) -> Result<TxnResponse, Status> {
        // Invalidate the compared keys, so that the client's next read is at least as fresh as the comparison.
        for compare in &request.compare {
            self.cache.invalidate(Keys::of(&compare.key, &compare.range_end));
        }
        let _written = self.writes(Keys::written_by(&request));
        let asked = self.cache.now();
        let response = match &self.leasing {
            Some(leasing) => leasing.txn(&caller, request.clone()).await,
            None => self.store.txn(&caller, request.clone()).await,
        };
        let response = response.map_err(|error| retold(&error))?;
        self.learn(&caller, &request, &response, asked);
        Ok(response)
    }

    pub async fn compact(
        &self,
        caller: Caller,
        request: CompactionRequest,
    ) -> Result<CompactionResponse, Status> {
        let response = self.store.compact(&caller, request).await.map_err(|error| retold(&error))?;
        self.cache.compact(request.revision);
        Ok(response)
    }

    /// Caches the range responses within a transaction.
    fn learn(&self, caller: &Caller, request: &TxnRequest, response: &TxnResponse, asked: Moment) {
        let requests = if response.succeeded { &request.success } else { &request.failure };
        for (RequestOp { request }, ResponseOp { response }) in requests.iter().zip(&response.responses) {
            match (request, response) {
                (Some(Request::RequestRange(range)), Some(Response::ResponseRange(answer))) => {
                    self.cache.add(question(caller, range), answer.encode_to_vec().into(), asked);
                }
                (Some(Request::RequestTxn(request)), Some(Response::ResponseTxn(response))) => {
                    self.learn(caller, request, response, asked);
                }
                _ => {}
            }
        }
    }

    /// Invalidates `keys` now and again when the guard is dropped, since reads during the write may cache old values.
    fn writes(&self, keys: Vec<Keys>) -> Write<'_> {
        keys.iter().for_each(|keys| self.cache.invalidate(keys.clone()));
        Write { kv: self, keys }
    }

    fn count(&self) {
        metrics::CACHE_KEYS.set(self.cache.len());
    }
}

/// Invalidates its keys when the write completes or its client cancels it.
struct Write<'a> {
    kv: &'a Kv,
    keys: Vec<Keys>,
}

impl Drop for Write<'_> {
    fn drop(&mut self) {
        self.keys.drain(..).for_each(|keys| self.kv.cache.invalidate(keys));
        self.kv.count();
    }
}

/// Builds the cache query. It ignores `serializable`, so that a linearizable read fills the cache too.
fn question(caller: &Caller, request: &RangeRequest) -> Question {
    let mut id = caller.token.as_ref().map_or_else(Vec::new, |token| token.as_bytes().to_vec());
    id.push(0);
    let stale = RangeRequest { serializable: true, ..request.clone() };
    stale.encode(&mut id).expect("a vector has room");
    let keys = Keys::of(&request.key, &request.range_end);
    Question { id, keys, revision: request.revision }
}
