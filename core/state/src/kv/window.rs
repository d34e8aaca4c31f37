//! Reads a part of a list in the file's order, and keeps its rows until they are sent.
//!
//! Rows are stored by revision, and listed by key. Reading them in the list's order would load and verify a whole leaf for each
//! row. A window loads each leaf once. It only saves work: a row that it lacks is read when its turn comes.

use super::stored_row;
use crate::Error;
use backend::RowReader;
use bytes::Bytes;
use mvcc::Revision;
use proto::SharedWriter;
use std::collections::VecDeque;

/// Sorting this many rows takes about ten milliseconds.
pub(super) const ROWS_MAX: usize = 128 << 10;
/// The bytes that a kept row takes beside its content.
const ROW_OVERHEAD: usize = size_of::<Option<Bytes>>() + size_of::<u32>();
/// One job reads about this many bytes of leaves and rows.
const SLICE_BYTES: usize = 4 << 20;

#[derive(Clone, Debug, Default)]
pub(super) struct Window {
    /// The positions of the rows that are not read yet, by descending revision.
    unread: Vec<u32>,
    /// The number and the bytes of the rows that are read.
    read_rows: usize,
    read_bytes: usize,
    /// By position. A slice keeps its whole leaf alive, so scattered rows are copies.
    kept: VecDeque<Option<Bytes>>,
    /// The rows share buffers, so this does not fall until the last one is taken.
    kept_bytes: usize,
}

impl Window {
    /// A window of up to [`ROWS_MAX`] of the first `rows`.
    pub fn new(rows: &[Revision]) -> Window {
        let mut unread: Vec<u32> = (0..rows.len().min(ROWS_MAX) as u32).collect();
        unread.sort_unstable_by_key(|position| std::cmp::Reverse(rows[*position as usize]));
        Window { unread, ..Window::default() }
    }

    /// The number of rows that fit in `bytes`, even if they share leaves that are partly empty.
    pub fn rows_within(bytes: usize, mean_row_bytes: usize) -> usize {
        (bytes - bytes / 4) / (mean_row_bytes + ROW_OVERHEAD)
    }

    /// Reads until the job has done its slice, and returns true after the last row. `rows` are those given to
    /// [`Window::new`]. About their first `bytes_max` are kept.
    pub fn read(
        &mut self,
        rows: &[Revision],
        reader: &mut RowReader<'_>,
        bytes_max: usize,
        mut visit: impl FnMut(&[u8]),
    ) -> Result<bool, Error> {
        let mut copies = SharedWriter::default();
        while reader.bytes_read() < SLICE_BYTES
            && let Some(position) = self.unread.pop()
        {
            let position = position as usize;
            let row = stored_row(reader, rows[position])?;
            visit(&row);
            self.read_rows += 1;
            self.read_bytes += row.len();

            // The sizes of the rows before this one are not all known yet.
            let offset = position * (self.read_bytes / self.read_rows + ROW_OVERHEAD);
            if offset.max(self.bytes()) + row.len() < bytes_max {
                match reader.share_leaf(&row) {
                    Some(bytes) => self.keep(position, row, bytes),
                    None => self.keep(
                        position,
                        copies.write(row.len(), |out| out.extend_from_slice(&row)),
                        row.len(),
                    ),
                }
            }
        }
        Ok(self.unread.is_empty())
    }

    fn keep(&mut self, position: usize, row: Bytes, bytes: usize) {
        if position >= self.kept.len() {
            self.kept.resize(position + 1, None);
        }
        self.kept_bytes += bytes;
        self.kept[position] = Some(row);
    }

    pub fn first(&self) -> Option<Bytes> {
        self.kept.front()?.clone()
    }

    /// Moves on to the next row. Call it only after [`Window::read`] has returned true.
    pub fn advance(&mut self) {
        self.kept.pop_front();
        if self.kept.is_empty() {
            *self = Window::default();
        }
    }

    pub fn is_empty(&self) -> bool {
        self.unread.is_empty() && self.kept.is_empty()
    }

    /// The mean size of the rows so far, if the window has turned out to have far more than `bytes_max`.
    pub fn excessive_mean(&self, bytes_max: usize) -> Option<usize> {
        let mean = self.read_bytes.checked_div(self.read_rows)?;
        (!self.is_read() && mean * (self.read_rows + self.unread.len()) > 2 * bytes_max).then_some(mean)
    }

    pub fn is_read(&self) -> bool {
        self.unread.is_empty()
    }

    pub fn drop_rows(&mut self) {
        self.kept = VecDeque::new();
        self.kept_bytes = 0;
    }

    /// Approximate memory use in bytes.
    pub fn bytes(&self) -> usize {
        self.kept_bytes
            + self.kept.capacity() * size_of::<Option<Bytes>>()
            + self.unread.capacity() * size_of::<u32>()
    }
}
