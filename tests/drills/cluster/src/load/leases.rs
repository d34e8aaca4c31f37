//! A client that grants leases, attaches a key to each, and then renews, revokes or abandons them.

use super::{CALL_TIMEOUT, Clients, PAUSE_UNCONNECTED, Recorded, error_outcome};
use crate::api::{Api, CallError};
use client::method;
use history::{Call, Observed, Operation, Outcome, Response, Timestamp, lease};
use proto::etcdserverpb as pb;
use seeded::Rng;
use std::sync::Arc;
use std::time::Duration;

/// The TTL of a lease that is renewed or revoked, in seconds. It outlasts any run.
const TTL_KEPT: i64 = 100_000;
/// The TTL of a lease that is left to expire, in seconds. It is close to the server's minimum.
const TTL_ABANDONED: i64 = 2;
/// The pause between two grants. It bounds how fast leases accumulate.
const PAUSE: Duration = Duration::from_millis(60);

/// The client's plan for a lease after granting it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Abandoned,
    Revoked,
    Kept,
}

pub async fn run(clients: Arc<Clients>, member: usize, client: u64, mut random: Rng) -> Recorded {
    let mut lease_client =
        LeaseClient { clients, client, api: Api::new(member, CALL_TIMEOUT), done: Recorded::default() };
    for number in 0i64.. {
        if lease_client.clients.are_stopped() {
            break;
        }
        // The ID is unique within a run.
        let id = ((lease_client.clients.round << 32) + (client << 20)).cast_signed() + number + 1;
        let fate = [Fate::Abandoned, Fate::Revoked, Fate::Kept][random.index(3)];
        if lease_client.one(id, fate).await.is_err() {
            tokio::time::sleep(PAUSE_UNCONNECTED).await;
        }
        tokio::time::sleep(PAUSE).await;
    }
    lease_client.done
}

/// The key that is attached to lease `id`.
pub fn key(id: i64) -> String {
    format!("lease/{id:016x}")
}

/// The inverse of [`key`]; `None` for other keys.
pub fn of_key(key: &[u8]) -> Option<i64> {
    let digits = std::str::from_utf8(key).ok()?.strip_prefix("lease/")?;
    i64::from_str_radix(digits, 16).ok()
}

struct LeaseClient {
    clients: Arc<Clients>,
    client: u64,
    api: Api,
    done: Recorded,
}

impl LeaseClient {
    /// Grants one lease, attaches a key, and then abandons, revokes or renews the lease according to `fate`. Stops at
    /// the first failed call; the recorded history stays valid.
    async fn one(&mut self, id: i64, fate: Fate) -> Result<(), CallError> {
        let ttl = if fate == Fate::Abandoned { TTL_ABANDONED } else { TTL_KEPT };
        let called = self.clients.clock.now();
        let granted = self.api.call(&method::LEASE_GRANT, pb::LeaseGrantRequest { ttl, id }).await?;
        let renewal = self.renewal(called, granted.ttl);
        self.done.leases.push(lease::LeaseHistory { id, renewals: vec![renewal], ..Default::default() });
        self.put(id).await?;
        match fate {
            Fate::Abandoned => Ok(()),
            Fate::Revoked => {
                let called = self.clients.clock.now();
                self.lease().revoke_called = Some(called);
                self.api.call(&method::LEASE_REVOKE, pb::LeaseRevokeRequest { id }).await.map(|_| ())
            }
            Fate::Kept => {
                // On a follower, this exercises forwarding to the leader.
                let called = self.clients.clock.now();
                let renewed = self.api.keep_alive(id).await?;
                if renewed.ttl > 0 {
                    let renewal = self.renewal(called, renewed.ttl);
                    self.lease().renewals.push(renewal);
                } else {
                    self.lease().seen_gone = Some(self.clients.clock.now());
                }
                Ok(())
            }
        }
    }

    async fn put(&mut self, id: i64) -> Result<(), CallError> {
        let call = Call::Put { key: key(id).into(), value: format!("{id:016x}").into(), lease: id };
        let request = pb::PutRequest {
            key: key(id).into(),
            value: format!("{id:016x}").into(),
            lease: id,
            ..Default::default()
        };
        let called = self.clients.clock.now();
        let response = self.api.call(&method::PUT, request).await;
        let ended = self.clients.clock.now();
        let outcome = match &response {
            Ok(response) => {
                self.clients.count();
                let revision = response.header.unwrap_or_default().revision;
                Outcome::Succeeded(Response { revision, observed: Observed::Put })
            }
            // The put can fail even without a fault, because its lease may expire first.
            Err(error) => error_outcome(error),
        };
        self.done.operations.push(Operation { client: self.client, call, called, ended, outcome });
        response.map(|_| ())
    }

    fn renewal(&self, called: Timestamp, ttl_seconds: i64) -> lease::Renewal {
        let ttl = ttl_seconds.unsigned_abs() * 1_000_000_000;
        lease::Renewal { called, acknowledged: self.clients.clock.now(), ttl }
    }

    fn lease(&mut self) -> &mut lease::LeaseHistory {
        self.done.leases.last_mut().expect("put in when granted")
    }
}
