//! A broadcast is one upstream watch that feeds several client watchers of the same key range.
//!
//! A new watcher joins a broadcast that has not passed the watcher's start revision. When a broadcast with few watchers
//! catches up with another broadcast, its watchers move there, and skip events that they have already sent.
//!
//! Each key range has its own lock, held during delivery. A slow client therefore delays only watchers of the same
//! range. The delay is bounded, because sending to a client has a timeout.

use super::{Range, feed::Feed, watcher::Watcher};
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
    collections::{BTreeMap, BTreeSet, HashMap},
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

/// Identifies a watcher: the ID of its client's stream, and its watch ID.
type WatcherKey = (usize, i64);

/// The broadcasts of one range of keys.
#[derive(Debug, Default)]
struct Group {
    /// The broadcasts by their numbers.
    broadcasts: HashMap<u64, Broadcast>,
    /// The `next_revision` and the number of each broadcast.
    by_revision: BTreeSet<(i64, u64)>,
    /// The number of each watcher's broadcast.
    homes: HashMap<WatcherKey, u64>,
    /// Watchers whose upstream watch has ended. They stay here until their clients cancel them.
    ended: BTreeMap<WatcherKey, Watcher>,
    /// True once the group has become empty and was removed from `Broadcasts::ranges`. No watcher may join it then.
    removed: bool,
    /// This group's current contribution to [`metrics::WATCHERS_COALESCING`].
    coalescing: i64,
}

