//! Handles SIGTERM and SIGINT. Until the member serves clients, these signals end the process at once. After that, they
//! start a graceful shutdown.
//!
//! The handlers only set a flag and wake the main loop; a second signal only ends the wait of `--quorate-stop-wait`. After
//! the shutdown the first signal is raised again with its default action, so that the exit status shows it.

use mio::Waker;
use signal_hook::{
    consts::{SIGINT, SIGTERM},
    flag,
    iterator::Signals as Iterator,
    low_level,
};
use std::{
    io, process,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI32, Ordering},
    },
    thread,
};

const STOPPING: [i32; 2] = [SIGTERM, SIGINT];

/// The exit code of a process that is PID 1 (as in a container) and gets a stop signal before it serves clients. A
/// signal's default action does not end PID 1, so the process exits explicitly. Go's runtime uses the same code.
const EXIT_BEFORE_SERVING: i32 = 2;

/// The state of the stop signals.
#[derive(Debug)]
pub struct Signals {
    /// The number of the first stop signal received, or 0.
    received: Arc<AtomicI32>,
    is_repeated: Arc<AtomicBool>,
    /// True while the process is PID 1 and does not serve clients yet.
    exit_at_once: Arc<AtomicBool>,
}

impl Signals {
    /// Until [`Signals::take_over`], a stop signal ends the process.
    pub fn with_default_handlers() -> io::Result<Signals> {
        let exit_at_once = Arc::new(AtomicBool::new(process::id() == 1));
        if process::id() == 1 {
            for signal in STOPPING {
                flag::register_conditional_shutdown(signal, EXIT_BEFORE_SERVING, exit_at_once.clone())?;
            }
        }
        Ok(Signals { received: Arc::new(AtomicI32::new(0)), is_repeated: Arc::default(), exit_at_once })
    }

    /// From now on, a stop signal is recorded and wakes the main loop.
    pub fn take_over(&self, waker: Arc<Waker>) -> io::Result<()> {
        let mut signals = Iterator::new(STOPPING).map_err(notation::os_context("install signal handlers"))?;
        self.exit_at_once.store(false, Ordering::SeqCst);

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
