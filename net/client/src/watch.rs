//! Watches that resume after a lost connection.
//!
//! A watch is recreated at the revision after the last one it delivered, so events are neither reordered nor repeated.
//! Fragmented responses are not used.
//!
//! A [`Watcher`] is one gRPC stream with any number of watches. They are created one at a time, in order, because the
//! server's responses carry no request ID.
//!
//! Invariant: every live watch is in exactly one of `waiting`, whose first element is being created, and `active`,
//! which is keyed by the server's watch ID.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use proto::etcdserverpb as pb;
use proto::mvccpb::Event;
use tokio::sync::mpsc;
use tonic::Code;

use crate::call::{Boxed, CallOptions};
use crate::client::Client;
use crate::error::{Error, EtcdError};
use crate::method;
use crate::stream::{Receiver, Sender};

/// The initial delay before a lost stream is reopened. Every response from the server resets the delay to this value.
const BACKOFF_FIRST: Duration = Duration::from_millis(1);
/// The factor by which the delay grows before each attempt to reopen the stream.
const BACKOFF_FACTOR: f64 = 1.25;
/// The longest delay before an attempt to reopen the stream.
const BACKOFF_MAX: Duration = Duration::from_millis(100);
/// The watch ID of responses that apply to every watch of the stream.
const BROADCAST: i64 = -1;

/// A batch of events, a progress notification, or the start or end of a watch.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Notification {
    pub header: pb::ResponseHeader,
    /// True for the notification that the watch was created; see [`Watcher::with_created_notify`].
    pub created: bool,
    pub events: Vec<Event>,
    /// If not zero, the watch ended because its next revision was compacted, and this is the oldest watchable revision.
    pub compact_revision: i64,
    /// True if the watch has ended; [`Notification::error`] returns the reason.
    pub canceled: bool,
    pub cancel_reason: String,
    /// Set if the stream failed permanently, or the server refused to create the watch.
    pub close_error: Option<Error>,
}

/// Identifies a watch within its [`Watcher`]. Watches are numbered from 0 in order of creation.
pub type WatchNumber = usize;

/// One stream of watches.
pub struct Watcher {
    client: Client,
    watches: Vec<Watch>,
    waiting: VecDeque<WatchNumber>,
    active: BTreeMap<i64, WatchNumber>,
    stream: Option<(Sender<pb::WatchRequest>, Receiver<pb::WatchResponse>)>,
    /// Notifications that `next` has not returned yet.
    ready: VecDeque<(WatchNumber, Notification)>,
    backoff: Duration,
    call: CallOptions,
    notify_created: bool,
}

struct Watch {
    /// The request that creates or resumes the watch. Its start revision advances as notifications arrive.
    request: pb::WatchCreateRequest,
    /// True once the server has confirmed the watch for the first time.
    created_once: bool,
}

impl Notification {
    /// Why the watch ended, if it did.
    #[must_use]
    pub fn error(&self) -> Option<Error> {
        if let Some(error) = &self.close_error {
            return Some(error.clone());
        }
        if self.compact_revision != 0 {
            return Some(Error::of(EtcdError::Compacted));
        }
        if !self.canceled {
            return None;
        }

        if self.cancel_reason.is_empty() {
            return Some(Error::of(EtcdError::FutureRevision));
        }
        Some(Error::from_reason(Some(Code::FailedPrecondition), &self.cancel_reason))
    }

    /// True for a progress notification, which carries only a revision.
    #[must_use]
    pub fn is_progress(&self) -> bool {
        self.events.is_empty()
            && !self.created
            && !self.canceled
            && self.compact_revision == 0
            && self.header.revision != 0
    }

    fn closed(error: Error) -> Notification {
        Notification { canceled: true, close_error: Some(error), ..Notification::default() }
    }
}

