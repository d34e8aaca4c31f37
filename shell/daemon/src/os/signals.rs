//! Handles SIGTERM and SIGINT. Until the member serves clients, these signals end the process at once. After that, they
//! start a graceful shutdown.
//!
//! The handlers only set a flag and wake the main loop; a second signal only ends the wait of `--quorate-stop-wait`. After
//! the shutdown the first signal is raised again with its default action, so that the exit status shows it.

use mio::Waker;
use platform::signals::{STOPPING, leave_stopping_to_caller};
use signal_hook::{consts::SIGINT, iterator::Signals as Iterator, low_level};
use std::{
    io, process,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI32, Ordering},
    },
    thread,
};

/// The state of the stop signals. Until [`Signals::take_over`], a stop signal ends the process.
#[derive(Debug, Default)]
pub struct Signals {
    /// The number of the first stop signal received, or 0.
    received: Arc<AtomicI32>,
    is_repeated: Arc<AtomicBool>,
}

impl Signals {
    /// From now on, a stop signal is recorded and wakes the main loop.
    pub fn take_over(&self, waker: Arc<Waker>) -> io::Result<()> {
        let mut signals = Iterator::new(STOPPING).map_err(notation::os_context("install signal handlers"))?;
        leave_stopping_to_caller();

        let received = self.received.clone();
        let is_repeated = self.is_repeated.clone();
        thread::Builder::new()
            .name("signals".into())
            .spawn(move || {
                for signal in signals.forever() {
                    let first = received.compare_exchange(0, signal, Ordering::SeqCst, Ordering::SeqCst);
                    is_repeated.store(first.is_err(), Ordering::SeqCst);
                    let _ = waker.wake();
                }
            })
            .map_err(notation::os_context("start thread signals"))?;
        Ok(())
    }

    /// The first stop signal received.
    pub fn received(&self) -> Option<i32> {
        match self.received.load(Ordering::SeqCst) {
            0 => None,
            signal => Some(signal),
        }
    }

    pub fn is_repeated(&self) -> bool {
        self.is_repeated.load(Ordering::SeqCst)
    }

    /// Ends the process with the recorded signal. Returns instead if there was no signal or the process is PID 1; the
    /// exit code is then 0.
    pub fn raise_again(self) {
        if let Some(signal) = self.received()
            && process::id() != 1
        {
            logging::flush();
            let _ = low_level::emulate_default_handler(signal);
        }
    }
}

/// The signal's name in etcd's log.
pub fn name(signal: i32) -> &'static str {
    if signal == SIGINT { "interrupt" } else { "terminated" }
}
