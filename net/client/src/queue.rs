//! The queue behind locks and elections: leased keys under one prefix, ordered by create revision.
//!
//! The oldest key is the head; the owners of the others wait until all older keys are deleted. Each key has the form
//! `<name>/<lease in hexadecimal>`, so a lease has at most one position. The caller must keep the lease alive.

use proto::etcdserverpb as pb;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::mvccpb::KeyValue;
use proto::mvccpb::event::EventType;

use crate::call::CallOptions;
use crate::client::Client;
use crate::error::Error;
use crate::method;
use crate::prefix_range_end;
use crate::watch::Watcher;

/// A position in the queue.
#[derive(Debug, Clone)]
pub struct Ticket {
    client: Client,
    /// The prefix of all keys in the queue: `<name>/`.
    prefix: Vec<u8>,
    pub key: Vec<u8>,
    /// Create revision of the key.
    pub revision: i64,
}

/// The confirmation that a ticket is first in its queue.
#[derive(Debug)]
pub struct Head {
    /// The revision at which the ticket is known to be first. If the ticket had to wait, this is the revision of
    /// `response`. Otherwise it is the ticket's create revision.
    pub revision: i64,
    /// The ticket's key, read after all older keys were gone.
    pub response: pb::RangeResponse,
}

impl Ticket {
    /// Joins the queue by creating the lease's key with `value`.
    ///
    /// # Errors
    /// The server returns an error, or the connection is lost.
    pub async fn enqueue(client: &Client, name: &[u8], lease: i64, value: &[u8]) -> Result<Ticket, Error> {
        let prefix = [name, b"/"].concat();
        let key = [prefix.as_slice(), format!("{lease:x}").as_bytes()].concat();

        let put = pb::PutRequest {
            key: key.clone().into(),
            value: value.to_vec().into(),
            lease,
            ..pb::PutRequest::default()
        };
        let get = pb::RangeRequest { key: key.clone().into(), ..pb::RangeRequest::default() };
        let request = pb::TxnRequest {
            compare: vec![created_at(&key, 0)],
            success: vec![operation(Request::RequestPut(put))],
            failure: vec![operation(Request::RequestRange(get))],
        };
        let response = client.call(&method::TXN, CallOptions::default(), request).await?;

        let revision = match response.responses.first().and_then(|part| part.response.as_ref()) {
            // The lease already has a key in this queue, and keeps that position.
            Some(Response::ResponseRange(range)) => range.kvs.first().map_or(0, |kv| kv.create_revision),
            _ => response.header.unwrap_or_default().revision,
        };
        Ok(Ticket { client: client.clone(), prefix, key, revision })
    }

    /// Waits until the ticket is first in the queue. Returns `None` if the ticket's key was deleted in the meantime. A
    /// recreated key also gives `None`, because it has lost its place in the queue.
    ///
    /// # Errors
    /// The server refused, or the watch on an older key ended.
    pub async fn wait_for_head(&self) -> Result<Option<Head>, Error> {
        let waited = self.wait_for_older_keys().await?;
        let request = pb::RangeRequest { key: self.key.clone().into(), ..pb::RangeRequest::default() };
        let response = self.client.call(&method::RANGE, CallOptions::default(), request).await?;
        let queued = response.kvs.first().is_some_and(|kv| kv.create_revision == self.revision);
        let revision = if waited { response.header.unwrap_or_default().revision } else { self.revision };
        Ok(queued.then_some(Head { revision, response }))
    }

    /// Waits until all keys older than the ticket's are deleted. Returns whether it had to wait.
    async fn wait_for_older_keys(&self) -> Result<bool, Error> {
        let mut waited = false;
        loop {
            // Watch only the next older key, so that a deletion wakes one waiter and not all of them.
            let request = pb::RangeRequest {
                max_create_revision: self.revision - 1,
                ..first_by_creation(&self.prefix, SortOrder::Descend)
            };
            // Do not send a `max_create_revision` of 0, which the server reads as no limit. The ticket then has
            // revision 1, so no key is older.
            if request.max_create_revision == 0 {
                return Ok(waited);
            }

            let response = self.client.call(&method::RANGE, CallOptions::default(), request).await?;
            let Some(older) = response.kvs.into_iter().next() else { return Ok(waited) };
            waited = true;
            self.wait_for_deletion(&older, response.header.unwrap_or_default().revision).await?;
        }
    }

    async fn wait_for_deletion(&self, kv: &KeyValue, revision: i64) -> Result<(), Error> {
        let mut watcher = Watcher::without_leader(&self.client);
        let request = pb::WatchCreateRequest {
            key: kv.key.clone(),
            start_revision: revision,
            ..pb::WatchCreateRequest::default()
        };
        watcher.create(request);

        while let Some((_, notification)) = watcher.next().await {
            if let Some(error) = notification.error() {
                return Err(error);
            }
            if notification.events.iter().any(|event| event.r#type == EventType::Delete as i32) {
                return Ok(());
            }
        }
        Err(Error::Plain("lost watcher waiting for delete".to_owned()))
    }

