//! A lease client, called a keeper. It grants a lease, attaches a key or takes a lock, renews the lease for a while,
//! and then revokes it or lets it expire.
//!
//! Each call goes to a random voter. Only the leader tracks lease deadlines, so this exercises forwarding to the
//! leader.

use crate::{
    evidence::LEASE_KEY,
    form::{self, RequestForm},
    rpc::{CallId, CallResult, Request},
    scene::Scene,
    schedule::{MS, Micros, SECOND},
};
use bytes::Bytes;
use history::{Call, Keys, OperationId, lease, lock::Acquisition};
use proto::{
    etcdserverpb as pb,
    v3lockpb::{LockRequest, LockResponse, UnlockRequest},
};
use seeded::Rng;

const TIMEOUT: Micros = 2 * SECOND;

/// The name of the lock.
const LOCK: &str = "lock";

/// The key range of the lock's holder and waiters.
fn lock_keys() -> Keys {
    Keys::Between(format!("{LOCK}/").into(), format!("{LOCK}0").into())
}

#[derive(Clone, Copy, Debug)]
enum PendingCall {
    Grant,
    Attach(OperationId),
    /// A request for the one lock that all keepers compete for.
    Lock,
    Unlock,
    Renew,
    TimeToLive,
    Revoke,
}

#[derive(Debug)]
pub struct Keeper {
    id: u64,
    /// The number of grants attempted so far, from which the lease IDs are derived.
    granted: i64,
    lease: i64,
    ttl_s: u64,
    /// Keep-alives still to be sent before the lease is revoked or left to expire.
    renewals_left: u64,
    /// The call in flight and its start time.
    current: Option<(CallId, PendingCall, Micros)>,
    /// True from a successful grant until the keeper gives the lease up or finds it missing.
    held: bool,
    /// The keeper's lock key, while it holds the lock.
    locked: Option<Bytes>,
}

impl Keeper {
    pub fn new(id: u64) -> Keeper {
        Keeper {
            id,
            granted: 0,
            lease: 0,
            ttl_s: 0,
            renewals_left: 0,
            current: None,
            held: false,
            locked: None,
        }
    }

    pub fn wake(&mut self, scene: &mut Scene<'_>) {
        if self.current.is_some() || scene.closing {
            return;
        }
        if !self.held {
            return self.grant(scene);
        }
        if scene.draw.percent(20) {
            let request = pb::LeaseTimeToLiveRequest { id: self.lease, keys: true };
            return self.send(PendingCall::TimeToLive, Request::LeaseTimeToLive(request), scene);
        }
        if self.renewals_left > 0 {
            self.renewals_left -= 1;
            let request = pb::LeaseKeepAliveRequest { id: self.lease };
            return self.send(PendingCall::Renew, Request::LeaseKeepAlive(request), scene);
        }
        self.held = false;
        if let Some(key) = self.locked.take()
            && scene.draw.percent(75)
        {
            return self.send(PendingCall::Unlock, Request::Unlock(UnlockRequest { key }), scene);
        }
        if scene.draw.percent(25) {
            if let Some(lease) = scene.evidence.leases.get_mut(&self.lease) {
                lease.revoke_called = Some(scene.now);
            }
            let request = pb::LeaseRevokeRequest { id: self.lease };
            return self.send(PendingCall::Revoke, Request::LeaseRevoke(request), scene);
        }
        scene.wake(500 * MS);
    }

    fn grant(&mut self, scene: &mut Scene<'_>) {
        self.granted += 1;
        self.locked = None;
        self.lease = self.id as i64 * 10_000 + self.granted;
        self.ttl_s = scene.draw.between(2, 4);
        self.renewals_left = scene.draw.below(12);
        let request = pb::LeaseGrantRequest { id: self.lease, ttl: self.ttl_s as i64 };
        self.send(PendingCall::Grant, Request::LeaseGrant(request), scene);
    }

    fn send(&mut self, pending: PendingCall, request: Request, scene: &mut Scene<'_>) {
        let Some(slot) = scene.any_up() else { return scene.wake(200 * MS) };
        let call = scene.call(slot, request, TIMEOUT);
        self.current = Some((call, pending, scene.now));
    }

