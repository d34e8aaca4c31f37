//! Builds a response on a reader thread, whole or in chunks, when its values are large or not in memory.

use super::{
    chunked::{CHUNK_BYTES, ChunkedResponse},
    draft::{Draft, Part, Rows},
    reply::{EncodeError, KvReply},
    stored_row,
    writer::{self, Bounds, Writer},
};
use crate::Error;
use backend::View;

/// An unchunked response of up to this many bytes is encoded directly. A larger one is measured first.
const SHORT_BYTES: usize = 4 << 20;

/// A job that reads the values of a response and encodes it. Runs on any thread.
#[derive(Clone, Debug)]
pub struct RangeFetch {
    pub(super) draft: Draft,
    pub(super) view: View,
}

/// The result of [`RangeFetch::run`].
#[derive(Clone, Debug)]
pub enum Fetched {
    Reply(KvReply),
    /// A large response: the first chunk, which gets the header, and the source of the remaining chunks.
    Chunked {
        first: KvReply,
        rest: Box<ChunkedResponse>,
    },
    /// The response was not built, because it would have at least `bytes` bytes and exceed the given [`Bounds`].
    TooLarge {
        bytes: usize,
    },
}

impl RangeFetch {
    /// Reads the values and encodes the response, or only its first chunk.
    pub fn run(self, bounds: Bounds) -> Result<Fetched, Error> {
        let RangeFetch { mut draft, view } = self;
        draft.select();
        let response = match (draft.part, bounds.chunked) {
            (Part::Range { rows: Rows::Stored(rows), more, count }, Some(bytes_max)) => {
                ChunkedResponse::begin(view, draft.revision, rows, (more, count), bytes_max)
            }
            (part, chunked) => {
                let draft = Draft { part, ..draft };
                let short = if chunked.is_some() { CHUNK_BYTES } else { SHORT_BYTES };
                let row = |at| Ok(stored_row(&view, at)?);
                match writer::encode(&draft, bounds.whole.min(short), &row) {
                    Err(EncodeError::TooLarge(_)) => encode_large(&draft, view, bounds),
                    finished => finished.map(|reply| (reply, None)),
                }
            }
        };
        match response {
            Ok((reply, None)) => Ok(Fetched::Reply(reply)),
            Ok((first, Some(rest))) => Ok(Fetched::Chunked { first, rest: Box::new(rest) }),
            Err(EncodeError::TooLarge(bytes)) => Ok(Fetched::TooLarge { bytes }),
            Err(EncodeError::Cold) => unreachable!("a view reads what is not in memory"),
            Err(EncodeError::Fault(fault)) => Err(fault),
        }
    }

    /// Number of keys and rows in the response.
    pub fn len(&self) -> usize {
        self.draft.len()
    }

    pub fn is_empty(&self) -> bool {
        self.draft.len() == 0
    }

    /// Approximate memory use in bytes, excluding the encoded response.
    pub fn bytes(&self) -> usize {
        self.draft.bytes()
    }
}

/// Measures a large response against `bounds`, and only then encodes its first chunk.
fn encode_large(
    draft: &Draft,
    view: View,
    bounds: Bounds,
) -> Result<(KvReply, Option<ChunkedResponse>), EncodeError> {
    let row = |at| Ok(stored_row(&view, at)?);
    let (skeleton, sections, len) = Writer::new(bounds, &row).skip_rows().write(&draft.part)?;
    let mut response = ChunkedResponse::new(view, skeleton, sections, len);
    if bounds.chunked.is_none() {
        response.disable_chunking();
    }
    let first = KvReply::new(draft.revision, vec![response.next_chunk()?]);
    Ok((first, Some(response).filter(|rest| rest.remaining() > 0)))
}
