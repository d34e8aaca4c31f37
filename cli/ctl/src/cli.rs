//! The definition of etcdctl's command line.
//!
//! [`table`] lists the commands and flags. The `cobra` crate implements parsing, help and completion.

pub mod action;
pub mod table;
#[cfg(test)]
mod tests;

use action::Action;

/// A resolved command with its flags and arguments.
pub type Invocation = cobra::resolve::Invocation<Action>;
