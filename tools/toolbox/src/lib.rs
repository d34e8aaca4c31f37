//! The `quorate` program: runs one of Quorate's own tools, or with flags alone, a member.
//!
//! To add a tool, write a crate in `tools/` that exports its `cobra` command and the function that runs it, and add a
//! row to [`table`]. Help, completion and the manual follow from that row.
//!
//! Every command line that starts a member under the name `etcd` must start the same member here; [`route`] decides.

mod overview;
mod route;
mod signpost;
mod table;
mod tool;

use std::process::ExitCode;

use cobra::{completion, exit::Outcome, parse::Arg};

use route::Route;
use tool::Tool;

/// Runs the process's command line. A failed tool exits the process.
pub fn main() -> ExitCode {
    let tools = table::tools();
    let mut argv = cobra::command_line();
    let args = argv.get(1..).unwrap_or_default();
    if completion::requested(args).is_some() {
        cobra::finish(complete(&tools, &argv));
        return ExitCode::SUCCESS;
    }

    signpost::announce_member(args);

    let is_known = |word: &[u8]| tool::find(&tools, word).is_some() || overview::has_command(word);
    let tool = match route::route(args, is_known) {
        Route::Member => return daemon::main(),
        Route::Help => None,
        Route::Command(at) => {
            // Only the command knows which of the flags before its name take a value, so the name goes first.
            argv[1..=at + 1].rotate_right(1);
            cobra::finish(signpost::check(&argv[1..], is_known(&argv[1])));
            tool::find(&tools, &argv[1])
        }
    };

    allocator::keep_freed_pages_for(startup::memory::freed_pages_ms());
    // Some tools run for months. Without the thread, they only keep more memory.
    let _ = allocator::release_in_background();
    cobra::finish(run(tool, &tools, &argv));
    ExitCode::SUCCESS
}

/// Answers a shell's request. `argv` holds the program's name, the request, and the words typed so far.
fn complete(tools: &[Tool], argv: &[Arg]) -> Outcome {
    let finished = argv.get(2..argv.len() - 1).unwrap_or_default();
    let tool = route::first_word(finished).and_then(|at| tool::find(tools, &finished[at]));
    run(tool, tools, argv)
}

fn run(tool: Option<&Tool>, tools: &[Tool], argv: &[Arg]) -> Outcome {
    match tool {
        Some(tool) => tool.run(argv),
        None => overview::run(tools, argv),
    }
}
