//! Writes zeroes a little ahead of the log's end, so that most syncs change no metadata.
//!
//! Space that is only allocated is marked as unwritten. The first write to each of its blocks changes that mark, and its
//! sync then takes three operations of the device instead of one. So a small write that reaches such space is followed by
//! a piece of zeroes, in the same sync. The space reads as zeroes either way, so a crash can tear nothing here.
//!
//! Zeroing a whole segment would keep a small volume busy for seconds: once when it is written, and again when a start
//! reads it.

use disk::{File, PIECE_BYTES};
use std::{io, ops::Range, sync::LazyLock};

/// The usual size of a page of the kernel's page cache, in bytes.
pub const PAGE_BYTES: u64 = 4096;

/// Larger writes would share a piece with few others, so writing everything twice would cost more than it saves.
const SMALL_BYTES_MAX: u64 = 32 << 10;

static ZEROES: LazyLock<Vec<u8>> = LazyLock::new(|| vec![0; PIECE_BYTES as usize]);

/// The zeroes of one segment.
#[derive(Debug)]
pub struct Zeroing {
    /// The last piece.
    piece: Range<u64>,
    /// True until that piece is synced.
    is_cached: bool,
    /// No zeroes are written from this offset on.
    limit: u64,
}

impl Zeroing {
    /// For a segment whose records end at `offset`. Only allocated space is zeroed, so this never fills a disk.
    pub fn new(file: &dyn File, offset: u64) -> io::Result<Zeroing> {
        let len = file.len()?;
        evict(file, &(offset.next_multiple_of(PAGE_BYTES)..len));
        Ok(Zeroing { piece: 0..0, is_cached: false, limit: if file.gains_from_zeroing() { len } else { 0 } })
    }

    /// Call this before the sync of the bytes `written`, which end the log.
    pub fn before_sync(&mut self, file: &dyn File, written: Range<u64>) -> io::Result<()> {
        let start = written.end.next_multiple_of(PAGE_BYTES);
        let has_new_page = start > self.piece.end.max(written.start.next_multiple_of(PAGE_BYTES));
        // Records and zeroes together are one operation.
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

/// The kernel caches zeroes in large units, and would count a whole unit as written each time a small append is synced.
fn evict(file: &dyn File, zeroes: &Range<u64>) {
    if !zeroes.is_empty() {
        file.uncache_range(zeroes.start, zeroes.end - zeroes.start);
    }
}
