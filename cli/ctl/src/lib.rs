//! `etcdctl`: etcd's command-line client.
//!
//! The `cobra` crate resolves the arguments against [`cli::table`]. Global flags and environment variables configure a
//! [`session::Session`], the command makes its calls through the `client` crate, and [`print`] renders the response in
//! one of five formats. Names, output, errors and exit codes are Go etcdctl's.
//!
//! To add a flag or command, add a row to [`cli::table`] and implement its action in [`command`].

mod cli;
mod command;
mod discovery;
mod hints;
mod logging;
mod print;
mod prompt;
mod scan;
mod session;

/// Runs the command given on the command line, and exits the process if it fails.
pub fn main() {
    cobra::main(&cli::table::PROGRAM, command::run);
}
