//! A follower's remarks to its leader. They travel in the context of an append's response. Go etcd ignores that field.
//!
//! The context is a byte of flags. In a rejection, the room follows in eight bytes, big-endian. Further bytes are ignored.

use super::Node;
use raft::eraftpb::Message;

const ABSORBS_SNAPSHOT: u8 = 1;
const CANNOT_COMPARE: u8 = 2;

#[derive(Clone, Copy, Debug)]
pub(super) struct Remarks {
    /// The follower has taken a snapshot, and has not yet applied what was written meanwhile. It may have acknowledged every
    /// entry so far, and still stop taking more when its memory is full.
    pub absorbs_snapshot: bool,
    /// The follower has none of its last writes in memory, so entries could not show it that the leader has another past.
    pub cannot_compare: bool,
    /// The bytes by which the follower's database may grow until it reaches its quota.
    pub room: Option<u64>,
}

impl Remarks {
    pub fn of(response: &Message) -> Remarks {
        let bits = response.context.first().copied().unwrap_or(0);
        let room = response.context.get(1..).and_then(|rest| rest.first_chunk());
        Remarks {
            absorbs_snapshot: bits & ABSORBS_SNAPSHOT != 0,
            cannot_compare: bits & CANNOT_COMPARE != 0,
            room: room.map(|bytes| u64::from_be_bytes(*bytes)),
        }
    }
}

impl Node {
    #[inline]
    pub(super) fn add_remarks(&self, response: &mut Message) {
        let mut bits = 0;
        if self.returns.absorbs_until.is_some() {
            bits |= ABSORBS_SNAPSHOT;
        }
        if response.reject && !self.can_compare() {
            bits |= CANNOT_COMPARE;
        }

        if response.reject {
            response.context = [&[bits][..], &self.returns.room.to_be_bytes()].concat().into();
        } else if bits != 0 {
            response.context = vec![bits].into();
        }
    }

    /// True while this node has not applied what was written during the transfer of its snapshot.
    pub fn is_behind_after_snapshot(&self) -> bool {
        self.returns.absorbs_until.is_some_and(|index| self.applied < index)
    }

    /// Ends [`Remarks::absorbs_snapshot`] once all is applied that the leader had committed at its previous append. Under
    /// load, each append commits something new.
    #[inline]
    pub(super) fn observe_leaders_commit(&mut self, commit: u64) {
        if let Some(previous) = self.returns.absorbs_until {
            let has_caught_up = !self.awaits_snapshot() && self.applied >= previous.min(commit);
            self.returns.absorbs_until = (!has_caught_up).then_some(commit);
        }
    }
}