    /// Deletes the ticket's key, unless it has since been deleted and created again.
    ///
    /// # Errors
    /// As [`Ticket::enqueue`].
    pub async fn leave(&self) -> Result<(), Error> {
        let delete =
            pb::DeleteRangeRequest { key: self.key.clone().into(), ..pb::DeleteRangeRequest::default() };
        let request = pb::TxnRequest {
            compare: vec![created_at(&self.key, self.revision)],
            success: vec![operation(Request::RequestDeleteRange(delete))],
            failure: vec![],
        };
        self.client.call(&method::TXN, CallOptions::default(), request).await.map(drop)
    }
}

/// Follows the head of a queue.
pub struct Observer {
    client: Client,
    prefix: Vec<u8>,
    /// The watch on the current head's key.
    head: Option<Watcher>,
    /// Responses that `next` has not returned yet.
    ready: std::collections::VecDeque<pb::RangeResponse>,
}

impl Observer {
    #[must_use]
    pub fn new(client: &Client, name: &[u8]) -> Observer {
        let prefix = [name, b"/"].concat();
        Observer { client: client.clone(), prefix, head: None, ready: std::collections::VecDeque::new() }
    }

    /// Waits for a new head, or a new value of the current head.
    ///
    /// # Errors
    /// A call fails or a watch ends.
    pub async fn next(&mut self) -> Result<pb::RangeResponse, Error> {
        loop {
            if let Some(ready) = self.ready.pop_front() {
                return Ok(ready);
            }

            match &mut self.head {
                None => self.find_head().await?,
                Some(watcher) => {
                    let Some((_, notification)) = watcher.next().await else { return Err(watch_lost()) };
                    if let Some(error) = notification.error() {
                        return Err(error);
                    }

                    for event in notification.events {
                        if event.r#type == EventType::Delete as i32 {
                            self.head = None;
                            break;
                        }
                        self.ready
                            .push_back(range_response(notification.header, event.kv.unwrap_or_default()));
                    }
                }
            }
        }
    }

    async fn find_head(&mut self) -> Result<(), Error> {
        let request = first_by_creation(&self.prefix, SortOrder::Ascend);
        let response = self.client.call(&method::RANGE, CallOptions::default(), request).await?;
        let header = response.header.unwrap_or_default();
        let (header, kv) = match response.kvs.into_iter().next() {
            Some(kv) => (header, kv),
            None => self.first_put(header).await?,
        };

        let mut watcher = Watcher::without_leader(&self.client);
        let request = pb::WatchCreateRequest {
            key: kv.key.clone(),
            start_revision: header.revision + 1,
            ..pb::WatchCreateRequest::default()
        };
        watcher.create(request);

        self.head = Some(watcher);
        self.ready.push_back(range_response(header, kv));
        Ok(())
    }

    /// Waits for the first key of an empty queue.
    async fn first_put(&self, header: pb::ResponseHeader) -> Result<(pb::ResponseHeader, KeyValue), Error> {
        let mut watcher = Watcher::without_leader(&self.client);
        let request = pb::WatchCreateRequest {
            key: self.prefix.clone().into(),
            range_end: prefix_range_end(&self.prefix).into(),
            start_revision: header.revision,
            ..pb::WatchCreateRequest::default()
        };
        watcher.create(request);

        while let Some((_, notification)) = watcher.next().await {
            if let Some(error) = notification.error() {
                return Err(error);
            }

            let put = notification.events.into_iter().find(|event| event.r#type == EventType::Put as i32);
            if let Some(kv) = put.and_then(|event| event.kv) {
                // Use this event's revision, so that the next watch sees any later events of this notification.
                let header = pb::ResponseHeader { revision: kv.mod_revision, ..notification.header };
                return Ok((header, kv));
            }
        }
        Err(watch_lost())
    }
}

fn watch_lost() -> Error {
    Error::Plain("lost watcher of the head".to_owned())
}

fn range_response(header: pb::ResponseHeader, kv: KeyValue) -> pb::RangeResponse {
    pb::RangeResponse { header: Some(header), kvs: vec![kv], ..pb::RangeResponse::default() }
}

fn operation(request: Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

/// Compares the key's create revision with `revision`; 0 means that the key does not exist.
fn created_at(key: &[u8], revision: i64) -> pb::Compare {
    pb::Compare {
        result: CompareResult::Equal as i32,
        target: CompareTarget::Create as i32,
        key: key.to_vec().into(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..pb::Compare::default()
    }
}

/// Builds a request for the oldest (ascending) or newest (descending) key under a prefix.
fn first_by_creation(prefix: &[u8], order: SortOrder) -> pb::RangeRequest {
    pb::RangeRequest {
        key: prefix.to_vec().into(),
        range_end: prefix_range_end(prefix).into(),
        limit: 1,
        sort_order: order as i32,
        sort_target: SortTarget::Create as i32,
        ..pb::RangeRequest::default()
    }
}