impl Watcher {
    /// Creates a watcher whose watches fail when the server has no leader.
    #[must_use]
    pub fn new(client: &Client) -> Watcher {
        Watcher::with_call(client, CallOptions { require_leader: true, ..CallOptions::default() })
    }

    /// Creates a watcher whose watches stay open while the server has no leader.
    #[must_use]
    pub fn without_leader(client: &Client) -> Watcher {
        Watcher::with_call(client, CallOptions::default())
    }

    fn with_call(client: &Client, call: CallOptions) -> Watcher {
        Watcher {
            client: client.clone(),
            watches: Vec::new(),
            waiting: VecDeque::new(),
            active: BTreeMap::new(),
            stream: None,
            ready: VecDeque::new(),
            backoff: BACKOFF_FIRST,
            call,
            notify_created: false,
        }
    }

    /// Enables a notification when each watch is first created.
    #[must_use]
    pub fn with_created_notify(self) -> Watcher {
        Watcher { notify_created: true, ..self }
    }

    /// Adds a watch; its notifications come from [`Watcher::next`].
    ///
    /// # Errors
    /// Opening the stream fails with an error that is not transient.
    pub async fn create(&mut self, request: pb::WatchCreateRequest) -> Result<WatchNumber, Error> {
        let number = self.watches.len();
        self.watches.push(Watch { request, created_once: false });
        self.waiting.push_back(number);

        // If other watches wait, this one is created when the server has confirmed them.
        if self.waiting.len() == 1 {
            self.create_next().await?;
        }
        Ok(number)
    }

    /// Requests a progress notification on all watches.
    ///
    /// # Errors
    /// As [`Watcher::create`].
    pub async fn request_progress(&mut self) -> Result<(), Error> {
        let union = pb::watch_request::RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
        self.send(pb::WatchRequest { request_union: Some(union) }).await
    }

    /// Returns the next notification of any watch, or `None` when no watch is left. Cancel safe.
    pub async fn next(&mut self) -> Option<(WatchNumber, Notification)> {
        loop {
            if let Some(ready) = self.ready.pop_front() {
                return Some(ready);
            }
            if self.waiting.is_empty() && self.active.is_empty() {
                return None;
            }

            if self.stream.is_none() {
                self.reopen().await;
                continue;
            }
            let Some((_, receiver)) = &mut self.stream else { continue };
            match receiver.next().await {
                Ok(Some(response)) => self.handle_response(response).await,
                Ok(None) => self.handle_stream_error(&Error::connection_lost()),
                Err(error) => self.handle_stream_error(&error),
            }
        }
    }

