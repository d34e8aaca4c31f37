//! Checks that no lease expires before its TTL, measured from the last acknowledged renewal.
//!
//! Late expiry is not a violation: a new leader restarts the TTL of every lease. Every response counts, even one
//! from a leader that had already been replaced.

use crate::{operation::Timestamp, violation::Violation};

/// A grant or keep-alive whose response carried a TTL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Renewal {
    /// When the client sent the request. The server cannot have started the TTL earlier.
    pub called: Timestamp,
    pub acknowledged: Timestamp,
    /// The TTL, in the unit of the other timestamps.
    pub ttl: u64,
}

/// Everything that clients observed about one lease.
#[derive(Clone, Debug, Default)]
pub struct LeaseHistory {
    pub id: i64,
    /// The grant and the keep-alives, in any order.
    pub renewals: Vec<Renewal>,
    /// When a client sent a revoke request, whether or not it got a response.
    pub revoke_called: Option<Timestamp>,
    /// When a client first found the lease, or a key attached to it, missing.
    pub seen_gone: Option<Timestamp>,
}

/// Checks one lease. The server's clock may run up to `fast_ppm` parts per million faster than the recorder's.
///
/// # Errors
/// The lease expired too early.
pub fn check(lease: &LeaseHistory, fast_ppm: u64) -> Result<(), Violation> {
    let Some(gone) = lease.seen_gone else { return Ok(()) };
    if lease.revoke_called.is_some_and(|revoked| revoked <= gone) {
        return Ok(());
    }
    let until = |renewal: &Renewal| {
        let ttl = u128::from(renewal.ttl) * 1_000_000 / u128::from(1_000_000 + fast_ppm);
        renewal.called.saturating_add(ttl as u64)
    };
    let acknowledged = lease.renewals.iter().filter(|renewal| renewal.acknowledged <= gone);
    let Some(last) = acknowledged.max_by_key(|renewal| until(renewal)) else { return Ok(()) };
    if gone >= until(last) {
        return Ok(());
    }
    let Renewal { called, acknowledged: answered, ttl } = last;
    let reason = format!("was gone at {gone}, though renewed for {ttl} within [{called}, {answered}]");
    Err(Violation::Lease { lease: lease.id, reason })
}
