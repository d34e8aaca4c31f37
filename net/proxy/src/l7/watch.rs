//! The Watch service. Client watchers ([`watcher`]) of the same key range and token share an upstream watch ([`broadcast`]) when
//! their revisions allow it. Upstream watches with the same token share a stream ([`feed`]). The watchers of a slow
//! client pause, and [`catch_up`] by themselves.
//!
//! As in etcd's proxy, progress requests get no response.

mod broadcast;
mod catch_up;
mod feed;
mod source;
mod turns;
mod watcher;

use super::store::Store;
use crate::serve::{
    grpc::{Caller, Requests, is_transient, upstream_status},
    outbox::Outbox,
};
use broadcast::Broadcasts;
use bytes::Bytes;
use catch_up::CatchUp;
use client::{Error, EtcdError};
use proto::etcdserverpb::{
    RangeRequest, ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse,
    watch_request::RequestUnion,
};
use source::Source;
use std::sync::Arc;
use tokio::sync::mpsc;
use tonic::Status;
use turns::Turns;
use watcher::{Stream, Watcher, needs_new_token};

pub struct Watches {
    store: Arc<Store>,
    source: Source,
    broadcasts: Broadcasts,
    turns: Turns,
}

impl Watches {
    pub fn new(store: Arc<Store>) -> Watches {
        let source = Source { upstream: Arc::clone(&store.upstream), namespace: store.namespace.clone() };
        Watches { store, broadcasts: Broadcasts::new(source.clone()), source, turns: Turns::default() }
    }

    /// Serves a client's watch stream. As in etcd's proxy, a stream that its client closes ends with `context canceled`.
    pub async fn stream(
        &self,
        caller: Caller,
        requests: Requests<WatchRequest>,
        outbox: Outbox,
    ) -> Result<(), Status> {
        let (sender, paused) = mpsc::unbounded_channel();
        let token = caller.token.clone();
        let may_log_in_again = !self.broadcasts.lock().is_long_outdated(&token);
        let stream = Arc::new(Stream { outbox, token, may_log_in_again, paused: sender });
        let session = Session { watches: self, caller, stream };
        let Watches { source, broadcasts, turns, .. } = self;
        let catch_up = CatchUp { source, broadcasts, turns, stream: &session.stream, paused };

        tokio::select! {
            read = session.read(requests) => read?,
            never = catch_up.run() => match never {},
        }
        Err(Status::cancelled("context canceled"))
    }
}

/// Dropping a session removes its watchers.
struct Session<'a> {
    watches: &'a Watches,
    caller: Caller,
    stream: Arc<Stream>,
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        self.watches.broadcasts.lock().remove_stream(self.stream.outbox.id());
    }
}

impl Session<'_> {
    async fn read(&self, mut requests: Requests<WatchRequest>) -> Result<(), Status> {
        let mut next_id = 0;
        while let Ok(Some(WatchRequest { request_union })) = requests.next().await {
            match request_union {
                Some(RequestUnion::CreateRequest(request)) => self.create(request, &mut next_id).await?,
                Some(RequestUnion::CancelRequest(request)) => self.cancel(request.watch_id),
                other => {
                    log::error!(request:? = other; "not supported request type by gRPC proxy");
                }
            }
            // Each request gets a response, so a client that does not read them must not send more.
            self.stream.outbox.room().await;
        }
        Ok(())
    }

    async fn create(&self, request: WatchCreateRequest, next_id: &mut i64) -> Result<(), Status> {
        if request.start_revision < 0 {
            self.stream.refuse(EtcdError::Compacted.message());
            return Ok(());
        }

        let WatchCreateRequest { key, range_end: end, .. } = &request;
        let is_empty_range = !end.is_empty() && end <= key && end.as_ref() != b"\0";
        let now = match self.check_permission(key, end).await {
            Ok(now) => Some(now),
            // A member knows the user of a stream that has watched before, and checks the upstream watch against its roles.
            Err(error) if needs_new_token(&error) && *next_id > 0 => None,
            // A refusal is final for the client, but it resumes a stream that has failed.
            Err(error) if is_transient(&error) || self.stream.retries_after(&error) => {
                self.watches.broadcasts.lock().prepare_retry(&self.stream, &error);
                return Err(Status::unavailable(upstream_status(&error).message()));
            }
            Err(error) => {
                self.stream.refuse(&error.to_string());
                return Ok(());
            }
        };

        if is_empty_range {
            self.stream.refuse("");
        } else {
            let watcher = Watcher::new(Arc::clone(&self.stream), *next_id, &request, now);
            *next_id += 1;
            self.watches.broadcasts.lock().add(watcher);
        }
        Ok(())
    }

    /// Checks that the caller may read the range, by reading it with the caller's token. Returns that read's header.
    async fn check_permission(&self, key: &Bytes, end: &Bytes) -> Result<ResponseHeader, Error> {
        let all = || Bytes::from_static(b"\0");
        let (key, range_end) = if key.is_empty() { (all(), all()) } else { (key.clone(), end.clone()) };
        let request = RangeRequest {
            key,
            range_end,
            limit: 1,
            serializable: true,
            count_only: true,
            ..RangeRequest::default()
        };
        Ok(self.watches.store.range(&self.caller, request).await?.header.unwrap_or_default())
    }

    fn cancel(&self, id: i64) {
        if let Some(header) = self.watches.broadcasts.lock().cancel(self.stream.outbox.id(), id) {
            self.stream.tell(id, &WatchResponse { header, canceled: true, ..WatchResponse::default() });
        }
    }
}
