//! Writes distinct keys through a changing set of hosts, and checks that every acknowledged write is kept.

use crate::Failure;
use crate::api::Api;
use crate::load::CALL_TIMEOUT;
use crate::testbed::WAIT_MAX;
use client::method;
use kit::ledger::{Kind, Ledger, Operation, Stored, value};
use proto::etcdserverpb as pb;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// A client's pause between two writes. It keeps the load light enough for unoptimized servers.
const PAUSE: Duration = Duration::from_millis(50);

#[derive(Debug, Default)]
pub struct Writes {
    next_key: AtomicU64,
    ledger: Mutex<Ledger>,
}

impl Writes {
    /// Writes through host `number` until the future is dropped.
    pub async fn write_through(self: Arc<Self>, number: usize) {
        let mut api = Api::new(number, CALL_TIMEOUT);
        loop {
            let key = format!("key/{}", self.next_key.fetch_add(1, Ordering::Relaxed));
            let request =
                pb::PutRequest { key: key.clone().into(), value: value(&key).into(), ..Default::default() };
            if let Ok(response) = api.call(&method::PUT, request).await {
                let acknowledged = Some(response.header.unwrap_or_default().revision);
                self.ledger().record(&Operation { key, kind: Kind::Put, acknowledged });
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    pub fn count(&self) -> u64 {
        self.ledger().acknowledged()
    }

    pub fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().expect("no writer panics")
    }
}

/// Checks that host `number` has the ledger's writes. The host must have served a linearizable read since then.
pub async fn check(number: usize, ledger: &mut Ledger) -> Result<(), Failure> {
    let key = "key/".into();
    let range_end = "key0".into();
    let request = pb::RangeRequest { key, range_end, serializable: true, ..Default::default() };
    let response = Api::new(number, WAIT_MAX).call(&method::RANGE, request).await?;

    let found = response.kvs.into_iter().map(|row| {
        let proto::mvccpb::KeyValue { key, value, create_revision, mod_revision, version, .. } = row;
        let stored = Stored { value: value.to_vec(), create_revision, mod_revision, version };
        (String::from_utf8_lossy(&key).into_owned(), stored)
    });
    ledger.verify_recorded(found.collect()).map_err(|text| format!("host {number}: {text}"))
}
