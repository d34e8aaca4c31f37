//! The reasons for which a member under `auto` gives up its data.
//!
//! The server then exits, and [`crate::set_aside`] moves the files to `aside/N`. They are never deleted if they may
//! hold writes that no running cluster has. The only other way to give up data is a repair (`upkeep::repair`).

use std::fmt;

/// The reason why a member under `auto` sets its data aside and becomes a newcomer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejoin {
    /// The cluster has removed this member's ID.
    Removed,
    /// An operator has recovered a new cluster from this one. No reachable member of this one has a leader, and none is
    /// known or suspected to hold a committed entry that the new cluster lacks. `rivalry` decides this.
    Recovered,
    /// An operator has run `quorate cluster keep` on a rival cluster, and that cluster has a leader.
    Defeated,
    /// This member is a founder without any entry of a leader, and so are the peers that answer. Too few founders are
    /// left for a quorum, or the hosts run another cluster.
    FoundingFailed,
    /// Another process answers for this member at its registered peer URLs. `upkeep` finds this out.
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
