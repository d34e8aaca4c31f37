//! The Watch service. Client watchers ([`watcher`]) of the same key range share an upstream watch ([`broadcast`]) when
//! their revisions allow it.
//!
//! As in etcd's proxy, progress requests get no response.

mod broadcast;
mod feed;
mod watcher;

use super::store::Store;
use crate::serve::grpc::{Caller, Outbox, Requests};
use broadcast::Broadcasts;
use bytes::Bytes;
use client::{Error, EtcdError};
use proto::etcdserverpb::{
    RangeRequest, ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse,
    watch_request::RequestUnion,
};
use std::{collections::HashMap, sync::Arc};
use tonic::Status;
use watcher::{Stream, Watcher};

/// The watch ID in the response to a rejected create request.
const NO_WATCH: i64 = -1;

/// The key and range end of a watch.
type Range = (Bytes, Bytes);

#[derive(Debug)]
pub struct Watches {
    store: Arc<Store>,
    broadcasts: Arc<Broadcasts>,
}

impl Watches {
    pub fn new(store: Arc<Store>) -> Watches {
        let broadcasts = Broadcasts::new(Arc::clone(&store.upstream), store.namespace.clone());
        Watches { store, broadcasts: Arc::new(broadcasts) }
    }

    /// Serves a client's watch stream. As in etcd's proxy, the stream always ends with `context canceled`.
    pub async fn stream(
        &self,
        caller: Caller,
        requests: Requests<WatchRequest>,
        outbox: Outbox<WatchResponse>,
    ) -> Result<(), Status> {
        let stream = Arc::new(Stream::new(outbox));
        let mut session = Session {
            watches: self,
            caller,
            stream: Arc::clone(&stream),
            registrations: Registrations {
                broadcasts: Arc::clone(&self.broadcasts),
                stream: stream.id(),
                ranges: HashMap::new(),
            },
            next_id: 0,
        };

        tokio::select! {
            () = session.read(requests) => {}
            () = stream.timed_out() => {}
        }
        Err(Status::cancelled("context canceled"))
    }

    /// Checks that the caller may read the range, by reading it with the caller's token.
    async fn check_permission(&self, caller: &Caller, (key, end): &Range) -> Result<(), Error> {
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
        self.store.range(caller, request).await.map(drop)
    }
}

/// The watchers of one stream. Dropping this removes them from their broadcasts.
struct Registrations {
    broadcasts: Arc<Broadcasts>,
    /// The ID of the client's stream.
    stream: usize,
    /// The watched range for each watch ID.
    ranges: HashMap<i64, Range>,
}

impl Drop for Registrations {
    fn drop(&mut self) {
        let broadcasts = Arc::clone(&self.broadcasts);
        let stream = self.stream;
        let ranges = std::mem::take(&mut self.ranges);
        crate::task::spawn(async move {
            for (id, range) in ranges {
                broadcasts.remove(&range, stream, id).await;
            }
        });
    }
}

struct Session<'a> {
    watches: &'a Watches,
    caller: Caller,
    stream: Arc<Stream>,
    registrations: Registrations,
    next_id: i64,
}

impl Session<'_> {
    async fn read(&mut self, mut requests: Requests<WatchRequest>) {
        while let Ok(Some(WatchRequest { request_union })) = requests.next().await {
            match request_union {
                Some(RequestUnion::CreateRequest(request)) => self.create(request).await,
                Some(RequestUnion::CancelRequest(request)) => self.cancel(request.watch_id).await,
                other => {
                    log::error!(request:? = other; "not supported request type by gRPC proxy");
                }
            }
        }
    }

    async fn create(&mut self, request: WatchCreateRequest) {
        if request.start_revision < 0 {
            return self.refuse(EtcdError::Compacted.message()).await;
        }

        let range = (request.key.clone(), request.range_end.clone());
        if let Err(error) = self.watches.check_permission(&self.caller, &range).await {
            return self.refuse(&error.to_string()).await;
        }

        let (key, end) = &range;
        let is_empty_range = !end.is_empty() && end <= key && end.as_ref() != b"\0";
        if is_empty_range {
            return self.refuse("").await;
        }

        let watcher = Watcher::new(Arc::clone(&self.stream), self.next_id, &request);
        self.registrations.ranges.insert(self.next_id, range.clone());
        self.next_id += 1;
        self.watches.broadcasts.add(range, watcher, &self.caller).await;
    }

    async fn cancel(&mut self, id: i64) {
        let Some(range) = self.registrations.ranges.remove(&id) else { return };
        if let Some(watcher) = self.watches.broadcasts.remove(&range, self.registrations.stream, id).await {
            let response = WatchResponse {
                header: watcher.last_header,
                watch_id: id,
                canceled: true,
                ..WatchResponse::default()
            };
            self.stream.send(response).await;
        }
    }

    async fn refuse(&self, reason: &str) {
        let response = WatchResponse {
            header: Some(ResponseHeader::default()),
            watch_id: NO_WATCH,
            created: true,
            canceled: true,
            cancel_reason: reason.to_owned(),
            ..WatchResponse::default()
        };
        self.stream.send(response).await;
    }
}
