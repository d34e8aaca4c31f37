//! `quorate doctor`: finds what is wrong with a cluster of Quorate or Go etcd, and says how to fix it.
//!
//! An [`Observer`] asks all members at once, and returns a [`Survey`] of plain facts. [`diagnose`] and [`plan_migration`]
//! are pure functions from a survey to a [`Report`]. [`check_host`] checks one member's settings on its own host.
//!
//! Invariants:
//! - No request changes the cluster's data, and only the login, the test of the log and the roles need a leader.
//! - A report without a finding has proof that the log takes entries, and that every member runs. Any other fact that
//!   is missing is listed as [`Unchecked`].
//! - A [`Step::Run`] has no condition, and follows no step that an operator must take first.
//! - A report holds a server's text as it arrived, except in commands. Escape it before you show it.

mod arguments;
mod checks;
mod collect;
mod command;
mod comparison;
mod migrate;
mod print;
mod report;
mod settings;
mod shell;
pub mod survey;

#[cfg(test)]
mod examples;
#[cfg(test)]
mod reference;

pub use arguments::Arguments;
pub use checks::{backlog, diagnose, repair_step};
pub use collect::{Beat, Depth, LoginRefused, Observer, Options};
pub use command::{ACCEPT, COMMAND, accepted, run, use_host_settings};
pub use comparison::KeyComparison;
pub use migrate::plan_migration;
pub use report::{Finding, MemberRow, Migration, Report, Severity, Stage, Step, Unchecked};
pub use settings::{Process, ProcessError, check_host};
pub use survey::Survey;
