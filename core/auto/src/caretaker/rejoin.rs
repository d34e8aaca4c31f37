//! The reasons for which a member gives up its data.

use std::fmt;

/// The reason why a member under `auto` sets its data aside and becomes a newcomer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejoin {
    Removed,
    Recovered,
    Defeated,
    FoundingFailed,
    Cloned,
}

impl fmt::Display for Rejoin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Rejoin::Removed => "the cluster has replaced or removed this member",
            Rejoin::Recovered => "the cluster was recovered from the data of another member",
            Rejoin::Defeated => "an operator has kept a rival cluster; the writes that only this cluster acknowledged are given up",
            Rejoin::FoundingFailed => "the cluster that this member founded can never elect a leader",
            Rejoin::Cloned => "the data is a copy of another running member's",
        })
    }
}
