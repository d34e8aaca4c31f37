//! The calls that the demo makes, through an ordinary client.

use std::{collections::BTreeMap, ops::ControlFlow, time::Duration};

use bytes::Bytes;
use client::{CallOptions, Client, Config, method, metrics, prefix_range_end};
use keys::{
    Cluster, Reveal,
    undo::{self, Applied, Detail, Past, Plan, Undo},
};
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, StatusRequest};

use crate::error::Result;

/// A call that takes longer has failed.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Limits a question that is repeated until it is answered.
const POLL_TIMEOUT: Duration = Duration::from_millis(500);

/// Keys and their values.
pub type Keys = BTreeMap<Bytes, Bytes>;

#[derive(Clone)]
pub struct Remote(Client);

pub fn config(endpoints: Vec<String>) -> Config {
    Config {
        endpoints,
        keepalive_time: Duration::ZERO,
        logger: session::logging::SILENT,
        ..Config::default()
    }
}

fn call() -> CallOptions {
    CallOptions::with_timeout(CALL_TIMEOUT)
}

fn poll() -> CallOptions {
    CallOptions::with_timeout(POLL_TIMEOUT)
}

impl Remote {
    pub async fn connect(endpoints: Vec<String>) -> Result<Remote> {
        Ok(Remote(Client::connect(config(endpoints)).await?))
    }

    pub async fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<()> {
        let request = PutRequest { key: key.into(), value: value.into(), ..Default::default() };
        self.0.call(&method::PUT, call(), request).await?;
        Ok(())
    }

    pub async fn read(&self, prefix: &str) -> Result<Keys> {
        let range_end = prefix_range_end(prefix.as_bytes()).into();
        let request = RangeRequest { key: prefix.to_owned().into(), range_end, ..Default::default() };
        let response = self.0.call(&method::RANGE, call(), request).await?;
        Ok(response.kvs.into_iter().map(|kv| (kv.key, kv.value)).collect())
    }

    /// Does what `quorate undo --revision REVISION --apply PREFIX` does.
    pub async fn revert(&self, prefix: &str, revision: i64) -> Result<(Plan, Applied)> {
        let cluster = Cluster { client: self.0.clone(), timeout: CALL_TIMEOUT, allows_stale_reads: false };
        let undo = Undo {
            prefix: prefix.as_bytes(),
            is_exact: false,
            past: Past::Revision(revision - 1),
            deletes_new: true,
            touches_leased: false,
            namespace: None,
            keeps_later: true,
        };
        let reveal = Reveal { secrets: false, managed_fields: false };
        let detail = Detail { limit: None, has_differences: Some(false), reveal };
        let go_on = &mut |_, _| ControlFlow::Continue(());

        let plan = undo::plan(&cluster, undo, revision, detail, go_on).await?;
        let mut applied = undo::apply(&cluster, undo, &plan, None, go_on).await;
        applied.error.take().map_or(Ok((plan, applied)), |error| Err(error.into()))
    }

    /// Returns the revision of the deletion, and the deleted keys.
    pub async fn delete(&self, prefix: &'static str) -> Result<(i64, Keys)> {
        let range_end = prefix_range_end(prefix.as_bytes()).into();
        let request = DeleteRangeRequest { key: prefix.into(), range_end, prev_kv: true };
        let response = self.0.call(&method::DELETE_RANGE, call(), request).await?;
        let keys = response.prev_kvs.into_iter().map(|kv| (kv.key, kv.value)).collect();
        Ok((response.header.unwrap_or_default().revision, keys))
    }

    /// Only a voter that has caught up with a leader answers a linearizable read.
    pub async fn check_serves(&self) -> Result<()> {
        self.0.call(&method::RANGE, poll(), RangeRequest { key: "/".into(), ..Default::default() }).await?;
        Ok(())
    }

    pub async fn leads(&self) -> Result<bool> {
        let status = self.0.call(&method::STATUS, poll(), StatusRequest::default()).await?;
        Ok(status.header.is_some_and(|header| header.member_id == status.leader))
    }

    /// Returns the time of the member's last repair, or 0.
    pub async fn last_repair(&self) -> Option<f64> {
        let metrics = metrics::fetch(&self.0, &self.0.endpoints()[0], poll()).await.ok()?;
        metrics.value("quorate_last_repair_timestamp_seconds")
    }
}
