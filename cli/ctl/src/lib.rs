//! `etcdctl`: etcd's command-line client.
//!
//! The `cobra` crate resolves the arguments against [`cli::table`]. Global flags and environment variables configure a
//! [`session::Session`], the command makes its calls through the `client` crate, and [`mod@print`] renders the response in
//! one of five formats. Commands, output, errors and exit codes are Go etcdctl's.
//!
//! To add a flag or command, add a row to [`cli::table`] and implement its action in [`command`].

mod cli;
mod command;
mod print;
mod scan;

pub use cli::table::PROGRAM;

/// Runs the command given on the command line, and exits the process if it fails.
pub fn main() {
    cobra::main(&PROGRAM, command::run);
}