    pub fn answered(&mut self, call: CallId, response: &CallResult, scene: &mut Scene<'_>) {
        let Some((_, pending, called)) = self.current.take_if(|(current, ..)| *current == call) else {
            return;
        };
        match pending {
            PendingCall::Grant => {
                if let Some(granted) = response.message::<pb::LeaseGrantResponse>() {
                    assert_eq!(granted.ttl as u64, self.ttl_s, "a TTL above the minimum is granted as asked");
                    self.held = true;
                    let renewals = vec![self.renewal(called, scene)];
                    let watched =
                        lease::LeaseHistory { id: self.lease, renewals, ..lease::LeaseHistory::default() };
                    scene.evidence.leases.insert(self.lease, watched);
                    return if scene.draw.percent(50) { self.lock(scene) } else { self.attach(scene) };
                }
            }
            PendingCall::Attach(operation) => {
                let outcome = scene.evidence.outcome(operation, RequestForm::Plain, response);
                scene.evidence.recorder.end(operation, outcome, scene.now);
            }
            PendingCall::Lock => {
                if let Some(LockResponse { header, key }) = response.message() {
                    let revision = header.unwrap_or_default().revision;
                    scene.evidence.locks.push(Acquisition { queue: lock_keys(), key: key.clone(), revision });
                    self.locked = Some(key);
                    // Release the lock soon, because the other keepers wait only `TIMEOUT` for it.
                    self.renewals_left = scene.draw.below(2);
                }
            }
            PendingCall::Renew => {
                if let Some(kept) = response.message::<pb::LeaseKeepAliveResponse>() {
                    self.kept(kept.ttl, called, scene);
                }
            }
            PendingCall::TimeToLive => {
                if let Some(found) = response.message::<pb::LeaseTimeToLiveResponse>() {
                    self.held = found.ttl >= 0;
                    self.note_end(scene);
                }
            }
            PendingCall::Unlock | PendingCall::Revoke => {}
        }
        let pause = scene.draw.between(50 * MS, self.ttl_s * SECOND / 2);
        scene.wake(pause);
    }

    fn renewal(&self, called: Micros, scene: &Scene<'_>) -> lease::Renewal {
        lease::Renewal { called, acknowledged: scene.now, ttl: self.ttl_s * SECOND }
    }

    /// If the lease was reported missing, records the time, so that the checker can detect an early expiry.
    fn note_end(&self, scene: &mut Scene<'_>) {
        if !self.held
            && let Some(lease) = scene.evidence.leases.get_mut(&self.lease)
        {
            lease.seen_gone.get_or_insert(scene.now);
        }
    }

    /// Handles a keep-alive response. A TTL of 0 means that the lease does not exist.
    fn kept(&mut self, ttl_s: i64, called: Micros, scene: &mut Scene<'_>) {
        self.held = ttl_s > 0;
        self.note_end(scene);
        if self.held {
            let renewal = self.renewal(called, scene);
            if let Some(lease) = scene.evidence.leases.get_mut(&self.lease) {
                lease.renewals.push(renewal);
            }
        }
    }

    /// Requests the lock, and records the put of the lock key. Each lease requests the lock once, so the key is put at
    /// most once. The put's outcome stays unknown, because the response does not tell the revision of the put.
    fn lock(&mut self, scene: &mut Scene<'_>) {
        let key = format!("{LOCK}/{:x}", self.lease).into();
        let put = Call::Put { key, value: Bytes::new(), lease: self.lease };
        scene.evidence.recorder.call(self.id, put, scene.now);
        let request = LockRequest { name: LOCK.into(), lease: self.lease };
        self.send(PendingCall::Lock, Request::Lock(request), scene);
    }

    fn attach(&mut self, scene: &mut Scene<'_>) {
        let key = format!("{LEASE_KEY}{}", self.lease).into();
        let value = format!("{}.{}", self.id, self.granted).into();
        let call = Call::Put { key, value, lease: self.lease };
        let Some(slot) = scene.any_up() else { return scene.wake(200 * MS) };
        let request = form::request(&call, RequestForm::Plain);
        let operation = scene.evidence.recorder.call(self.id, call, scene.now);
        let call = scene.call(slot, request, TIMEOUT);
        self.current = Some((call, PendingCall::Attach(operation), scene.now));
    }
}

/// Returns a random delay before a keeper's first call, so that the keepers do not all start at once.
pub fn first_wait(draw: &mut Rng) -> Micros {
    draw.between(500 * MS, 3 * SECOND)
}
