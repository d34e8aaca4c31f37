//! A table of request counts by name (a client, a key prefix or a method), in bounded memory. When the table is full,
//! the less busy half of its rows is merged into one unnamed row, so the busiest names stay.

use messages::top::{Counts, Row};
use std::{borrow::Borrow, cmp::Reverse, collections::BTreeMap};

const ROWS_MAX: usize = 512;
/// Maximum number of clients, prefixes or methods that one table of a `quorate top` report lists by name. The limit
/// keeps the report quick to encode on the main loop.
const REPORTED_MAX: usize = 100;

#[derive(Debug)]
pub struct Table<K> {
    rows: BTreeMap<K, Counts>,
    others: Counts,
}

impl<K> Default for Table<K> {
    fn default() -> Table<K> {
        Table { rows: BTreeMap::new(), others: Counts::default() }
    }
}

impl<K: Ord> Table<K> {
    /// Adds `counts` to the row `name`. If the row is new, `own` converts `name` to an owned key.
    pub fn add<Q: Ord + ?Sized>(&mut self, name: &Q, own: impl FnOnce(&Q) -> K, counts: Counts)
    where
        K: Borrow<Q>,
    {
        if let Some(row) = self.rows.get_mut(name) {
            *row += counts;
            return;
        }

        if self.rows.len() == ROWS_MAX {
            let mut loads: Vec<u64> = self.rows.values().map(Counts::load).collect();
            let (_, &mut median, _) = loads.select_nth_unstable(ROWS_MAX / 2);
            self.rows.retain(|_, row| {
                let is_heavy = row.load() > median;
                if !is_heavy {
                    self.others += *row;
                }
                is_heavy
            });
        }

        self.rows.insert(own(name), counts);
    }

    /// Returns the rows of both tables summed by name, highest load first. `show` formats a name for the report.
    pub fn rows_with<N>(&self, other: &Table<K>, show: impl Fn(&K) -> N) -> Vec<Row<N>> {
        let mut sums = BTreeMap::<&K, Counts>::new();
        for (name, counts) in self.rows.iter().chain(&other.rows) {
            *sums.entry(name).or_default() += *counts;
        }
        let mut sums = Vec::from_iter(sums);
        sums.sort_by_key(|(_, counts)| Reverse(counts.load()));

        let mut others = self.others;
        others += other.others;
        for (_, counts) in sums.drain(sums.len().min(REPORTED_MAX)..) {
            others += counts;
        }

        let named = sums.into_iter().map(|(name, counts)| Row { name: Some(show(name)), counts });
        named.chain((others != Counts::default()).then_some(Row { name: None, counts: others })).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_names_leaves_the_heavy_row_and_the_sum() {
        let mut table = Table::default();
        let call = Counts { calls: 1, ..Counts::default() };
        for name in 1..=100_000 {
            table.add(&name, u32::clone, call);
            table.add(&0, u32::clone, call.times((name % 50 == 0).into()));
            assert!(table.rows.len() <= ROWS_MAX);
        }
        let rows = table.rows_with(&Table::default(), u32::clone);
        assert_eq!(
            (&rows[0], rows.len()),
            (&Row { name: Some(0), counts: call.times(2000) }, REPORTED_MAX + 1)
        );
        assert_eq!(rows.iter().map(|row| row.counts.calls).sum::<u64>(), 102_000);
    }
}
