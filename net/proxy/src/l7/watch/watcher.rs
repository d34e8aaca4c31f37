//! A client's watcher, which filters the notifications of a shared upstream watch. If a client stops reading, its
//! stream is closed.

use crate::serve::grpc::Outbox;
use client::watch::Notification;
use proto::{
    etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchResponse, watch_create_request::FilterType},
    mvccpb::{Event, event::EventType},
};
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};
use tokio::sync::Notify;

/// A client's watch stream, shared by all of its watchers.
#[derive(Debug)]
pub struct Stream {
    outbox: Outbox<WatchResponse>,
    timed_out: Notify,
    /// True once a response was dropped. A later response would make the client resume after the dropped events.
    has_gap: AtomicBool,
}

impl Stream {
    pub fn new(outbox: Outbox<WatchResponse>) -> Stream {
        Stream { outbox, timed_out: Notify::new(), has_gap: AtomicBool::new(false) }
    }

    /// An ID that is unique among the open streams.
    pub fn id(self: &Arc<Self>) -> usize {
        Arc::as_ptr(self).addr()
    }

    /// Queues a response. If the client is too slow, closes the stream and returns false.
    pub async fn send(&self, response: WatchResponse) -> bool {
        if self.has_gap.load(Ordering::Relaxed) {
            return false;
        }

        let sent = self.outbox.send_promptly(response).await;
        if !sent {
            self.has_gap.store(true, Ordering::Relaxed);
            log::error!(
                "failed to put a watch response on the watcher's proxy stream channel,err is timeout"
            );
            self.timed_out.notify_one();
        }
        sent
    }

    pub fn is_behind(&self) -> bool {
        self.outbox.is_behind()
    }

    /// Resolves once a send has timed out.
    pub async fn timed_out(&self) {
        self.timed_out.notified().await;
    }
}

#[derive(Debug)]
pub struct Watcher {
    pub stream: Arc<Stream>,
    /// The watch ID that the client sees.
    pub id: i64,
    /// The first revision that has not been delivered; 0 until the start revision is known.
    pub next_revision: i64,
    pub last_header: Option<ResponseHeader>,
    progress: bool,
    prev_kv: bool,
    filters: Vec<i32>,
}

impl Watcher {
    pub fn new(stream: Arc<Stream>, id: i64, request: &WatchCreateRequest) -> Watcher {
        Watcher {
            stream,
            id,
            next_revision: request.start_revision,
            last_header: None,
            progress: request.progress_notify,
            prev_kv: request.prev_kv,
            filters: request.filters.clone(),
        }
    }

    /// Filters a notification by this watcher's revision and options, and sends the client whatever remains.
    pub async fn deliver(&mut self, notification: &Notification) {
        if let Some(response) = self.select(notification) {
            self.stream.send(response).await;
        }
    }

    fn select(&mut self, notification: &Notification) -> Option<WatchResponse> {
        let Notification { header, events, created, canceled, compact_revision, .. } = notification;
        let progress = notification.is_progress();
        let is_unwanted_progress = progress && !self.progress;
        let has_only_old_events = !events.is_empty() && self.next_revision > header.revision;
        if is_unwanted_progress || has_only_old_events {
            return None;
        }

        if self.next_revision == 0 {
            self.next_revision = header.revision + 1;
        }
        let revision = |event: &Event| event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
        let new = events.iter().filter(|event| revision(event) >= self.next_revision);
        let wanted = new.clone().filter(|event| !self.filters.contains(&filter_against(event)));
        let events: Vec<Event> = wanted.map(|event| self.copy_for_client(event)).collect();
        // Advance only after filtering, because a revision may have several events.
        self.next_revision = new.map(revision).last().map_or(self.next_revision, |last| last + 1);

        let reports_status = progress || *created || *canceled || *compact_revision != 0;
        if events.is_empty() && !reports_status {
            return None;
        }

        self.last_header = Some(*header);
        Some(WatchResponse {
            header: Some(*header),
            watch_id: self.id,
            created: *created,
            canceled: *canceled,
            compact_revision: *compact_revision,
            events,
            ..WatchResponse::default()
        })
    }

    /// Copies an event, dropping `prev_kv` unless the client requested it. The upstream watch always requests it.
    fn copy_for_client(&self, event: &Event) -> Event {
        let prev_kv = if self.prev_kv { event.prev_kv.clone() } else { None };
        Event { prev_kv, ..event.clone() }
    }
}

/// Returns the filter type that suppresses this event.
fn filter_against(event: &Event) -> i32 {
    match event.r#type == EventType::Delete as i32 {
        true => FilterType::Nodelete as i32,
        false => FilterType::Noput as i32,
    }
}
