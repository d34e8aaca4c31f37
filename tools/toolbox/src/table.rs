//! The table of tools.

use std::process::ExitCode;

use cobra::exit::{self, Failure, Outcome};

use crate::tool::Tool;

const TRY: &str = "Try Quorate:";
const CHECK: &str = "Check a cluster:";
const KEYS: &str = "Work with keys:";
const MANAGE: &str = "Set up and manage a cluster:";
const RECOVER: &str = "Back up and recover:";
const FILES: &str = "Inspect a stopped member's files:";
const PROXY: &str = "Run a proxy:";
pub const OTHER: &str = "Other commands:";

/// The headings of the help, in its order.
pub const GROUPS: [&str; 8] = [TRY, CHECK, KEYS, MANAGE, RECOVER, FILES, PROXY, OTHER];

/// Returns all tools. A tool's name and flags are a promise to scripts.
pub fn tools() -> Vec<Tool> {
    let mut tools = vec![
        Tool::client(CHECK, &doctor::COMMAND, doctor::run),
        Tool::client(CHECK, &console::COMMAND, console::run),
        Tool::client(CHECK, &top::COMMAND, top::run),
        Tool::client(CHECK, &keys::commands::usage::COMMAND, keys::commands::usage::run),
        Tool::client(KEYS, &keys::commands::ls::COMMAND, keys::commands::ls::run),
        Tool::client(KEYS, &keys::commands::find::COMMAND, keys::commands::find::run),
        Tool::client(KEYS, &keys::commands::show::COMMAND, keys::commands::show::run),
        Tool::client(KEYS, &keys::commands::history::COMMAND, keys::commands::history::run),
        Tool::client(KEYS, &keys::commands::undo::COMMAND, keys::commands::undo::run),
        Tool::client(KEYS, &limit::COMMAND, limit::run),
        Tool::client(KEYS, &mover::COMMAND, mover::run),
        Tool::standalone(MANAGE, &setup::COMMAND, setup::run),
        Tool::client(MANAGE, &membership::CLUSTER, membership::run),
        Tool::client(MANAGE, &membership::MEMBER, membership::run),
        Tool::standalone(MANAGE, &secret::COMMAND, secret::run),
        Tool::client(RECOVER, &backup::COMMAND, |run, _| backup::run(run, restore::seed)),
        Tool::client(RECOVER, &restore::COMMAND, restore::run),
        Tool::standalone(RECOVER, &salvage::COMMAND, salvage::run),
        Tool::standalone(FILES, &inspect::DUMP_DB, inspect::run),
        Tool::standalone(FILES, &inspect::DUMP_LOGS, inspect::run),
        Tool::standalone(FILES, &inspect::VERIFY, inspect::run),
        Tool::standalone(TRY, &demo::COMMAND, demo::run),
        Tool::client(TRY, &trial::COMMAND, trial::run),
        Tool::standalone(OTHER, &pod::COMMAND, pod::run),
    ];
    tools.extend(
        proxy::PROGRAM.root.children.iter().map(|proxy| Tool::standalone(PROXY, proxy, |_, _| serve())),
    );
    tools
}

/// Runs a proxy. The daemon reads the process's command line again, and reports its own errors.
fn serve() -> Outcome {
    if daemon::main() == ExitCode::SUCCESS { Ok(()) } else { Err(Failure::silent(exit::ERROR)) }
}
