//! The result of a survey, on which the writer acts.

use follow::Tail;

use crate::{catalog::Line, format::name::ChainName, writer::chores::Finding};

pub enum Advice {
    /// Change nothing.
    Wait,
    StandBy,
    Resume(Box<Resumption>),
    /// The state of the writer's chain, and whether an operator has asked for a new base.
    Report {
        chain: ChainName,
        finding: Finding,
        is_base_wanted: bool,
    },
    /// Leave the store to the cluster that writes this chain.
    Yield(ChainName),
    /// Begin a chain.
    Found,
}

pub struct Resumption {
    pub line: Line,
    pub tail: Tail,
    pub member_id: u64,
}
