//! The exit codes of etcd's command-line tools, and writing to standard output and standard error.

use std::{
    fmt::{Arguments, Display},
    io::{ErrorKind, Write as _},
};

/// The exit code of a failure that has no more specific code.
pub const ERROR: i32 = 1;
/// The client cannot connect or log in.
pub const BAD_CONNECTION: i32 = 2;
/// The input is invalid, such as a line of a transaction.
pub const INVALID_INPUT: i32 = 3;
/// A flag has an unsupported value, such as an unknown output format.
pub const BAD_FEATURE: i32 = 4;
/// A long-running command, such as a watch or a snapshot download, was cut short.
pub const INTERRUPTED: i32 = 5;
/// The command's arguments are missing, invalid or in conflict.
pub const BAD_ARGS: i32 = 128;
/// The status that a shell reports for a process killed by SIGPIPE.
pub const BROKEN_PIPE: i32 = 141;

/// The exit code and message of a failed command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub code: i32,
    /// Printed on standard error after `Error: `, if present.
    pub message: Option<String>,
}

pub type Outcome = Result<(), Failure>;

impl Failure {
    pub fn new(code: i32, message: impl Display) -> Failure {
        Failure { code, message: Some(message.to_string()) }
    }

    /// A failure without a message, for errors that were already reported.
    #[must_use]
    pub fn silent(code: i32) -> Failure {
        Failure { code, message: None }
    }
}

/// The failure of a command that has not changed any data yet.
pub fn refused(cause: impl std::fmt::Display) -> Failure {
    Failure::new(ERROR, format!("nothing was changed: {cause}"))
}

/// A failure with the exit code [`BAD_ARGS`].
pub fn bad_args(message: impl Display) -> Failure {
    Failure::new(BAD_ARGS, message)
}

/// Like `eprintln!`, but exits instead of panicking if standard error is a closed pipe.
#[macro_export]
macro_rules! complain {
    ($($line:tt)*) => { $crate::exit::complain(format_args!($($line)*)) };
}

/// Writes a line to standard error. Exits silently with [`BROKEN_PIPE`] if the pipe is closed.
pub fn complain(line: Arguments<'_>) {
    let written = std::io::stderr().write_all(format!("{line}\n").as_bytes());
    if written.is_err_and(|error| error.kind() == ErrorKind::BrokenPipe) {
        std::process::exit(BROKEN_PIPE);
    }
}

/// Returns a function for `map_err` that turns any error into a failure with this exit code.
pub fn with<E: Display>(code: i32) -> impl FnOnce(E) -> Failure {
    move |error| Failure::new(code, error)
}

/// Writes to standard output and flushes it.
///
/// # Errors
/// The write failed. A closed pipe gives a silent failure with [`BROKEN_PIPE`].
pub fn write_out(bytes: &[u8]) -> Outcome {
    let mut stdout = std::io::stdout().lock();
    stdout.write_all(bytes).and_then(|()| stdout.flush()).map_err(|error| {
        if error.kind() == ErrorKind::BrokenPipe {
            Failure::silent(BROKEN_PIPE)
        } else {
            Failure::new(ERROR, error)
        }
    })
}

/// Writes one line to standard output.
///
/// # Errors
/// See [`write_out`].
pub fn write_line(line: &str) -> Outcome {
    write_out(format!("{line}\n").as_bytes())
}
