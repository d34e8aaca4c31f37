//! Writes zeroes a little ahead of the log's end, so that most syncs change no metadata.
//!
//! Preallocated space is marked as unwritten. The first write to each of its blocks changes that mark, and its sync then
//! takes three device operations instead of one. So a small write that reaches such space is followed by up to
//! [`PIECE_BYTES`] of zeroes, in the same sync. The space reads as zeroes either way, so a crash can tear nothing here.
//!
//! Zeroing a whole segment would keep a small volume busy for seconds: once when it is written, and again when a restarting
//! member reads it.

use disk::{File, PIECE_BYTES};
use std::{io, ops::Range, sync::LazyLock};

/// The usual size of a page of the kernel's page cache, in bytes.
pub const PAGE_BYTES: u64 = 4096;

/// The space ahead of the WAL's end is filled with zeroes, to make later syncs cheaper, only after a write of at most this
/// many bytes. Larger writes would use up the zeroed space within a few syncs, so writing each block twice would cost more
/// than it saves.
const SMALL_BYTES_MAX: u64 = 32 << 10;

static ZEROES: LazyLock<Vec<u8>> = LazyLock::new(|| vec![0; PIECE_BYTES as usize]);

/// Tracks the zeroes that are written ahead of the records in one WAL segment. Overwriting zeroes changes no file system
/// metadata, so it makes a sync cheaper than writing into space that is only preallocated.
#[derive(Debug)]
pub struct Zeroing {
    /// The byte range that was zeroed last.
    piece: Range<u64>,
    /// True until the most recently written zeroes have been synced and evicted from the kernel's page cache.
    is_cached: bool,
    /// No zeroes are written from this offset on.
    limit: u64,
}

impl Zeroing {
    /// Starts tracking a segment whose records end at `offset`. Only space that the file already has is zeroed, so
    /// zeroing never fills a disk.
    pub fn new(file: &dyn File, offset: u64) -> io::Result<Zeroing> {
        let len = file.len()?;
        evict(file, &(offset.next_multiple_of(PAGE_BYTES)..len));
        Ok(Zeroing { piece: 0..0, is_cached: false, limit: if file.gains_from_zeroing() { len } else { 0 } })
    }

    /// Writes zeroes after the end of the log, if a small write has reached space that is not zeroed yet. Call this
    /// before each sync; `written` is the range of the unsynced records.
    pub fn before_sync(&mut self, file: &dyn File, written: Range<u64>) -> io::Result<()> {
        let start = written.end.next_multiple_of(PAGE_BYTES);
        let has_new_page = start > self.piece.end.max(written.start.next_multiple_of(PAGE_BYTES));
        // End the zeroes early enough that they and the unsynced records before them span at most `PIECE_BYTES`, which the
        // device writes in one operation.
        let end = self.limit.min(written.start / PAGE_BYTES * PAGE_BYTES + PIECE_BYTES);
        let is_small = written.end - written.start <= SMALL_BYTES_MAX;

        if has_new_page && is_small && start < end {
            file.write_at(&ZEROES[..(end - start) as usize], start)?;
            self.piece = start..end;
            self.is_cached = true;
        }
        Ok(())
    }

    pub fn after_sync(&mut self, file: &dyn File) {
        if std::mem::take(&mut self.is_cached) {
            evict(file, &self.piece);
        }
    }
}

/// Evicts a range of zeroes from the kernel's page cache. The kernel caches them in units of many pages, and would count a
/// whole unit as written each time that a small append to it is synced.
fn evict(file: &dyn File, zeroes: &Range<u64>) {
    if !zeroes.is_empty() {
        file.uncache_range(zeroes.start, zeroes.end - zeroes.start);
    }
}
