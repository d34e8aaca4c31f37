//! The event loop on which a command runs.

use std::pin::{Pin, pin};

use cobra::exit::{self, Outcome};

use crate::hints;

/// Runs `command` on a runtime of its own. After a timeout, it prints a hint for each endpoint of the [`crate::Session`].
///
/// # Errors
/// The runtime cannot start, or the command fails.
pub fn block_on(command: impl Future<Output = Outcome>) -> Outcome {
    block_on_any(pin!(command), hints::Log::Silent)
}

/// Like [`block_on`], for `etcdctl`, whose log names the cause of a failed connection. If the command `is_per_endpoint`, it
/// prints an error for each endpoint, so its last message may not name the cause. Every failure then gets hints.
///
/// # Errors
/// See [`block_on`].
pub fn block_on_logged(command: impl Future<Output = Outcome>, is_per_endpoint: bool) -> Outcome {
    let log = hints::Log::NamesCauses;
    let explained = async {
        match command.await {
            Err(failure) if is_per_endpoint && failure.code == exit::ERROR => {
                Err(hints::report(failure, log).await)
            }
            outcome => outcome,
        }
    };
    block_on_any(pin!(explained), log)
}

/// This is not generic, so that the runtime and the hints are compiled once, and not for each tool.
fn block_on_any(command: Pin<&mut dyn Future<Output = Outcome>>, log: hints::Log) -> Outcome {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(notation::os_context("start the event loop"))
        .map_err(exit::with(exit::ERROR))?;

    let outcome = runtime.block_on(async {
        match command.await {
            Err(failure) if hints::may_explain(&failure) => Err(hints::report(failure, log).await),
            outcome => outcome,
        }
    });

    // Do not wait for blocking tasks: a name lookup that hangs must not delay the exit.
    runtime.shutdown_background();
    outcome
}
