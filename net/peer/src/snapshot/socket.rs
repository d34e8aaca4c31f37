//! A blocking socket whose operations time out and can be cancelled from another thread.

use crate::blocking::error_text;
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
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// After its response, a receiver discards at most this much input. More would be the database that it has refused.
const DISCARDED_BYTES_MAX: usize = 256 << 10;
/// The time that such a response gets to reach its sender, before the connection is reset.
const LINGER: Duration = Duration::from_millis(500);

pub(super) struct CancellableSocket {
    stream: Blocking,
    stop: Arc<AtomicBool>,
}

impl CancellableSocket {
    pub(super) fn new(stream: Blocking, stop: Arc<AtomicBool>) -> Result<CancellableSocket, String> {
        stream.set_timeout(STOP_CHECK_INTERVAL).map_err(|error| error_text(&error))?;
        Ok(CancellableSocket { stream, stop })
    }

    /// Reads the available bytes. Returns 0 at EOF.
    pub(super) fn read(&mut self, buffer: &mut [u8], timeout: Duration) -> Result<usize, String> {
        retry_until_timeout(&self.stop, timeout, || self.stream.read(buffer))
    }

    pub(super) fn write_all(&mut self, mut bytes: &[u8], timeout: Duration) -> Result<(), String> {
        while !bytes.is_empty() {
            let written = retry_until_timeout(&self.stop, timeout, || self.stream.write(bytes))?;
            bytes = &bytes[written..];
        }
        Ok(())
    }

    /// Shuts down the write half and discards input until EOF. Closing with unread input would reset the connection,
    /// and the remote side could lose the response.
    pub(super) fn close(mut self, timeout: Duration) {
        if self.stream.shutdown_write().is_err() {
            return;
        }

        let deadline = Instant::now() + timeout;
        let mut discarded = 0;
        while Instant::now() < deadline
            && let Ok(read @ 1..) = self.read(&mut [0; 4096], timeout)
        {
            discarded += read;
            if discarded > DISCARDED_BYTES_MAX {
                std::thread::sleep(LINGER);
                return;
            }
        }
    }
}

fn retry_until_timeout(
    stop: &AtomicBool,
    timeout: Duration,
    mut operation: impl FnMut() -> io::Result<usize>,
) -> Result<usize, String> {
    let deadline = Instant::now() + timeout;
    loop {
        if stop.load(Relaxed) {
            return Err("stopped".into());
        }

        match operation() {
            Ok(bytes) => return Ok(bytes),
            Err(error) => match error.kind() {
                io::ErrorKind::Interrupted => {}
                io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut if Instant::now() < deadline => {}
                io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => return Err("i/o timeout".into()),
                _ => return Err(error_text(&error)),
            },
        }
    }
}
