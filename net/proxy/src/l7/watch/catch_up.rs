//! Reads the events that a client's paused watchers have missed, on an upstream stream of their own.
//!
//! That stream is read only as fast as the client reads, so the member sends each event once, and no other client waits
//! behind those events. Each such stream can fill a receive window, so only a few clients catch up at once. They take turns.

use super::{
    broadcast::{Broadcasts, CaughtUp},
    source::Source,
    watcher::Stream,
};
use client::watch::{Notification, WatchNumber, Watcher};
use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};
use tokio::{
    sync::{Semaphore, SemaphorePermit, mpsc},
    time::{Instant, timeout},
};

/// How many clients catch up at once.
const TURNS: usize = 8;
/// A turn ends after this time if another client waits. The events that were fetched ahead are then lost.
const TURN_TIME: Duration = Duration::from_secs(2);
/// A member that sends nothing for this long has no older events left. If it is only slow, the watchers pause again.
const QUIET: Duration = Duration::from_secs(1);

pub struct Turns {
    free: Semaphore,
    waiting: AtomicUsize,
}

impl Default for Turns {
    fn default() -> Turns {
        Turns { free: Semaphore::new(TURNS), waiting: AtomicUsize::new(0) }
    }
}

impl Turns {
    async fn take(&self) -> SemaphorePermit<'_> {
        struct Waiting<'a>(&'a AtomicUsize);
        impl Drop for Waiting<'_> {
            fn drop(&mut self) {
                self.0.fetch_sub(1, Relaxed);
            }
        }

        self.waiting.fetch_add(1, Relaxed);
        let _waiting = Waiting(&self.waiting);
        self.free.acquire().await.expect("the semaphore is never closed")
    }
}

/// The catching up of one client's stream.
pub struct CatchUp<'a> {
    pub source: &'a Source,
    pub broadcasts: &'a Broadcasts,
    pub turns: &'a Turns,
    pub stream: &'a Stream,
    /// The IDs of the watchers that have paused, and have no upstream watch.
    pub paused: mpsc::UnboundedReceiver<i64>,
}

/// An upstream watch of a turn.
struct Behind {
    /// The ID of the client's watcher.
    id: i64,
    /// The member's revision when it created the watch. The watcher has caught up once it has passed this.
    created_at: i64,
}

impl CatchUp<'_> {
    pub async fn run(mut self) -> Infallible {
        loop {
            let first = self.paused.recv().await.expect("the stream holds the sender");
            self.stream.outbox.room().await;

            let _turn = self.turns.take().await;
            let mut behind = BTreeMap::new();
            self.take_turn(first, &mut behind).await;
            behind.into_values().for_each(|Behind { id, .. }| self.stream.pause(id));
        }
    }

    /// Returns when the turn is over. The watchers that are then in `behind` need another one.
    async fn take_turn(&mut self, first: i64, behind: &mut BTreeMap<WatchNumber, Behind>) {
        let end = Instant::now() + TURN_TIME;
        let mut upstream = self.source.watcher(&self.stream.token);
        self.start(Some(first), &mut upstream, behind);

        while let Ok(Some((number, notification))) = timeout(QUIET, upstream.next()).await {
            if notification.created {
                behind.entry(number).and_modify(|watch| watch.created_at = notification.header.revision);
                continue;
            }

            for piece in self.source.pieces(notification) {
                if self.deliver(&behind[&number], &piece) == CaughtUp::Yes {
                    behind.remove(&number);
                    upstream.cancel(number);
                    break;
                }
                if !self.wait_for_room(end).await {
                    return;
                }
            }
            self.start(None, &mut upstream, behind);
        }

        for Behind { id, .. } in std::mem::take(behind).into_values() {
            self.broadcasts.lock().resume(self.stream.outbox.id(), id);
        }
    }

    /// Adds upstream watches for the watchers that have paused. The one that is furthest behind is first, so that none starves.
    fn start(
        &mut self,
        first: Option<i64>,
        upstream: &mut Watcher,
        behind: &mut BTreeMap<WatchNumber, Behind>,
    ) {
        let ids = first.into_iter().chain(std::iter::from_fn(|| self.paused.try_recv().ok()));
        let position = |id| Some((self.broadcasts.lock().position(self.stream.outbox.id(), id)?, id));
        let mut positions: Vec<_> = ids.filter_map(position).collect();

        positions.sort_by_key(|((_, revision), _)| *revision);
        for ((range, revision), id) in positions {
            behind
                .insert(upstream.create(self.source.request(range, revision)), Behind { id, created_at: 0 });
        }
    }

    fn deliver(&self, watch: &Behind, piece: &Notification) -> CaughtUp {
        self.broadcasts.lock().catch_up(self.stream.outbox.id(), watch.id, piece, watch.created_at)
    }

    /// Waits until the client has room. Returns false if the turn has ended instead.
    async fn wait_for_room(&self, end: Instant) -> bool {
        while Instant::now() < end || self.turns.waiting.load(Relaxed) == 0 {
            if timeout(TURN_TIME / 4, self.stream.outbox.room()).await.is_ok() {
                return true;
            }
        }
        false
    }
}
