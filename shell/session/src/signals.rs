//! Catches SIGINT and SIGTERM for a command that has work to do before it ends.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// Handlers for SIGINT and SIGTERM. Once they are installed, these signals no longer terminate the process.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    pub fn catch() -> io::Result<Signals> {
        let interrupt = signal(SignalKind::interrupt())?;
        let terminate = signal(SignalKind::terminate())?;
        platform::signals::leave_stopping_to_caller();
        Ok(Signals { interrupt, terminate })
    }

    /// Waits for either signal.
    pub async fn next(&mut self) {
        self.receive().await;
    }

    /// Like [`Signals::next`], and returns the signal.
    pub async fn receive(&mut self) -> rustix::process::Signal {
        tokio::select! {
            _ = self.interrupt.recv() => rustix::process::Signal::INT,
            _ = self.terminate.recv() => rustix::process::Signal::TERM,
        }
    }
}
