//! A broadcast is one upstream watch that feeds several client watchers of the same key range.
//!
//! A new watcher joins a broadcast that has not passed the watcher's start revision. When a broadcast with few watchers
//! catches up with another broadcast, its watchers move there, and skip events that they have already sent.
//!
//! Each key range has its own lock, held during delivery. A slow client therefore delays only watchers of the same
//! range. The delay is bounded, because sending to a client has a timeout.

use super::{Range, watcher::Watcher};
use crate::{
    l7::{namespace::Namespace, upstream::Upstream},
    metrics,
    serve::grpc::Caller,
};
use client::{
    Client,
    watch::{self, Notification},
};
use proto::etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchResponse};
use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
};
use tokio::task::AbortHandle;

/// A broadcast with at least this many watchers is not merged into another.
const UNMERGED_WATCHERS_MIN: usize = 5;

#[derive(Debug)]
pub struct Broadcasts {
    upstream: Arc<Upstream>,
    namespace: Namespace,
    ranges: Mutex<HashMap<Range, Arc<tokio::sync::Mutex<Group>>>>,
    /// The number that will identify the next broadcast.
    next: AtomicU64,
}

/// The broadcasts of one range of keys.
#[derive(Debug, Default)]
struct Group {
    broadcasts: Vec<Broadcast>,
    /// Watchers whose upstream watch has ended. They stay here until their clients cancel them.
    ended: Vec<Watcher>,
    /// True once the group has become empty and was removed from `Broadcasts::ranges`. No watcher may join it then.
    removed: bool,
    /// This group's current contribution to [`metrics::WATCHERS_COALESCING`].
    coalescing: i64,
}

#[derive(Debug)]
struct Broadcast {
    number: u64,
    /// The first revision that has not been delivered.
    next_revision: i64,
    /// Whether the upstream watch has sent its first response.
    started: bool,
    watchers: Vec<Watcher>,
    task: Option<AbortHandle>,
}

impl Broadcasts {
    pub fn new(upstream: Arc<Upstream>, namespace: Namespace) -> Broadcasts {
        Broadcasts { upstream, namespace, ranges: Mutex::default(), next: AtomicU64::new(0) }
    }

    /// Adds a watcher to a suitable broadcast, or starts a new one for it.
    pub async fn add(self: &Arc<Self>, range: Range, watcher: Watcher, caller: &Caller) {
        loop {
            let shared = Arc::clone(self.ranges().entry(range.clone()).or_default());
            let mut group = shared.lock().await;
            if group.removed {
                continue;
            }
            let Some(watcher) = group.join(watcher).await else { return };
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            let next_revision = watcher.next_revision;
            let client = self.upstream.client_of(caller);
            let run = Arc::clone(self).run(client, range, Arc::clone(&shared), number, next_revision);
            let task = Some(crate::task::spawn(run).abort_handle());
            group.broadcasts.push(Broadcast {
                number,
                next_revision,
                started: false,
                watchers: vec![watcher],
                task,
            });
            return;
        }
    }

    /// Removes a watcher and returns it, if it is still registered.
    pub async fn remove(&self, range: &Range, stream: usize, id: i64) -> Option<Watcher> {
        let shared = Arc::clone(self.ranges().get(range)?);
        let mut group = shared.lock().await;
        let watcher = group.remove(stream, id);
        self.remove_if_empty(range, &mut group);
        watcher
    }

    async fn run(
        self: Arc<Self>,
        client: Client,
        range: Range,
        shared: Arc<tokio::sync::Mutex<Group>>,
        number: u64,
        start_revision: i64,
    ) {
        let mut watch = watch::Watcher::without_leader(&client).with_created_notify();
        let (mut key, mut range_end) = range.clone();
        self.namespace.add_prefix(&mut key, &mut range_end);
        let request = WatchCreateRequest {
            key,
            range_end,
            start_revision,
            progress_notify: true,
            prev_kv: true,
            ..WatchCreateRequest::default()
        };
        if let Err(error) = watch.create(request).await {
            log::warn!(error:% = error; "failed to watch");
        }
        while let Some((_, mut notification)) = watch.next().await {
            for event in &mut notification.events {
                self.namespace.strip_pairs(event.kv.iter_mut().chain(&mut event.prev_kv));
            }
            // A Go member reports its current revision even if older events are still to come. Clients resume after
            // the header's revision, and would miss those events.
            if let Some(last) = notification.events.last().and_then(|event| event.kv.as_ref()) {
                notification.header.revision = last.mod_revision;
            }
            let mut group = shared.lock().await;
            if !group.deliver(number, &notification).await {
                return;
            }
            if notification.canceled {
                // Keep the lock: a watcher that joined now would miss the cancellation.
                group.end(number, true).await;
                return self.remove_if_empty(&range, &mut group);
            }
        }
        // The upstream watch has ended, so cancel the remaining watchers.
        let mut group = shared.lock().await;
        group.end(number, false).await;
        self.remove_if_empty(&range, &mut group);
    }

