//! Runs blocking work beside the event loop of its network calls, and tells it about SIGINT and SIGTERM.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use cobra::exit::{self, Failure, Outcome};
use session::Signals;

use crate::{Error, event_loop::event_loop};

/// A signal this soon after the first is the same one: `timeout` sends it to its child, and then to the whole group.
const ECHO: Duration = Duration::from_millis(300);

/// Says whether the process was asked to stop.
#[derive(Clone, Debug, Default)]
pub struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    pub fn is_raised(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    pub fn check(&self) -> Result<(), Error> {
        if self.is_raised() { Err(Error::Interrupted) } else { Ok(()) }
    }
}

/// Runs `work` on a thread whose stack suffices for any entry. After a signal, the work has `grace` to return; a second
/// signal ends the wait.
pub fn run_blocking(grace: Duration, work: impl FnOnce(Interrupt) -> Outcome + Send + 'static) -> Outcome {
    session::block_on(async {
        let mut signals = Signals::catch().map_err(exit::with(exit::ERROR))?;

        let interrupt = Interrupt::default();
        let runtime = event_loop().map_err(exit::with(exit::ERROR))?;
        let seen = interrupt.clone();
        let (done, mut outcome) = tokio::sync::oneshot::channel();
        let thread = std::thread::Builder::new().stack_size(state::STACK_BYTES).spawn(move || {
            let _entered = runtime.enter();
            let _abandoned = done.send(work(seen));
        });
        thread.map_err(exit::with(exit::ERROR))?;

        // The channel closes early only if the work has panicked, and said so.
        let panicked = |_| Err(Failure::silent(exit::ERROR));
        tokio::select! {
            outcome = &mut outcome => return outcome.unwrap_or_else(panicked),
            () = signals.next() => interrupt.0.store(true, Ordering::Relaxed),
        }

        let raised = Instant::now();
        let repeated = async {
            signals.next().await;
            while raised.elapsed() < ECHO {
                signals.next().await;
            }
        };
        tokio::select! {
            outcome = outcome => return outcome.unwrap_or_else(panicked),
            () = repeated => {}
            () = tokio::time::sleep(grace) => {}
        }
        Err(Failure::new(exit::INTERRUPTED, Error::Interrupted))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_that_outlasts_its_command_keeps_its_timers() {
        let (sender, receiver) = std::sync::mpsc::channel();
        let outcome = run_blocking(Duration::ZERO, move |_| {
            sender.send(tokio::runtime::Handle::current()).unwrap();
            Ok(())
        });
        assert!(outcome.is_ok());
        receiver.recv().unwrap().block_on(async { tokio::time::sleep(Duration::ZERO).await });
    }
}
