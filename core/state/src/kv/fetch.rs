//! Builds a response on a reader thread, whole or in chunks, when its values are large or not in memory.
//!
//! A gRPC message begins with its length, so a large response is measured before its first chunk is sent. That may take
//! many short jobs, between which the reader threads serve other responses.

use super::{
    ResponseView,
    chunked::{CHUNK_BYTES, ChunkedResponse},
    draft::Draft,
    forecast::SHORT_BYTES_MAX,
    measure::Measure,
    message::{self, Unsent},
    reply::{EncodeError, KvReply},
    response_view::copy_row,
    writer::{self, Bounds, Writer, Written},
};
use crate::Error;
use bytes::Bytes;
use mvcc::Revision;
use std::cell::{Cell, RefCell};

/// A response with fewer rows than this is assumed to be small, and is built without waiting for memory. That attempt is
/// abandoned if the encoding exceeds [`SMALL_BYTES`].
const LARGE_ROWS: usize = 64;
/// Maximum bytes of a *small* response. A small response is built without waiting for memory, so every request in
/// flight may hold one.
pub(super) const SMALL_BYTES: usize = 64 << 10;
/// A response that would take at most this many chunks is sent in one piece instead.
const SHORT_CHUNKS: usize = 2;
/// Maximum bytes of a response that is built in a single job if the caller cannot accept chunks. It covers a
/// message of a RangeStream.
const SHORT_UNCHUNKED_BYTES: usize = 4 << 20;
/// A response with more rows than this has its length measured in several jobs first, with no attempt to build it in one
/// job. It would rarely be short enough to send in one piece, and sorting that many rows takes milliseconds.
const SHORT_ROWS_MAX: usize = 50_000;

