//! Sorts rows by their values, without holding all values in memory.
//!
//! Each value is read once and compared with one of the values, the *pivot*. The offset at which the two differ and the
//! next few bytes are kept. They usually decide the order, even if all values have a long common prefix. Only values
//! that also agree in those bytes are read again and compared whole.

use super::{measure::measure_row, reply::EncodeError};
use crate::Error;
use bytes::Bytes;
use mvcc::{KeyValueRef, Length, Revision};
use std::cmp::Ordering;

const EXCERPT_BYTES: usize = 31;

/// A fixed-size sort key for a value, relative to one reference value (the pivot). If the summaries of two values
/// differ, they are in the same order as the values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Summary {
    /// Negative if the value sorts below the pivot, positive if above, and 0 if equal. The longer the prefix that the
    /// value shares with the pivot, the closer to 0.
    distance: isize,
    /// The value's first bytes after the prefix that it shares with the pivot, padded with zeroes.
    excerpt: [u8; EXCERPT_BYTES],
    excerpt_len: u8,
}

impl Summary {
    fn new(value: &[u8], pivot: &[u8]) -> Summary {
        let shared = shared_len(value, pivot);
        let rest = &value[shared..value.len().min(shared + EXCERPT_BYTES)];
        let mut excerpt = [0; EXCERPT_BYTES];
        excerpt[..rest.len()].copy_from_slice(rest);

        let side = value.get(shared).cmp(&pivot.get(shared)) as isize;
        Summary { distance: side * (isize::MAX - shared as isize), excerpt, excerpt_len: rest.len() as u8 }
    }

    /// True if the bytes kept in `excerpt` reach the end of the value. All values with this sort key are then equal, and
    /// need not be compared in full.
    fn is_complete(&self) -> bool {
        usize::from(self.excerpt_len) < EXCERPT_BYTES
    }
}

fn shared_len(a: &[u8], b: &[u8]) -> usize {
    // Blocks compare faster than single bytes.
    const BLOCK_BYTES: usize = 64;
    let blocks = a.as_chunks::<BLOCK_BYTES>().0.iter().zip(b.as_chunks::<BLOCK_BYTES>().0);
    let start = blocks.take_while(|(a, b)| a == b).count() * BLOCK_BYTES;
    start + a[start..].iter().zip(&b[start..]).take_while(|(a, b)| a == b).count()
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Row {
    pub at: Revision,
    pub length: Length,
    /// The row's position in key order, which breaks ties between equal values.
    position: usize,
    summary: Summary,
}

pub(super) struct Sorter<'a> {
    pub read: &'a dyn Fn(Revision) -> Result<Bytes, EncodeError>,
    pub is_descending: bool,
    pub is_json: bool,
    /// Maximum bytes of memory for the sort. Beyond it, the sort fails with [`EncodeError::TooLarge`].
    pub bytes_max: usize,
}

impl Sorter<'_> {
    /// Returns the first `limit` rows in the order of their values. `rows` are in the order of their keys.
    pub fn sort(&self, rows: &[Revision], limit: usize) -> Result<Vec<Row>, EncodeError> {
        let bytes = rows.len() * size_of::<Row>();
        if bytes > self.bytes_max {
            return Err(EncodeError::TooLarge(bytes));
        }

        let row = |(position, at): (usize, &Revision)| Row { at: *at, position, ..Row::default() };
        let mut rows: Vec<Row> = rows.iter().enumerate().map(row).collect();
        // Read the rows in revision order, which is their order in the database file.
        rows.sort_unstable_by_key(|row| row.at);
        let mut pivot = None;
        for row in &mut rows {
            let (stored, value) = self.read(row.at)?;
            row.length = measure_row(&stored, self.is_json);
            row.summary = Summary::new(&value, pivot.get_or_insert_with(|| value.clone()));
        }
        rows.sort_unstable_by(|a, b| {
            self.directed(a.summary.cmp(&b.summary)).then(a.position.cmp(&b.position))
        });

        let mut sorted = 0;
        for alike in rows.chunk_by_mut(|a, b| a.summary == b.summary) {
            if sorted < limit && alike.len() > 1 && !alike[0].summary.is_complete() {
                self.sort_whole(alike, bytes)?;
            }
            sorted += alike.len();
        }
        rows.truncate(limit);
        Ok(rows)
    }

    /// Sorts rows by reading and comparing their whole values. `bytes` is the memory already in use, which counts
    /// towards `bytes_max`.
    fn sort_whole(&self, rows: &mut [Row], mut bytes: usize) -> Result<(), EncodeError> {
        rows.sort_unstable_by_key(|row| row.at);
        let mut values = Vec::new();
        for row in &*rows {
            let (stored, value) = self.read(row.at)?;
            values.push((value, *row));
            bytes += stored.len() + size_of::<(Bytes, Row)>();
            if bytes > self.bytes_max {
                return Err(EncodeError::TooLarge(bytes));
            }
        }

        values.sort_unstable_by(|a, b| self.directed(a.0.cmp(&b.0)).then(a.1.position.cmp(&b.1.position)));
        rows.iter_mut().zip(values).for_each(|(row, (_, sorted))| *row = sorted);
        Ok(())
    }

    /// Returns a stored row, and the value in it.
    fn read(&self, at: Revision) -> Result<(Bytes, Bytes), EncodeError> {
        let stored = (self.read)(at)?;
        let value = stored.slice_ref(KeyValueRef::decode(&stored).map_err(Error::from)?.value);
        Ok((stored, value))
    }

    fn directed(&self, order: Ordering) -> Ordering {
        if self.is_descending { order.reverse() } else { order }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proto::{Message, mvccpb::KeyValue};

    proptest! {
        /// Each value consists of a few long runs of one byte, so that values often share far more bytes than the sort key
        /// holds.
        #[test]
        fn the_order_is_that_of_a_stable_sort(
            values in prop::collection::vec(prop::collection::vec((0..2u8, prop::sample::select(&[1, 30, 31, 70][..])), 0..4), 0..40),
            is_descending: bool,
            limit in 1..60usize,
        ) {
            let values: Vec<Bytes> = values.iter().map(|runs| runs.iter().flat_map(|(byte, len)| vec![*byte; *len]).collect()).collect();
            let value = |at: &Revision| values[at.main as usize].clone();
            let read = |at| Ok(KeyValue { value: value(&at), ..KeyValue::default() }.encode_to_vec().into());
            let mut rows: Vec<Revision> = (0..values.len() as i64).rev().map(|main| Revision { main, sub: 0 }).collect();

            let sorter = Sorter { read: &read, is_descending, is_json: false, bytes_max: usize::MAX };
            let sorted: Vec<Revision> = sorter.sort(&rows, limit).unwrap().iter().map(|row| row.at).collect();
            rows.sort_by(|a, b| sorter.directed(value(a).cmp(&value(b))));
            rows.truncate(limit);
            prop_assert_eq!(sorted, rows);
        }
    }
}
