//! Writes distinct keys through a changing set of hosts, and checks that every acknowledged write is kept.

use crate::Failure;
use crate::api::Api;
use crate::load::CALL_TIMEOUT;
use crate::testbed::WAIT_MAX;
use client::method;
use proto::etcdserverpb as pb;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// A client's pause between two writes. It keeps the load light enough for unoptimized servers.
const PAUSE: Duration = Duration::from_millis(50);

#[derive(Debug, Default)]
pub struct Writes {
    next_key: AtomicU64,
    /// The key and revision of each acknowledged write.
    acknowledged: Mutex<Vec<(String, i64)>>,
}

impl Writes {
    /// Writes through host `number` until the future is dropped.
    pub async fn write_through(self: Arc<Self>, number: usize) {
        let mut api = Api::new(number, CALL_TIMEOUT);
        loop {
            let key = format!("key/{}", self.next_key.fetch_add(1, Ordering::Relaxed));
            let request =
                pb::PutRequest { key: key.clone().into(), value: key.clone().into(), ..Default::default() };
            if let Ok(response) = api.call(&method::PUT, request).await {
                self.acknowledged().push((key, response.header.unwrap_or_default().revision));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    pub fn count(&self) -> usize {
        self.acknowledged().len()
    }

    /// Checks that host `number` has the first `count` acknowledged writes at their revisions. The host must have served
    /// a linearizable read since those writes.
    pub async fn check(&self, number: usize, count: usize) -> Result<(), Failure> {
        let key = "key/".into();
        let range_end = "key0".into();
        let request = pb::RangeRequest { key, range_end, serializable: true, ..Default::default() };
        let response = Api::new(number, WAIT_MAX).call(&method::RANGE, request).await?;
        let intact = response.kvs.iter().filter(|kv| kv.key == kv.value);
        let stored: BTreeSet<_> = intact.map(|kv| (kv.mod_revision, &kv.key[..])).collect();
        for (key, revision) in &self.acknowledged()[..count] {
            if !stored.contains(&(*revision, key.as_bytes())) {
                return Err(format!("host {number} lacks {key}, acknowledged at revision {revision}"));
            }
        }
        Ok(())
    }

    /// Forgets the writes at these revisions, which an operator has given up.
    pub fn give_up(&self, revisions: std::ops::Range<i64>) {
        self.acknowledged().retain(|(_, revision)| !revisions.contains(revision));
    }

    fn acknowledged(&self) -> MutexGuard<'_, Vec<(String, i64)>> {
        self.acknowledged.lock().expect("no writer panics")
    }
}
