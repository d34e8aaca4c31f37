//! The leasing session: a lease that holds this proxy's ownership keys, and a watch for other proxies' requests to
//! release them. The session ends when the lease is lost or the watch ends.

use super::{Leasing, REVOKE, compare, op};
use bytes::Bytes;
use client::{CallOptions, Error, lease::KeepAlive, method, watch::Watcher};
use proto::keys::KeyRange;
use proto::{
    etcdserverpb::{
        DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, TxnRequest, WatchCreateRequest,
        compare::{CompareResult, TargetUnion},
        request_op::Request,
    },
    mvccpb::{Event, event::EventType},
};
use std::{sync::Arc, time::Duration};

/// The session's TTL in seconds, which bounds how long other proxies wait for a dead owner. It is etcd's default.
const TTL: i64 = 60;
/// The delay before a new session is started.
const PAUSE: Duration = Duration::from_secs(1);
/// The timeout of the session's own calls.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Maintains a session, starting a new one whenever it ends.
pub async fn maintain(leasing: Arc<Leasing>) {
    loop {
        if let Err(error) = run(&leasing).await {
            log::warn!(error:% = error; "the session for owning keys ended");
        }
        leasing.session.send_replace(None);
        leasing.owned.clear();
        tokio::time::sleep(PAUSE).await;
    }
}

async fn run(leasing: &Leasing) -> Result<(), Error> {
    let client = leasing.store.upstream.client();
    let grant = LeaseGrantRequest { ttl: TTL, id: 0 };
    let granted = client.call(&method::LEASE_GRANT, CallOptions::with_timeout(CALL_TIMEOUT), grant).await?;
    let lease = granted.id;
    let revision = granted.header.map_or(0, |header| header.revision);

    let mut keep_alive = KeepAlive::new(&client, lease);
    let mut watcher = Watcher::without_leader(&client);
    watcher.create(ownership_watch(leasing, revision + 1));
    leasing.session.send_replace(Some(lease));

    let ended = loop {
        tokio::select! {
            alive = keep_alive.next() => match alive {
                Some(_) => {}
                None => break Ok(()),
            },
            notified = watcher.next() => {
                let Some((_, notification)) = notified else { break Ok(()) };
                if let Some(error) = notification.error() {
                    break Err(error);
                }
                if let Err(error) = handle_revocations(leasing, lease, notification.events).await {
                    break Err(error);
                }
            }
        }
    };

    // Stop serving cached values before revoking the lease, which lets other proxies claim the keys.
    leasing.session.send_replace(None);
    leasing.owned.clear();
    let revoke = LeaseRevokeRequest { id: lease };
    // If this call fails, the lease expires after its TTL.
    let _expires = client.call(&method::LEASE_REVOKE, CallOptions::with_timeout(CALL_TIMEOUT), revoke).await;
    ended
}

/// Builds a watch request for all ownership keys.
fn ownership_watch(leasing: &Leasing, start_revision: i64) -> WatchCreateRequest {
    let mut key = Bytes::new();
    let mut range_end = Bytes::from_static(b"\0");
    leasing.prefix.add_prefix(&mut key, &mut range_end);
    leasing.store.namespace.add_prefix(&mut key, &mut range_end);
    WatchCreateRequest { key, range_end, start_revision, ..WatchCreateRequest::default() }
}

/// Releases the keys that other proxies have revoked.
async fn handle_revocations(leasing: &Leasing, lease: i64, events: Vec<Event>) -> Result<(), Error> {
    let client = leasing.store.upstream.client();
    for event in events {
        let Some(kv) = event.kv else { continue };
        let revokes_own_claim =
            event.r#type == EventType::Put as i32 && kv.lease == lease && kv.value == REVOKE;
        if !revokes_own_claim {
            continue;
        }

        // Evict the cached value first: the other proxy writes as soon as the ownership key is deleted.
        let mut key = kv.key.clone();
        leasing.store.namespace.strip_key(&mut key);
        leasing.prefix.strip_key(&mut key);
        leasing.owned.release(&key);

        let delete = DeleteRangeRequest { key: kv.key.clone(), ..DeleteRangeRequest::default() };
        let same = TargetUnion::ModRevision(kv.mod_revision);
        let request = TxnRequest {
            compare: vec![compare(KeyRange::one(kv.key.clone()), CompareResult::Equal, same)],
            success: vec![op(Request::RequestDeleteRange(delete))],
            failure: vec![],
        };
        client.call(&method::TXN, CallOptions::with_timeout(CALL_TIMEOUT), request).await?;
    }
    Ok(())
}
