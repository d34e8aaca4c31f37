//! Answers whose values are long or not in memory: a reader thread builds them, at once or piece by piece.

use super::{
    chunked::{CHUNK_BYTES, LongAnswer},
    draft::{Draft, Part, Rows},
    reply::{EncodeError, KvReply},
    stored_row,
    writer::{self, Bounds, Writer},
};
use crate::Error;
use backend::View;

/// Bytes up to which an answer that cannot be taken in pieces is built before its length is known.
const SHORT_BYTES: usize = 4 << 20;

/// An answer whose values are still to be read: run it on any thread.
#[derive(Clone, Debug)]
pub struct RangeFetch {
    pub(super) draft: Draft,
    pub(super) view: View,
}

/// What came of a fetch.
#[derive(Clone, Debug)]
pub enum Fetched {
    Reply(KvReply),
    /// Too long to be built at once: the beginning, with the header, and what gives the rest.
    Pieces {
        first: KvReply,
        rest: Box<LongAnswer>,
    },
    /// The answer is larger than allowed: `bytes` and more. It was not built.
    TooLarge {
        bytes: usize,
    },
}

impl RangeFetch {
    /// Reads the values.
    pub fn run(self, bounds: Bounds) -> Result<Fetched, Error> {
        let RangeFetch { mut draft, view } = self;
        draft.select();
        let response = match (draft.part, bounds.pieces) {
            (Part::Range { rows: Rows::Stored(rows), more, count }, Some(bytes_max)) => {
                LongAnswer::begin(view, draft.revision, rows, (more, count), bytes_max)
            }
            (part, pieces) => {
                let draft = Draft { part, ..draft };
                let short = if pieces.is_some() { CHUNK_BYTES } else { SHORT_BYTES };
                let row = |at| Ok(stored_row(&view, at)?);
                match writer::encode(&draft, bounds.whole.min(short), &row) {
                    Err(EncodeError::TooLarge(_)) => encode_large(&draft, view, bounds),
                    finished => finished.map(|reply| (reply, None)),
                }
            }
        };
        match response {
            Ok((reply, None)) => Ok(Fetched::Reply(reply)),
            Ok((first, Some(rest))) => Ok(Fetched::Pieces { first, rest: Box::new(rest) }),
            Err(EncodeError::TooLarge(bytes)) => Ok(Fetched::TooLarge { bytes }),
            Err(EncodeError::Cold) => unreachable!("a view reads what is not in memory"),
            Err(EncodeError::Fault(fault)) => Err(fault),
        }
    }

    /// Keys and rows the answer is made of.
    pub fn len(&self) -> usize {
        self.draft.len()
    }

    pub fn is_empty(&self) -> bool {
        self.draft.len() == 0
    }

    /// Memory it holds, about; the answer itself comes on top.
    pub fn bytes(&self) -> usize {
        self.draft.bytes()
    }
}

/// The same for what is too long to be built before it is known whether it fits.
fn encode_large(
    draft: &Draft,
    view: View,
    bounds: Bounds,
) -> Result<(KvReply, Option<LongAnswer>), EncodeError> {
    let row = |at| Ok(stored_row(&view, at)?);
    let (skeleton, sections, len) = Writer::new(bounds, &row).skip_rows().write(&draft.part)?;
    let mut response = LongAnswer::new(view, skeleton, sections, len);
    if bounds.pieces.is_none() {
        response.at_once();
    }
    let first = KvReply::new(draft.revision, vec![response.next_piece()?]);
    Ok((first, Some(response).filter(|rest| rest.remaining() > 0)))
}
