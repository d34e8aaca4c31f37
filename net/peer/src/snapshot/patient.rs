//! A blocking socket whose operations time out and can be cancelled from another thread.

use crate::blocking::words;
use link::Blocking;
use std::{
    io::{self, Read, Write},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

/// Interval at which a blocked operation checks the stop flag.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct Patient {
    stream: Blocking,
    stop: Arc<AtomicBool>,
}

impl Patient {
    pub(super) fn new(stream: Blocking, stop: Arc<AtomicBool>) -> Result<Patient, String> {
        stream.set_timeout(LOOK_INTERVAL).map_err(|error| words(&error))?;
        Ok(Patient { stream, stop })
    }

    /// Reads the available bytes. Returns 0 at EOF.
    pub(super) fn read(&mut self, buffer: &mut [u8], patience: Duration) -> Result<usize, String> {
        let (stop, stream) = (&self.stop, &mut self.stream);
        patiently(stop, patience, || stream.read(buffer))
    }

    pub(super) fn write_all(&mut self, mut bytes: &[u8], patience: Duration) -> Result<(), String> {
        while !bytes.is_empty() {
            let (stop, stream) = (&self.stop, &mut self.stream);
            let written = patiently(stop, patience, || stream.write(bytes))?;
            bytes = &bytes[written..];
        }
        Ok(())
    }

    /// Shuts down the write half and discards input until EOF. Closing with unread input would reset the connection,
    /// and the remote side could lose the response.
    pub(super) fn close(mut self, patience: Duration) {
        let deadline = Instant::now() + patience;
        let mut rest = [0; 4096];
        if self.stream.end_output().is_ok() {
            while Instant::now() < deadline && matches!(self.read(&mut rest, patience), Ok(1..)) {}
        }
    }
}

fn patiently(
    stop: &AtomicBool,
    patience: Duration,
    mut act: impl FnMut() -> io::Result<usize>,
) -> Result<usize, String> {
    let deadline = Instant::now() + patience;
    loop {
        if stop.load(Relaxed) {
            return Err("stopped".into());
        }
        match act() {
            Ok(bytes) => return Ok(bytes),
            Err(error) => match error.kind() {
                io::ErrorKind::Interrupted => {}
                io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut if Instant::now() < deadline => {}
                io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => return Err("i/o timeout".into()),
                _ => return Err(words(&error)),
            },
        }
    }
}
