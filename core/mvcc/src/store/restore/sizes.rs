//! The length of each stored value, which the pass that rebuilds the index records on its way.
//!
//! The index has no sizes, and the caller learns only after the pass which keys it must sum up. The lengths take
//! eight bytes for each row, and are dropped once the store is restored.

use crate::Revision;

/// A row's revision is stored as two distances of this many bits from the base of its block.
const DISTANCE_BITS: u32 = 16;

/// The lengths of the values of all puts, in the order of their revisions.
#[derive(Debug, Default)]
pub struct ValueSizes {
    /// The base revision of each block of rows, and the position of its first row. A block ends where a row is too far
    /// from its base.
    blocks: Vec<(Revision, usize)>,
    /// The [`place`] of each row within its block, and the length of its value.
    rows: Vec<(u32, u32)>,
}

/// Packs the distances of `at` from `base` into a number that ascends with `at`. Returns `None` if one does not fit.
#[inline]
fn place(base: Revision, at: Revision) -> Option<u32> {
    let (main, sub) = (at.main.wrapping_sub(base.main) as u64, at.sub.wrapping_sub(base.sub) as u64);
    if (main | sub) >> DISTANCE_BITS == 0 { Some((main << DISTANCE_BITS | sub) as u32) } else { None }
}

impl ValueSizes {
    /// Records a put. The revisions must ascend.
    #[inline]
    pub(super) fn push(&mut self, at: Revision, value_bytes: usize) {
        let place = match self.blocks.last().and_then(|(base, _)| place(*base, at)) {
            Some(place) => place,
            None => self.begin_block(at),
        };
        self.rows.push((place, value_bytes as u32));
    }

    /// Begins a block with the row at `at`, and returns that row's place.
    #[cold]
    fn begin_block(&mut self, at: Revision) -> u32 {
        let base = Revision { main: at.main, sub: at.sub >> DISTANCE_BITS << DISTANCE_BITS };
        self.blocks.push((base, self.rows.len()));
        (at.sub - base.sub) as u32
    }

    /// Returns the length of the value that was put at `at`, or `None` if no such row is stored.
    pub fn get(&self, at: Revision) -> Option<usize> {
        let next = self.blocks.partition_point(|(base, _)| *base <= at);
        let (base, start) = self.blocks[next.checked_sub(1)?];
        let rows = &self.rows[start..self.blocks.get(next).map_or(self.rows.len(), |(_, end)| *end)];
        let found = rows.binary_search_by_key(&place(base, at)?, |(place, _)| *place).ok()?;
        Some(rows[found].1 as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn each_recorded_length_is_found_and_no_other(
            rows in prop::collection::btree_map((prop_oneof![1..40i64, 65_520..65_590i64, 1..i64::MAX / 2], prop_oneof![0..4i64, 65_533..65_540i64, 0..1i64 << 32]), 0..3_000_000usize, 0..100),
        ) {
            let mut sizes = ValueSizes::default();
            for (&(main, sub), &value_bytes) in &rows {
                sizes.push(Revision { main, sub }, value_bytes);
            }
            for (main, sub) in rows.keys().flat_map(|&(main, sub)| [(main, sub), (main - 1, sub), (main, sub + 1)]) {
                prop_assert_eq!(sizes.get(Revision { main, sub }), rows.get(&(main, sub)).copied());
            }
        }
    }
}
