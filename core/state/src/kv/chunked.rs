//! A large response is measured first, and then encoded one chunk at a time as the client reads it.
//!
//! The rows are read straight into the chunk, which is then handed to the network. They come from a view (an immutable
//! snapshot of the database), whose pages cannot be reused while the response holds it.

use super::{ResponseView, backward::Tag, missing_row, response_view::FoundPlaces};
use crate::Error;
use backend::RowReader;
use bytes::Bytes;
use mvcc::{Length, Revision};
use proto::put_varint;
use std::{collections::VecDeque, ops::Deref};

/// Target bytes per chunk of a large response. Encoding one delays other work by less than a millisecond. A row is split
/// across chunks only if a slow client gets chunks smaller than this.
pub(super) const CHUNK_BYTES: usize = 256 << 10;

/// If at most this many bytes of a response are left, they are added to the current chunk. The last fields then need no
/// chunk, and no turn of the main loop, of their own.
const TAIL_BYTES: usize = 64;

/// Bytes reserved in front of each chunk, so that the response header and the tag and length of a RangeStream message
/// can be prepended without a copy.
const HEAD_BYTES_MAX: usize = 64;

/// A piece of an encoded response. Its buffer has spare bytes at the front, so that a header can be prepended without a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk(Vec<u8>);

impl Chunk {
    /// An empty chunk with room for `bytes` of rows, and for the fields that follow them.
    pub(super) fn with_capacity(bytes: usize) -> Chunk {
        let mut buffer = Vec::with_capacity(HEAD_BYTES_MAX + bytes + TAIL_BYTES);
        buffer.resize(HEAD_BYTES_MAX, 0);
        Chunk(buffer)
    }

    /// The buffer, for appending to the chunk.
    pub(super) fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.0
    }

    /// Frees the spare capacity, which the budget does not count.
    pub(super) fn trimmed(mut self) -> Chunk {
        self.0.shrink_to_fit();
        self
    }

    /// Returns `head`, followed by the chunk.
    pub fn after(mut self, head: &[u8]) -> Bytes {
        let start = HEAD_BYTES_MAX - head.len();
        self.0[start..HEAD_BYTES_MAX].copy_from_slice(head);
        Bytes::from(self.0).split_off(start)
    }

    /// The memory that the chunk holds, of which only its length is charged to the budget.
    pub fn capacity(&self) -> usize {
        self.0.capacity()
    }
}

impl Deref for Chunk {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0[HEAD_BYTES_MAX..]
    }
}

/// The remainder of a large response: a *skeleton* of already encoded bytes, and sections of rows to insert into it.
#[derive(Clone, Debug)]
pub struct ChunkedResponse {
    view: ResponseView,
    skeleton: VecDeque<Bytes>,
    /// Total bytes in `skeleton`, the already encoded parts of the response that are not yet copied into a chunk.
    skeleton_left: usize,
    sections: VecDeque<Section>,
    places: FoundPlaces,
    /// Number of rows in the sections that are finished.
    earlier_rows: usize,
    /// Number of rows in `sections[0]` that are already encoded.
    encoded_rows: usize,
    /// If a row is being split across chunks, the number of its bytes that are already encoded; otherwise 0.
    row_offset: usize,
    remaining: usize,
    json_len: usize,
    /// The target size of the next chunk.
    chunk_bytes: usize,
}

/// Stored rows that form one repeated field of a chunked response. They are read from the database only when their
/// chunk is encoded.
#[derive(Clone, Debug)]
pub(super) struct Section {
    pub tag: Tag,
    pub rows: Vec<Revision>,
    /// Where these rows go in the response, given as the number of bytes that follow them. Only the pre-encoded part of the
    /// response (its skeleton) counts, not the rows of later sections.
    pub skeleton_after: usize,
}

impl ChunkedResponse {
    /// `skeleton` is the encoded response without the rows of `sections`. `length` is the length of the whole response,
    /// including those rows.
    pub(super) fn new(
        view: ResponseView,
        skeleton: Vec<Bytes>,
        sections: Vec<Section>,
        places: FoundPlaces,
        length: Length,
    ) -> ChunkedResponse {
        ChunkedResponse {
            view,
            skeleton_left: skeleton.iter().map(Bytes::len).sum(),
            skeleton: skeleton.into(),
            sections: sections.into(),
            places,
            earlier_rows: 0,
            encoded_rows: 0,
            row_offset: 0,
            remaining: length.protobuf,
            json_len: length.json,
            chunk_bytes: CHUNK_BYTES,
        }
    }

