//! The queue behind locks and elections: leased keys under one prefix, ordered by create revision.
//!
//! The oldest key is the head; the owners of the others wait until all older keys are deleted. Each key has the form
//! `<name>/<lease in hexadecimal>`, so a lease has at most one position. The caller must keep the lease alive.

use bytes::Bytes;
use proto::etcdserverpb as pb;
use proto::mvccpb::KeyValue;
use proto::mvccpb::event::EventType;
use proto::queue;

use crate::call::CallOptions;
use crate::client::Client;
use crate::error::Error;
use crate::method;
use crate::prefix_range_end;
use crate::watch::Watcher;

/// Pause after a failed read or watch of a ticket's own key.
const RETRY_WAIT: std::time::Duration = std::time::Duration::from_millis(500);

/// A position in the queue.
#[derive(Debug, Clone)]
pub struct Ticket {
    client: Client,
    /// The prefix of all keys in the queue: `<name>/`.
    prefix: Bytes,
    pub key: Bytes,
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
        let key = queue::key(name, lease);
        let request = queue::enter(&key, value.to_vec().into(), lease, None);
        let response = client.call(&method::TXN, CallOptions::default(), request).await?;
        Ok(Ticket {
            client: client.clone(),
            prefix: queue::prefix(name),
            key,
            revision: queue::create_revision(&response),
        })
    }

    /// Waits until the ticket is first in the queue. Returns `None` if the ticket's key was deleted in the meantime. A
    /// recreated key also gives `None`, because it has lost its place in the queue.
    ///
    /// # Errors
    /// The server refused, or the watch on an older key ended.
    pub async fn wait_for_head(&self) -> Result<Option<Head>, Error> {
        let waited = self.wait_for_older_keys().await?;
        let request = queue::get(&self.key);
        let response = self.client.call(&method::RANGE, CallOptions::default(), request).await?;
        let queued = queue::has_kept_place(&response, self.revision);
        let revision = if waited { response.header.unwrap_or_default().revision } else { self.revision };
        Ok(queued.then_some(Head { revision, response }))
    }

    /// Waits until all keys older than the ticket's are deleted. Returns whether it had to wait.
    async fn wait_for_older_keys(&self) -> Result<bool, Error> {
        let mut waited = false;
        loop {
            // Watch only the next older key, so that a deletion wakes one waiter and not all of them.
            let request = queue::predecessor(&self.prefix, self.revision);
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

    /// Returns once the ticket's key is known to be deleted. It outlasts errors, so the caller must also watch the lease.
    pub async fn lost(&self) {
        loop {
            let request = queue::get(&self.key);
            if let Ok(response) = self.client.call(&method::RANGE, CallOptions::default(), request).await {
                let Some(kv) = response.kvs.first().filter(|kv| kv.create_revision == self.revision) else {
                    return;
                };
                if self.wait_for_deletion(kv, response.header.unwrap_or_default().revision).await.is_ok() {
                    return;
                }
            }
            tokio::time::sleep(RETRY_WAIT).await;
        }
    }

    /// Deletes the ticket's key, unless it has since been deleted and created again.
    ///
    /// # Errors
    /// As [`Ticket::enqueue`].
    pub async fn leave(&self) -> Result<(), Error> {
        let request = queue::leave(&self.key, self.revision);
        self.client.call(&method::TXN, CallOptions::default(), request).await.map(drop)
    }
}

/// Follows the head of a queue.
pub struct Observer {
    client: Client,
    prefix: Bytes,
    /// The watch on the current head's key.
    head: Option<Watcher>,
    /// Responses that `next` has not returned yet.
    ready: std::collections::VecDeque<pb::RangeResponse>,
}

impl Observer {
    #[must_use]
    pub fn new(client: &Client, name: &[u8]) -> Observer {
        let prefix = queue::prefix(name);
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
        let request = queue::owner(&self.prefix);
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
            key: self.prefix.clone(),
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
