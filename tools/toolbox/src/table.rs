//! The table of tools.

use std::process::ExitCode;

use cobra::exit::{self, Failure, Outcome};

use crate::tool::Tool;

/// Returns all tools. A tool's name and flags are a promise to scripts.
pub fn tools() -> Vec<Tool> {
    let mut tools = vec![
        Tool::client(&keys::commands::ls::COMMAND, keys::commands::ls::run),
        Tool::client(&keys::commands::find::COMMAND, keys::commands::find::run),
        Tool::client(&keys::commands::show::COMMAND, keys::commands::show::run),
        Tool::client(&keys::commands::history::COMMAND, keys::commands::history::run),
        Tool::client(&keys::commands::undo::COMMAND, keys::commands::undo::run),
        Tool::client(&keys::commands::usage::COMMAND, keys::commands::usage::run),
        Tool::client(&top::COMMAND, top::run),
        Tool::client(&backup::COMMAND, |run, _| backup::run(run, restore::seed)),
        Tool::client(&restore::COMMAND, restore::run),
        Tool::client(&trial::COMMAND, trial::run),
        Tool::client(&ctl::quorate::MEMBER, ctl::run),
        Tool::client(&ctl::quorate::CLUSTER, ctl::run),
        Tool::standalone(&utl::quorate::DUMP_DB, utl::run),
        Tool::standalone(&utl::quorate::DUMP_LOGS, utl::run),
        Tool::standalone(&utl::quorate::VERIFY, utl::run),
        Tool::standalone(&salvage::COMMAND, salvage::run),
        Tool::standalone(&secret::COMMAND, secret::run),
        Tool::standalone(&pod::COMMAND, pod::run),
        Tool::client(&doctor::COMMAND, doctor::run),
        Tool::client(&console::COMMAND, console::run),
        Tool::standalone(&demo::COMMAND, demo::run),
    ];
    tools.extend(proxy::PROGRAM.root.children.iter().map(|proxy| Tool::standalone(proxy, |_, _| serve())));
    tools
}

/// Runs a proxy. The daemon reads the process's command line again, and reports its own errors.
fn serve() -> Outcome {
    if daemon::main() == ExitCode::SUCCESS { Ok(()) } else { Err(Failure::silent(exit::ERROR)) }
}
