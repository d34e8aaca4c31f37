//! Serves a device as a single FUSE file, one request at a time. The layouts are those of `linux/fuse.h`, version 7.31.
//!
//! The libraries for FUSE need crates that `deny.toml` bans, and one file needs only a few kinds of request.

use super::device::Device;
use crate::system::{mount, run};
use std::fs::File;
use std::io::{self, IoSlice, Read, Write};
use std::path::Path;

const GETATTR: u32 = 3;
const SETATTR: u32 = 4;
const OPEN: u32 = 14;
const READ: u32 = 15;
const WRITE: u32 = 16;
const STATFS: u32 = 17;
const FSYNC: u32 = 20;
const INIT: u32 = 26;
/// `FORGET`, `INTERRUPT` and `BATCH_FORGET`.
const WITHOUT_RESPONSE: [u32; 3] = [2, 36, 42];
const ENOSYS: i32 = 38;
const BIG_WRITES: u32 = 1 << 5;
const MAX_PAGES: u32 = 1 << 22;
const DIRECT_IO: u32 = 1;
/// The longest read or write, in bytes: the kernel's default limit.
const TRANSFER_BYTES: u32 = 1 << 20;

/// Mounts a FUSE file at `image`, and returns the channel of its requests.
pub fn attach(image: &Path) -> io::Result<File> {
    File::create(image)?;
    let channel = File::options().read(true).write(true).open("/dev/fuse")?;
    let options =
        ["-i", "-n", "-c", "-t", "fuse", "-o", "fd=0,rootmode=100000,user_id=0,group_id=0", "volume"];
    run(mount()?.args(options).arg(image).stdin(channel.try_clone()?))?;
    Ok(channel)
}

/// Returns when the file is unmounted.
pub fn serve(mut channel: File, device: &Device) {
    let mut request = vec![0; 2 * TRANSFER_BYTES as usize];
    loop {
        match channel.read(&mut request) {
            Ok(_) => {}
            Err(error) if matches!(error.kind(), io::ErrorKind::Interrupted | io::ErrorKind::NotFound) => {
                continue;
            }
            Err(_) => return,
        }
        let opcode = u32::from_le_bytes(field(&request, 4));
        let id = &request[8..16];
        let body = &request[40..];
        if !WITHOUT_RESPONSE.contains(&opcode) {
            let (error, body) = respond(opcode, body, device).map_or((-ENOSYS, Vec::new()), |body| (0, body));
            let head = structure(8, &[(0, 16 + body.len() as u32), (4, error.cast_unsigned())]);
            // The write fails if the request has been aborted.
            _ = channel.write_vectored(&[&head[..], id, &body[..]].map(IoSlice::new));
        }
    }
}

fn respond(opcode: u32, body: &[u8], device: &Device) -> Option<Vec<u8>> {
    let offset = u64::from_le_bytes(field(body, 8)) as usize;
    let length = u32::from_le_bytes(field(body, 16));
    Some(match opcode {
        // Major and minor version, flags, longest write, most pages.
        INIT => structure(
            64,
            &[
                (0, 7),
                (4, 31),
                (12, BIG_WRITES | MAX_PAGES),
                (20, TRANSFER_BYTES),
                (28, TRANSFER_BYTES / 4096),
            ],
        ),
        GETATTR | SETATTR => {
            let size = u32::try_from(device.size()).expect("a volume below 4 GiB");
            // Seconds of validity, inode, size, mode, links.
            structure(104, &[(0, 86_400), (16, 1), (24, size), (76, 0o100_600), (80, 1)])
        }
        OPEN => structure(16, &[(8, DIRECT_IO)]),
        // The block size.
        STATFS => structure(80, &[(40, 4096)]),
        READ => device.read(offset, length as usize),
        WRITE => {
            device.write(offset, &body[40..][..length as usize]);
            structure(8, &[(0, length)])
        }
        FSYNC => {
            device.flush();
            Vec::new()
        }
        _ => return None,
    })
}

fn field<const N: usize>(bytes: &[u8], offset: usize) -> [u8; N] {
    *bytes[offset..].first_chunk().expect("the buffer is longer than any header")
}

/// Returns `length` bytes that are zero except for the `(offset, value)` pairs.
fn structure(length: usize, fields: &[(usize, u32)]) -> Vec<u8> {
    let mut bytes = vec![0; length];
    for (offset, value) in fields {
        bytes[*offset..][..4].copy_from_slice(&value.to_le_bytes());
    }
    bytes
}
