//! Answers whose values are long or not in memory: a reader thread builds them, at once or piece by piece.

use super::{
    chunked::{LongAnswer, PIECE_BYTES},
    draft::{Draft, Part, Rows},
    reply::{KvReply, Unfinished},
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
        let answer = match (draft.part, bounds.pieces) {
            (Part::Range { rows: Rows::Stored(rows), more, count }, Some(bytes_max)) => {
                LongAnswer::begin(view, draft.revision, rows, (more, count), bytes_max)
            }
            (part, pieces) => {
                let draft = Draft { part, ..draft };
                let short = if pieces.is_some() { PIECE_BYTES } else { SHORT_BYTES };
                let row = |at| Ok(stored_row(&view, at)?);
                match writer::encode(&draft, bounds.whole.min(short), &row) {
                    Err(Unfinished::TooLarge(_)) => encode_large(&draft, view, bounds),
                    finished => finished.map(|reply| (reply, None)),
                }
            }
        };
        match answer {
            Ok((reply, None)) => Ok(Fetched::Reply(reply)),
            Ok((first, Some(rest))) => Ok(Fetched::Pieces { first, rest: Box::new(rest) }),
            Err(Unfinished::TooLarge(bytes)) => Ok(Fetched::TooLarge { bytes }),
            Err(Unfinished::Cold) => unreachable!("a view reads what is not in memory"),
            Err(Unfinished::Fault(fault)) => Err(fault),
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
) -> Result<(KvReply, Option<LongAnswer>), Unfinished> {
    let row = |at| Ok(stored_row(&view, at)?);
    let (text, sections, len) = Writer::new(bounds, &row).apart().write(&draft.part)?;
    let mut answer = LongAnswer::new(view, text, sections, len);
    if bounds.pieces.is_none() {
        answer.at_once();
    }
    let first = KvReply::new(draft.revision, vec![answer.next_piece()?]);
    Ok((first, Some(answer).filter(|rest| rest.remaining() > 0)))
}
