//! The situations in which a promise does not hold, because no member can know enough.

/// Each exemption except [`Exemption::WriteOfLostMajority`] ends its run without a violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exemption {
    /// A whole volume went back, and the member votes before it meets anyone who knows better.
    OlderVolume,
    /// A member has lost its data, and no member that it reaches has seen it run. It joins as a new member, and votes.
    UnseenRun,
    /// The log's last write is damaged within a file of the same length, which looks like a torn end, and the member votes.
    LastWrite,
    /// A page in use is stale, but has a valid checksum.
    StalePage,
    /// A page without a checksum has changed in a bucket that the hash of the keys does not cover, such as the members.
    UncheckedMetadata,
    /// A majority of the copies was damaged, and the cluster stays unavailable.
    NoIntactMajority,
    /// The source listed enough empty hosts for a second cluster, and none that could know of the first.
    BlindFounding,
    /// As many hosts as a majority vanished before the first election, and the rest waits for an operator.
    FoundersLost,
    /// A write was acknowledged, but the survivor of a lost majority did not know it as committed.
    WriteOfLostMajority,
}
