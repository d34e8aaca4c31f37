//! HPACK decoding (RFC 7541). The server's own header blocks do not use the dynamic table.

mod cache;
mod decoder;
mod huffman;
mod literal;
#[cfg(any(test, feature = "fuzz"))]
mod reference;
mod tables;

pub(crate) use cache::CACHED_BLOCKS;
pub(crate) use decoder::{Block, Decoder, Fields, LIST_BYTES_MAX};
#[cfg(any(test, feature = "fuzz"))]
pub(crate) use reference::check;
