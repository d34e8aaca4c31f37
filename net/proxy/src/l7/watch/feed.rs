//! The upstream watch streams: one for each token, with a task that reads it. The task never waits for a client.

use crate::l7::upstream::Upstream;
use client::watch::{Notification, WatchNumber, Watcher};
use proto::etcdserverpb::WatchCreateRequest;
use std::{collections::HashMap, sync::Arc};
use tokio::sync::mpsc;
use tonic::metadata::AsciiMetadataValue;

pub type Token = Option<AsciiMetadataValue>;
pub type Deliver = Arc<dyn Fn(WatchNumber, Notification) + Send + Sync>;

pub struct Feeds {
    upstream: Arc<Upstream>,
    deliver: Deliver,
    feeds: HashMap<Token, Feed>,
}

struct Feed {
    /// This needs no limit, because the task takes each change at once. Dropping it ends the task and its stream.
    changes: mpsc::UnboundedSender<Change>,
    watches: usize,
}

enum Change {
    Start(WatchNumber, WatchCreateRequest),
    Stop(WatchNumber),
}

impl Feeds {
    pub fn new(upstream: Arc<Upstream>, deliver: Deliver) -> Feeds {
        Feeds { upstream, deliver, feeds: HashMap::new() }
    }

    /// Starts an upstream watch. The numbers must ascend.
    pub fn start(&mut self, token: &Token, number: WatchNumber, request: WatchCreateRequest) {
        let feed = self.feeds.entry(token.clone()).or_insert_with(|| {
            let (changes, incoming) = mpsc::unbounded_channel();
            let client = self.upstream.client().with_token(token.clone());
            let watcher = Watcher::without_leader(&client).with_created_notify();
            crate::task::spawn(run(watcher, incoming, Arc::clone(&self.deliver)));
            Feed { changes, watches: 0 }
        });
        feed.watches += 1;
        let _ = feed.changes.send(Change::Start(number, request));
    }

    /// Must be called once for each start, even if the watch has ended by itself.
    pub fn stop(&mut self, token: &Token, number: WatchNumber) {
        let feed = self.feeds.get_mut(token).expect("the watch was started");
        feed.watches -= 1;
        if feed.watches == 0 {
            self.feeds.remove(token);
        } else {
            let _ = feed.changes.send(Change::Stop(number));
        }
    }
}

async fn run(mut watcher: Watcher, mut changes: mpsc::UnboundedReceiver<Change>, deliver: Deliver) {
    loop {
        tokio::select! {
            biased;
            change = changes.recv() => match change {
                Some(Change::Start(number, request)) => watcher.insert(number, request),
                Some(Change::Stop(number)) => watcher.cancel(number),
                None => return,
            },
            Some((number, notification)) = watcher.next() => deliver(number, notification),
        }
        // During a burst, a notification is always ready. Let the clients' connections run too.
        tokio::task::coop::consume_budget().await;
    }
}
