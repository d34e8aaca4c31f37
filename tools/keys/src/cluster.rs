//! The calls to a cluster, each with its own deadline.

use std::time::Duration;

use client::{CallOptions, Client, method};
use proto::{
    etcdserverpb::{
        LeaseTimeToLiveRequest, RangeRequest, RangeResponse, StatusRequest, StatusResponse, TxnRequest,
        TxnResponse,
    },
    mvccpb::KeyValue,
};

use crate::error::Error;

const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";
const FUTURE: &str = "etcdserver: mvcc: required revision is a future revision";

#[derive(Clone, Debug)]
pub struct Cluster {
    pub client: Client,
    /// The time limit of each call.
    pub timeout: Duration,
}

impl Cluster {
    pub(crate) fn call(&self) -> CallOptions {
        CallOptions::with_timeout(self.timeout)
    }

    pub(crate) async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        let revision = request.revision;
        self.client.call(&method::RANGE, self.call(), request).await.map_err(|error| match error {
            error if error.is(COMPACTED) => Error::Compacted(revision),
            error if error.is(FUTURE) => Error::FutureRevision(revision),
            error => error.into(),
        })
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

    /// Does not ask for the lease's keys, which the user may have no permission to read.
    pub(crate) async fn has_lease(&self, id: i64) -> Result<bool, Error> {
        let request = LeaseTimeToLiveRequest { id, keys: false };
        Ok(self.client.call(&method::LEASE_TIME_TO_LIVE, self.call(), request).await?.ttl >= 0)
    }

    /// Returns `None` if the member does not respond, or refuses this user.
    pub(crate) async fn status(&self) -> Option<StatusResponse> {
        self.client.call(&method::STATUS, self.call(), StatusRequest {}).await.ok()
    }
}
