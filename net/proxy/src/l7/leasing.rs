//! `--experimental-leasing-prefix`: the proxy takes ownership of keys and serves linearizable reads of them locally.
//!
//! A proxy claims a key by creating an *ownership key*: the prefix followed by the key, attached to the proxy's session
//! lease. Before another proxy writes the claimed key, it sets the ownership key to [`REVOKE`] and waits. The owner
//! sees this through a watch on the prefix, and deletes the ownership key. The write then runs in a transaction, which
//! fails if a new owner has appeared.
//!
//! The protocol is that of etcd's `leasing` package, so Go's proxies can share the prefix. Writes that bypass the
//! proxies are not noticed.

mod owned;
mod session;

use super::{keys::written_by, namespace::Namespace, store::Store};
use crate::serve::grpc::Caller;
use bytes::Bytes;
use client::{Code, Error, watch::Watcher};
use owned::{Owned, Read};
use proto::keys::KeyRange;
use proto::{
    etcdserverpb::{
        Compare, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest,
        RangeResponse, RequestOp, ResponseHeader, TxnRequest, TxnResponse, WatchCreateRequest,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request,
        response_op::Response,
    },
    mvccpb::{KeyValue, event::EventType},
};
use std::sync::Arc;
use tokio::{sync::watch, time::Instant};

/// A proxy writes this value to an ownership key to ask the owner to release its claim.
const REVOKE: &[u8] = b"REVOKE";

#[derive(Debug)]
pub struct Leasing {
    store: Arc<Store>,
    prefix: Namespace,
    owned: Owned,
    /// The ID of the lease that holds this proxy's ownership keys; `None` between sessions.
    session: watch::Sender<Option<i64>>,
}

impl Leasing {
    /// Starts the task that maintains the session, and must therefore be called within a tokio runtime.
    pub fn start(store: Arc<Store>, prefix: Namespace) -> Arc<Leasing> {
        let leasing = Leasing { store, prefix, owned: Owned::default(), session: watch::channel(None).0 };
        let leasing = Arc::new(leasing);
        crate::task::spawn(session::maintain(Arc::clone(&leasing)));
        leasing
    }

    pub async fn range(&self, caller: &Caller, request: RangeRequest) -> Result<RangeResponse, Error> {
        let lease = *self.session.borrow();
        let reads_one_current_key = request.range_end.is_empty() && request.revision <= 0;
        let lease = match lease {
            Some(lease) if reads_one_current_key => lease,
            _ => return self.store.range(caller, request).await,
        };

        let fill = match self.owned.read(&request.key, &caller.token, Instant::now()) {
            Read::Cached(response) => return Ok(select(response, &request)),
            Read::Fill(fill) if !request.serializable && !request.key.is_empty() => fill,
            _ => return self.store.range(caller, request).await,
        };

        let (response, owned) = self.acquire(caller, &request.key, lease).await?;
        // Do not cache a key that has a lease: the cached value would not be evicted when the lease expires.
        if owned && response.kvs.iter().all(|kv| kv.lease == 0) {
            fill.complete(response.clone());
        }
        Ok(select(response, &request))
    }

    /// Reads a key and claims it if it has no owner. Returns the response and whether this proxy owns the key.
    async fn acquire(
        &self,
        caller: &Caller,
        key: &Bytes,
        lease: i64,
    ) -> Result<(RangeResponse, bool), Error> {
        let own = self.ownership_key(key);
        let read = Request::RequestRange(RangeRequest { key: key.clone(), ..RangeRequest::default() });
        let claim = PutRequest { key: own.clone(), lease, ..PutRequest::default() };
        let look = RangeRequest { key: own.clone(), ..RangeRequest::default() };
        let request = TxnRequest {
            compare: vec![
                compare(KeyRange::one(own.clone()), CompareResult::Equal, TargetUnion::CreateRevision(0)),
                compare(KeyRange::one(key.clone()), CompareResult::Equal, TargetUnion::Lease(0)),
            ],
            success: vec![op(read.clone()), op(Request::RequestPut(claim))],
            failure: vec![op(read), op(Request::RequestRange(look))],
        };

        let response = self.store.txn(caller, request).await?;
        let header = response.header;
        let revision = header.map_or(0, |header| header.revision);
        let mut parts = response.responses.into_iter().map(|op| op.response);
        let Some(Some(Response::ResponseRange(mut read))) = parts.next() else {
            return Err(Error::UnexpectedEof);
        };
        read.header = header;

        // The comparisons also fail if this proxy has claimed the key earlier. That claim holds unless it is revoked.
        let owner = match parts.next() {
            Some(Some(Response::ResponseRange(owner))) => owner
                .kvs
                .into_iter()
                .find(|owner| owner.lease == lease && owner.value != REVOKE)
                .map(|kv| kv.create_revision),
            _ => Some(revision),
        };

        // The claim is void if the session has ended in the meantime.
        if let Some(revision) = owner
            && *self.session.borrow() == Some(lease)
        {
            self.owned.own(key.clone(), revision);
            return Ok((read, true));
        }
        Ok((read, false))
    }

