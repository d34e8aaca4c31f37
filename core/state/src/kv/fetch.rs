//! Builds a response on a reader thread, whole or in chunks, when its values are large or not in memory.
//!
//! A message begins with its length, so a large response is measured before its first chunk is sent. That may take many
//! jobs, between which other responses have their turn.

use super::{
    ResponseView,
    chunked::{CHUNK_BYTES, ChunkedResponse},
    draft::Draft,
    forecast::SHORT_BYTES_MAX,
    measure::Measure,
    missing_row,
    reply::{EncodeError, KvReply},
    writer::{self, Bounds, Writer, Written},
};
use crate::Error;
use backend::RowReader;
use bytes::Bytes;
use mvcc::Revision;
use std::cell::{Cell, RefCell};

/// A response with fewer rows counts as small, until its first job finds otherwise.
const LARGE_ROWS: usize = 64;
/// A small response has at most this many bytes. It never waits for memory, so there may be one for each call.
pub(super) const SMALL_BYTES: usize = 64 << 10;
/// A response of up to this many chunks is *short*: it is sent in one piece.
const SHORT_CHUNKS: usize = 2;
/// That limit in bytes for a response that cannot be chunked. It covers the usual message of a RangeStream.
const SHORT_UNCHUNKED_BYTES: usize = 4 << 20;
/// More rows are rarely a short response, and sorting them takes milliseconds.
const SHORT_ROWS_MAX: usize = 50_000;

/// The work of a fetch's next job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchStage {
    /// Builds the response if it is short.
    Short,
    /// Measures a slice of the rows.
    Measuring,
    /// Builds a large response that needs all of its rows at once. This job can be long, and take much memory.
    Whole,
}

/// Reads the values of a response and encodes it. Runs on any thread.
#[derive(Clone, Debug)]
pub struct RangeFetch {
    draft: Draft,
    view: ResponseView,
    bytes: usize,
    is_small: bool,
    starts_slowly: bool,
    stage: FetchStage,
    measure: Measure,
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
    /// Another job must follow.
    Unfinished(Box<RangeFetch>),
}

impl RangeFetch {
    pub(super) fn new(draft: Draft, view: ResponseView) -> RangeFetch {
        let stage = if draft.len() > SHORT_ROWS_MAX { FetchStage::Measuring } else { FetchStage::Short };
        let is_small = draft.len() < LARGE_ROWS;

        RangeFetch {
            bytes: draft.bytes(),
            draft,
            view,
            is_small,
            starts_slowly: false,
            stage,
            measure: Measure::default(),
        }
    }

    pub fn stage(&self) -> FetchStage {
        self.stage
    }

    pub fn is_small(&self) -> bool {
        self.is_small
    }

    /// Makes a response begin with a small chunk, unless it is small itself. It then takes little memory until its client
    /// has shown that it reads.
    pub fn start_slowly(&mut self) {
        self.starts_slowly = true;
    }

    /// [`Draft::select`] must have been called.
    fn first_chunk_bytes(&self) -> usize {
        if self.starts_slowly && self.has_only_stored_rows() {
            SMALL_BYTES / SHORT_CHUNKS
        } else {
            CHUNK_BYTES
        }
    }

    /// Makes a chunked response know its length as JSON too. Call it before the first job.
    pub fn measure_json(&mut self) {
        self.measure.is_json = true;
    }

    pub fn view_mut(&mut self) -> &mut ResponseView {
        &mut self.view
    }

    /// The memory for the order in which rows are read ahead.
    pub fn window_bytes(&self) -> usize {
        self.measure.window_bytes()
    }

    /// True if all rows can be read as their chunks are sent.
    fn has_only_stored_rows(&self) -> bool {
        self.draft.stored_rows().iter().map(|rows| rows.len()).sum::<usize>() >= self.draft.len()
    }

    /// Does one job.
    pub fn run(mut self, bounds: Bounds) -> Result<Fetched, Error> {
        match self.advance(bounds) {
            Ok(Some(fetched)) => Ok(fetched),
            Ok(None) => Ok(Fetched::Unfinished(Box::new(self))),
            Err(EncodeError::TooLarge(bytes)) => Ok(Fetched::TooLarge { bytes }),
            Err(EncodeError::Cold) => unreachable!("a view reads what is not in memory"),
            Err(EncodeError::Fault(fault)) => Err(fault),
        }
    }

