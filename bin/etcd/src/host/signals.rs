//! SIGTERM and SIGINT: at once the end of a member that does not serve yet, afterwards the beginning of its stop.
//!
//! The handlers only set a flag and wake the loop. A second signal during the stop changes nothing. In the end the
//! signal is raised again with its default effect, so that the exit status says what ended the process.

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

/// The default effect of a signal does not end process 1 (that of a container, say). Go's runtime then exits with this.
const EXIT_BEFORE_SERVING: i32 = 2;

/// The signals a member stops at.
#[derive(Debug)]
pub struct Signals {
    received: Arc<AtomicI32>,
    /// Process 1 does not serve yet.
    exit_at_once: Arc<AtomicBool>,
}

impl Signals {
    /// They keep their default effect for now, which is to end the process.
    pub fn with_default_handlers() -> io::Result<Signals> {
        let exit_at_once = Arc::new(AtomicBool::new(process::id() == 1));
        if process::id() == 1 {
            for signal in STOPPING {
                flag::register_conditional_shutdown(signal, EXIT_BEFORE_SERVING, exit_at_once.clone())?;
            }
        }
        Ok(Signals { received: Arc::new(AtomicI32::new(0)), exit_at_once })
    }

    /// From here on they are the loop's, which `waker` wakes when one comes.
    pub fn take_over(&self, waker: Arc<Waker>) -> io::Result<()> {
        let mut signals = Iterator::new(STOPPING)?;
        self.exit_at_once.store(false, Ordering::SeqCst);
        let received = self.received.clone();
        thread::Builder::new().name("signals".into()).spawn(move || {
            for signal in signals.forever() {
                // The first one counts.
                let _ = received.compare_exchange(0, signal, Ordering::SeqCst, Ordering::SeqCst);
                let _ = waker.wake();
            }
        })?;
        Ok(())
    }

    /// The first signal that came.
    pub fn received(&self) -> Option<i32> {
        match self.received.load(Ordering::SeqCst) {
            0 => None,
            signal => Some(signal),
        }
    }

    /// Ends the process by the signal that stopped it; process 1 exits with 0.
    pub fn raise_again(self) {
        if let (Some(signal), true) = (self.received(), process::id() != 1) {
            let _ = low_level::emulate_default_handler(signal);
        }
    }
}

/// etcd's word for a signal.
pub fn name(signal: i32) -> &'static str {
    if signal == SIGINT { "interrupt" } else { "terminated" }
}
