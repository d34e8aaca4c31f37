//! The command lines, and the text that they print.

mod setup;
pub mod show;
