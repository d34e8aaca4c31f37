//! `quorate member` and `quorate cluster`: replace a member, stop one safely, permit a bootstrap, and choose a cluster in a split brain.

mod bootstrap;
mod keep;
mod release;
mod replace;
pub mod scheme;
mod stoppable;
mod table;

use cobra::{exit::Outcome, parse::Arg};

pub use replace::{Connection, Replacement};
use table::{Action, Invocation};
pub use table::{CLUSTER, MEMBER};

/// # Errors
/// The command refuses, or fails.
pub fn run(mut run: Invocation, _argv: &[Arg]) -> Outcome {
    let Some(action) = run.path.command().action else { unreachable!("only runnable commands are run") };
    session::block_on(async {
        match action {
            Action::Release => release::run(&mut run).await,
            Action::Replace => replace::run(&mut run).await,
            Action::Stoppable => stoppable::run(&mut run).await,
            Action::Bootstrap => bootstrap::run(&mut run).await,
            Action::Keep => keep::run(&mut run).await,
        }
    })
}
