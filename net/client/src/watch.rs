//! Watches that resume after a lost connection.
//!
//! A watch is recreated at the revision after the last one it delivered, so events are neither reordered nor repeated.
//! Fragmented responses are not used.
//!
//! A [`Watcher`] is one gRPC stream with any number of watches. They are created one at a time, in order, because the
//! server's responses carry no request ID. Only [`Watcher::next`] waits; the other methods just note what is to be sent.
//!
//! Invariant: every live watch is in exactly one of `waiting`, `creating` and `active`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use prost::Message;
use proto::etcdserverpb::{self as pb, watch_request::RequestUnion};
use proto::mvccpb::Event;
use tokio::sync::mpsc;
use tonic::Code;

use crate::call::{Boxed, CallOptions};
use crate::channel::Failure;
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
    /// Set if the stream failed permanently, or the server refused the watch.
    pub close_error: Option<Error>,
    /// True if the server refused to create or to resume this watch. Its stream goes on.
    pub is_refused: bool,
}

/// Identifies a watch within its [`Watcher`].
pub type WatchNumber = usize;

type Stream = (Sender<pb::WatchRequest>, Receiver<pb::WatchResponse>);

/// One stream of watches.
pub struct Watcher {
    client: Client,
    /// The live watches.
    watches: BTreeMap<WatchNumber, Watch>,
    /// The number that [`Watcher::create`] gives to the next watch.
    next_number: WatchNumber,
    waiting: BTreeSet<WatchNumber>,
    /// The watch whose create request awaits its response. It stays here even if it is cancelled meanwhile.
    creating: Option<WatchNumber>,
    /// The confirmed watches, by the server's watch IDs.
    active: BTreeMap<i64, WatchNumber>,
    /// The requests for progress that wait until all watches are confirmed.
    progress_requests: usize,
    link: Link,
    /// Notifications that `next` has not returned yet.
    ready: VecDeque<(WatchNumber, Notification)>,
    backoff: Duration,
    call: CallOptions,
    notify_created: bool,
}