    /// Bytes of the response that [`ChunkedResponse::next_chunk`] has not returned yet.
    pub fn remaining(&self) -> usize {
        self.remaining
    }

    /// The JSON length of all fields after the header. It is 0 unless [`super::RangeFetch::measure_json`] was called.
    pub fn json_len(&self) -> usize {
        self.json_len
    }

    /// Number of rows that are still to be read from the database and encoded.
    pub fn remaining_rows(&self) -> usize {
        self.sections.iter().map(|section| section.rows.len()).sum::<usize>() - self.encoded_rows
    }

    pub fn view_mut(&mut self) -> &mut ResponseView {
        &mut self.view
    }

    /// Approximate memory use in bytes.
    pub fn bytes(&self) -> usize {
        let rows: usize = self.sections.iter().map(|section| section.rows.capacity()).sum();
        size_of::<ChunkedResponse>() + self.skeleton_left + rows * size_of::<Revision>() + self.places.bytes()
    }

    /// Makes the next chunk contain all the rest of the response, so that its database snapshot can be released.
    pub fn disable_chunking(&mut self) {
        self.chunk_bytes = usize::MAX;
    }

    /// Makes the next chunks smaller than usual, for a slow client. `bytes` must be above 0.
    pub fn limit_chunks(&mut self, bytes: usize) {
        self.chunk_bytes = bytes.min(CHUNK_BYTES);
    }

    /// Encodes the next chunk. Call it while `remaining` is above zero.
    pub fn next_chunk(&mut self) -> Result<Chunk, Error> {
        let view = self.view.clone();
        let mut reader = view.reader();
        self.places.follow(&view);

        let bytes = self.remaining.min(self.chunk_bytes.saturating_add(self.chunk_bytes / 4));
        let mut chunk = Chunk::with_capacity(bytes);
        while self.takes_more(chunk.len()) && self.encode_next(&mut reader, &mut chunk.0)? {}
        self.remaining -= chunk.len();
        Ok(chunk)
    }

    fn takes_more(&self, chunk_bytes: usize) -> bool {
        chunk_bytes < self.chunk_bytes || self.remaining - chunk_bytes <= TAIL_BYTES
    }

    /// Appends the row at revision `at` to `chunk`. If the chunk size was lowered for a slow client, a large row is split
    /// over several chunks, and read from the database again for each. That is cheaper than holding the row in memory for a
    /// client that may have stopped.
    fn encode_row(
        &mut self,
        tag: Tag,
        at: Revision,
        reader: &mut RowReader<'_>,
        chunk: &mut Vec<u8>,
    ) -> Result<(), Error> {
        let head = |len: usize, chunk: &mut Vec<u8>| {
            chunk.push(tag.byte());
            put_varint(len as u64, chunk);
        };
        let head_of_whole = |len: usize, chunk: &mut Vec<u8>| {
            head(len, chunk);
            // If the last fields outgrew the buffer, the row would be copied.
            chunk.reserve(len + TAIL_BYTES);
        };

        let piece_bytes = if self.chunk_bytes < CHUNK_BYTES { self.chunk_bytes } else { usize::MAX };
        let place =
            self.places.get(self.earlier_rows + self.encoded_rows).or_else(|| reader.place(at.into()));
        let fits = || {
            piece_bytes == usize::MAX
                || reader.known_len(at.into(), place).is_some_and(|len| len <= piece_bytes)
        };
        if self.row_offset == 0 && fits() {
            self.encoded_rows += 1;
            return reader
                .append(at.into(), place, chunk, head_of_whole)?
                .then_some(())
                .ok_or_else(|| missing_row(at));
        }

        let row = self.view.row(at)?;
        if self.row_offset == 0 {
            head(row.len(), chunk);
        }
        let end = row.len().min(self.row_offset.saturating_add(piece_bytes));
        chunk.extend_from_slice(&row[self.row_offset..end]);
        self.row_offset = if end < row.len() { end } else { 0 };
        self.encoded_rows += usize::from(end == row.len());
        Ok(())
    }

    /// Appends the next piece of the response to `chunk`: already encoded bytes, or a stored row. Returns false at the
    /// end of the response.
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
            self.encode_row(section.tag, *at, reader, chunk)?;
        } else {
            self.sections.pop_front();
            self.earlier_rows += std::mem::take(&mut self.encoded_rows);
        }
        Ok(true)
    }
}
