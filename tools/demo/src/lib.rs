//! `quorate demo`: three real members, and faults to try on them.
//!
//! The demo only causes a fault, restarts what it has killed, and measures. The members and `quorate undo` do the repairs.
//!
//! Invariants:
//! - Only the demo's own children get signals, and only files in its directory are changed.
//! - No child outlives the demo, and none inherits a variable, which could name another cluster.
//! - A step is reported after it was seen, and a figure comes from the calls of [`traffic`].

mod action;
mod children;
mod command;
mod error;
mod hosts;
mod remote;
mod traffic;

pub use command::{COMMAND, run};
