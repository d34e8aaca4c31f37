//! The paths and the JSON bodies of the routes under `/quorate/`, with a module for each route. The server and the
//! tools share them. The requests of `auto` and of a repair pass only between members, and belong to those modules.
//!
//! A tool may be newer or older than the member that it asks, so:
//! - A field keeps its name and its meaning.
//! - A new field has a default that is safe if the member does not send it.
//! - A text is for people. A fact by which a program decides has its own field.

pub mod apply_checks;
pub mod keep;
pub mod log;
pub mod members;
pub mod process;
pub mod refusal;
pub mod release;
pub mod rivals;
pub mod settings;
pub mod stoppable;
pub mod top;
pub mod usage;

#[cfg(test)]
mod tests;
