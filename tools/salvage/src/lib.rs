//! `quorate salvage`: makes a snapshot from the intact pages of a torn or damaged database, and reports what is lost or
//! doubtful.
//!
//! A row of the `key` bucket never changes, and names its own revision. So a leaf is useful without the tree above it. `finds`
//! collects the pages, `rows` chooses among their rows, `tables` reads the other buckets, and `rebuild` writes the result.

mod command;
mod finds;
mod rebuild;
mod report;
mod rows;
mod tables;

pub use command::{COMMAND, run};

#[cfg(test)]
mod tests;