enum Link {
    Closed,
    /// The future is kept, so that the attempt goes on if a call of `next` is cancelled.
    Opening(Boxed<'static, Stream>),
    Open(Box<Stream>),
}

struct Watch {
    /// The request that creates or resumes the watch. Its start revision advances as notifications arrive.
    request: pb::WatchCreateRequest,
    /// The ID that the server has last given to the watch; `None` until the first confirmation.
    id: Option<i64>,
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
            watches: BTreeMap::new(),
            next_number: 0,
            waiting: BTreeSet::new(),
            creating: None,
            active: BTreeMap::new(),
            progress_requests: 0,
            link: Link::Closed,
            ready: VecDeque::new(),
            backoff: Duration::ZERO,
            call,
            notify_created: false,
        }
    }

    /// Enables a notification when each watch is first created, and when the server cancels it.
    #[must_use]
    pub fn with_created_notify(self) -> Watcher {
        Watcher { notify_created: true, ..self }
    }

    /// Adds a watch; its notifications and errors come from [`Watcher::next`]. Watches are numbered from 0.
    pub fn create(&mut self, request: pb::WatchCreateRequest) -> WatchNumber {
        let number = self.next_number;
        self.insert(number, request);
        number
    }

    /// Like [`Watcher::create`], with a number that is higher than all earlier ones.
    pub fn insert(&mut self, number: WatchNumber, request: pb::WatchCreateRequest) {
        assert!(number >= self.next_number, "the numbers of watches ascend");
        self.next_number = number + 1;
        let size = self.client.check_size(request.encoded_len());
        self.watches.insert(number, Watch { request, id: None });
        if let Err(error) = size {
            return self.refuse(number, error);
        }

        self.waiting.insert(number);
        self.send_next();
    }

    /// Ends one watch that could not be created or resumed, unless it was cancelled meanwhile.
    fn refuse(&mut self, number: WatchNumber, error: Error) {
        if self.watches.remove(&number).is_some() {
            self.ready.push_back((number, Notification { is_refused: true, ..Notification::closed(error) }));
        }
    }

    /// Ends a watch, if it is still live.
    pub fn cancel(&mut self, number: WatchNumber) {
        self.waiting.remove(&number);
        if let Some(Watch { id: Some(id), .. }) = self.watches.remove(&number)
            && self.active.get(&id) == Some(&number)
        {
            self.active.remove(&id);
            self.send(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: id }));
        }
    }

    /// Requests a progress notification on all watches.
    pub fn request_progress(&mut self) {
        if !self.watches.is_empty() {
            self.progress_requests += 1;
            self.send_next();
        }
    }

    /// Returns the next notification of any watch, or `None` when no watch is left. Cancel safe.
    pub async fn next(&mut self) -> Option<(WatchNumber, Notification)> {
        loop {
            if let Some(ready) = self.ready.pop_front() {
                return Some(ready);
            }
            if self.watches.is_empty() {
                return None;
            }

            match &mut self.link {
                Link::Closed => self.open(),
                Link::Opening(opening) => match opening.await {
                    Ok(stream) => self.link = Link::Open(Box::new(stream)),
                    Err(error) => self.handle_stream_error(&error),
                },
                Link::Open(stream) => match stream.1.next().await {
                    Ok(Some(response)) => self.handle_response(response),
                    Ok(None) => {
                        self.handle_stream_error(&Error::from_status(&Failure::ConnectionLost.status()))
                    }
                    Err(error) => self.handle_stream_error(&error),
                },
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

    fn handle_response(&mut self, response: pb::WatchResponse) {
        self.backoff = BACKOFF_FIRST;

        if response.created {
            self.created(&response);
            self.send_next();
        } else if response.watch_id == BROADCAST {
            for number in Vec::from_iter(self.active.values().copied()) {
                self.deliver(number, response.clone());
            }
        } else if let Some(&number) = self.active.get(&response.watch_id) {
            self.deliver(number, response);
        }
    }

    fn created(&mut self, response: &pb::WatchResponse) {
        let Some(number) = self.creating.take() else { return };
        let id = response.watch_id;
        if response.canceled {
            return self.refuse(number, Error::from_reason(None, &response.cancel_reason));
        }

        let Some(watch) = self.watches.get_mut(&number) else {
            return self.send(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: id }));
        };
        self.active.insert(id, number);
        // A resumed watch keeps its start revision, and is not announced a second time.
        if watch.id.replace(id).is_some() {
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

    fn deliver(&mut self, number: WatchNumber, response: pb::WatchResponse) {
        let pb::WatchResponse { header, events, compact_revision, canceled, cancel_reason, .. } = response;
        let header = header.unwrap_or_default();
        let request = &mut self.watches.get_mut(&number).expect("an active watch is live").request;
        request.start_revision = match events.last().and_then(|event| event.kv.as_ref()) {
            Some(kv) => kv.mod_revision + 1,
            // Never move backwards: a watch on a future revision can get progress notifications for earlier revisions.
            None => request.start_revision.max(header.revision + 1),
        };

        if canceled {
            // A member keeps a compacted watch until its client cancels it.
            self.cancel(number);
        }
        // As in clientv3, any other cancellation ends the watch without a notification.
        if !canceled || compact_revision != 0 || self.notify_created {
            let notification = Notification {
                header,
                events,
                compact_revision,
                canceled,
                cancel_reason,
                ..Notification::default()
            };
            self.ready.push_back((number, notification));
        }
    }

    /// Sends the next create request, unless one awaits its response. When none is left, sends the requests for progress.
    fn send_next(&mut self) {
        if self.creating.is_some() || !matches!(self.link, Link::Open(_)) {
            return;
        }

        if let Some(create) = self.begin_creation() {
            return self.send(create);
        }
        for _ in 0..std::mem::take(&mut self.progress_requests) {
            self.send(RequestUnion::ProgressRequest(pb::WatchProgressRequest {}));
        }
    }

    fn begin_creation(&mut self) -> Option<RequestUnion> {
        self.creating = self.waiting.pop_first();
        Some(RequestUnion::CreateRequest(self.watches[&self.creating?].request.clone()))
    }

    fn send(&self, request: RequestUnion) {
        if let Link::Open(stream) = &self.link {
            stream.0.send(pb::WatchRequest { request_union: Some(request) });
        }
    }

    /// Begins to open a stream, whose first request creates the first waiting watch.
    fn open(&mut self) {
        let first = pb::WatchRequest { request_union: self.begin_creation() };
        let client = self.client.clone();
        let Watcher { call, backoff, .. } = *self;

        self.link = Link::Opening(Box::pin(async move {
            if !backoff.is_zero() {
                tokio::time::sleep(backoff).await;
            }
            client.duplex(&method::WATCH, call, first).await
        }));
    }

    /// Queues every watch for recreation after a stream failure, or ends them all if the error is not transient.
    fn handle_stream_error(&mut self, error: &Error) {
        self.link = Link::Closed;
        self.backoff = self.backoff.mul_f64(BACKOFF_FACTOR).clamp(BACKOFF_FIRST, BACKOFF_MAX);
        let creating = self.creating.take();
        self.active.clear();

        // The round robin leads the next stream away from a learner.
        let can_move = error.is(EtcdError::NotForLearner) && self.client.current_endpoints().len() > 1;
        if let Some(number) = creating
            && error.is_too_large()
        {
            // A member ends the whole stream for one create request that is too large. The other watches resume.
            self.refuse(number, error.clone());
        } else if (error.is_halt() && !can_move) || error.is(EtcdError::NoLeader) {
            for number in std::mem::take(&mut self.watches).into_keys() {
                self.ready.push_back((number, Notification::closed(error.clone())));
            }
        }
        self.waiting = self.watches.keys().copied().collect();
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
