//! The state of a running member, and the table of what each state may do.
//!
//! Several conditions can hold at once, so [`Standing::of`] takes the first in a fixed order. A row must therefore be safe
//! for a member that also meets the condition of a later row.
//!
//! A member whose data is wrong or stale refuses clients, but does not exit. The operator needs its data, and a
//! supervisor would only start it again.

use auto::StartCheck;
use messages::refusal::ClientRefusal;

/// The state of a running member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// Another process may be running with this member's ID.
    Suspect {
        is_repairing: bool,
    },
    /// The member replaces corrupt files, and runs on an empty log or database meanwhile.
    Repairing {
        is_outvoted: bool,
    },
    /// The member has seen no leader since its start, and is asking its peers whether the cluster was restored.
    Asking,
    /// The member has seen no leader since its start, and a restored cluster answers at the address of one of its peers.
    Superseded,
    /// The member's data differs from that of a majority.
    Outvoted,
    /// The member has no leader, and has learned that another cluster continues its data.
    Stale,
    /// The member has yet to confirm that its data belongs to the cluster of its peers.
    Verifying,
    /// The member has yet to apply the entry that publishes its name and client URLs.
    Joining,
    /// The member was started with a root password, and authentication is not enabled yet.
    AwaitsRoot,
    Serving,
}

/// The conditions from which a member's [`Standing`] follows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts {
    pub is_suspect: bool,
    pub is_repairing: bool,
    pub start_check: StartCheck,
    pub is_outvoted: bool,
    pub is_stale: bool,
    pub is_verified: bool,
    pub is_published: bool,
    pub awaits_root: bool,
}

/// How a member treats clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Clients {
    /// The client port stays as it is: closed after a start, and refusing after a refusal.
    Waiting,
    /// The client port opens as soon as the setup of the root password is complete.
    AfterRoot,
    /// The member answers only an operator's requests.
    Refused(ClientRefusal),
    Served,
}

impl Clients {
    /// True if a client port that is still closed must open.
    pub(crate) fn opens_port(self) -> bool {
        match self {
            // Clients skip a closed port, but do not retry a refused write at the restored cluster.
            Clients::Waiting | Clients::Refused(ClientRefusal::Superseded) => false,
            // An outvoted member may never catch up with its cluster, and the operator must still reach its data.
            Clients::AfterRoot | Clients::Refused(ClientRefusal::Outvoted) | Clients::Served => true,
        }
    }
}

/// A row of the table in [`Standing::rights`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rights {
    /// True if raft gets ticks and messages.
    pub runs_raft: bool,
    /// True if the member may vote and campaign. A repair restricts its votes further.
    pub votes: bool,
    /// True if raft's messages and snapshots need not pass [`upkeep::Upkeep::passes`].
    pub trusts_peers: bool,
    /// True if the log and the database are the member's real data. Otherwise it shows them to nobody, bases no
    /// membership change on them, and lets a snapshot replace them without a comparison.
    pub has_data: bool,
    pub takes_snapshots: bool,
    pub sends_snapshots: bool,
    pub clients: Clients,
    /// The reason with which readiness checks fail; `None` if they may pass.
    pub unready: Option<&'static str>,
}

impl Standing {
    #[inline]
    pub(crate) fn of(facts: Facts) -> Standing {
        match facts {
            Facts { is_suspect: true, is_repairing, .. } => Standing::Suspect { is_repairing },
            Facts { is_repairing: true, is_outvoted, .. } => Standing::Repairing { is_outvoted },
            Facts { start_check: StartCheck::Asking, .. } => Standing::Asking,
            Facts { start_check: StartCheck::Superseded, .. } => Standing::Superseded,
            Facts { is_outvoted: true, .. } => Standing::Outvoted,
            Facts { is_stale: true, .. } => Standing::Stale,
            Facts { is_verified: false, .. } => Standing::Verifying,
            Facts { is_published: false, .. } => Standing::Joining,
            Facts { awaits_root: true, .. } => Standing::AwaitsRoot,
            Facts { awaits_root: false, .. } => Standing::Serving,
        }
    }

