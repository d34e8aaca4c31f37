//! The KV service. Serializable reads are served from a cache, which linearizable reads only fill. Any other call drops the
//! cached responses for its keys.

mod cache;

use super::{
    keys::{read_by, written_by},
    leasing::Leasing,
    store::Store,
};
use crate::{
    metrics,
    serve::grpc::{Caller, clientv3_status},
};
use bytes::Bytes;
use cache::{Cache, Query};
use client::{Error, Raw, method::Rpc};
use prost::Message;
use proto::etcdserverpb::{CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};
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
        let query =
            Query::new(&request, caller.token.as_ref().map(AsciiMetadataValue::as_bytes), Instant::now());
        if request.serializable {
            if let Some(cached) = self.cache.get(&query) {
                metrics::CACHE_HITS.add(1);
                return Ok(Raw(cached));
            }
            metrics::CACHE_MISSES.add(1);
        }

        let read = self.cache.begin_read(query);
        let Raw(response) = self.read(&caller, request).await?;
        let cached = read.finish(response.into());
        self.update_metric();
        Ok(Raw(cached))
    }

    async fn read(&self, caller: &Caller, request: RangeRequest) -> Result<Raw, Status> {
        match &self.leasing {
            Some(leasing) => encoded(leasing.range(caller, request).await),
            None if self.store.rewrites() => encoded(self.store.range(caller, request).await),
            None => self.pass_on(caller, Rpc::Range, request).await,
        }
    }

    pub async fn put(&self, caller: Caller, request: PutRequest) -> Result<Raw, Status> {
        let _fresh = self.invalidate(vec![KeyRange::one(request.key.clone())]);
        match &self.leasing {
            Some(leasing) => encoded(leasing.put(&caller, request).await),
            None if self.store.rewrites() => encoded(self.store.put(&caller, request).await),
            None => self.pass_on(&caller, Rpc::Put, request).await,
        }
    }

    pub async fn delete(&self, caller: Caller, request: DeleteRangeRequest) -> Result<Raw, Status> {
        let _fresh = self.invalidate(vec![KeyRange::new(request.key.clone(), request.range_end.clone())]);
        match &self.leasing {
            Some(leasing) => encoded(leasing.delete(&caller, request).await),
            None if self.store.rewrites() => encoded(self.store.delete(&caller, request).await),
            None => self.pass_on(&caller, Rpc::DeleteRange, request).await,
        }
    }

    pub async fn txn(&self, caller: Caller, request: TxnRequest) -> Result<Raw, Status> {
        let _fresh = self.invalidate([read_by(&request), written_by(&request)].concat());
        match &self.leasing {
            Some(leasing) => encoded(leasing.txn(&caller, request).await),
            None if self.store.rewrites() => encoded(self.store.txn(&caller, request).await),
            None => {
                // The decoded form of a long transaction takes much more memory.
                let encoded = Raw::of(&request);
                drop(request);
                self.pass_on(&caller, Rpc::Txn, encoded).await
            }
        }
    }

    pub async fn compact(&self, caller: Caller, request: CompactionRequest) -> Result<Raw, Status> {
        // A cached response for any key may be of a revision that is compacted.
        let _fresh = self.invalidate(vec![KeyRange::new(Bytes::new(), Bytes::from_static(b"\0"))]);
        self.pass_on(&caller, Rpc::Compact, request).await
    }

    async fn pass_on(
        &self,
        caller: &Caller,
        rpc: Rpc,
        request: impl Message + Clone + Default + 'static,
    ) -> Result<Raw, Status> {
        self.store.pass_on(caller, rpc, request).await.map_err(|error| clientv3_status(&error))
    }

    /// Invalidates `keys` now and again when the guard is dropped, since reads during the call may cache older values.
    fn invalidate(&self, keys: Vec<KeyRange>) -> Invalidation<'_> {
        for range in &keys {
            self.cache.invalidate(range);
        }
        Invalidation { kv: self, keys }
    }

    fn update_metric(&self) {
        metrics::CACHE_KEYS.set(self.cache.len() as i64);
    }
}

/// Invalidates its keys when the call completes or its client cancels it.
struct Invalidation<'a> {
    kv: &'a Kv,
    keys: Vec<KeyRange>,
}

impl Drop for Invalidation<'_> {
    fn drop(&mut self) {
        for range in &self.keys {
            self.kv.cache.invalidate(range);
        }
        self.kv.update_metric();
    }
}

fn encoded(response: Result<impl Message, Error>) -> Result<Raw, Status> {
    response.map(|response| Raw::of(&response)).map_err(|error| clientv3_status(&error))
}
