//! `--resolver-prefix`: proxies discover each other through keys under a prefix, in the format of etcd's `endpoints`
//! package. Each key is attached to a lease, so a dead proxy drops out.

use super::member;
use crate::l7::{store::Store, upstream::Upstream};
use bytes::Bytes;
use client::{CallOptions, Error, lease::KeepAlive, method, prefix_range_end, watch::Watcher};
use proto::{
    etcdserverpb::{LeaseGrantRequest, Member, PutRequest, RangeRequest, WatchCreateRequest},
    mvccpb::{KeyValue, event::EventType},
};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

/// The delay before retrying the registration or the watch.
const PAUSE: Duration = Duration::from_secs(1);
/// Limit on the number of proxies listed. Further ones are ignored.
const PROXIES_MAX: usize = 10_000;

#[derive(Debug)]
pub struct Registry {
    store: Arc<Store>,
    prefix: String,
    /// The registered proxies, by the key of their registration.
    known: Mutex<BTreeMap<Bytes, Member>>,
}

impl Registry {
    pub fn new(store: Arc<Store>, prefix: String) -> Registry {
        Registry { store, prefix, known: Mutex::default() }
    }

    pub fn members(&self) -> Vec<Member> {
        self.known().values().cloned().collect()
    }

    /// Keeps this proxy registered.
    pub async fn register(self: Arc<Self>, url: String, ttl: i64) {
        loop {
            match self.open_session(&url, ttl).await {
                Ok(mut session) => {
                    log::info!(addr = url.as_str(), "lease-ttl" = ttl; "registered session with lease");
                    while session.next().await.is_some() {}
                    log::warn!("session expired; possible network partition or server restart");
                    log::warn!("creating a new session to rejoin");
                }
                Err(error) => log::warn!(error:% = error; "failed to create a session"),
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn open_session(&self, url: &str, ttl: i64) -> Result<KeepAlive, Error> {
        let client = self.upstream().client();
        let grant = LeaseGrantRequest { ttl, id: 0 };
        let lease = client.call(&method::LEASE_GRANT, CallOptions::default(), grant).await?.id;

        let mut key = Bytes::from(format!("{}/{url}", self.prefix));
        let mut end = Bytes::new();
        self.store.namespace.add_prefix(&mut key, &mut end);
        let put = PutRequest { key, value: describe(url).into(), lease, ..PutRequest::default() };
        client.call(&method::PUT, CallOptions::default(), put).await?;
        Ok(KeepAlive::new(&client, lease))
    }

    /// Watches the prefix to keep the list of proxies current.
    pub async fn follow(self: Arc<Self>) {
        loop {
            if let Err(error) = self.follow_once().await {
                let prefix = self.prefix.as_str();
                log::warn!(prefix, error:% = error; "failed to establish endpoint watch");
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn follow_once(&self) -> Result<(), Error> {
        let client = self.upstream().client();
        let mut key = Bytes::from(format!("{}/", self.prefix));
        let mut range_end = Bytes::from(prefix_range_end(&key));
        self.store.namespace.add_prefix(&mut key, &mut range_end);

        let all = RangeRequest { key: key.clone(), range_end: range_end.clone(), ..RangeRequest::default() };
        let found = client.call(&method::RANGE, CallOptions::default(), all).await?;
        let known = found.kvs.iter().filter_map(entry).take(PROXIES_MAX).collect();
        *self.known() = known;

        let start_revision = found.header.map_or(0, |header| header.revision) + 1;
        let mut watcher = Watcher::without_leader(&client);
        watcher.create(WatchCreateRequest {
            key,
            range_end,
            start_revision,
            ..WatchCreateRequest::default()
        });

        while let Some((_, notification)) = watcher.next().await {
            if let Some(error) = notification.error() {
                return Err(error);
            }

            for event in notification.events {
                let Some(kv) = event.kv else { continue };
                let mut known = self.known();
                if event.r#type == EventType::Put as i32
                    && known.len() < PROXIES_MAX
                    && let Some((key, member)) = entry(&kv)
                {
                    known.insert(key, member);
                } else {
                    known.remove(&kv.key);
                }
            }
        }
        Ok(())
    }

    fn upstream(&self) -> &Upstream {
        &self.store.upstream
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<Bytes, Member>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the JSON value that registers this proxy at `url`.
fn describe(url: &str) -> String {
    let metadata = json!({ "name": platform::host_name() }).to_string();
    // Formatted directly to keep the field order of Go's struct.
    format!("{{\"Op\":0,\"Addr\":{},\"Metadata\":{}}}", Value::from(url), Value::from(metadata))
}

/// Parses a proxy's registration into its key and a member. Returns `None` if the value has another format.
fn entry(kv: &KeyValue) -> Option<(Bytes, Member)> {
    let value: Value = serde_json::from_slice(&kv.value).ok()?;
    let metadata: Value = serde_json::from_str(value["Metadata"].as_str()?).ok()?;
    let name = metadata["name"].as_str().unwrap_or_default().to_owned();
    Some((kv.key.clone(), member(name, value["Addr"].as_str()?.to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registration_round_trips() {
        let value = describe("http://a:1");
        assert!(
            value.starts_with("{\"Op\":0,\"Addr\":\"http://a:1\",\"Metadata\":\"{\\\"name\\\":"),
            "{value}"
        );
        let kv = KeyValue { key: "k".into(), value: value.into(), ..KeyValue::default() };
        let (_, member) = entry(&kv).unwrap();
        assert_eq!(
            (member.name, member.client_ur_ls),
            (platform::host_name(), vec!["http://a:1".to_owned()])
        );
        let other = KeyValue { value: "x".into(), ..kv };
        assert_eq!(entry(&other), None);
    }
}