    pub async fn put(&self, caller: &Caller, request: PutRequest) -> Result<PutResponse, Error> {
        let keys = vec![KeyRange::one(request.key.clone())];
        match self.write(caller, keys, Request::RequestPut(request)).await? {
            (header, Response::ResponsePut(response)) => Ok(PutResponse { header, ..response }),
            _ => Err(Error::UnexpectedEof),
        }
    }

    pub async fn delete(
        &self,
        caller: &Caller,
        request: DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, Error> {
        let keys = vec![KeyRange::new(request.key.clone(), request.range_end.clone())];
        match self.write(caller, keys, Request::RequestDeleteRange(request)).await? {
            (header, Response::ResponseDeleteRange(response)) => {
                Ok(DeleteRangeResponse { header, ..response })
            }
            _ => Err(Error::UnexpectedEof),
        }
    }

    pub async fn txn(&self, caller: &Caller, request: TxnRequest) -> Result<TxnResponse, Error> {
        let keys = written_by(&request);
        if keys.is_empty() {
            return self.store.txn(caller, request).await;
        }

        match self.write(caller, keys, Request::RequestTxn(request)).await? {
            (header, Response::ResponseTxn(response)) => Ok(TxnResponse { header, ..response }),
            _ => Err(Error::UnexpectedEof),
        }
    }

    /// Performs a write after revoking other proxies' ownership of its keys.
    async fn write(
        &self,
        caller: &Caller,
        keys: Vec<KeyRange>,
        request: Request,
    ) -> Result<(Option<ResponseHeader>, Response), Error> {
        let mut writing = self.owned.write(keys.clone());
        loop {
            // The write succeeds only if no ownership key is newer than this proxy's own claims.
            let mut txn = TxnRequest { success: vec![op(request.clone())], ..TxnRequest::default() };
            for keys in &keys {
                let newest = match keys.range_end().is_empty() {
                    true => self.owned.revision(&keys.key),
                    false => self.revoke_range(caller, keys).await?,
                };
                let owners = self.owners(keys);
                txn.failure.push(op(Request::RequestRange(all(&owners))));
                txn.compare.push(compare(
                    owners,
                    CompareResult::Less,
                    TargetUnion::CreateRevision(newest + 1),
                ));
            }

            writing.may_be_applied = true;
            let outcome = self.store.txn(caller, txn).await;
            writing.may_be_applied = outcome.as_ref().is_err_and(|error| !is_refusal(error));

            let response = outcome?;
            let mut parts = response.responses.into_iter().filter_map(|op| op.response);
            if response.succeeded {
                return Ok((response.header, parts.next().ok_or(Error::UnexpectedEof)?));
            }

            for op in parts {
                if let Response::ResponseRange(owners) = op {
                    self.revoke(caller, owners.kvs).await?;
                }
            }
        }
    }

    /// Revokes other proxies' ownership within a range. Returns the highest create revision among this proxy's
    /// ownership keys in the range, or 0.
    async fn revoke_range(&self, caller: &Caller, keys: &KeyRange) -> Result<i64, Error> {
        let owners = self.store.range(caller, all(&self.owners(keys))).await?.kvs;
        self.revoke(caller, owners).await
    }

    /// Like [`Leasing::revoke_range`], for the given ownership keys.
    async fn revoke(&self, caller: &Caller, owners: Vec<KeyValue>) -> Result<i64, Error> {
        let lease = *self.session.borrow();
        let mut newest = 0;
        for owner in owners {
            if Some(owner.lease) == lease {
                newest = newest.max(owner.create_revision);
                let mut key = owner.key.clone();
                self.prefix.strip_key(&mut key);
                self.owned.own(key, owner.create_revision);
            } else {
                self.revoke_one(caller, owner).await?;
            }
        }
        Ok(newest)
    }

    async fn revoke_one(&self, caller: &Caller, owner: KeyValue) -> Result<(), Error> {
        let revoke = PutRequest {
            key: owner.key.clone(),
            value: REVOKE.into(),
            ignore_lease: true,
            ..PutRequest::default()
        };
        let still = TargetUnion::CreateRevision(owner.create_revision);
        let request = TxnRequest {
            compare: vec![compare(KeyRange::one(owner.key.clone()), CompareResult::Equal, still)],
            success: vec![op(Request::RequestPut(revoke))],
            failure: vec![],
        };

        let response = self.store.txn(caller, request).await?;
        if !response.succeeded {
            // The owner has released the key already.
            return Ok(());
        }

        let mut key = owner.key;
        let mut range_end = Bytes::new();
        self.store.namespace.add_prefix(&mut key, &mut range_end);
        let start_revision = response.header.map_or(0, |header| header.revision) + 1;
        let mut watcher = Watcher::without_leader(&self.store.upstream.client_of(caller));
        watcher.create(WatchCreateRequest { key, start_revision, ..WatchCreateRequest::default() });

        while let Some((_, notification)) = watcher.next().await {
            if let Some(error) = notification.error() {
                return Err(error);
            }
            if notification.events.iter().any(|event| event.r#type == EventType::Delete as i32) {
                return Ok(());
            }
        }

        // The watch ended before the owner released the key. The owner may still answer reads from its cache, so the
        // write must not go ahead.
        Err(Error::Status {
            code: client::Code::Unavailable,
            message: "lost watcher waiting for delete".into(),
        })
    }

    /// Returns the key that records the owner of `key`.
    fn ownership_key(&self, key: &Bytes) -> Bytes {
        self.owners(&KeyRange::one(key.clone())).key
    }

    /// Returns the range of the ownership keys for `keys`.
    fn owners(&self, keys: &KeyRange) -> KeyRange {
        let mut key = keys.key.clone();
        let mut range_end = keys.range_end().to_vec().into();
        self.prefix.add_prefix(&mut key, &mut range_end);
        KeyRange::new(key, range_end)
    }
}

/// Applies a request's filters, `count_only` and `keys_only` to a full single-key response.
fn select(mut response: RangeResponse, request: &RangeRequest) -> RangeResponse {
    let within = |revision, min, max| revision >= min && (max == 0 || revision <= max);
    response.kvs.retain(|kv| {
        !request.count_only
            && within(kv.mod_revision, request.min_mod_revision, request.max_mod_revision)
            && within(kv.create_revision, request.min_create_revision, request.max_create_revision)
    });

    if request.keys_only {
        for kv in &mut response.kvs {
            kv.value.clear();
        }
    }
    response
}

/// Builds a request that reads every key in `keys`.
fn all(keys: &KeyRange) -> RangeRequest {
    RangeRequest {
        key: keys.key.clone(),
        range_end: keys.range_end().to_vec().into(),
        ..RangeRequest::default()
    }
}

fn op(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

/// True if a member has turned a write down, so that it will never be applied.
fn is_refusal(error: &Error) -> bool {
    use Code::{
        FailedPrecondition, InvalidArgument, NotFound, OutOfRange, PermissionDenied, Unauthenticated,
    };
    matches!(
        error.code(),
        Some(
            FailedPrecondition | InvalidArgument | NotFound | OutOfRange | PermissionDenied | Unauthenticated
        )
    )
}

fn compare(keys: KeyRange, result: CompareResult, with: TargetUnion) -> Compare {
    let target = match with {
        TargetUnion::Version(_) => CompareTarget::Version,
        TargetUnion::CreateRevision(_) => CompareTarget::Create,
        TargetUnion::ModRevision(_) => CompareTarget::Mod,
        TargetUnion::Value(_) => CompareTarget::Value,
        TargetUnion::Lease(_) => CompareTarget::Lease,
    };

    Compare {
        result: result as i32,
        target: target as i32,
        range_end: keys.range_end().to_vec().into(),
        key: keys.key,
        target_union: Some(with),
    }
}