/// The kind of work that the next call of [`RangeFetch::run`] does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchStage {
    /// Tries to build the whole response at once, which succeeds if it is short enough to be sent in one piece.
    Short,
    /// Measures the encoded length of some more rows, because a large response's length must be known before it is sent.
    Measuring,
    /// Builds a large response that needs all of its rows at once. This job can be long, and take much memory. For a
    /// RangeStream, it builds one message from as many of the rows as fit.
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
    /// For a message of a RangeStream, the maximum bytes of its KeyValues.
    message_bytes_max: Option<usize>,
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
    /// A message of a RangeStream that has only the first keys of its batch, and so is not the stream's last message.
    Partial {
        reply: KvReply,
        unsent: Box<Unsent>,
    },
    /// The response was not built, because it would have at least `bytes` bytes, which exceeds the caller's size limits
    /// ([`Bounds`]).
    TooLarge {
        bytes: usize,
    },
    /// The response needs more work: call [`RangeFetch::run`] again on the returned value.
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
            message_bytes_max: None,
        }
    }

    /// Makes the response a message of a RangeStream, which ends before its KeyValues exceed `bytes_max`.
    pub(super) fn limit_message(&mut self, bytes_max: usize) {
        self.message_bytes_max = Some(bytes_max);
    }

    /// Skips the attempts to build a message from all of its rows.
    pub(super) fn expect_partial(&mut self) {
        self.is_small = false;
        self.stage = FetchStage::Whole;
    }

    pub fn stage(&self) -> FetchStage {
        self.stage
    }

    pub fn is_small(&self) -> bool {
        self.is_small
    }

    /// Makes the first chunk of a large response small. The response then takes little memory until its client has
    /// shown that it is reading.
    pub fn start_slowly(&mut self) {
        self.starts_slowly = true;
    }

    /// The target bytes of the response's first chunk. [`Draft::select`] must have been called.
    fn first_chunk_bytes(&self) -> usize {
        if self.starts_slowly && self.has_only_stored_rows() {
            SMALL_BYTES / SHORT_CHUNKS
        } else {
            CHUNK_BYTES
        }
    }

    /// Also measures the response's length as JSON, which the HTTP gateway needs for a chunked response. Call it before
    /// the first [`RangeFetch::run`].
    pub fn measure_json(&mut self) {
        self.measure.is_json = true;
    }

    pub fn view_mut(&mut self) -> &mut ResponseView {
        &mut self.view
    }

    /// Bytes of memory for the list of rows that wait to be read and measured.
    pub fn window_bytes(&self) -> usize {
        self.measure.window_bytes()
    }

    /// True if every KeyValue of the response is a stored row, sent unchanged. Each can then be read when its chunk is sent.
    fn has_only_stored_rows(&self) -> bool {
        self.draft.stored_rows().iter().map(|rows| rows.len()).sum::<usize>() >= self.draft.len()
    }

    /// The bytes of those stored rows whose length is known without reading them.
    fn known_bytes(&self) -> usize {
        let reader = self.view.reader();
        let known_len = |at: &Revision| reader.known_len((*at).into(), reader.place((*at).into()));
        self.draft.stored_rows().into_iter().flatten().filter_map(known_len).sum()
    }

    /// Does the next piece of work on a reader thread. Returns [`Fetched::Unfinished`] if it must be called again.
    pub fn run(mut self, bounds: Bounds) -> Result<Fetched, Error> {
        match self.advance(bounds) {
            Ok(Some(fetched)) => Ok(fetched),
            Ok(None) => Ok(Fetched::Unfinished(Box::new(self))),
            Err(EncodeError::TooLarge(bytes)) => Ok(Fetched::TooLarge { bytes }),
            Err(EncodeError::Cold) => unreachable!("a view reads what is not in memory"),
            Err(EncodeError::Fault(fault)) => Err(fault),
        }
    }

    /// Does the next piece of work: measuring, encoding or both. Returns `None` if the response is not ready yet.
    fn advance(&mut self, bounds: Bounds) -> Result<Option<Fetched>, EncodeError> {
        self.draft.select();

        let short_bytes = bounds.whole.min(bounds.chunked.map_or(SHORT_UNCHUNKED_BYTES, |bytes_max| {
            bytes_max.min(SHORT_CHUNKS * self.first_chunk_bytes())
        }));
        let short_bytes = short_bytes.min(self.message_bytes_max.unwrap_or(usize::MAX));

        if self.is_small {
            let bytes_max = short_bytes.min(SMALL_BYTES);
            let encoded = match self.known_bytes() {
                bytes if bytes > bytes_max => Err(EncodeError::TooLarge(bytes)),
                _ => self.encode_directly(bytes_max, &|at| self.view.row(at)),
            };
            return match encoded {
                // The response was assumed to be small, so this job was started without waiting for memory. It is larger
                // than expected, so end the job. The caller then waits for memory before it runs the next one.
                Err(EncodeError::TooLarge(_)) => {
                    self.is_small = false;
                    Ok(None)
                }
                finished => finished.map(Some),
            };
        }

        // Keys-only results and rows sorted by value cannot be measured in advance. Their length is known only once
        // they are encoded.
        let has_only_stored_rows = self.has_only_stored_rows();
        if self.stage == FetchStage::Short && !has_only_stored_rows {
            let reader = RefCell::new(self.view.reader());
            match self.encode_directly(short_bytes, &|at| copy_row(&mut reader.borrow_mut(), at)) {
                Err(EncodeError::TooLarge(_)) => self.stage = FetchStage::Measuring,
                finished => return finished.map(Some),
            }
        }

        if self.stage != FetchStage::Whole {
            let is_measured = self.measure.advance(&self.draft.stored_rows(), &self.view)?;
            let bytes = self.measure.total();
            if self.message_bytes_max.is_some() && bytes > short_bytes {
                self.measure = Measure::default();
                self.expect_partial();
                return Ok(None);
            }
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

        if let (FetchStage::Whole, Some(bytes_max)) = (self.stage, self.message_bytes_max) {
            return Ok(Some(match message::encode(&self.draft, &self.view, bytes_max, bounds.whole)? {
                (reply, Some(unsent)) => Fetched::Partial { reply, unsent },
                (reply, None) => Fetched::Reply(reply),
            }));
        }
        self.encode_measured(bounds, short_bytes).map(Some)
    }

    /// Encodes a response of up to `bytes_max` without measuring it first.
    fn encode_directly(
        &self,
        bytes_max: usize,
        read: &dyn Fn(Revision) -> Result<Bytes, Error>,
    ) -> Result<Fetched, EncodeError> {
        // Also limit the bytes read: a keys-only response can be short, yet need many large rows from the database.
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

    /// Encodes a response after the length of its rows has been measured. Returns the whole response if it has at most
    /// `short_bytes` or the caller cannot accept chunks. Otherwise returns its first chunk and the source of the remaining
    /// ones.
    fn encode_measured(&mut self, bounds: Bounds, short_bytes: usize) -> Result<Fetched, EncodeError> {
        // Rows that were not measured would shift the positions.
        let places = self.has_only_stored_rows().then(|| std::mem::take(&mut self.measure.places));
        let reader = RefCell::new(self.view.reader());
        let row = |at| Ok(copy_row(&mut reader.borrow_mut(), at)?);
        let writer = Writer::new(bounds, &row).skip_rows(&self.measure.lengths, self.measure.is_json);
        let Written { skeleton, sections, length } = writer.write(&self.draft.part)?;

        let mut view = self.view.clone();
        view.is_long |= length.protobuf > SHORT_BYTES_MAX;
        let mut rest =
            Box::new(ChunkedResponse::new(view, skeleton, sections, places.unwrap_or_default(), length));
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

    /// Approximate memory use in bytes, excluding [`RangeFetch::window_bytes`] and the encoded response.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}
