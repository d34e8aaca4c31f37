//! The reasons for which a member with `--initial-cluster-state=auto` abandons its data and starts again as an empty host.
//!
//! The server exits, and [`crate::set_aside`] moves the files to `aside/N`. They are never deleted if they may hold writes that
//! no running cluster has. The only other case in which a member abandons data is the repair of corrupt files (`upkeep::repair`).

use std::fmt;

/// The reason why a member in `auto` mode moves its data to the directory `aside/N`, and starts again as an empty host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejoin {
    /// The cluster has removed this member's ID.
    Removed,
    /// An operator has restored a new cluster from this cluster's data. No reachable member of the old cluster has a leader, and
    /// none is known or suspected to hold a committed entry that the new cluster lacks. The module `rivalry` decides this.
    Recovered,
    /// An operator has resolved a split brain with `quorate cluster keep` in favor of the other cluster, which has a leader.
    Defeated,
    /// The bootstrap has failed. Neither this member nor any peer that answers has ever received an entry from a
    /// leader, and either too few initial members are left for a quorum, or the listed hosts run another cluster.
    FoundingFailed,
    /// This process runs on a copy of a member's disk: another process answers with the same ID at the registered peer
    /// URLs. The crate `upkeep` detects this.
    Cloned,
}

impl fmt::Display for Rejoin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Rejoin::Removed => "the cluster has replaced or removed this member",
            Rejoin::Recovered => "the cluster was recovered from the data of another member",
            Rejoin::Defeated => {
                "an operator has kept the other cluster of a split brain; the writes that only this cluster \
                 acknowledged are discarded"
            }
            Rejoin::FoundingFailed => "the cluster that this member bootstrapped can never elect a leader",
            Rejoin::Cloned => "the data is a copy of another running member's",
        })
    }
}
