//! `quorate move`: moves a key prefix to another cluster while its clients run.
//!
//! The tool keeps no state of its own. Each cluster has one rule for the move ([`messages::moves`]), and each write of the
//! tool compares that rule's revision. So whoever rewrites a rule voids the late writes of an earlier attempt, and of any
//! other process.
//!
//! `steps` has the order in which the rules change. `plan` checks a move before it begins, `copier` makes the target's keys
//! equal to the source's through `writer`, and `rounds` passes it the keys that `changes` has seen change.

mod changes;
mod command;
mod copier;
mod error;
mod operator;
mod party;
mod plan;
mod rounds;
mod steps;
mod writer;

pub use command::{COMMAND, run};
