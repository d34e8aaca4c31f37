//! The KV service. Serializable reads are served from a cache; linearizable reads only fill it.

mod cache;

use super::{keys::written_by, leasing::Leasing, store::Store};
use crate::{
    metrics,
    serve::grpc::{Caller, clientv3_status},
};
use bytes::Bytes;
use cache::{Cache, Query, Read};
use client::Raw;
use prost::Message;
use proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse,
    RangeRequest, RequestOp, ResponseOp, TxnRequest, TxnResponse, request_op::Request, response_op::Response,
};
use proto::keys::KeyRange;
use std::sync::Arc;
use tokio::time::Instant;
use tonic::{Status, metadata::AsciiMetadataValue};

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
            if let Some(cached) = self.cache.get(&query) {
                metrics::CACHE_HITS.add(1);
                return Ok(Raw(cached));
            }
            metrics::CACHE_MISSES.add(1);
        }

        let read = self.cache.begin_read(query);
        let response = match &self.leasing {
            Some(leasing) => leasing.range(&caller, request).await.map(|response| response.encode_to_vec()),
            None => self.store.range_encoded(&caller, request).await,
        };
        let response = response.map_err(|error| clientv3_status(&error))?;

        let cached = read.finish(response);
        self.update_metric();
        Ok(Raw(cached))
    }

    pub async fn put(&self, caller: Caller, request: PutRequest) -> Result<PutResponse, Status> {
        let _written = self.begin_write(vec![KeyRange::one(request.key.clone())]);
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
        let _written = self.begin_write(vec![KeyRange::new(request.key.clone(), request.range_end.clone())]);
        let response = match &self.leasing {
            Some(leasing) => leasing.delete(&caller, request).await,
            None => self.store.delete(&caller, request).await,
        };
        response.map_err(|error| clientv3_status(&error))
    }

    pub async fn txn(&self, caller: Caller, request: TxnRequest) -> Result<TxnResponse, Status> {
        // Invalidate the compared keys, so that the client's next read is at least as fresh as the comparison.
        for compare in &request.compare {
            self.cache.invalidate(&KeyRange::new(compare.key.clone(), compare.range_end.clone()));
        }

        let _written = self.begin_write(written_by(&request));
        let reads = self.begin_reads(&caller, &request);
        let response = match &self.leasing {
            Some(leasing) => leasing.txn(&caller, request).await,
            None => self.store.txn(&caller, request).await,
        };
        let response = response.map_err(|error| clientv3_status(&error))?;

        reads.finish(&response);
        Ok(response)
    }

    pub async fn compact(
        &self,
        caller: Caller,
        request: CompactionRequest,
    ) -> Result<CompactionResponse, Status> {
        // A cached response for any key may be of a revision that is compacted.
        let _written = self.begin_write(vec![KeyRange::new(Bytes::new(), Bytes::from_static(b"\0"))]);
        self.store.compact(&caller, request).await.map_err(|error| clientv3_status(&error))
    }

    fn begin_reads<'a>(&'a self, caller: &'a Caller, txn: &TxnRequest) -> TxnReads<'a> {
        let begin = |RequestOp { request }: &RequestOp| match request {
            Some(Request::RequestRange(range)) => {
                Operation::Range(self.cache.begin_read(query(caller, range)))
            }
            Some(Request::RequestTxn(txn)) => Operation::Txn(self.begin_reads(caller, txn)),
            _ => Operation::Write,
        };
        TxnReads {
            success: txn.success.iter().map(begin).collect(),
            failure: txn.failure.iter().map(begin).collect(),
        }
    }

    /// Invalidates `keys` now and again when the guard is dropped, since reads during the write may cache old values.
    fn begin_write(&self, keys: Vec<KeyRange>) -> WriteGuard<'_> {
        for range in &keys {
            self.cache.invalidate(range);
        }
        WriteGuard { kv: self, keys }
    }

    fn update_metric(&self) {
        metrics::CACHE_KEYS.set(self.cache.len() as i64);
    }
}

/// Invalidates its keys when the write completes or its client cancels it.
struct WriteGuard<'a> {
    kv: &'a Kv,
    keys: Vec<KeyRange>,
}

impl Drop for WriteGuard<'_> {
    fn drop(&mut self) {
        for range in &self.keys {
            self.kv.cache.invalidate(range);
        }
        self.kv.update_metric();
    }
}

/// The reads in flight of both branches of a transaction, in the order of its operations.
struct TxnReads<'a> {
    success: Vec<Operation<'a>>,
    failure: Vec<Operation<'a>>,
}

enum Operation<'a> {
    Range(Read<'a>),
    Txn(TxnReads<'a>),
    Write,
}

impl TxnReads<'_> {
    /// Caches the range responses of the branch that has run.
    fn finish(self, response: &TxnResponse) {
        let operations = if response.succeeded { self.success } else { self.failure };
        for (operation, ResponseOp { response }) in operations.into_iter().zip(&response.responses) {
            match (operation, response) {
                (Operation::Range(read), Some(Response::ResponseRange(range))) => {
                    read.finish(range.encode_to_vec());
                }
                (Operation::Txn(reads), Some(Response::ResponseTxn(txn))) => reads.finish(txn),
                _ => {}
            }
        }
    }
}

fn query<'a>(caller: &'a Caller, request: &RangeRequest) -> Query<'a> {
    Query::new(request, caller.token.as_ref().map(AsciiMetadataValue::as_bytes), Instant::now())
}
