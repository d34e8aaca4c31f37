//! `etcdutl`: etcd's tool for snapshots and for the data directories of stopped members.
//!
//! The `cobra` crate resolves the command line against [`table`]. Each command is a module that accesses the files
//! through the server's storage crates. Names, output, log lines, errors and exit codes are Go etcdutl's.
//!
//! To add a flag or command, add a row to [`table`] and dispatch its action in [`run`].

pub mod checksum;
pub mod console;
mod defrag;
pub mod files;
mod hashkv;
mod migrate;
mod print;
mod restore;
mod status;
mod table;
pub mod verify;

use cobra::exit::{Outcome, write_line};
use cobra::parse::Arg;
use cobra::{completion, help};

use state::version::SERVER;
use table::{Invocation, PROGRAM};

pub use table::{Action, RESTORE, STATUS, TIMEOUT};

/// Runs the command given on the command line, and exits the process if it fails.
pub fn main() {
    cobra::main(&PROGRAM, run);
}

/// Runs a resolved command. A process may call it only once.
///
/// # Errors
/// The command fails.
pub fn run(run: Invocation, _argv: &[Arg]) -> Outcome {
    console::install();
    let Some(action) = run.path.command().action else { unreachable!("only runnable commands are run") };
    match action {
        Action::Defrag => defrag::run(&run),
        Action::SnapshotRestore => restore::run(&run),
        Action::SnapshotStatus => status::run(&run),
        Action::HashKv => hashkv::run(&run),
        Action::Migrate => migrate::run(&run),
        Action::Version => write_line(&format!("etcdutl version: {SERVER}\nAPI version: {}", SERVER.short())),
        Action::Completion => completion::script(&PROGRAM, &run.args[0]),
        Action::Help => help::topic(&PROGRAM, &run.args),
    }
}
