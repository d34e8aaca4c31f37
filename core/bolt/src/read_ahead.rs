//! Loads the file in large pieces for walks in key order.
//!
//! The leaves of an aged file are scattered, so a walk would need one operation of the device for each. Instead, its first
//! read in a piece of the file has the kernel load that whole piece. A piece is loaded once in a *pass*. So a file that
//! does not fit into memory costs one further reading at most, and not a piece for each leaf. All jobs share the record of
//! loaded pieces. So when one job begins a pass, the others may load a piece again.

use disk::{File, PIECE_BYTES};
use rustc_hash::FxHashSet;
use std::sync::Mutex;

#[derive(Debug, Default)]
pub struct ReadAhead {
    /// The numbers of the pieces that this pass has loaded.
    loaded: Mutex<FxHashSet<u64>>,
}

impl ReadAhead {
    /// Forgets what was loaded, since the kernel may have dropped it.
    pub fn begin_pass(&self) {
        self.loaded.lock().expect("no panic while held").clear();
    }

    /// Call this before a walk reads `len` bytes at `offset`.
    pub fn load(&self, file: &dyn File, offset: u64, len: u64) {
        for piece in offset / PIECE_BYTES..(offset + len).div_ceil(PIECE_BYTES) {
            if self.loaded.lock().expect("no panic while held").insert(piece) {
                file.prefetch(piece * PIECE_BYTES, PIECE_BYTES);
            }
        }
    }
}
