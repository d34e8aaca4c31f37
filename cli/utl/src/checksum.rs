//! The checksum of a saved snapshot: the file of `snapshot save` ends with the SHA-256 of all bytes before it.

use std::io;

use disk::File;
use sha2::{Digest, Sha256};

/// The size of the checksum.
pub const BYTES: u64 = 32;
/// A database's size is a multiple of this many bytes. Dividing a snapshot's size by it leaves the size of the checksum
/// as the remainder.
const SECTOR_BYTES: u64 = 512;
/// The number of bytes read from the file at a time.
const CHUNK_BYTES: usize = 1 << 20;

pub struct Mismatch {
    pub stored: [u8; BYTES as usize],
    pub computed: [u8; BYTES as usize],
}

/// Returns how many bytes follow the database in a file of `file_bytes`: [`BYTES`] with a checksum, and 0 without. Any
/// other number means that the file is damaged.
pub fn trailer_bytes(file_bytes: u64) -> u64 {
    file_bytes % SECTOR_BYTES
}

/// Reads the first `end` bytes of the file in chunks, and calls `consume` with each chunk and its offset.
pub fn read(
    file: &dyn File,
    end: u64,
    mut consume: impl FnMut(&[u8], u64) -> io::Result<()>,
) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    for offset in (0..end).step_by(CHUNK_BYTES) {
        let chunk = &mut buffer[..(end - offset).min(CHUNK_BYTES as u64) as usize];
        if file.read_at(chunk, offset)? < chunk.len() {
            return Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "the snapshot shrank while it was read",
            ));
        }
        consume(chunk, offset)?;
    }
    Ok(())
}

/// Like [`read`], but also hashes the bytes and compares the hash with the checksum stored at offset `end`. Returns
/// `None` if they match.
pub fn verify(
    file: &dyn File,
    end: u64,
    mut consume: impl FnMut(&[u8], u64) -> io::Result<()>,
) -> io::Result<Option<Mismatch>> {
    let mut hash = Sha256::new();
    read(file, end, |chunk, offset| {
        hash.update(chunk);
        consume(chunk, offset)
    })?;

    let mut stored = [0; BYTES as usize];
    let computed = hash.finalize().into();
    file.read_at(&mut stored, end)?;
    Ok((stored != computed).then_some(Mismatch { stored, computed }))
}