    /// Returns `None` if another job must follow.
    fn advance(&mut self, bounds: Bounds) -> Result<Option<Fetched>, EncodeError> {
        self.draft.select();

        let short_bytes = bounds.whole.min(bounds.chunked.map_or(SHORT_UNCHUNKED_BYTES, |bytes_max| {
            bytes_max.min(SHORT_CHUNKS * self.first_chunk_bytes())
        }));

        if self.is_small {
            return match self.encode_directly(short_bytes.min(SMALL_BYTES), &|at| self.view.row(at)) {
                // A small response has not waited for memory. End the job, so that this one can before it is built.
                Err(EncodeError::TooLarge(_)) => {
                    self.is_small = false;
                    Ok(None)
                }
                finished => finished.map(Some),
            };
        }

        // The length of keys and of sorted rows shows only when they are encoded.
        let has_only_stored_rows = self.has_only_stored_rows();
        if self.stage == FetchStage::Short && !has_only_stored_rows {
            let reader = RefCell::new(self.view.reader());
            match self.encode_directly(short_bytes, &|at| copy_row(&mut reader.borrow_mut(), at)) {
                Err(EncodeError::TooLarge(_)) => self.stage = FetchStage::Measuring,
                finished => return finished.map(Some),
            }
        }

        if self.stage != FetchStage::Whole {
            let is_measured = self.measure.advance(&self.draft.stored_rows(), &mut self.view.reader())?;
            let bytes = self.measure.total();
            if bytes > bounds.chunked.unwrap_or(bounds.whole) {
                return Err(EncodeError::TooLarge(bytes));
            }
            if bytes > short_bytes {
                self.stage = FetchStage::Measuring;
            }
            if !is_measured {
                return Ok(None);
            }
            if !has_only_stored_rows || (bounds.chunked.is_none() && bytes > short_bytes) {
                self.stage = FetchStage::Whole;
                return Ok(None);
            }
        }

        self.encode_measured(bounds, short_bytes).map(Some)
    }

    /// Encodes a response of up to `bytes_max` without measuring it first.
    fn encode_directly(
        &self,
        bytes_max: usize,
        read: &dyn Fn(Revision) -> Result<Bytes, Error>,
    ) -> Result<Fetched, EncodeError> {
        // A short response can need many bytes of rows, if it leaves their values out.
        let read_bytes = Cell::new(0);
        let row = |at| match read_bytes.get() {
            0..SHORT_UNCHUNKED_BYTES => {
                let row = read(at)?;
                read_bytes.set(read_bytes.get() + row.len());
                Ok(row)
            }
            bytes => Err(EncodeError::TooLarge(bytes)),
        };
        writer::encode(&self.draft, bytes_max, &row).map(Fetched::Reply)
    }

    /// Encodes the first chunk, or everything if the response is short or the caller cannot take chunks.
    fn encode_measured(&self, bounds: Bounds, short_bytes: usize) -> Result<Fetched, EncodeError> {
        let reader = RefCell::new(self.view.reader());
        let row = |at| Ok(copy_row(&mut reader.borrow_mut(), at)?);
        let writer = Writer::new(bounds, &row).skip_rows(&self.measure.lengths, self.measure.is_json);
        let Written { skeleton, sections, length } = writer.write(&self.draft.part)?;

        let mut view = self.view.clone();
        view.is_long |= length.protobuf > SHORT_BYTES_MAX;
        let mut rest = Box::new(ChunkedResponse::new(view, skeleton, sections, length));
        rest.limit_chunks(self.first_chunk_bytes());
        if bounds.chunked.is_none() || length.protobuf <= short_bytes {
            rest.disable_chunking();
        }

        let first = KvReply::of_chunk(self.draft.revision, rest.next_chunk()?);
        Ok(if rest.remaining() > 0 { Fetched::Chunked { first, rest } } else { Fetched::Reply(first) })
    }

    /// Number of keys and rows in the response.
    pub fn len(&self) -> usize {
        self.draft.len()
    }

    pub fn is_empty(&self) -> bool {
        self.draft.len() == 0
    }

    /// Approximate memory use in bytes, excluding the window and the encoded response.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Returns a row that keeps no leaf alive.
fn copy_row(reader: &mut RowReader<'_>, at: Revision) -> Result<Bytes, Error> {
    let mut row = Vec::new();
    let exists = reader.append(at.into(), &mut row, |len, row| row.reserve_exact(len))?;
    exists.then(|| row.into()).ok_or_else(|| missing_row(at))
}
