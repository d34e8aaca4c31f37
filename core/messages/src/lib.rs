//! The paths and the JSON bodies of the HTTP routes under `/quorate/`, with a module for each route. The server and the
//! tools share them. The requests for automatic membership (`auto`) and for a member's repair pass only between members,
//! and are defined with those features.
//!
//! A tool may be newer or older than the member that it asks, so:
//! - A field keeps its name and its meaning.
//! - A new field has a default that is safe if the member does not send it.
//! - Text fields are for people to read. Any fact on which a program bases a decision has its own field.

pub mod apply_checks;
pub mod bootstrap;
pub mod keep;
pub mod limits;
pub mod log;
pub mod members;
pub mod moves;
pub mod process;
pub mod refusal;
pub mod release;
pub mod rivals;
pub mod settings;
pub mod stoppable;
pub mod top;
pub mod usage;

/// True for a key that holds a rule of a limit or a move. Such a key belongs to its cluster, so no tool copies it.
pub fn is_rule(key: &[u8]) -> bool {
    key.starts_with(limits::RULES) || key.starts_with(moves::RULES)
}

#[cfg(test)]
mod tests;
