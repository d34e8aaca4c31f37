//! Builds a response on a reader thread, whole or in chunks, when its values are large or not in memory.
//!
//! A message begins with its length, so a large response is measured before its first chunk is sent. That takes many
//! jobs, between which other responses have their turn. The rows that fit in the first [`Window`] are read only this once.

use super::{
    ResponseView,
    chunked::{CHUNK_BYTES, ChunkedResponse},
    draft::Draft,
    reply::{EncodeError, KvReply, measure_row},
    stored_row,
    window::{self, Window},
    writer::{self, Bounds, Writer, Written},
};
use crate::Error;
use mvcc::Length;
use std::{
    cell::{Cell, RefCell},
    mem,
};

/// A response with fewer rows counts as small, until its first job finds otherwise.
const LARGE_ROWS: usize = 64;
/// A small response has at most this many bytes. It never waits for memory, so there may be one for each call.
pub(super) const SMALL_BYTES: usize = 64 << 10;
/// A response of up to this many chunks is encoded directly. A larger one is measured first.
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
    is_json: bool,
    first_chunk_bytes: usize,
    stage: FetchStage,
    /// The encoded bytes of each of the draft's lists of stored rows, as far as they are measured.
    lengths: Vec<Length>,
    /// The list at which measuring continues.
    next_list: usize,
    /// The row of that list at which `window` begins.
    next_row: usize,
    window: Window,
    /// The window of the response's first rows, once they are measured.
    first_window: Option<Window>,
    window_bytes_max: usize,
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
            is_json: false,
            first_chunk_bytes: CHUNK_BYTES,
            stage,
            lengths: Vec::new(),
            next_list: 0,
            next_row: 0,
            window: Window::default(),
            first_window: None,
            window_bytes_max: 0,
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
        if self.has_only_stored_rows() {
            self.first_chunk_bytes = SMALL_BYTES / SHORT_CHUNKS;
        }
    }

    /// Makes a chunked response know its length as JSON too. Call it before the first job.
    pub fn measure_json(&mut self) {
        self.is_json = true;
    }

    /// See [`ChunkedResponse::limit_window`].
    pub fn limit_window(&mut self, bytes: usize) {
        if self.window_bytes() > bytes {
            self.first_window.as_mut().unwrap_or(&mut self.window).drop_rows();
        }
        self.window_bytes_max = bytes / 2;
    }

    pub fn view_mut(&mut self) -> &mut ResponseView {
        &mut self.view
    }

    pub fn window_bytes(&self) -> usize {
        self.window.bytes() + self.first_window.as_ref().map_or(0, Window::bytes)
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

        if self.stage == FetchStage::Short {
            match self.encode_short(bounds) {
                // A small response has not waited for memory. End the job, so that this one can before it is built.
                Err(EncodeError::TooLarge(_)) if self.is_small => {
                    self.is_small = false;
                    return Ok(None);
                }
                Err(EncodeError::TooLarge(_)) => self.stage = FetchStage::Measuring,
                finished => return Ok(Some(Fetched::Reply(finished?))),
            }
        }

        if self.stage == FetchStage::Measuring {
            if !self.measure_slice(bounds)? {
                return Ok(None);
            }
            if bounds.chunked.is_none() || !self.has_only_stored_rows() {
                self.stage = FetchStage::Whole;
                return Ok(None);
            }
        }

        self.encode_measured(bounds).map(Some)
    }

    fn encode_short(&self, bounds: Bounds) -> Result<KvReply, EncodeError> {
        // A short response can need many bytes of rows, if it leaves their values out.
        let read = Cell::new(0);
        let reader = RefCell::new(self.view.reader());
        let row = |at| match read.get() {
            0..SHORT_UNCHUNKED_BYTES => {
                let row = stored_row(&mut reader.borrow_mut(), at)?;
                read.set(read.get() + row.len());
                Ok(row)
            }
            bytes => Err(EncodeError::TooLarge(bytes)),
        };

        let short = bounds
            .chunked
            .map_or(SHORT_UNCHUNKED_BYTES, |bytes_max| bytes_max.min(SHORT_CHUNKS * self.first_chunk_bytes));
        let bytes_max = if self.is_small { short.min(SMALL_BYTES) } else { short };
        writer::encode(&self.draft, bounds.whole.min(bytes_max), &row)
    }

    /// Returns true once all stored rows are measured.
    fn measure_slice(&mut self, bounds: Bounds) -> Result<bool, EncodeError> {
        let lists = self.draft.stored_rows();
        self.lengths.resize(lists.len(), Length::default());
        let mut reader = self.view.reader();
        // Rows that are sorted by value are not among `lists`, and may come before them.
        let may_keep = self.has_only_stored_rows();

        while let Some(list) = lists.get(self.next_list) {
            let Some(rows @ [_, ..]) = list.get(self.next_row..) else {
                self.next_list += 1;
                self.next_row = 0;
                continue;
            };
            if self.window.is_empty() {
                self.window = Window::new(rows);
            }

            let bytes_max = if may_keep && self.first_window.is_none() { self.window_bytes_max } else { 0 };
            let length = &mut self.lengths[self.next_list];
            let measure = |row: &[u8]| *length = *length + measure_row(row, self.is_json);
            if !self.window.read(rows, &mut reader, bytes_max, measure)? {
                break;
            }
            self.first_window.get_or_insert(mem::take(&mut self.window));
            self.next_row += window::ROWS_MAX;
        }

        let bytes = self.lengths.iter().map(|length| length.protobuf).sum();
        if bytes > bounds.chunked.unwrap_or(bounds.whole) {
            return Err(EncodeError::TooLarge(bytes));
        }
        Ok(self.next_list == lists.len())
    }

    /// Encodes the first chunk, or everything if the caller cannot take chunks.
    fn encode_measured(&mut self, bounds: Bounds) -> Result<Fetched, EncodeError> {
        let reader = RefCell::new(self.view.reader());
        let row = |at| Ok(stored_row(&mut reader.borrow_mut(), at)?);
        let share_leaf = |row: &[u8]| reader.borrow_mut().share_leaf(row);
        let mut writer = Writer::new(bounds, &row).skip_rows(&self.lengths, self.is_json);
        writer.share_leaf = &share_leaf;
        let Written { skeleton, sections, length } = writer.write(&self.draft.part)?;

        let window = self.first_window.take().unwrap_or_default();
        let mut rest = Box::new(ChunkedResponse::new(self.view.clone(), skeleton, sections, length, window));
        rest.limit_chunks(self.first_chunk_bytes);
        if bounds.chunked.is_none() {
            rest.disable_chunking();
        }

        let first = KvReply::new(self.draft.revision, vec![rest.next_chunk()?]);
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
