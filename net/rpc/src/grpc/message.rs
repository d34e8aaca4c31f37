//! gRPC message framing: a flag byte (1: compressed), a big-endian 32-bit length, then the message.
//!
//! DATA frames may split a message anywhere. A message within one frame is a slice of the input; others are copied.

use super::gzip;
use crate::Status;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use call::code;
use notation::quote;

pub(super) const PREFIX_BYTES: usize = 5;
/// The buffer of an incomplete message grows by this factor. Each step copies the bytes that have arrived so far.
const GROWTH: usize = 4;

/// How the client encodes compressed messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    Identity,
    Gzip,
}

/// The bytes received so far of a stream's incomplete message.
pub(super) type Partial = Option<Box<BytesMut>>;

/// Returns the next complete message from `partial` (earlier frames) and `fresh` (the current frame).
pub(super) fn next(
    partial: &mut Partial,
    fresh: &mut Bytes,
    encoding: Encoding,
    bytes_max: usize,
) -> Result<Option<Bytes>, Status> {
    if partial.is_none()
        && let Some((flags, length)) = prefix(fresh)
    {
        check_length(length, bytes_max)?;
        if fresh.len() - PREFIX_BYTES >= length {
            let mut message = fresh.split_to(PREFIX_BYTES + length);
            message.advance(PREFIX_BYTES);
            if flags == 0 {
                return Ok(Some(message));
            }
            return decoded(flags, message, encoding, bytes_max).map(Some);
        }
    }

    if fresh.is_empty() {
        return Ok(None);
    }
    let Some((flags, message)) = assemble(partial.get_or_insert_default(), fresh, bytes_max)? else {
        return Ok(None);
    };
    *partial = None;
    decoded(flags, message, encoding, bytes_max).map(Some)
}

/// Appends bytes from `fresh` to a message that spans several frames. Once the message is complete, takes it out of
/// `partial` and returns its flag byte and content.
fn assemble(
    partial: &mut BytesMut,
    fresh: &mut Bytes,
    bytes_max: usize,
) -> Result<Option<(u8, Bytes)>, Status> {
    let fill = |partial: &mut BytesMut, fresh: &mut Bytes, length: usize| {
        let missing = length.saturating_sub(partial.len()).min(fresh.len());
        partial.extend_from_slice(&fresh.split_to(missing));
    };

    fill(partial, fresh, PREFIX_BYTES);
    let Some((flags, length)) = prefix(partial) else { return Ok(None) };
    check_length(length, bytes_max)?;

    // The announced length alone reserves nothing, because the budget counts only the bytes that have arrived.
    let arrived = partial.len() + fresh.len();
    if arrived > partial.capacity() {
        partial.reserve((GROWTH * arrived).min(PREFIX_BYTES + length) - partial.len());
    }
    fill(partial, fresh, PREFIX_BYTES + length);
    if partial.len() < PREFIX_BYTES + length {
        return Ok(None);
    }

    let mut message = std::mem::take(partial).freeze();
    message.advance(PREFIX_BYTES);
    Ok(Some((flags, message)))
}

fn decoded(flags: u8, message: Bytes, encoding: Encoding, bytes_max: usize) -> Result<Bytes, Status> {
    let internal = |message: String| Status { code: code::INTERNAL, message };
    match (flags, encoding) {
        (0, _) => Ok(message),
        (1, Encoding::Identity) => {
            Err(internal("grpc: compressed flag set with identity or empty encoding".into()))
        }
        (1, Encoding::Gzip) => match gzip::inflate(&message, bytes_max) {
            Ok(message) => Ok(message.into()),
            Err(gzip::InflateError::TooLarge) => Err(Status {
                code: code::RESOURCE_EXHAUSTED,
                message: format!("grpc: received message after decompression larger than max {bytes_max}"),
            }),
            Err(gzip::InflateError::Header(why)) => {
                Err(internal(format!("grpc: failed to decompress the message: {why}")))
            }
            Err(gzip::InflateError::Body(why)) => {
                Err(internal(format!("grpc: failed to read decompressed data: {why}")))
            }
        },
        (flags, _) => Err(internal(format!("grpc: received unexpected payload format {flags}"))),
    }
}

fn prefix(bytes: &[u8]) -> Option<(u8, usize)> {
    let (&[flags, a, b, c, d], _) = bytes.split_first_chunk()?;
    Some((flags, u32::from_be_bytes([a, b, c, d]) as usize))
}

fn check_length(length: usize, bytes_max: usize) -> Result<(), Status> {
    if length <= bytes_max {
        return Ok(());
    }
    Err(Status {
        code: code::RESOURCE_EXHAUSTED,
        message: format!("grpc: received message larger than max ({length} vs. {bytes_max})"),
    })
}

/// Appends a message and its prefix.
pub(super) fn write(out: &mut BytesMut, message: &[u8]) {
    put_prefix(out, 0, message.len());
    out.extend_from_slice(message);
}

/// Like [`write()`], but compresses a non-empty message.
pub(super) fn write_gzip(out: &mut BytesMut, message: &[u8]) {
    if message.is_empty() {
        write(out, message);
        return;
    }
    let compressed = gzip::deflate(message);
    put_prefix(out, 1, compressed.len());
    out.extend_from_slice(&compressed);
}

/// Appends the prefix of an uncompressed message of `length` bytes.
pub(super) fn begin(out: &mut BytesMut, length: usize) {
    put_prefix(out, 0, length);
}

fn put_prefix(out: &mut BytesMut, flags: u8, length: usize) {
    out.put_u8(flags);
    out.put_u32(u32::try_from(length).expect("a message is below 4 GiB"));
}

/// The status for an unsupported `grpc-encoding`.
pub(super) fn no_decompressor(encoding: &[u8]) -> Status {
    let name = quote(encoding);
    Status {
        code: code::UNIMPLEMENTED,
        message: format!("grpc: Decompressor is not installed for grpc-encoding {name}"),
    }
}
