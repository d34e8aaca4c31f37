//! `quorate restore`: turns whatever is left of a cluster into a member that is ready to start.
//!
//! It is a front of `ctl::planner`, and adds the sources that need `backup` or a working copy (`stored`). `first_host`
//! runs on the first host, and `join` on the others. `unattended` and `seed` take the first host's steps before a
//! member's start, where nobody answers a question.

mod command;
mod first_host;
mod hosts;
mod join;
mod options;
mod prompt;
mod seed;
mod settings;
mod stored;
mod unattended;

pub use command::{COMMAND, run};
pub use seed::run as seed;