#[derive(Debug)]
struct Broadcast {
    /// The first revision that has not been delivered.
    next_revision: i64,
    /// Whether the upstream watch has sent its first response.
    started: bool,
    watchers: BTreeMap<WatcherKey, Watcher>,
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
                // The group has left the map while this task waited for its lock.
                continue;
            }
            let Some(watcher) = group.join(watcher).await else { return };

            let number = self.next.fetch_add(1, Ordering::Relaxed);
            let next_revision = watcher.next_revision;
            let client = self.upstream.client_of(caller);
            let run = Arc::clone(self).run(client, range, Arc::clone(&shared), number, next_revision);
            let task = Some(crate::task::spawn(run).abort_handle());

            group.by_revision.insert((next_revision, number));
            group
                .broadcasts
                .insert(number, Broadcast { next_revision, started: false, watchers: BTreeMap::new(), task });
            group.attach(number, watcher);
            return;
        }
    }

    /// Removes a watcher and returns it, if it is still registered.
    pub async fn remove(&self, range: &Range, stream: usize, id: i64) -> Option<Watcher> {
        let shared = Arc::clone(self.ranges().get(range)?);
        let mut group = shared.lock().await;
        let watcher = group.remove((stream, id));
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
            // Any watcher may join later, so the upstream watch requests both options. Each watcher filters for
            // itself.
            progress_notify: true,
            prev_kv: true,
            ..WatchCreateRequest::default()
        };
        watch.create(request);

        let mut feed = Feed::new(watch);
        let mut has_client_behind = false;
        while let Some(mut notification) = feed.next().await {
            if has_client_behind {
                feed.gather(&mut notification).await;
            }
            for event in &mut notification.events {
                self.namespace.strip_pairs(event.kv.iter_mut().chain(&mut event.prev_kv));
            }
            // A Go member reports its current revision even if older events are still to come. Clients resume after
            // the header's revision, and would miss those events.
            if let Some(last) = notification.events.last().and_then(|event| event.kv.as_ref()) {
                notification.header.revision = last.mod_revision;
            }

            let mut group = shared.lock().await;
            has_client_behind = group.has_client_behind(number);
            if !group.deliver(number, &notification).await {
                return;
            }
            if notification.canceled {
                // Keep the lock: a watcher that joined now would miss the cancellation.
                group.end(number, true).await;
                self.remove_if_empty(&range, &mut group);
                return;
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
        // A `next_revision` of 0 stands for the current revision, which is not known yet.
        let fitting = self.by_revision.range((first.min(1), 0)..=(first, u64::MAX)).next_back();
        let Some(&(_, number)) = fitting else { return Some(watcher) };

        // The upstream `created` response has already been delivered, so synthesize one for this watcher.
        if self.broadcasts[&number].started {
            let created = WatchResponse {
                header: Some(ResponseHeader { revision: first, ..ResponseHeader::default() }),
                watch_id: watcher.id,
                created: true,
                ..WatchResponse::default()
            };
            watcher.stream.send(created).await;
        }

        self.attach(number, watcher);
        self.update_metric();
        None
    }

    fn attach(&mut self, number: u64, watcher: Watcher) {
        let key = (watcher.stream.id(), watcher.id);
        self.homes.insert(key, number);
        self.broadcasts.get_mut(&number).expect("the broadcast exists").watchers.insert(key, watcher);
    }

    fn remove(&mut self, key: WatcherKey) -> Option<Watcher> {
        let Some(number) = self.homes.remove(&key) else { return self.ended.remove(&key) };
        let watchers = &mut self.broadcasts.get_mut(&number)?.watchers;
        let watcher = watchers.remove(&key);
        if watchers.is_empty()
            && let Some(task) = self.take_broadcast(number).and_then(|broadcast| broadcast.task)
        {
            task.abort();
        }
        watcher
    }

    fn take_broadcast(&mut self, number: u64) -> Option<Broadcast> {
        let broadcast = self.broadcasts.remove(&number)?;
        self.by_revision.remove(&(broadcast.next_revision, number));
        for key in broadcast.watchers.keys() {
            self.homes.remove(key);
        }
        Some(broadcast)
    }

    fn has_client_behind(&self, number: u64) -> bool {
        self.broadcasts
            .get(&number)
            .is_some_and(|broadcast| broadcast.watchers.values().any(|watcher| watcher.stream.is_behind()))
    }

    /// Delivers a notification to a broadcast's watchers. Returns false if the broadcast was removed or merged.
    async fn deliver(&mut self, number: u64, notification: &Notification) -> bool {
        let Some(broadcast) = self.broadcasts.get_mut(&number) else { return false };
        // Keep `next_revision` on the `created` response of a watch with an explicit start revision. Events older than
        // that response's revision may still follow.
        if broadcast.started || broadcast.next_revision == 0 {
            self.by_revision.remove(&(broadcast.next_revision, number));
            broadcast.next_revision = broadcast.next_revision.max(notification.header.revision + 1);
            self.by_revision.insert((broadcast.next_revision, number));
        }
        broadcast.started = true;

        for watcher in broadcast.watchers.values_mut() {
            watcher.deliver(notification).await;
        }
        metrics::EVENTS_COALESCING.add(broadcast.watchers.len() as i64 - 1);
        notification.canceled || !self.merge(number)
    }

    /// Tries to merge a broadcast into another one, and returns whether it did. The source must have fewer than
    /// [`UNMERGED_WATCHERS_MIN`] watchers, and the target must be at the same or an earlier revision.
    fn merge(&mut self, number: u64) -> bool {
        let source = &self.broadcasts[&number];
        if source.watchers.len() >= UNMERGED_WATCHERS_MIN {
            return false;
        }

        let mut earlier = self.by_revision.range(..=(source.next_revision, u64::MAX)).rev();
        let target = earlier.find(|(_, other)| *other != number && self.broadcasts[other].started);
        let Some(&(_, target)) = target else { return false };

        let source = self.take_broadcast(number).expect("the broadcast exists");
        for watcher in source.watchers.into_values() {
            self.attach(target, watcher);
        }
        self.update_metric();
        true
    }

    /// Removes a broadcast and moves its watchers to `ended`. Sends each a cancellation, unless `cancel_sent` is set.
    async fn end(&mut self, number: u64, cancel_sent: bool) {
        let Some(Broadcast { mut watchers, .. }) = self.take_broadcast(number) else { return };
        if !cancel_sent {
            let canceled = Notification { canceled: true, ..Notification::default() };
            for watcher in watchers.values_mut() {
                watcher.deliver(&canceled).await;
            }
        }
        self.ended.extend(watchers);
    }

    fn update_metric(&mut self) {
        let coalescing = (self.homes.len() - self.broadcasts.len()) as i64;
        metrics::WATCHERS_COALESCING.add(coalescing - std::mem::replace(&mut self.coalescing, coalescing));
    }
}
