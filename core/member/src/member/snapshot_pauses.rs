//! The pause before the next snapshot for a peer whose last one has failed.
//!
//! Raft asks again with every heartbeat, and each attempt reads and sends the database.

use std::collections::BTreeMap;

/// The pause is one election timeout, and doubles with each further failure up to this many.
const PAUSE_TIMEOUTS_MAX: u64 = 30;

#[derive(Clone, Copy, Debug, Default)]
struct Failures {
    count: u32,
    last_ms: u64,
}

impl Failures {
    fn pause_ms(self, election_ms: u64) -> u64 {
        2u64.saturating_pow(self.count.saturating_sub(1)).min(PAUSE_TIMEOUTS_MAX) * election_ms
    }
}

#[derive(Debug, Default)]
pub(super) struct SnapshotPauses {
    by_peer: BTreeMap<u64, Failures>,
}

impl SnapshotPauses {
    pub fn is_paused(&self, peer: u64, now_ms: u64, election_ms: u64) -> bool {
        self.by_peer
            .get(&peer)
            .is_some_and(|failures| now_ms < failures.last_ms + failures.pause_ms(election_ms))
    }

    pub fn failed(&mut self, peer: u64, now_ms: u64, election_ms: u64) {
        let failures = self.by_peer.entry(peer).or_default();
        *failures = Failures { count: failures.count.saturating_add(1), last_ms: now_ms };
        log::warn!(
            "remote-peer-id":% = format_args!("{peer:x}"), failures = failures.count,
            "pause-ms" = failures.pause_ms(election_ms), see = "docs/errors.md";
            "pausing snapshots to a member after a failed transfer"
        );
    }

    /// Returns to the shortest pause. That one stays, because a failed transfer can itself cause a reconnection.
    pub fn shorten(&mut self, peer: u64) {
        self.by_peer.entry(peer).and_modify(|failures| failures.count = 0);
    }

    pub fn forget(&mut self, peer: u64) {
        self.by_peer.remove(&peer);
    }
}
