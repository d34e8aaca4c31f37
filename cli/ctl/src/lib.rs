//! `etcdctl`: etcd's command-line client.
//!
//! The `cobra` crate resolves the arguments against [`cli::table`]. Global flags and environment variables configure a
//! [`session::Session`], the command makes its calls through the `client` crate, and [`print`] renders the response in
//! one of five formats. Names, output, errors and exit codes are Go etcdctl's.
//!
//! To add a flag or command, add a row to [`cli::table`] and implement its action in [`command`].
//!
//! The tools of `quorate` connect as etcdctl does: they inherit the flags [`GLOBAL`], open a [`Session`], and run
//! under [`block_on`].

mod advertised;
mod cli;
mod command;
mod discovery;
mod hints;
mod logging;
pub mod planner;
mod print;
mod program;
mod prompt;
mod scan;
mod session;
mod shell;
mod signals;

pub use advertised::check_advertised;
pub use cli::table::{GLOBAL, PROGRAM, membership::quorate};
pub use command::replace::{Connection, Replacement};
pub use command::{block_on, options, run};
pub use logging::{SILENT as SILENT_LOGGER, TOOL as TOOL_LOGGER};
pub use session::{Session, refuse_secrets, variable};
pub use shell::Shell;
pub use signals::Signals;

/// Runs the command given on the command line, and exits the process if it fails.
pub fn main() {
    cobra::main(&PROGRAM, command::run);
}
