//! Collects the keys that change at the source. It keeps no values, so its memory does not grow with the rate of writes.

use std::{
    collections::BTreeMap,
    mem,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use client::watch::Watcher;
use messages::moves::{Side, WATCH_ID};
use proto::etcdserverpb::WatchCreateRequest;
use tokio::{sync::Notify, task::JoinHandle, time::Instant};

use crate::{
    error::{Error, Result},
    party::Party,
};

/// A member drops a request for progress while the watcher lags, so the request is repeated at this interval.
const ASK_INTERVAL: Duration = Duration::from_millis(10);

/// A key to copy, as the source last had it.
#[derive(Debug)]
pub struct Change {
    pub key: Box<[u8]>,
    /// The create revision; 0 for a deleted key.
    pub created: i64,
    pub value_bytes: usize,
}

#[derive(Default)]
struct Seen {
    /// The create revision and the value's bytes of each changed key.
    keys: BTreeMap<Box<[u8]>, (i64, usize)>,
    /// All changes up to this revision are in `keys`, or have been taken.
    revision: i64,
    failure: Option<client::Error>,
}

#[derive(Default)]
struct Shared {
    seen: Mutex<Seen>,
    wants_progress: Notify,
    has_progressed: Notify,
}

impl Shared {
    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().expect("no holder panics")
    }
}

pub struct Changes {
    shared: Arc<Shared>,
    task: JoinHandle<()>,
    timeout: Duration,
}

impl Changes {
    /// Follows the changes after `revision`.
    pub fn follow(source: &Party, revision: i64) -> Changes {
        let range = source.range();
        let mut watcher = Watcher::without_leader(&source.cluster.client);
        watcher.create(WatchCreateRequest {
            range_end: range.range_end().to_vec().into(),
            key: range.key,
            start_revision: revision + 1,
            watch_id: WATCH_ID,
            ..WatchCreateRequest::default()
        });

        let shared = Arc::new(Shared::default());
        shared.seen().revision = revision;
        Changes {
            task: tokio::spawn(collect(watcher, shared.clone())),
            shared,
            timeout: source.cluster.timeout,
        }
    }

    /// Waits until all changes up to `revision` have arrived. Returns the changed keys, and the revision that they reach.
    pub async fn take(&self, revision: i64) -> Result<(Vec<Change>, i64)> {
        let (mut reached, mut reached_at) = (0, Instant::now());
        loop {
            {
                let mut seen = self.shared.seen();
                if let Some(error) = seen.failure.take() {
                    return Err(Error::Call(Side::Source, error));
                }
                if seen.revision >= revision {
                    let keys = mem::take(&mut seen.keys).into_iter();
                    let changes =
                        keys.map(|(key, (created, value_bytes))| Change { key, created, value_bytes });
                    return Ok((changes.collect(), seen.revision));
                }
                if seen.revision > reached {
                    (reached, reached_at) = (seen.revision, Instant::now());
                }
            }
            if reached_at.elapsed() > self.timeout {
                return Err(Error::Passing("the watch of the source's changes has stalled".into()));
            }

            self.shared.wants_progress.notify_one();
            let _is_due = tokio::time::timeout(ASK_INTERVAL, self.shared.has_progressed.notified()).await;
        }
    }
}

impl Drop for Changes {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn collect(mut watcher: Watcher, shared: Arc<Shared>) {
    loop {
        let notification = tokio::select! {
            next = watcher.next() => match next {
                Some((_, notification)) => notification,
                None => return,
            },
            () = shared.wants_progress.notified() => {
                watcher.request_progress();
                continue;
            }
        };

        let mut seen = shared.seen();
        let before = seen.revision;
        seen.failure = notification.error();
        if notification.is_progress() {
            seen.revision = before.max(notification.header.revision);
        }
        for row in notification.events.into_iter().filter_map(|event| event.kv) {
            seen.revision = row.mod_revision;
            seen.keys.insert(row.key[..].into(), (row.create_revision, row.value.len()));
        }
        if seen.revision > before {
            shared.has_progressed.notify_one();
        }
    }
}
