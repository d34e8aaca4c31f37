//! A socket with its buffers and its role.
//!
//! Readiness is edge-triggered, so a socket must be read until a read returns less than it asked for, and written until
//! `WouldBlock`.

use super::{role::Role, slots::Slot};
use bytes::{Buf, BytesMut};
use link::Stream;
use std::{
    io::{self, Read, Write},
    net::SocketAddr,
    time::Instant,
};

/// An output buffer with a larger capacity, in bytes, is freed once it is flushed.
const RETAINED_BYTES_MAX: usize = 4 << 20;

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) socket: Stream,
    /// `None` for a Unix socket.
    pub(super) remote: Option<SocketAddr>,
    pub(super) input: BytesMut,
    pub(super) output: BytesMut,
    /// True from a `WouldBlock` on write until the next writable event.
    pub(super) blocked: bool,
    /// True once the poll has reported a hang-up. No further event follows, so reading must continue until EOF.
    pub(super) hung_up: bool,
    /// True once a read has returned EOF.
    pub(super) eof: bool,
    pub(super) role: Role,
    /// The slot that counts this connection against the limits on accepted connections. `None` for dialled connections
    /// and for streams, which are not counted.
    pub(super) slot: Option<Slot>,
    /// The connection times out at this instant, unless progress extends it.
    pub(super) deadline: Option<Instant>,
}

/// The result of one read.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReadResult {
    pub(super) bytes: usize,
    pub(super) eof: bool,
    /// More input may be available without another event.
    pub(super) more: bool,
}

impl Connection {
    pub(super) fn new(
        socket: Stream,
        remote: Option<SocketAddr>,
        role: Role,
        deadline: Instant,
    ) -> Connection {
        Connection {
            socket,
            remote,
            input: BytesMut::new(),
            output: BytesMut::new(),
            blocked: false,
            hung_up: false,
            eof: false,
            role,
            slot: None,
            deadline: Some(deadline),
        }
    }

    /// Reads once and appends the bytes to `input`.
    pub(super) fn fill(&mut self, scratch: &mut [u8]) -> io::Result<ReadResult> {
        loop {
            match self.socket.read(scratch) {
                Ok(bytes) => {
                    self.input.extend_from_slice(&scratch[..bytes]);
                    let must_reach_eof = self.hung_up && bytes > 0;
                    let more = bytes == scratch.len() || must_reach_eof || self.socket.has_more();
                    return Ok(ReadResult { bytes, eof: bytes == 0, more });
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Ok(ReadResult { bytes: 0, eof: false, more: false });
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Writes `output` until the socket would block. Returns the number of bytes written.
    pub(super) fn flush(&mut self) -> io::Result<usize> {
        let mut written = 0;
        while !self.output.is_empty() && !self.blocked {
            match self.socket.write(&self.output) {
                Ok(bytes) => {
                    self.output.advance(bytes);
                    written += bytes;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.blocked = true,
                Err(error) => return Err(error),
            }
        }

        if self.output.is_empty() && self.output.capacity() > RETAINED_BYTES_MAX {
            self.output = BytesMut::new();
        }
        Ok(written)
    }

    /// Shuts down the write half: the remote side reads all written data, then EOF. Returns false if the socket has no room
    /// for TLS's `close_notify`; the caller must then repeat this when the socket is writable.
    pub(super) fn shutdown_write(&mut self) -> bool {
        match self.socket.shutdown_write() {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.blocked = true;
                return false;
            }
            Err(error) => log::debug!(error:% = error; "failed to end a connection"),
        }
        true
    }
}
