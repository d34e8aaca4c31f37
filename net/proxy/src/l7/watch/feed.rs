//! The upstream streams of the broadcasts: one for each token, with a task that reads it. The task never waits for a client.

use super::source::{Range, Source, Token};
use client::watch::{Notification, WatchNumber, Watcher};
use std::{collections::HashMap, sync::Arc};
use tokio::sync::mpsc;

pub type Deliver = Arc<dyn Fn(WatchNumber, Notification) + Send + Sync>;

pub struct Feeds {
    source: Source,
    deliver: Deliver,
    feeds: HashMap<Token, Feed>,
}

struct Feed {
    /// This needs no limit, because the task takes each change at once. Dropping it ends the task and its stream.
    changes: mpsc::UnboundedSender<Change>,
    watches: usize,
}

enum Change {
    Start(WatchNumber, Range, i64),
    Stop(WatchNumber),
}

impl Feeds {
    pub fn new(source: Source, deliver: Deliver) -> Feeds {
        Feeds { source, deliver, feeds: HashMap::new() }
    }

    /// Starts an upstream watch. The numbers must ascend.
    pub fn start(&mut self, token: &Token, number: WatchNumber, range: Range, revision: i64) {
        let feed = self.feeds.entry(token.clone()).or_insert_with(|| {
            let (changes, incoming) = mpsc::unbounded_channel();
            let watcher = self.source.watcher(token);
            crate::task::spawn(run(self.source.clone(), watcher, incoming, Arc::clone(&self.deliver)));
            Feed { changes, watches: 0 }
        });
        feed.watches += 1;
        let _ = feed.changes.send(Change::Start(number, range, revision));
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

async fn run(
    source: Source,
    mut watcher: Watcher,
    mut changes: mpsc::UnboundedReceiver<Change>,
    deliver: Deliver,
) {
    loop {
        tokio::select! {
            biased;
            change = changes.recv() => match change {
                Some(Change::Start(number, range, revision)) => watcher.insert(number, source.request(range, revision)),
                Some(Change::Stop(number)) => watcher.cancel(number),
                None => return,
            },
            Some((number, notification)) = watcher.next() => {
                source.pieces(notification).for_each(|piece| deliver(number, piece));
            }
        }
        // During a burst, a notification is always ready. Let the clients' connections run too.
        tokio::task::coop::consume_budget().await;
    }
}
