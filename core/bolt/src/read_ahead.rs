//! Read-ahead for walks in key order: has the kernel load the file in large pieces.
//!
//! After many commits, the leaves are scattered over the file, so a walk would need one device operation for each.
//! Instead, the first read in a piece of the file has the kernel load that whole piece. Each piece is loaded only once
//! per *pass*, that is, between two calls of [`ReadAhead::begin_pass`]. So a file that does not fit in memory is read at
//! most one extra time, rather than one piece per leaf. All jobs share the record of loaded pieces, so when one job
//! begins a pass, the other jobs may load a piece again.

use disk::{File, PIECE_BYTES};
use rustc_hash::FxHashSet;
use std::sync::Mutex;

#[derive(Debug, Default)]
pub struct ReadAhead {
    /// The 256 KiB pieces of the file that were prefetched since the last `begin_pass`, each as `offset / PIECE_BYTES`.
    loaded: Mutex<FxHashSet<u64>>,
}

impl ReadAhead {
    /// Forgets which pieces of the file were prefetched, since the kernel may have evicted them.
    pub fn begin_pass(&self) {
        self.loaded.lock().expect("no panic while held").clear();
    }

    /// Prefetches each aligned 256 KiB piece of the file that overlaps `len` bytes at `offset`. Skips the pieces that were
    /// already prefetched since the last [`ReadAhead::begin_pass`].
    pub fn load(&self, file: &dyn File, offset: u64, len: u64) {
        for piece in offset / PIECE_BYTES..(offset + len).div_ceil(PIECE_BYTES) {
            if self.loaded.lock().expect("no panic while held").insert(piece) {
                file.prefetch(piece * PIECE_BYTES, PIECE_BYTES);
            }
        }
    }
}