    /// Returns what a member in this state may do. `ARCHITECTURE.md` repeats the table.
    #[rustfmt::skip]
    pub(crate) fn rights(self) -> Rights {
        use {ClientRefusal as Why, Clients::*, Standing::*};

        let (runs_raft, votes, trusts_peers, has_data, takes_snapshots, sends_snapshots, clients, unready) = match self {
            //                             raft   votes  trusts has data       takes  sends
            Suspect { is_repairing }   => (false, false, false, !is_repairing, false, false,        Waiting,                  Some("another process may be this member")),
            Repairing { is_outvoted }  => (true,  true,  false, false,         true,  !is_outvoted, Waiting,                  Some("this member is being repaired")),
            Asking                     => (true,  false, false, true,          false, false,        Waiting,                  Some("this member has seen no leader yet")),
            Superseded                 => (true,  false, false, true,          false, false,        Refused(Why::Superseded), Some("a restored cluster continues this member's data")),
            Outvoted                   => (true,  true,  false, true,          false, false,        Refused(Why::Outvoted),   Some("this member's data differs from a majority's")),
            Stale                      => (true,  true,  false, true,          true,  true,         Refused(Why::Superseded), Some("a restored cluster continues this member's data")),
            Verifying                  => (true,  true,  false, true,          true,  true,         Waiting,                  Some("this member's data is not verified yet")),
            Joining                    => (true,  true,  true,  true,          true,  true,         Waiting,                  Some("this member has not joined its cluster yet")),
            AwaitsRoot                 => (true,  true,  true,  true,          true,  true,         AfterRoot,                Some("authentication is not enabled yet")),
            Serving                    => (true,  true,  true,  true,          true,  true,         Served,                   None),
        };
        Rights { runs_raft, votes, trusts_peers, has_data, takes_snapshots, sends_snapshots, clients, unready }
    }

    /// The reason why a member in this state is not ready, or `None` if it is.
    pub fn unready_reason(self) -> Option<&'static str> {
        self.rights().unready
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all_facts() -> impl Iterator<Item = Facts> {
        (0..3 << 7).map(|bits: u32| {
            let bit = |at: u32| bits >> at & 1 == 1;
            Facts {
                is_suspect: bit(0),
                is_repairing: bit(1),
                is_outvoted: bit(2),
                is_verified: bit(3),
                is_published: bit(4),
                awaits_root: bit(5),
                is_stale: bit(6),
                start_check: [StartCheck::Asking, StartCheck::Superseded, StartCheck::Passed]
                    [bits as usize >> 7],
            }
        })
    }

    #[test]
    fn no_row_lifts_the_restrictions_of_a_condition_that_it_hides() {
        for facts in all_facts() {
            let rights = Standing::of(facts).rights();
            // A member under repair cannot ask its peers. It campaigns only after a leader has sent it entries.
            let is_held = facts.start_check != StartCheck::Passed && !facts.is_repairing;
            let is_sound =
                !(is_held || facts.is_suspect || facts.is_repairing || facts.is_outvoted || facts.is_stale);
            let serves = is_sound && facts.is_verified && facts.is_published && !facts.awaits_root;

            assert_eq!(rights.runs_raft, !facts.is_suspect, "{facts:?}");
            assert_eq!(rights.votes, rights.runs_raft && !is_held, "{facts:?}");
            assert_eq!(rights.has_data, !facts.is_repairing, "{facts:?}");
            assert_eq!(rights.trusts_peers, is_sound && facts.is_verified, "{facts:?}");
            assert_eq!(rights.sends_snapshots, rights.votes && !facts.is_outvoted, "{facts:?}");
            let keeps_data = facts.is_outvoted && !facts.is_repairing;
            assert_eq!(rights.takes_snapshots, rights.votes && !keeps_data, "{facts:?}");
            assert_eq!(
                (rights.clients == Clients::Served, rights.unready.is_none()),
                (serves, serves),
                "{facts:?}"
            );
            assert!(rights.clients == Clients::Waiting || rights.runs_raft && rights.has_data, "{facts:?}");
        }
    }
}
