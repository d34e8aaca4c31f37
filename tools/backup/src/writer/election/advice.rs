//! The result of a round, on which the writer acts.

use follow::Tail;
use units::MemberId;

use crate::{catalog::LogBranch, format::name::ChainName, writer::maintenance::ChainHealth};

pub enum Advice {
    /// Change nothing.
    Wait,
    /// Do not write, because another host of this cluster does.
    StandBy,
    /// Become the writer, and append to an existing chain.
    ResumeChain(Box<Resumption>),
    /// Stay the writer. Has the state of its chain, and whether an operator has asked for a new base.
    KeepWriting { chain: ChainName, chain_health: ChainHealth, is_base_wanted: bool },
    /// Leave the store to the cluster that writes this chain.
    Yield(ChainName),
    /// Become the writer, with a new base snapshot.
    StartChain,
}

/// The branch to continue, and the member's entries after it.
pub struct Resumption {
    pub branch: LogBranch,
    pub tail: Tail,
    pub member_id: MemberId,
}