    fn remove_if_empty(&self, range: &Range, group: &mut Group) {
        group.update_metric();
        if group.broadcasts.is_empty() && group.ended.is_empty() && !group.removed {
            group.removed = true;
            self.ranges().remove(range);
        }
    }

    fn ranges(&self) -> MutexGuard<'_, HashMap<Range, Arc<tokio::sync::Mutex<Group>>>> {
        self.ranges.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Group {
    /// Adds the watcher to an existing broadcast. Gives the watcher back if no broadcast is suitable.
    async fn join(&mut self, watcher: Watcher) -> Option<Watcher> {
        let first = watcher.next_revision;
        let fits = |broadcast: &&mut Broadcast| {
            broadcast.next_revision <= first && (broadcast.next_revision != 0 || first == 0)
        };
        let Some(broadcast) = self.broadcasts.iter_mut().find(fits) else { return Some(watcher) };
        // The upstream `created` response has already been delivered, so synthesize one for this watcher.
        if broadcast.started {
            let created = WatchResponse {
                header: Some(ResponseHeader { revision: first, ..ResponseHeader::default() }),
                watch_id: watcher.id,
                created: true,
                ..WatchResponse::default()
            };
            watcher.stream.send(created).await;
        }
        broadcast.watchers.push(watcher);
        self.update_metric();
        None
    }

    fn remove(&mut self, stream: usize, id: i64) -> Option<Watcher> {
        let own = |watcher: &Watcher| watcher.id == id && watcher.stream.id() == stream;
        if let Some(found) = self.ended.iter().position(own) {
            return Some(self.ended.swap_remove(found));
        }
        for at in 0..self.broadcasts.len() {
            let watchers = &mut self.broadcasts[at].watchers;
            let Some(found) = watchers.iter().position(own) else { continue };
            let watcher = watchers.swap_remove(found);
            if watchers.is_empty()
                && let Some(task) = self.broadcasts.swap_remove(at).task
            {
                task.abort();
            }
            return Some(watcher);
        }
        None
    }

    /// Delivers a notification to a broadcast's watchers. Returns false if the broadcast was removed or merged.
    async fn deliver(&mut self, number: u64, notification: &Notification) -> bool {
        let Some(at) = self.position(number) else { return false };
        let broadcast = &mut self.broadcasts[at];
        // Keep `next_revision` on the `created` response of a watch with an explicit start revision. Events older than
        // that response's revision may still follow.
        if broadcast.started || broadcast.next_revision == 0 {
            broadcast.next_revision = broadcast.next_revision.max(notification.header.revision + 1);
        }
        broadcast.started = true;
        for watcher in &mut broadcast.watchers {
            watcher.deliver(notification).await;
        }
        metrics::EVENTS_COALESCING.add(broadcast.watchers.len() as i64 - 1);
        notification.canceled || !self.merge(at)
    }

    fn position(&self, number: u64) -> Option<usize> {
        self.broadcasts.iter().position(|broadcast| broadcast.number == number)
    }

    /// Tries to merge the broadcast at index `at` into another one, and returns whether it did. The source must have
    /// fewer than [`UNMERGED_WATCHERS_MIN`] watchers, and the target must be at the same or an earlier revision.
    fn merge(&mut self, at: usize) -> bool {
        let Broadcast { number, next_revision, ref watchers, .. } = self.broadcasts[at];
        if watchers.len() >= UNMERGED_WATCHERS_MIN {
            return false;
        }
        let fits = |other: &Broadcast| {
            other.number != number && other.started && other.next_revision <= next_revision
        };
        let Some(other) = self.broadcasts.iter().position(fits) else { return false };
        let watchers = std::mem::take(&mut self.broadcasts[at].watchers);
        self.broadcasts[other].watchers.extend(watchers);
        self.broadcasts.swap_remove(at);
        self.update_metric();
        true
    }

    /// Removes a broadcast and moves its watchers to `ended`. Sends each a cancellation, unless `cancel_sent` is set.
    async fn end(&mut self, number: u64, cancel_sent: bool) {
        let Some(at) = self.position(number) else { return };
        let mut watchers = self.broadcasts.swap_remove(at).watchers;
        if !cancel_sent {
            let canceled = Notification { canceled: true, ..Notification::default() };
            for watcher in &mut watchers {
                watcher.deliver(&canceled).await;
            }
        }
        self.ended.append(&mut watchers);
    }

    fn update_metric(&mut self) {
        let shared = |broadcast: &Broadcast| broadcast.watchers.len() as i64 - 1;
        let coalescing = self.broadcasts.iter().map(shared).sum();
        metrics::WATCHERS_COALESCING.add(coalescing - std::mem::replace(&mut self.coalescing, coalescing));
    }
}
