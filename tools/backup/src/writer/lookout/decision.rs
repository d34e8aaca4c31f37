//! Decides which host writes, from the facts of one survey. It reads neither the store nor the member.

use std::time::Duration;

use super::{
    kinship::{Active, Peer},
    rival::Rival,
};
use crate::format::name::ChainName;

#[derive(Clone, Copy)]
pub enum Role {
    Standby {
        /// False if this host can take over only with a new chain.
        may_resume: bool,
    },
    /// `chain` is its newest whole one, if it has one. A chain is whole once its base and a log object are stored.
    Writer { chain: ChainName, is_whole: bool },
}

impl Role {
    pub fn chain(self) -> Option<ChainName> {
        match self {
            Role::Standby { .. } => None,
            Role::Writer { chain, .. } => Some(chain),
        }
    }
}

pub struct Facts<'a> {
    pub role: Role,
    pub member_id: u64,
    pub active: &'a Active,
    /// The surveys in a row, with this one, that have found a line whose last entry the member's log lacks.
    pub unsure_surveys: u64,
    pub rival: Option<&'a Rival>,
    pub now: Duration,
}

pub enum Decision {
    Wait,
    StandBy(Peer),
    /// Leave the store to the cluster that writes this chain.
    Yield(ChainName),
    /// Go on with this whole chain.
    KeepWriting(ChainName),
    TakeOver {
        may_resume: bool,
    },
}

pub fn decide(facts: &Facts<'_>) -> Decision {
    let Facts { role, member_id, active, unsure_surveys, rival, now } = *facts;
    if let Some(peer) = prevailing_peer(active, role, member_id) {
        return Decision::StandBy(peer);
    }

    match role {
        Role::Writer { chain, is_whole } => match rival {
            // Chain names sort by their start, so the cluster with the older chain keeps the store.
            Some(rival) if rival.is_writing(now) && rival.chain < chain => Decision::Yield(rival.chain),
            _ if is_whole => Decision::KeepWriting(chain),
            // The base is still being uploaded.
            _ => Decision::Wait,
        },
        Role::Standby { may_resume } => match rival {
            Some(rival) if rival.keeps_store(now) => Decision::Yield(rival.chain),
            // Another cluster's object is recent. The next surveys show whether that cluster still writes, or has just
            // been replaced by a restore.
            _ if active.has_foreign => Decision::Wait,
            // A member that has just received a snapshot cannot find a line's last entry, but will find the next.
            _ if unsure_surveys == 1 => Decision::Wait,
            _ => Decision::TakeOver { may_resume },
        },
    }
}

/// Returns the writer of this cluster for which this host must stand by; of several, the one with the newest chain. A
/// standby defers to any. Between two writers, a restorable chain wins, and then the lower member ID.
pub fn prevailing_peer(active: &Active, role: Role, member_id: u64) -> Option<Peer> {
    active.peers.iter().copied().rfind(|peer| match role {
        Role::Standby { .. } => true,
        Role::Writer { is_whole, .. } if is_whole != peer.is_sound => peer.is_sound,
        Role::Writer { .. } => peer.member_id < member_id,
    })
}
