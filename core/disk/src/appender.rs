//! Writes a large file from its start, at the pace of the device.
//!
//! Without pacing, the kernel would accept gigabytes at once, and the final sync would then wait long. Meanwhile, no
//! progress could be shown, and a member on the same volume would wait for its own syncs.

use crate::File;
use std::io;

/// The kernel is asked to start writeback each time this many bytes have been appended.
const WRITEBACK_BYTES: u64 = 1 << 20;
/// The file is synced each time this many bytes have been appended since the last sync.
const UNSYNCED_BYTES_MAX: u64 = 32 << 20;

/// Appends to a file, and syncs it at intervals so that few unsynced bytes pile up. The caller must sync the file after
/// the last byte.
#[derive(Debug)]
pub struct Appender<'a> {
    file: &'a dyn File,
    len: u64,
    written_back: u64,
    synced: u64,
}

impl<'a> Appender<'a> {
    /// Starts writing at offset 0 of `file`, which must be empty.
    pub fn new(file: &'a dyn File) -> Appender<'a> {
        Appender { file, len: 0, written_back: 0, synced: 0 }
    }

    /// Appends `bytes`, starts writeback or syncs if either is due, and returns the new length of the file.
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<u64> {
        self.file.write_at(bytes, self.len)?;
        self.len += bytes.len() as u64;

        if self.len - self.synced >= UNSYNCED_BYTES_MAX {
            self.file.sync_data()?;
            self.synced = self.len;
            self.written_back = self.len;
        } else if self.len - self.written_back >= WRITEBACK_BYTES {
            // Asking Linux to evict dirty pages starts their writeback. They stay cached, because they are still being written.
            self.file.uncache_range(self.written_back, self.len - self.written_back);
            self.written_back = self.len;
        }
        Ok(self.len)
    }
}