    /// Receives the notifications in a task of their own, so that a slow consumer does not fall behind a compaction.
    /// As in clientv3, the queue has no limit: a full one would lose events.
    #[must_use]
    pub fn read_ahead(mut self) -> mpsc::UnboundedReceiver<Notification> {
        let (sender, receiver) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Some((_, notification)) = self.next().await {
                if sender.send(notification).is_err() {
                    break;
                }
            }
        });
        receiver
    }

    async fn handle_response(&mut self, response: pb::WatchResponse) {
        self.backoff = BACKOFF_FIRST;

        if response.created {
            self.created(response);
            if let Err(error) = self.create_next().await {
                self.handle_stream_error(&error);
            }
            return;
        }

        let id = response.watch_id;
        if response.canceled && response.compact_revision == 0 {
            // A cancellation that is not caused by compaction ends the watch without a notification.
            self.active.remove(&id);
            return;
        }

        let numbers: Vec<WatchNumber> = if id == BROADCAST {
            self.active.values().copied().collect()
        } else {
            self.active.get(&id).copied().into_iter().collect()
        };
        for number in numbers {
            self.deliver(number, &response);
        }
        if response.canceled {
            self.active.remove(&id);
        }
    }

    fn created(&mut self, response: pb::WatchResponse) {
        let Some(number) = self.waiting.pop_front() else { return };
        if response.canceled && !response.cancel_reason.is_empty() {
            let error = Error::from_reason(None, &response.cancel_reason);
            self.ready.push_back((number, Notification::closed(error)));
            return;
        }

        self.active.insert(response.watch_id, number);
        let watch = &mut self.watches[number];
        // A resumed watch keeps its start revision, and is not announced a second time.
        if std::mem::replace(&mut watch.created_once, true) {
            return;
        }

        let header = response.header.unwrap_or_default();
        if watch.request.start_revision == 0 {
            // If the stream is lost before the first event, the watch resumes after the revision at which it began.
            watch.request.start_revision = header.revision + 1;
        }
        if self.notify_created {
            let created = Notification { header, created: true, ..Notification::default() };
            self.ready.push_back((number, created));
        }
    }

    fn deliver(&mut self, number: WatchNumber, response: &pb::WatchResponse) {
        let header = response.header.unwrap_or_default();
        let next = match response.events.last().and_then(|event| event.kv.as_ref()) {
            Some(kv) => kv.mod_revision + 1,
            // Never move backwards: a watch on a future revision can get progress notifications for earlier revisions.
            None => self.watches[number].request.start_revision.max(header.revision + 1),
        };
        self.watches[number].request.start_revision = next;

        let notification = Notification {
            header,
            created: false,
            events: response.events.clone(),
            compact_revision: response.compact_revision,
            canceled: response.canceled,
            cancel_reason: response.cancel_reason.clone(),
            close_error: None,
        };
        self.ready.push_back((number, notification));
    }

    /// Sends the create request of the first waiting watch.
    fn create_next(&mut self) -> Boxed<'_, ()> {
        Box::pin(async move {
            let Some(head) = self.waiting.front() else { return Ok(()) };
            let create = self.watches[*head].request.clone();
            let union = pb::watch_request::RequestUnion::CreateRequest(create);
            self.send(pb::WatchRequest { request_union: Some(union) }).await
        })
    }

    async fn send(&mut self, request: pb::WatchRequest) -> Result<(), Error> {
        if let Some((sender, _)) = &self.stream {
            sender.send(request).await;
            return Ok(());
        }

        loop {
            match self.client.duplex(&method::WATCH, self.call, request.clone()).await {
                Ok(stream) => {
                    self.stream = Some(stream);
                    return Ok(());
                }
                Err(error) if error.is_halt() || error.is(EtcdError::NoLeader) => return Err(error),
                Err(_) => self.pause().await,
            }
        }
    }

    async fn reopen(&mut self) {
        self.pause().await;
        if let Err(error) = self.create_next().await {
            self.handle_stream_error(&error);
        }
    }

    async fn pause(&mut self) {
        self.backoff = self.backoff.mul_f64(BACKOFF_FACTOR).min(BACKOFF_MAX);
        tokio::time::sleep(self.backoff).await;
    }

    /// Queues every watch for recreation after a stream failure, or ends them all if the error is not transient.
    fn handle_stream_error(&mut self, error: &Error) {
        self.stream = None;
        let active = std::mem::take(&mut self.active);
        self.waiting.extend(active.into_values());

        if error.is_halt() || error.is(EtcdError::NoLeader) {
            for number in std::mem::take(&mut self.waiting) {
                self.ready.push_back((number, Notification::closed(error.clone())));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(notification: Notification, text: &str) {
        assert_eq!(notification.error().map(|error| error.to_string()).unwrap_or_default(), text);
    }

    #[test]
    fn cancellation_errors() {
        check(Notification::default(), "");
        check(
            Notification { compact_revision: 3, canceled: true, ..Notification::default() },
            EtcdError::Compacted.message(),
        );
        check(
            Notification { canceled: true, ..Notification::default() },
            EtcdError::FutureRevision.message(),
        );
        check(
            Notification { canceled: true, cancel_reason: "x".into(), ..Notification::default() },
            "rpc error: code = FailedPrecondition desc = x",
        );
    }
}
