//! A client's watcher, which filters the notifications of a shared upstream watch.

use super::source::{Range, Token, revision};
use crate::serve::outbox::{Message, Outbox, TOTAL};
use bytes::Bytes;
use client::{Error, EtcdError, watch::Notification};
use proto::{
    etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchResponse, watch_create_request::FilterType},
    mvccpb::{Event, event::EventType},
};
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::mpsc;

/// The watch ID in the response to a refused create request.
const NO_WATCH: i64 = -1;

/// True if a member has refused a JWT only because roles have changed since the login. That says nothing about the
/// permission. A refused watch has no status, only the text of one.
pub fn needs_new_token(error: &Error) -> bool {
    error.to_string().ends_with(EtcdError::OldAuthRevision.message())
}

/// A client's watch stream, shared by all of its watchers.
pub struct Stream {
    pub outbox: Outbox,
    pub token: Token,
    /// False if the client has come back with a token that was already found outdated. It would do so for ever.
    pub may_log_in_again: bool,
    /// Takes the ID of each watcher that needs to catch up.
    pub paused: mpsc::UnboundedSender<i64>,
}

impl Stream {
    /// Queues a response without events. There are at most three of these for each request, so it needs no room.
    pub fn tell(&self, watch_id: i64, response: &WatchResponse) {
        self.outbox.push(Message::of_watch(&TOTAL, response, 1), watch_id);
    }

    /// True if this refusal of a new watch ends the stream, so that the client logs in again and repeats the watch.
    pub fn retries_after(&self, refusal: &Error) -> bool {
        self.may_log_in_again && needs_new_token(refusal)
    }

    pub fn pause(&self, watch_id: i64) {
        let _ended = self.paused.send(watch_id);
    }

    pub fn refuse(&self, reason: &str) {
        let response = WatchResponse {
            header: Some(ResponseHeader::default()),
            created: true,
            canceled: true,
            cancel_reason: reason.to_owned(),
            ..WatchResponse::default()
        };
        self.tell(NO_WATCH, &response);
    }
}

pub struct Watcher {
    pub stream: Arc<Stream>,
    /// The watch ID that the client sees.
    pub id: i64,
    pub range: Range,
    /// The first revision that has not been delivered.
    pub next_revision: i64,
    /// A member has reported that it has no further events up to this revision. Go etcd before 3.5.13 may do so too early, so
    /// the report counts only once a compaction has removed those revisions.
    pub reported_revision: i64,
    pub phase: Phase,
    pub last_header: Option<ResponseHeader>,
    progress: bool,
    view: View,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Phase {
    /// The client has named no revision, and is not yet confirmed. The header is from a read after its request.
    FromNow(ResponseHeader),
    /// The client has named a revision, and is not yet confirmed.
    FromRevision,
    Confirmed,
}

/// The options that change a response's events.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct View {
    prev_kv: bool,
    puts: bool,
    deletes: bool,
}

impl Watcher {
    /// Without the header `now`, a watcher that names no revision waits for an upstream watch that is not yet created.
    pub fn new(
        stream: Arc<Stream>,
        id: i64,
        request: &WatchCreateRequest,
        now: Option<ResponseHeader>,
    ) -> Watcher {
        let (phase, next_revision) = match request.start_revision {
            0 => (Phase::FromNow(now.unwrap_or_default()), now.map_or(0, |now| now.revision + 1)),
            revision => (Phase::FromRevision, revision),
        };
        let lacks = |filter: FilterType| !request.filters.contains(&(filter as i32));
        Watcher {
            stream,
            id,
            // The request's own bytes would keep a whole buffer alive.
            range: (Bytes::copy_from_slice(&request.key), Bytes::copy_from_slice(&request.range_end)),
            next_revision,
            reported_revision: 0,
            phase,
            last_header: None,
            progress: request.progress_notify,
            view: View {
                prev_kv: request.prev_kv,
                puts: lacks(FilterType::Noput),
                deletes: lacks(FilterType::Nodelete),
            },
        }
    }

