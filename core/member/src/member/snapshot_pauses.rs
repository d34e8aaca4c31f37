//! Backoff between snapshots to a peer that is still behind after the last one.
//!
//! Each attempt reads and sends the whole database. So every attempt lengthens the pause, whether it failed, was
//! refused, or was delivered without bringing the peer up to date.

use std::collections::BTreeMap;
use units::{MemberId, Time};

/// The longest pause between snapshots to one peer, in election timeouts. The pause starts at one, and doubles with
/// each transfer.
const PAUSE_TIMEOUTS_MAX: u64 = 30;
/// The backoff for a peer that stays behind is reset after this many election timeouts without a snapshot transfer.
const MEMORY_TIMEOUTS: u64 = 600;

#[derive(Clone, Copy, Debug, Default)]
struct Transfers {
    count: u32,
    last_end_at: Time,
    paused_until: Time,
    /// True if the last transfer was an *offer*: a replacement for the peer's corrupted database. Raft cannot tell
    /// whether such a peer still needs one.
    is_offer: bool,
}

#[derive(Debug, Default)]
pub(super) struct SnapshotPauses {
    by_peer: BTreeMap<MemberId, Transfers>,
}

impl SnapshotPauses {
    pub fn is_paused(&self, peer: MemberId, now: Time) -> bool {
        self.by_peer.get(&peer).is_some_and(|transfers| now < transfers.paused_until)
    }

    pub fn count(&self, peer: MemberId) -> u32 {
        self.by_peer.get(&peer).map_or(0, |transfers| transfers.count)
    }

    /// Records that a snapshot transfer to `peer` has ended, and returns the milliseconds to wait before the next one.
    pub fn add(&mut self, peer: MemberId, is_offer: bool, now: Time, election_ms: u64) -> u64 {
        let before = self.count(peer);
        let pause_ms = 2u64.saturating_pow(before).min(PAUSE_TIMEOUTS_MAX) * election_ms;

        let count = before.saturating_add(1);
        self.by_peer
            .insert(peer, Transfers { count, last_end_at: now, paused_until: now + pause_ms, is_offer });
        pause_ms
    }

    /// Ends the backoff for a peer that has disconnected, since an operator may be fixing it. A disconnect within an
    /// election timeout after a transfer does not count, because the transfer has probably caused it.
    pub fn on_disconnected(&mut self, peer: MemberId, now: Time, election_ms: u64) {
        if let Some(transfers) = self.by_peer.get_mut(&peer)
            && now >= transfers.last_end_at + election_ms
        {
            transfers.paused_until = now;
        }
    }

    pub fn forget(&mut self, peer: MemberId) {
        self.by_peer.remove(&peer);
    }

    /// Forgets the peers that need no further snapshot.
    pub fn expire(
        &mut self,
        is_behind: impl Fn(MemberId) -> bool,
        is_served: impl Fn(MemberId) -> bool,
        now: Time,
        election_ms: u64,
    ) {
        self.by_peer.retain(|peer, transfers| {
            let is_recent = now < transfers.last_end_at + MEMORY_TIMEOUTS * election_ms;
            is_served(*peer) || (is_recent && (transfers.is_offer || is_behind(*peer)))
        });
    }
}
