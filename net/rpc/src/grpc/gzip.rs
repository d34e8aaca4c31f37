//! gzip, the only supported message compression. The caller limits the decompressed size.

use flate2::{Compression, read::MultiGzDecoder, write::GzEncoder};
use std::io::{self, Read, Write};

#[derive(Debug)]
pub(super) enum InflateError {
    TooLarge,
    /// The gzip header is invalid; holds Go's error message.
    Header(&'static str),
    /// The data after the header is truncated or corrupt.
    Body(&'static str),
}

/// Decompresses `text`. Fails if the result is larger than `limit` bytes.
pub(super) fn inflate(text: &[u8], limit: usize) -> Result<Vec<u8>, InflateError> {
    let mut out = Vec::new();
    // One byte more than the limit tells a message that fits exactly from one that is too large.
    let mut decoder = MultiGzDecoder::new(text).take(limit as u64 + 1);
    if let Err(error) = decoder.read_to_end(&mut out) {
        let cut = error.kind() == io::ErrorKind::UnexpectedEof;
        return Err(match decoder.get_ref().header() {
            None if text.is_empty() => InflateError::Header("EOF"),
            None => InflateError::Header(if cut { "unexpected EOF" } else { "gzip: invalid header" }),
            Some(_) => InflateError::Body(if cut { "unexpected EOF" } else { "gzip: invalid checksum" }),
        });
    }

    if out.len() > limit {
        return Err(InflateError::TooLarge);
    }
    Ok(out)
}

pub(super) fn deflate(text: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    let written = encoder.write_all(text).and_then(|()| encoder.finish());
    written.expect("writing to memory does not fail")
}
