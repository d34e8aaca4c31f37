//! The command lines, and the text that they print.

pub mod find;
pub mod history;
pub mod ls;
mod setup;
pub mod show;
mod text;
pub mod undo;
mod undo_report;
mod undo_source;
pub mod usage;
