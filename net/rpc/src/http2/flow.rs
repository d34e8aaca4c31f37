//! Flow-control windows (RFC 9113, section 5.2).
//!
//! Receive windows have a fixed size. A window is refilled when more than half of it is used, whether or not the
//! application has consumed the bytes; message sizes are limited elsewhere.

/// A stream's receive window, in bytes: two messages of the default maximum size.
pub(crate) const STREAM_WINDOW: u32 = 4 << 20;
/// The connection's receive window, in bytes.
pub(crate) const CONNECTION_WINDOW: u32 = 16 << 20;
/// The initial size of every window, as the RFC defines it.
pub(crate) const WINDOW_DEFAULT: u32 = 65_535;
const WINDOW_MAX: i64 = (1 << 31) - 1;

/// A receive window: the bytes that the peer may still send.
#[derive(Debug)]
pub(crate) struct Inbound(u32);

impl Inbound {
    pub(crate) fn new(size: u32) -> Inbound {
        Inbound(size)
    }

    /// Subtracts received `bytes` from the window. Returns false, and subtracts nothing, if they exceed it.
    #[must_use]
    pub(crate) fn take(&mut self, bytes: usize) -> bool {
        let Some(left) = u32::try_from(bytes).ok().and_then(|bytes| self.0.checked_sub(bytes)) else {
            return false;
        };
        self.0 = left;
        true
    }

    /// Restores the window to `size` if less than half remains, and returns the WINDOW_UPDATE increment.
    pub(crate) fn refill(&mut self, size: u32) -> Option<u32> {
        if self.0 >= size / 2 {
            return None;
        }
        let increment = size - self.0;
        self.0 = size;
        Some(increment)
    }
}

/// A send window, stored as the difference from its initial size. The connection stores the initial size, so a change
/// of SETTINGS_INITIAL_WINDOW_SIZE does not have to visit every stream.
#[derive(Debug, Default)]
pub(crate) struct Outbound(i64);

impl Outbound {
    /// Bytes that may be sent now.
    pub(crate) fn room(&self, initial: u32) -> usize {
        usize::try_from(self.0 + i64::from(initial)).unwrap_or(0)
    }

    pub(crate) fn take(&mut self, bytes: usize) {
        self.0 -= bytes as i64;
    }

    /// Applies a WINDOW_UPDATE. Returns false if the window then exceeds 2^31 - 1.
    #[must_use]
    pub(crate) fn add(&mut self, increment: u32, initial: u32) -> bool {
        self.0 += i64::from(increment);
        self.0 + i64::from(initial) <= WINDOW_MAX
    }

    /// The window's current size minus its initial size.
    pub(crate) fn difference(&self) -> i64 {
        self.0
    }
}
