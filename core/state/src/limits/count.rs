//! The job that sums the bytes already stored under size-limited key prefixes. It runs for a new rule, and for the
//! rules around a prefix that has become separate or has ceased to be.

use super::table::Table;
use crate::Error;
use backend::{RowCursor, View};

/// One call of [`Count::read_slice`] reads about this many bytes of rows, so that other jobs get the reader thread in between.
const SLICE_BYTES: usize = 1 << 20;

/// A job that reads all rows of a snapshot of the database, to sum the bytes under size-limited key prefixes. It can
/// run on any thread. Pass the finished job to [`super::Limits::end_count`].
#[derive(Debug)]
pub struct Count {
    table: Table,
    view: View,
    /// The cursor over the rows of `view`; `None` until the first call of [`Count::read_slice`].
    rows: Option<RowCursor>,
}

impl Count {
    pub(super) fn new(table: Table, view: View) -> Count {
        Count { table, view, rows: None }
    }

    /// Adds the next rows of the database to the sizes of their limited prefixes. Returns true once all rows are added.
    pub fn read_slice(&mut self) -> Result<bool, Error> {
        let rows = match &mut self.rows {
            Some(rows) => rows,
            None => {
                self.view.read_tx.begin_pass();
                self.rows.insert(self.view.rows(0, 0)?.in_runs())
            }
        };

        let mut bytes = 0;
        while bytes < SLICE_BYTES {
            let Some((_, row)) = rows.next_borrowed()? else { return Ok(true) };
            bytes += backend::row_key::PUT_BYTES + row.len();
            self.table.add_row(row, 1);
        }
        Ok(false)
    }

    pub(super) fn into_table(self) -> Table {
        self.table
    }
}
