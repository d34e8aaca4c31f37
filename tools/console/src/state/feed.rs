//! Follows the changes under a prefix, for as long as a page asks for them.
//!
//! A watch costs the member CPU time for each event. So a feed has a budget, and cancels its watch for the rest of a period
//! once that is spent. The stream stays open, because a new one would log in again.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    rc::Rc,
    time::Duration,
};

use client::{CallOptions, Error, method, prefix_range_end};
use jiff::Timestamp;
use keys::{ChangeKind, Cluster};
use proto::{
    etcdserverpb::{WatchCancelRequest, WatchCreateRequest, WatchRequest, watch_request::RequestUnion},
    mvccpb::{Event, event::EventType},
};
use tokio::{
    task::spawn_local,
    time::{Instant, sleep, sleep_until, timeout},
};

use crate::link::KEY_BYTES_MAX;

const FEEDS_MAX: usize = 4;
const ITEMS_MAX: usize = 50;
/// A feed stops if no page has asked for it for this long. A hidden tab does not ask.
const ABANDONED: Duration = Duration::from_secs(120);
/// A new feed ends those for which no page has asked for this long.
const DISPLACED: Duration = Duration::from_secs(2);
const PERIOD: Duration = Duration::from_secs(5);
/// The events of one period. Each [`EVENT_BYTES`] of a value count as one more.
const BUDGET: usize = 200;
const EVENT_BYTES: usize = 16 << 10;

#[derive(Default)]
pub struct Feeds(RefCell<Vec<Rc<Feed>>>);

pub struct Feed {
    prefix: Vec<u8>,
    asked: Cell<Instant>,
    /// The newest comes first.
    pub items: RefCell<VecDeque<Item>>,
    pub phase: RefCell<Phase>,
}

#[derive(Clone)]
pub enum Phase {
    Connecting,
    Following,
    Failed(Error),
    /// The next request starts it.
    Stopped,
}

pub enum Item {
    Change(Change),
    /// Changes may be missing here.
    Pause,
}

pub struct Change {
    pub time: Timestamp,
    pub revision: i64,
    pub kind: ChangeKind,
    /// A key that is too long for a link is cut after one byte too many.
    pub key: Vec<u8>,
    pub value_bytes: usize,
}

impl Feeds {
    /// Returns the feed of `prefix`, and starts it if necessary.
    pub fn follow(&self, cluster: Cluster, prefix: &[u8]) -> Rc<Feed> {
        let mut all = self.0.borrow_mut();
        let feed = all.iter().find(|feed| feed.prefix == prefix).cloned().unwrap_or_else(|| {
            all.sort_by_key(|feed| std::cmp::Reverse(feed.asked.get()));
            all.retain(|feed| feed.asked.get().elapsed() < DISPLACED);
            all.truncate(FEEDS_MAX - 1);

            let asked = Instant::now().into();
            let phase = Phase::Stopped.into();
            all.push(Rc::new(Feed { prefix: prefix.to_vec(), asked, items: RefCell::default(), phase }));
            all[all.len() - 1].clone()
        });

        feed.asked.set(Instant::now());
        if matches!(*feed.phase.borrow(), Phase::Stopped) {
            feed.phase.replace(Phase::Connecting);
            spawn_local(feed.clone().run(cluster));
        }
        feed
    }
}

fn request(union: RequestUnion) -> WatchRequest {
    WatchRequest { request_union: Some(union) }
}

impl Feed {
    async fn run(self: Rc<Feed>, cluster: Cluster) {
        let error = tokio::select! {
            Err(error) = self.watch(&cluster) => Some(error),
            () = self.until_abandoned() => None,
        };

        // A watch that has worked gets a second chance: its member may have stopped, or its token expired.
        let has_worked = matches!(*self.phase.borrow(), Phase::Following);
        if has_worked {
            self.push(Item::Pause);
        }
        self.phase.replace(match error {
            Some(error) if !has_worked => Phase::Failed(error),
            _ => Phase::Stopped,
        });
    }

    async fn until_abandoned(self: &Rc<Feed>) {
        // The last owner is the feed's own task.
        while Rc::strong_count(self) > 1 && self.asked.get().elapsed() < ABANDONED {
            sleep(Duration::from_millis(250)).await;
        }
    }

    /// Returns only on an error.
    async fn watch(&self, cluster: &Cluster) -> Result<(), Error> {
        // The empty key is invalid, so a zero byte is the first key.
        let key = if self.prefix.is_empty() { vec![0] } else { self.prefix.clone() }.into();
        let range_end = prefix_range_end(&self.prefix).into();
        let create = WatchCreateRequest { key, range_end, fragment: true, ..WatchCreateRequest::default() };
        let create = request(RequestUnion::CreateRequest(create));

        let open = cluster.client.duplex(
            &method::WATCH,
            CallOptions { require_leader: true, ..CallOptions::default() },
            create.clone(),
        );
        let (sender, mut receiver) =
            timeout(cluster.timeout, open).await.map_err(|_| Error::DeadlineExceeded)??;

        let mut period_end = Instant::now() + PERIOD;
        let mut spent = 0;
        loop {
            let response = receiver.next().await?.ok_or(Error::UnexpectedEof)?;
            if response.canceled && spent >= BUDGET {
                // This confirms the feed's own cancellation below.
                sleep_until(period_end).await;
                period_end = Instant::now() + PERIOD;
                spent = 0;
                sender.send(create.clone());
                continue;
            } else if response.canceled {
                let reason =
                    response.cancel_reason.rsplit("desc = ").next().filter(|reason| !reason.is_empty());
                return Err(Error::etcd(
                    client::Code::Unknown,
                    reason.unwrap_or("the member has ended the watch"),
                ));
            } else if spent >= BUDGET {
                // The member sent these events before it saw the cancellation.
                continue;
            } else if Instant::now() > period_end {
                period_end = Instant::now() + PERIOD;
                spent = 0;
            }

            self.phase.replace(Phase::Following);
            for event in &response.events {
                spent += self.record(event);
            }

            if spent >= BUDGET {
                self.push(Item::Pause);
                sender.send(request(RequestUnion::CancelRequest(WatchCancelRequest {
                    watch_id: response.watch_id,
                })));
            }
        }
    }

    /// Returns the event's cost.
    fn record(&self, event: &Event) -> usize {
        let Some(row) = &event.kv else { return 1 };
        let kind = match (event.r#type(), row.version) {
            (EventType::Delete, _) => ChangeKind::Deleted,
            (_, 1) => ChangeKind::Created,
            _ => ChangeKind::Changed,
        };

        let key = row.key[..row.key.len().min(KEY_BYTES_MAX + 1)].to_vec();
        let value_bytes = row.value.len();
        self.push(Item::Change(Change {
            time: Timestamp::now(),
            revision: row.mod_revision,
            kind,
            key,
            value_bytes,
        }));

        1 + (row.key.len() + value_bytes) / EVENT_BYTES
    }

    fn push(&self, item: Item) {
        let mut items = self.items.borrow_mut();
        if !matches!((&item, items.front()), (Item::Pause, Some(Item::Pause))) {
            items.push_front(item);
        }
        items.truncate(ITEMS_MAX);
    }
}
