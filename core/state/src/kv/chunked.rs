//! A large response is measured first, and then encoded one chunk at a time as the client reads it.
//!
//! Only one [`Window`] of rows is in memory at a time. The rows come from a view (an immutable snapshot of the database),
//! whose pages cannot be reused while the response holds it.

use super::{ResponseView, backward::Tag, stored_row, window::Window};
use crate::Error;
use backend::RowReader;
use bytes::Bytes;
use mvcc::{Length, Revision};
use proto::put_varint;
use std::collections::VecDeque;

/// Target bytes per chunk; only smaller chunks split rows. A chunk delays the work queued behind it by less than a millisecond.
pub(super) const CHUNK_BYTES: usize = 256 << 10;

/// A remainder of up to this many bytes joins the chunk before it, so that a response does not wait a turn for its last fields.
const TAIL_BYTES: usize = 64;

/// The remainder of a large response: a *skeleton* of already encoded bytes, and sections of rows to insert into it.
#[derive(Clone, Debug)]
pub struct ChunkedResponse {
    view: ResponseView,
    skeleton: VecDeque<Bytes>,
    /// Total bytes in `skeleton`.
    skeleton_left: usize,
    sections: VecDeque<Section>,
    /// Number of rows of the first section that are already encoded.
    encoded_rows: usize,
    /// Bytes of the next row that are already encoded.
    row_offset: usize,
    remaining: usize,
    json_len: usize,
    /// The target size of the next chunk.
    chunk_bytes: usize,
    /// Begins at the next row.
    window: Window,
    window_bytes_max: usize,
}

/// Consecutive rows of one repeated field.
#[derive(Clone, Debug)]
pub(super) struct Section {
    pub tag: Tag,
    pub rows: Vec<Revision>,
    /// Number of skeleton bytes that follow this section.
    pub skeleton_after: usize,
}

impl ChunkedResponse {
    /// `length` covers the skeleton and the rows.
    pub(super) fn new(
        view: ResponseView,
        skeleton: Vec<Bytes>,
        sections: Vec<Section>,
        length: Length,
        window: Window,
    ) -> ChunkedResponse {
        ChunkedResponse {
            view,
            skeleton_left: skeleton.iter().map(Bytes::len).sum(),
            skeleton: skeleton.into(),
            sections: sections.into(),
            encoded_rows: 0,
            row_offset: 0,
            remaining: length.protobuf,
            json_len: length.json,
            chunk_bytes: CHUNK_BYTES,
            window,
            window_bytes_max: 0,
        }
    }

    /// Bytes still to come.
    pub fn remaining(&self) -> usize {
        self.remaining
    }

    /// The length of all fields after the header; see [`super::RangeFetch::measure_json`].
    pub fn json_len(&self) -> usize {
        self.json_len
    }

    /// Stored rows still to come.
    pub fn remaining_rows(&self) -> usize {
        self.sections.iter().map(|section| section.rows.len()).sum::<usize>() - self.encoded_rows
    }

    pub fn view_mut(&mut self) -> &mut ResponseView {
        &mut self.view
    }

    pub fn window_bytes(&self) -> usize {
        self.window.bytes()
    }

    /// Drops the window if it has more than `bytes`. A new one takes half of them, so that a wavering limit wastes no reads.
    pub fn limit_window(&mut self, bytes: usize) {
        if self.window.bytes() > bytes {
            self.window = Window::default();
        }
        self.window_bytes_max = bytes / 2;
    }

    /// Approximate memory use in bytes, without the window.
    pub fn bytes(&self) -> usize {
        let rows: usize = self.sections.iter().map(|section| section.rows.capacity()).sum();
        size_of::<ChunkedResponse>() + self.skeleton_left + rows * size_of::<Revision>()
    }

    /// Makes the next chunk contain the whole remainder, so that the view can be released.
    pub fn disable_chunking(&mut self) {
        self.chunk_bytes = usize::MAX;
        self.window_bytes_max = 0;
        if !self.window.is_read() {
            self.window = Window::default();
        }
    }

