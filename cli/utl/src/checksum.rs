//! The checksum of a saved snapshot: the file of `snapshot save` ends with the SHA-256 of all bytes before it.

use std::{io, sync::mpsc, thread};

use aws_lc_rs::digest;
use disk::File;

/// The size of the checksum.
pub const BYTES: u64 = 32;
/// A database's size is a multiple of this many bytes. Dividing a snapshot's size by it leaves the size of the checksum
/// as the remainder.
const SECTOR_BYTES: u64 = 512;
/// The number of bytes read from the file at a time.
const CHUNK_BYTES: usize = 1 << 20;
/// The number of chunks that are read, or wait to be hashed.
const BUFFERS: usize = 3;

pub struct Mismatch {
    pub stored: [u8; BYTES as usize],
    pub computed: [u8; BYTES as usize],
}

/// Returns how many bytes follow the database in a file of `file_bytes`: [`BYTES`] with a checksum, and 0 without. Any
/// other number means that the file is damaged.
pub fn trailer_bytes(file_bytes: u64) -> u64 {
    file_bytes % SECTOR_BYTES
}

/// Reads the first `end` bytes of the file in chunks, and calls `consume` with each chunk.
pub fn read(file: &dyn File, end: u64, mut consume: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
    let mut buffer = Vec::new();
    for offset in (0..end).step_by(CHUNK_BYTES) {
        consume(read_chunk(file, offset, end, &mut buffer)?)?;
    }
    Ok(())
}

fn read_chunk<'a>(file: &dyn File, offset: u64, end: u64, buffer: &'a mut Vec<u8>) -> io::Result<&'a [u8]> {
    buffer.resize((end - offset).min(CHUNK_BYTES as u64) as usize, 0);
    if file.read_at(buffer, offset)? < buffer.len() {
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the snapshot shrank while it was read"));
    }
    Ok(buffer)
}

/// Like [`read`], but also hashes the bytes on another thread, and compares the hash with the checksum stored at offset `end`. Returns
/// `None` if they match.
pub fn verify(
    file: &dyn File,
    end: u64,
    mut consume: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<Option<Mismatch>> {
    let (to_hash, unhashed) = mpsc::channel::<Vec<u8>>();
    let (to_reuse, reusable) = mpsc::channel();
    let hasher = thread::Builder::new().spawn(move || {
        let mut hash = digest::Context::new(&digest::SHA256);
        for chunk in unhashed {
            hash.update(&chunk);
            let _unwanted = to_reuse.send(chunk);
        }
        hash.finish()
    })?;

    let buffers = std::iter::repeat_n(Vec::new(), BUFFERS).chain(reusable);
    for (offset, mut buffer) in (0..end).step_by(CHUNK_BYTES).zip(buffers) {
        consume(read_chunk(file, offset, end, &mut buffer)?)?;
        to_hash.send(buffer).expect("the thread runs until the last chunk");
    }
    drop(to_hash);

    let mut sums = Mismatch { stored: [0; BYTES as usize], computed: [0; BYTES as usize] };
    sums.computed.copy_from_slice(hasher.join().expect("hashing does not panic").as_ref());
    file.read_at(&mut sums.stored, end)?;
    Ok((sums.stored != sums.computed).then_some(sums))
}
