//! Reads the events that a client's paused watchers have missed, on an upstream stream of their own.
//!
//! That stream is read only as fast as the client reads, so the member sends each event once, and no other client waits
//! behind those events. Each such stream can fill a receive window, so the clients take [turns](super::turns).

use super::{
    broadcast::{Broadcasts, CaughtUp},
    source::Source,
    turns::{Turn, Turns},
    watcher::Stream,
};
use client::watch::{Notification, WatchNumber, Watcher};
use std::{collections::BTreeMap, convert::Infallible, time::Duration};
use tokio::{
    sync::mpsc,
    time::{Instant, timeout},
};

/// The interval at which a wait for the member or the client is reviewed.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);
/// The time in which a member begins to send older events. Go etcd looks for them every 100 ms.
const FIRST_EVENT_TIME: Duration = Duration::from_millis(250);
/// A member that sends nothing for this long has no older events left. If it is only slow, the watchers pause again.
const QUIET: Duration = Duration::from_secs(1);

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
        let mut was_slow = false;
        loop {
            let first = self.paused.recv().await.expect("the stream holds the sender");
            self.stream.outbox.room().await;

            let mut turn = self.turns.take(was_slow).await;
            let mut behind = BTreeMap::new();
            self.take_turn(&mut turn, first, &mut behind).await;
            was_slow = turn.is_slow();
            behind.into_values().for_each(|Behind { id, .. }| self.stream.pause(id));
        }
    }

    /// Returns when the turn is over. The watchers that are then in `behind` need another one.
    async fn take_turn(
        &mut self,
        turn: &mut Turn<'_>,
        first: i64,
        behind: &mut BTreeMap<WatchNumber, Behind>,
    ) {
        let mut upstream = self.source.watcher(&self.stream.token);
        self.start(Some(first), &mut upstream, behind);

        let mut sent_bytes = self.stream.outbox.sent_bytes();
        let mut patience = FIRST_EVENT_TIME;
        while let Some((number, notification)) = next(&mut upstream, patience).await {
            if notification.created {
                behind.entry(number).and_modify(|watch| watch.created_at = notification.header.revision);
                continue;
            }

            // The member has no older events left.
            if notification.events.is_empty() && !notification.canceled {
                if let Some(Behind { id, .. }) = behind.get(&number) {
                    self.broadcasts.lock().note_progress(
                        self.stream.outbox.id(),
                        *id,
                        notification.header.revision,
                    );
                }
                self.resume(behind.remove(&number));
                upstream.cancel(number);
                continue;
            }

            patience = CHECK_INTERVAL;
            for piece in self.source.pieces(notification) {
                if self.deliver(&behind[&number], &piece) == CaughtUp::Yes {
                    behind.remove(&number);
                    upstream.cancel(number);
                    break;
                }
                if !self.wait_for_room(turn, &mut sent_bytes).await {
                    return;
                }
            }
            self.start(None, &mut upstream, behind);
        }

        self.resume(std::mem::take(behind).into_values());
    }

    fn resume(&self, watches: impl IntoIterator<Item = Behind>) {
        for Behind { id, .. } in watches {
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

    /// Waits until the client has room. Returns false if the turn has ended instead. `counted_bytes` are the sent bytes that `turn` knows of.
    async fn wait_for_room(&self, turn: &mut Turn<'_>, counted_bytes: &mut u64) -> bool {
        while turn.may_go_on() {
            let start = Instant::now();
            let has_room = timeout(CHECK_INTERVAL, self.stream.outbox.room()).await.is_ok();
            let sent_bytes = self.stream.outbox.sent_bytes();
            turn.count(sent_bytes - std::mem::replace(counted_bytes, sent_bytes), start.elapsed());
            if has_room {
                return true;
            }
        }
        false
    }
}

/// Returns `None` once no watch is left, or the member is quiet. After each silence of `patience`, it is asked for its progress,
/// which it reports only when all watches have caught up.
async fn next(upstream: &mut Watcher, patience: Duration) -> Option<(WatchNumber, Notification)> {
    let end = Instant::now() + QUIET;
    while Instant::now() < end {
        match timeout(patience, upstream.next()).await {
            Ok(next) => return next,
            Err(_) => upstream.request_progress(),
        }
    }
    None
}