    /// Tells the client once that the watch is created. `upstream` is the member's header, unless the upstream watch
    /// was created earlier.
    pub fn confirm(&mut self, upstream: Option<ResponseHeader>) {
        let header = match std::mem::replace(&mut self.phase, Phase::Confirmed) {
            Phase::Confirmed => return,
            Phase::FromRevision => upstream
                .unwrap_or(ResponseHeader { revision: self.next_revision, ..ResponseHeader::default() }),
            Phase::FromNow(read) => {
                let header = upstream.filter(|header| header.revision >= read.revision).unwrap_or(read);
                self.next_revision = header.revision + 1;
                header
            }
        };

        self.last_header = Some(header);
        self.stream.tell(
            self.id,
            &WatchResponse { header: Some(header), created: true, ..WatchResponse::default() },
        );
    }

    /// True if a member's refusal of this watch ends the client's stream, so that the client logs in again and resumes. If the
    /// permission is gone, the new watch is refused at its creation.
    pub fn retries_after(&self, refusal: &Error) -> bool {
        self.phase == Phase::Confirmed || self.stream.retries_after(refusal)
    }

    /// Moves the watcher to a compacted revision. Returns false if it may have missed events before that.
    pub fn pass_compaction(&mut self, compacted: i64) -> bool {
        if self.reported_revision + 1 >= compacted {
            self.next_revision = self.next_revision.max(compacted);
        }
        self.next_revision >= compacted
    }

    /// Sends a progress notification, even if the client has asked for none.
    pub fn report_progress(&self) {
        if let Some(last) = self.last_header.filter(|last| last.revision < self.next_revision - 1) {
            let header = Some(ResponseHeader { revision: self.next_revision - 1, ..last });
            self.stream.tell(self.id, &WatchResponse { header, ..WatchResponse::default() });
        }
    }

    /// Sends the client its part of a notification. Returns false if the watcher must pause, because `is_full` holds for its queue.
    pub fn deliver(&mut self, responses: &mut Responses, is_full: fn(&Outbox) -> bool) -> bool {
        let Notification { header, events, .. } = responses.notification;
        if header.revision + 1 < self.next_revision {
            return true;
        }

        // There are no events before the first one, so a compaction of those revisions must not end a paused watcher.
        let first = events.first().map_or(0, revision).max(self.next_revision);
        let is_wanted = !events.is_empty() || self.progress;
        if is_wanted && let Some(message) = responses.get(first, self.view) {
            if !is_full(&self.stream.outbox) {
                self.stream.outbox.push(message, self.id);
                self.last_header = Some(*header);
            } else if !events.is_empty() {
                self.next_revision = first;
                return false;
            }
        }
        self.next_revision = header.revision + 1;
        true
    }
}

/// The responses for one notification of events or progress. Each is encoded once for all watchers that get it.
pub struct Responses<'a> {
    notification: &'a Notification,
    watchers: usize,
    encoded: BTreeMap<(i64, View), Option<Arc<Message>>>,
}

impl Responses<'_> {
    pub fn new(notification: &Notification, watchers: usize) -> Responses<'_> {
        Responses { notification, watchers, encoded: BTreeMap::new() }
    }

    /// Returns the response with the events from revision `first` on, or `None` if the view has none of them.
    fn get(&mut self, first: i64, view: View) -> Option<Arc<Message>> {
        let Notification { header, events: all, .. } = self.notification;
        let encode = || {
            let wanted = all.iter().filter(|event| revision(event) >= first);
            let events: Vec<Event> = wanted.filter_map(|event| view.of(event)).collect();
            let response = WatchResponse { header: Some(*header), events, ..WatchResponse::default() };
            (all.is_empty() || !response.events.is_empty())
                .then(|| Message::of_watch(&TOTAL, &response, self.watchers))
        };
        self.encoded.entry((first, view)).or_insert_with(encode).clone()
    }
}

impl View {
    fn of(self, event: &Event) -> Option<Event> {
        let is_wanted = if event.r#type == EventType::Delete as i32 { self.deletes } else { self.puts };
        let prev_kv = if self.prev_kv { event.prev_kv.clone() } else { None };
        is_wanted.then(|| Event { r#type: event.r#type, kv: event.kv.clone(), prev_kv })
    }
}
