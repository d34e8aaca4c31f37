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
/// A feed ends if no page has asked for it for this long.
const ABANDONED: Duration = Duration::from_secs(5);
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

pub enum Phase {
    Connecting,
    Following,
    Failed(Error),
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
    /// Returns the feed of `prefix`, and begins it if necessary. A feed that has failed is returned once.
    pub fn follow(&self, cluster: Cluster, prefix: &[u8]) -> Rc<Feed> {
        let mut all = self.0.borrow_mut();
        all.retain(|feed| feed.asked.get().elapsed() < ABANDONED);
        if let Some(at) = all.iter().position(|feed| feed.prefix == prefix) {
            all[at].asked.set(Instant::now());
            let has_failed = matches!(*all[at].phase.borrow(), Phase::Failed(_));
            return if has_failed { all.remove(at) } else { all[at].clone() };
        }
        all.sort_by_key(|feed| std::cmp::Reverse(feed.asked.get()));
        all.truncate(FEEDS_MAX - 1);
        let (asked, phase) = (Instant::now().into(), Phase::Connecting.into());
        let feed = Rc::new(Feed { prefix: prefix.to_vec(), asked, items: RefCell::default(), phase });
        all.push(feed.clone());
        let own = feed.clone();
        spawn_local(async move {
            tokio::select! {
                Err(error) = own.watch(&cluster) => drop(own.phase.replace(Phase::Failed(error))),
                () = own.until_abandoned() => {}
            }
        });
        feed
    }
}

fn request(union: RequestUnion) -> WatchRequest {
    WatchRequest { request_union: Some(union) }
}

impl Feed {
    async fn until_abandoned(self: &Rc<Feed>) {
        // The last owner is the feed's own task.
        while Rc::strong_count(self) > 1 && self.asked.get().elapsed() < ABANDONED {
            sleep(Duration::from_millis(250)).await;
        }
    }

    /// Returns only on an error.
    async fn watch(&self, cluster: &Cluster) -> Result<(), Error> {
        let key = if self.prefix.is_empty() { vec![0] } else { self.prefix.clone() }.into();
        let range_end = prefix_range_end(&self.prefix).into();
        let create = WatchCreateRequest { key, range_end, fragment: true, ..WatchCreateRequest::default() };
        let create = request(RequestUnion::CreateRequest(create));
        let open = cluster.client.duplex(
            &method::WATCH,
            CallOptions { deadline: None, require_leader: true },
            create.clone(),
        );
        let (sender, mut receiver) =
            timeout(cluster.timeout, open).await.map_err(|_| Error::DeadlineExceeded)??;
        let (mut period_end, mut spent) = (Instant::now() + PERIOD, 0);
        loop {
            let response = receiver.next().await?.ok_or(Error::UnexpectedEof)?;
            if response.canceled && spent >= BUDGET {
                sleep_until(period_end).await;
                (period_end, spent) = (Instant::now() + PERIOD, 0);
                sender.send(create.clone()).await;
                continue;
            } else if response.canceled {
                let reason =
                    response.cancel_reason.rsplit("desc = ").next().filter(|reason| !reason.is_empty());
                return Err(Error::etcd(
                    client::Code::Unknown,
                    reason.unwrap_or("the member has ended the watch"),
                ));
            } else if spent >= BUDGET {
                continue;
            } else if Instant::now() > period_end {
                (period_end, spent) = (Instant::now() + PERIOD, 0);
            }
            self.phase.replace(Phase::Following);
            for event in &response.events {
                spent += self.record(event);
            }
            if spent >= BUDGET {
                self.push(Item::Pause);
                sender
                    .send(request(RequestUnion::CancelRequest(WatchCancelRequest {
                        watch_id: response.watch_id,
                    })))
                    .await;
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
        let (key, value_bytes) = (row.key[..row.key.len().min(KEY_BYTES_MAX + 1)].to_vec(), row.value.len());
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
        items.push_front(item);
        items.truncate(ITEMS_MAX);
    }
}
