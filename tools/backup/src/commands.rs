//! The command line of `quorate backup`, one file for each command.

mod exits;
mod expire;
mod keygen;
mod list;
mod machine;
mod metrics_page;
mod new_base;
mod options;
mod restore;
mod ship;
mod table;
mod verify;
mod writer_options;

use std::time::Duration;

use cobra::{
    exit::{Outcome, bad_args},
    flag::Flags,
    format::{Format, WRITE_OUT},
};
use follow::Interrupt;

pub use exits::DAMAGED;
use options::StoreOptions;
pub use restore::explain_damage;
pub use table::COMMAND;
use table::{Action, Invocation};

/// After a signal, a command has this long to remove its files or to ship the last entries.
const GRACE: Duration = Duration::from_secs(15);

/// The caller supplies `backup seed`, which is a restore.
///
/// # Errors
/// The command fails.
pub fn run(run: Invocation, seed: fn(&Flags, &Interrupt) -> Outcome) -> Outcome {
    let Some(action) = run.path.command().action else { unreachable!("only runnable commands are run") };
    refuse_idle_flags(&run, action)?;

    follow::run_blocking(GRACE, move |interrupt| match action {
        Action::Run => ship::run(&run, &interrupt),
        Action::Restore => restore::run(&restore::Options::parse(&run.flags), &interrupt),
        Action::Seed => seed(&run.flags, &interrupt),
        Action::List => list::run(&StoreOptions::parse(&run.flags), Format::of(&run.flags)?),
        Action::Verify => verify::run(&verify::Options::parse(&run.flags)?, &interrupt),
        Action::Expire => expire::run(&expire::Options::parse(&run.flags)?, &interrupt),
        Action::NewBase => new_base::run(&StoreOptions::parse(&run.flags)),
        Action::Keygen => keygen::run(run.flags.string("output")),
    })
}

/// All commands inherit etcdctl's flags, but only `run` connects to a member, and only `list` has formats.
fn refuse_idle_flags(run: &Invocation, action: Action) -> Outcome {
    let is_used = |name: &str| {
        if name == WRITE_OUT.name { action == Action::List } else { action == Action::Run && name != "hex" }
    };
    match session::GLOBAL.iter().find(|flag| run.flags.changed(flag.name) && !is_used(flag.name)) {
        Some(flag) if flag.name == "key" => {
            Err(bad_args("--key is for a TLS key; give the backup's private key in --identity"))
        }
        Some(flag) => Err(bad_args(format!("`{}` does not take --{}", run.path.text(), flag.name))),
        None => Format::of(&run.flags).map(drop),
    }
}
