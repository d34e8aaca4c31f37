//! Command-line handling for etcd's tools, compatible with Go's cobra and pflag, plus table output and exit codes.
//!
//! A program is a table of commands and flags ([`spec::Program`]), from which parsing, help and completion are derived.
//! They match cobra exactly, because scripts depend on it: an unambiguous prefix selects a subcommand, flags and
//! arguments can be mixed, and `--` ends the flags. Unlike in cobra, an unknown subcommand fails at every level.
//!
//! Start at [`main`].

#[macro_use]
pub mod exit;

pub mod completion;
pub mod flag;
pub mod format;
pub mod help;
pub mod parse;
pub mod resolve;
pub mod spec;
pub mod table;

use std::os::unix::ffi::OsStringExt;

use exit::{Failure, Outcome, write_out};
use parse::Arg;
use resolve::{Invocation, Resolved, resolve, suggest_flags};
use spec::Program;

/// Parses the process's command line and calls `act` with the selected command and the raw arguments. Exits the process
/// on failure.
pub fn main<A: Copy>(program: &Program<A>, act: impl FnOnce(Invocation<A>, &[Arg]) -> Outcome) {
    finish(run(program, &command_line(), act));
}

/// Returns the process's arguments, starting with the program's name.
#[must_use]
pub fn command_line() -> Vec<Arg> {
    std::env::args_os().map(OsStringExt::into_vec).collect()
}

/// On failure, prints the message and exits the process.
pub fn finish(outcome: Outcome) {
    if let Err(Failure { code, message }) = outcome {
        if let Some(message) = message {
            complain!("Error: {message}");
        }
        std::process::exit(code);
    }
}

/// Like [`main`], for the command line `argv`, which starts with the program's name.
///
/// # Errors
/// The command line is invalid, or `act` fails.
pub fn run<A: Copy>(
    program: &Program<A>,
    argv: &[Arg],
    act: impl FnOnce(Invocation<A>, &[Arg]) -> Outcome,
) -> Outcome {
    let args = argv.get(1..).unwrap_or_default();
    if let Some(with_descriptions) = completion::requested(args) {
        return completion::complete(program, &args[1..], with_descriptions);
    }

    let (code, error) = match resolve(program.root, args) {
        Resolved::Run(run) => return act(run, argv),
        Resolved::Help(path) => return write_out(help::help(program, &path).as_bytes()),
        Resolved::UnknownCommand(path, error) => {
            complain!("Error: {error}");
            complain!("Run '{} --help' for usage.", path.text());
            (program.root.usage_code, error)
        }
        Resolved::BadUsage(path, error) => {
            match suggest_flags(program.root, args) {
                Some(suggestion) if program.root.strict => {
                    complain!("Error: {error}{suggestion}");
                    complain!("Run '{} --help' for usage.", path.text());
                }
                _ => {
                    complain!("Error: {error}");
                    complain!("{}", help::usage(program, &path));
                }
            }
            (path.command().usage_code, error)
        }
    };

    let repeated = program.repeats_usage_errors.then_some(error);
    Err(Failure { code, message: repeated })
}
