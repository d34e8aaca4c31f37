//! Decides which host writes, from the facts of one round. It reads neither the store nor the member.

use std::time::Duration;

use super::{
    classifier::{ActiveWriters, PeerWriter},
    foreign_writer::ForeignWriter,
};
use crate::format::name::ChainName;
use units::MemberId;

#[derive(Clone, Copy)]
pub enum Role {
    Standby {
        /// False if this host can take over only with a new chain.
        may_resume: bool,
    },
    /// `chain` is its newest complete one, if it has one. A chain is complete once its base and a log object are
    /// stored.
    Writer { chain: ChainName, is_complete: bool },
}

impl Role {
    pub fn chain(self) -> Option<ChainName> {
        match self {
            Role::Standby { .. } => None,
            Role::Writer { chain, .. } => Some(chain),
        }
    }
}

pub struct ElectionFacts<'a> {
    pub role: Role,
    pub member_id: MemberId,
    pub active: &'a ActiveWriters,
    /// The rounds in a row, with this one, that have found a branch whose last entry the member's log lacks.
    pub unsure_rounds: u64,
    pub foreign_writer: Option<&'a ForeignWriter>,
    pub now: Duration,
}

pub enum Decision {
    Wait,
    StandBy(PeerWriter),
    /// Leave the store to the cluster that writes this chain.
    Yield(ChainName),
    /// Go on with this complete chain.
    KeepWriting(ChainName),
    TakeOver {
        may_resume: bool,
    },
}

pub fn decide(facts: &ElectionFacts<'_>) -> Decision {
    let ElectionFacts { role, member_id, active, unsure_rounds, foreign_writer, now } = *facts;
    if let Some(peer) = prevailing_peer(active, role, member_id) {
        return Decision::StandBy(peer);
    }

    match role {
        Role::Writer { chain, is_complete } => match foreign_writer {
            // Chain names sort by their start, so the cluster with the older chain keeps the store.
            Some(foreign_writer) if foreign_writer.is_writing(now) && foreign_writer.chain < chain => {
                Decision::Yield(foreign_writer.chain)
            }
            _ if is_complete => Decision::KeepWriting(chain),
            // The base is still being uploaded.
            _ => Decision::Wait,
        },
        Role::Standby { may_resume } => match foreign_writer {
            Some(foreign_writer) if foreign_writer.keeps_store(now) => Decision::Yield(foreign_writer.chain),
            // Another cluster's object is recent. The next rounds show whether that cluster still writes, or has just
            // been replaced by a restore.
            _ if active.has_foreign => Decision::Wait,
            // A member that has just received a snapshot cannot find a branch's last entry, but will find the next.
            _ if unsure_rounds == 1 => Decision::Wait,
            _ => Decision::TakeOver { may_resume },
        },
    }
}

/// Returns the writer of this cluster for which this host must stand by; of several, the one with the newest chain. A
/// standby defers to any. Between two writers, a restorable chain wins, and then the lower member ID.
pub fn prevailing_peer(active: &ActiveWriters, role: Role, member_id: MemberId) -> Option<PeerWriter> {
    active.peers.iter().copied().rfind(|peer| match role {
        Role::Standby { .. } => true,
        // This host's own chain counts as restorable once it is complete.
        Role::Writer { is_complete, .. } if is_complete != peer.is_sound => peer.is_sound,
        Role::Writer { .. } => peer.member_id < member_id,
    })
}
