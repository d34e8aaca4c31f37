//! Exposes the stream decoders to tests and fuzzers. Production builds exclude this module.

use crate::wire::{Decoder, StreamKind};
use bytes::BytesMut;
use std::fmt::Write;
use units::MemberId;

/// Decodes a stream that arrives in the given chunks. Returns the frames and the final error, if any, as text.
pub fn stream<'a>(appends: bool, chunks: impl IntoIterator<Item = &'a [u8]>) -> String {
    let kind = if appends { StreamKind::Append } else { StreamKind::Message };
    let mut decoder = Decoder::new(kind, MemberId(2), MemberId(1));
    let mut input = BytesMut::new();
    let mut read = String::new();

    for chunk in chunks {
        input.extend_from_slice(chunk);
        loop {
            match decoder.decode(&mut input) {
                Ok(None) => break,
                Ok(Some(frame)) => {
                    let _ = writeln!(read, "{frame:?}");
                }
                Err(error) => return format!("{read}{error:?}"),
            }
        }
    }
    read
}
