//! `quorate restore`: turns whatever is left of a cluster into a member that is ready to start.
//!
//! The `planner` chooses among the sources, which `stored` reads, and replaces the data. `first_host`
//! runs on the first host, and `join` on the others. `unattended` and `seed` take the first host's steps before a
//! member's start, where nobody answers a question.

mod command;
mod first_host;
mod hosts;
mod join;
mod options;
mod planner;
mod seed;
mod settings;
mod stored;
mod unattended;

pub use command::{COMMAND, run};
pub use seed::run as seed;
