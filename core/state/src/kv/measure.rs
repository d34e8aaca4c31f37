//! Measures the encoded length of a response's stored rows, in several short jobs.
//!
//! The backend knows the place and the length of most rows. The other rows are read in file order, so that
//! each B+tree leaf is loaded once. If a sample shows that rows have left the kernel's page cache, even those of known
//! length are read in that order. That brings them back into the page cache before the response is encoded, which reads them
//! in key order.

use super::{
    forecast::{Forecast, SHORT_BYTES_MAX},
    missing_row,
    reply::row_len,
    response_view::{FoundPlaces, ResponseView},
};
use crate::Error;
use backend::RowReader;
use mvcc::{Length, Revision, json_len};

/// Maximum number of rows that are sorted into file order together before they are read. The sort takes about ten milliseconds.
const WINDOW_ROWS_MAX: usize = 128 << 10;
/// One call of [`Measure::advance`] reads about this many bytes of B+tree leaves and rows.
const SLICE_BYTES: usize = 4 << 20;
/// Each job that measures a response may read a limited number of bytes ([`SLICE_BYTES`]). A row whose length is already
/// known is not read, but counts as this many bytes against that limit.
const LOOKUP_BYTES: usize = 256;
/// Number of rows whose lengths are looked up in one batch. Only a sample of each batch is tested for being in the kernel's
/// page cache, and the result is applied to the whole batch.
const BATCH_ROWS: usize = 1024;
/// To test whether a batch of rows is in the page cache, one row in this many is checked.
const SAMPLE_STEP: usize = 64;

/// What must be read from the database file to measure a row, even if the backend already knows the row's length.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    #[default]
    Nothing,
    /// The row must be read, to compute its JSON length or because the file system does not tell whether it is in the page
    /// cache.
    Row,
    /// The row's whole B+tree leaf must be loaded, because it is not in the page cache. The leaf's other rows then need no
    /// disk access.
    Leaf,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Measure {
    pub is_json: bool,
    /// For each list of rows in the response, the encoded length of the rows measured so far.
    pub lengths: Vec<Length>,
    pub places: FoundPlaces,
    /// The number of rows that were looked up so far, in all lists.
    looked_up_rows: usize,
    /// The number of rows measured so far, in all lists.
    measured_rows: usize,
    /// The sum of the protobuf lengths in `lengths`. It is kept as a running total because it is read for every row,
    /// and a transaction can have as many lists as rows.
    measured_bytes: usize,
    /// The index of the list that is being measured, among the response's lists of rows.
    next_list: usize,
    /// The position, in the list `next_list`, of the first row whose length has not been looked up yet.
    next_row: usize,
    /// The rows that must be read from the database to learn their length, as indexes into the list that is being measured.
    /// Once `is_sorted` is true, they are in descending revision order, so that popping them reads the file sequentially.
    window: Vec<u32>,
    is_sorted: bool,
    /// The most expensive kind of read that any row in `window` needs. It is used for all of them.
    need: Need,
}

impl Measure {
    /// Measures the next few megabytes of rows, and returns true once all rows are measured. `lists` must be the same
    /// in each call.
    pub fn advance(&mut self, lists: &[&[Revision]], view: &ResponseView) -> Result<bool, Error> {
        let reader = &mut view.reader();
        self.places.follow(view);
        self.lengths.resize(lists.len(), Length::default());
        let mut scratch = Vec::new();
        let mut steps = 0;
        let all_rows = lists.iter().map(|rows| rows.len()).sum();
        let forecast = Forecast::new(all_rows, SHORT_BYTES_MAX);

        while let Some(rows) = lists.get(self.next_list) {
            if reader.bytes_read() + steps * LOOKUP_BYTES >= SLICE_BYTES {
                return Ok(false);
            }

            if !self.is_sorted && self.next_row < rows.len() && self.window.len() < WINDOW_ROWS_MAX {
                steps += self.look_up(rows, all_rows, reader);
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

    /// Takes the next batch of `rows`: adds up the lengths that the backend already knows, and queues the other rows in
    /// `window` to be read. Returns the number of rows in the batch.
    fn look_up(&mut self, rows: &[Revision], all_rows: usize, reader: &RowReader<'_>) -> usize {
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
            let at = rows[position].into();
            let place = reader.place(at);
            if let Some(place) = place {
                self.places.set(self.looked_up_rows, place, all_rows);
            }
            self.looked_up_rows += 1;

            match reader.known_len(at, place).filter(|_| need == Need::Nothing) {
                Some(len) => self.add(Length { protobuf: row_len(len), json: 0 }),
                None => self.window.push(position as u32),
            }
        }
        positions.len()
    }

    fn read(&self, at: Revision, reader: &mut RowReader<'_>, scratch: &mut Vec<u8>) -> Result<Length, Error> {
        // The length may be known by now, if an earlier row has loaded the B+tree leaf that holds this one.
        if self.need == Need::Nothing
            && let Some(len) = reader.known_len(at.into(), reader.place(at.into()))
        {
            return Ok(Length { protobuf: row_len(len), json: 0 });
        }

        let row = match self.need {
            Need::Nothing | Need::Leaf => reader.load(at.into())?,
            Need::Row => {
                scratch.clear();
                reader.append(at.into(), reader.place(at.into()), scratch, |_, _| {})?.then_some(&scratch[..])
            }
        };
        Ok(measure_row(row.ok_or_else(|| missing_row(at))?, self.is_json))
    }

    fn add(&mut self, length: Length) {
        self.lengths[self.next_list] = self.lengths[self.next_list] + length;
        self.measured_rows += 1;
        self.measured_bytes += length.protobuf;
    }

    /// The protobuf length of the rows measured so far.
    pub fn total(&self) -> usize {
        self.measured_bytes
    }

    /// Bytes of memory for the list of rows that wait to be read, and for the places.
    pub fn window_bytes(&self) -> usize {
        self.window.capacity() * size_of::<u32>() + self.places.bytes()
    }
}

pub(super) fn measure_row(row: &[u8], is_json: bool) -> Length {
    Length { protobuf: row_len(row.len()), json: if is_json { json_len::row(row) } else { 0 } }
}