    /// Makes the next chunks smaller than usual, for a slow client. `bytes` must be above 0.
    pub fn limit_chunks(&mut self, bytes: usize) {
        self.chunk_bytes = bytes.min(CHUNK_BYTES);
    }

    /// Encodes the next chunk. Call it while `remaining` is above zero. The chunk is empty if the job has only read a slice of
    /// the next window.
    pub fn next_chunk(&mut self) -> Result<Bytes, Error> {
        let view = self.view.clone();
        let mut reader = view.reader();
        if !self.read_window(&mut reader)? {
            return Ok(Bytes::new());
        }

        let mut chunk =
            Vec::with_capacity(self.remaining.min(self.chunk_bytes.saturating_add(self.chunk_bytes / 4)));
        while self.takes_more(chunk.len()) && self.encode_next(&mut reader, &mut chunk)? {}
        self.remaining -= chunk.len();
        Ok(chunk.into())
    }

    /// Begins the next window if the last one is sent. Returns false while some of its rows are unread.
    fn read_window(&mut self, reader: &mut RowReader<'_>) -> Result<bool, Error> {
        let Some(section) = self.sections.front() else { return Ok(true) };
        let rows = &section.rows[self.encoded_rows..];

        // The next rows may be far larger than the later ones. Their window then begins again with fewer.
        let mean_bytes = match self.window.is_empty() {
            true => (self.remaining - self.skeleton_left).checked_div(self.remaining_rows()),
            false => self.window.excessive_mean(self.window_bytes_max),
        };
        if let Some(mean_bytes) = mean_bytes {
            let count = Window::rows_within(self.window_bytes_max, mean_bytes);
            self.window = Window::new(&rows[..count.min(rows.len())]);
        }
        self.window.read(rows, reader, self.window_bytes_max, |_| {})
    }

    fn takes_more(&self, chunk_bytes: usize) -> bool {
        chunk_bytes < self.chunk_bytes || self.remaining - chunk_bytes <= TAIL_BYTES
    }

    /// Appends the rest of a row, or a small chunk's worth of it. Reading it again for the next chunk costs less than
    /// holding it for a client that may have stopped.
    fn encode_row(&mut self, tag: Tag, row: &[u8], chunk: &mut Vec<u8>) {
        if self.row_offset == 0 {
            chunk.push(tag.byte());
            put_varint(row.len() as u64, chunk);
        }

        let rest = &row[self.row_offset..];
        if self.chunk_bytes < CHUNK_BYTES && rest.len() > self.chunk_bytes {
            chunk.extend_from_slice(&rest[..self.chunk_bytes]);
            self.row_offset += self.chunk_bytes;
        } else {
            chunk.extend_from_slice(rest);
            self.row_offset = 0;
            self.encoded_rows += 1;
            self.window.advance();
        }
    }

    /// Appends the next part of the skeleton or the next row. Returns false at the end.
    fn encode_next(&mut self, reader: &mut RowReader<'_>, chunk: &mut Vec<u8>) -> Result<bool, Error> {
        let section = self.sections.front();
        let before_section = self.skeleton_left - section.map_or(0, |section| section.skeleton_after);
        if before_section > 0
            && let Some(mut front) = self.skeleton.pop_front()
        {
            let skeleton = front.split_to(front.len().min(before_section));
            chunk.extend_from_slice(&skeleton);
            self.skeleton_left -= skeleton.len();
            if !front.is_empty() {
                self.skeleton.push_front(front);
            }
            return Ok(true);
        }

        let Some(section) = section else { return Ok(false) };
        if let Some(at) = section.rows.get(self.encoded_rows) {
            let row = self.window.first().map_or_else(|| stored_row(reader, *at), Ok)?;
            self.encode_row(section.tag, &row, chunk);
        } else {
            self.sections.pop_front();
            self.encoded_rows = 0;
        }
        Ok(true)
    }
}
