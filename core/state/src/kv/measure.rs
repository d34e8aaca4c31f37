//! Measures the stored rows of a response, in slices.
//!
//! The backend knows the length of a row that a list has read before. The other rows are read in the file's order, so that each leaf
//! is loaded once. So are all rows if a sample of them has left the kernel's cache: the response then finds them there again.

use super::{
    forecast::{Forecast, SHORT_BYTES_MAX},
    missing_row,
    reply::row_len,
};
use crate::Error;
use backend::RowReader;
use mvcc::{Length, Revision, json_len};

/// The most rows that are sorted together, which takes about ten milliseconds.
const WINDOW_ROWS_MAX: usize = 128 << 10;
/// One job reads about this many bytes of leaves and rows.
const SLICE_BYTES: usize = 4 << 20;
/// Looking a length up costs as much as reading this many bytes.
const LOOKUP_BYTES: usize = 256;
/// The rows that are looked up together, and share a sample.
const BATCH_ROWS: usize = 1024;
/// The sample takes one in this many rows.
const SAMPLE_STEP: usize = 64;

/// The work that measuring a row needs although its length is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    #[default]
    Nothing,
    /// Reading the row, for its length as JSON, or because it may be uncached.
    Row,
    /// Loading its leaf, which is uncached. Its other rows then need no access to the disk.
    Leaf,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Measure {
    pub is_json: bool,
    /// The encoded bytes of each list, as far as it is measured.
    pub lengths: Vec<Length>,
    /// The number of rows in `lengths`.
    measured_rows: usize,
    /// The list at which measuring continues.
    next_list: usize,
    /// The first row of that list that is not looked up yet.
    next_row: usize,
    /// The positions of the rows that must be read. Once they are sorted, the next one is last.
    window: Vec<u32>,
    is_sorted: bool,
    /// The highest need of the window's rows.
    need: Need,
}

impl Measure {
    /// Does one job's work, and returns true once all rows are measured. `lists` must be the same in each call.
    pub fn advance(&mut self, lists: &[&[Revision]], reader: &mut RowReader<'_>) -> Result<bool, Error> {
        self.lengths.resize(lists.len(), Length::default());
        let mut scratch = Vec::new();
        let mut steps = 0;
        let forecast = Forecast::new(lists.iter().map(|rows| rows.len()).sum(), SHORT_BYTES_MAX);

        while let Some(rows) = lists.get(self.next_list) {
            if reader.bytes_read() + steps * LOOKUP_BYTES >= SLICE_BYTES {
                return Ok(false);
            }

            if !self.is_sorted && self.next_row < rows.len() && self.window.len() < WINDOW_ROWS_MAX {
                steps += self.look_up(rows, reader);
            } else if !self.is_sorted {
                self.window.sort_unstable_by_key(|position| std::cmp::Reverse(rows[*position as usize]));
                self.is_sorted = true;
            } else if let Some(position) = self.window.pop() {
                if forecast.is_too_large(self.measured_rows, self.total()) {
                    reader.mark_long();
                }
                let length = self.read(rows[position as usize], reader, &mut scratch)?;
                self.add(length);
                steps += 1;
            } else {
                self.is_sorted = false;
                self.need = Need::Nothing;
                if self.next_row == rows.len() {
                    self.next_list += 1;
                    self.next_row = 0;
                }
            }
        }

        self.window = Vec::new();
        Ok(true)
    }

    /// Measures the next batch of `rows` as far as that needs no reading. Returns its size.
    fn look_up(&mut self, rows: &[Revision], reader: &RowReader<'_>) -> usize {
        let positions = self.next_row..rows.len().min(self.next_row + BATCH_ROWS);
        self.next_row = positions.end;

        let mut sample =
            rows[positions.clone()].iter().step_by(SAMPLE_STEP).map(|at| reader.is_cached((*at).into()));
        let need = match sample.find(|is_cached| *is_cached != Some(true)) {
            Some(Some(_)) => Need::Leaf,
            Some(None) => Need::Row,
            None if self.is_json => Need::Row,
            None => Need::Nothing,
        };
        self.need = self.need.max(need);

        for position in positions.clone() {
            match (need == Need::Nothing).then(|| reader.known_len(rows[position].into())).flatten() {
                Some(len) => self.add(Length { protobuf: row_len(len), json: 0 }),
                None => self.window.push(position as u32),
            }
        }
        positions.len()
    }

    fn read(&self, at: Revision, reader: &mut RowReader<'_>, scratch: &mut Vec<u8>) -> Result<Length, Error> {
        // The leaf of an earlier row may have brought the length.
        if self.need == Need::Nothing
            && let Some(len) = reader.known_len(at.into())
        {
            return Ok(Length { protobuf: row_len(len), json: 0 });
        }

        let row = match self.need {
            Need::Nothing | Need::Leaf => reader.load(at.into())?,
            Need::Row => {
                scratch.clear();
                reader.append(at.into(), scratch, |_, _| {})?.then_some(&scratch[..])
            }
        };
        Ok(measure_row(row.ok_or_else(|| missing_row(at))?, self.is_json))
    }

    fn add(&mut self, length: Length) {
        self.lengths[self.next_list] = self.lengths[self.next_list] + length;
        self.measured_rows += 1;
    }

    /// The encoded bytes of the rows so far.
    pub fn total(&self) -> usize {
        self.lengths.iter().map(|length| length.protobuf).sum()
    }

    /// The memory that the order of reading takes.
    pub fn window_bytes(&self) -> usize {
        self.window.capacity() * size_of::<u32>()
    }
}

pub(super) fn measure_row(row: &[u8], is_json: bool) -> Length {
    Length { protobuf: row_len(row.len()), json: if is_json { json_len::row(row) } else { 0 } }
}
