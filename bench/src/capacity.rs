//! Finds the largest Kubernetes cluster whose load a server holds.
//!
//! Each *step* runs the load of [`crate::kubernetes`] on fresh members. The sizes come from a fixed ladder, so that runs can
//! be compared step by step.

mod chart;

pub use chart::draw;

use crate::kubernetes::{self, Model};
use crate::process::Setup;
use crate::report::{Better, Figure, Figures, median};
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

/// A step holds if 99 % of its writes, and of its gets, take less than this many milliseconds.
const LIMIT_MS: f64 = 100.0;
/// The ladder has this many rungs for each factor of ten, so each is 12 % above the last.
const RUNGS_PER_DECADE: f64 = 20.0;
/// The rungs of 100, of 2,000 and of a million nodes.
const LOWEST: u32 = 40;
const FIRST: u32 = 66;
const HIGHEST: u32 = 120;
/// The first search doubles the size until a step fails. A later one begins at the last result, with shorter strides.
const STRIDES: [u32; 2] = [6, 1];

/// The searches for one server.
#[derive(Debug, Default)]
pub struct Capacity {
    /// The 99th percentiles of each rung's steps in milliseconds: the worse of writes and gets.
    latencies: BTreeMap<u32, Vec<f64>>,
    /// The result of each search. `None` if even the lowest rung failed.
    results: Vec<Option<u32>>,
}

/// Rounds to two digits.
fn nodes(rung: u32) -> f64 {
    let exact = 10_f64.powf(f64::from(rung) / RUNGS_PER_DECADE);
    let unit = 10_f64.powf((exact * 1.001).log10().floor() - 1.0);
    (exact / unit).round() * unit
}

impl Capacity {
    /// Makes one search, with steps of `length`.
    pub fn measure(&mut self, setup: &Setup, length: Duration) -> io::Result<Figures> {
        let last = self.results.last().copied().flatten();
        let found = search(last.unwrap_or(FIRST), STRIDES[usize::from(last.is_some())], |rung| {
            let outcome =
                kubernetes::run(setup, &Model::for_capacity(nodes(rung) as usize, length), length, false)?;
            let [writes, gets] = outcome.p99_ms;
            let holds = outcome.is_correct && outcome.has_compacted && writes.max(gets) < LIMIT_MS;
            let (verdict, size) = (if holds { "holds" } else { "FAILS" }, nodes(rung));
            eprintln!(
                "{} {verdict} {size} nodes: 99 % of writes in {writes:.1} ms, of gets in {gets:.1} ms",
                setup.binary.display()
            );
            self.latencies.entry(rung).or_default().push(writes.max(gets));
            Ok(holds)
        })?;
        self.results.push(found);
        Ok(vec![Figure { name: "nodes", value: found.map_or(0.0, nodes), better: Better::Higher }])
    }

    /// The median of the searches.
    fn nodes(&self) -> f64 {
        median(&self.results.iter().map(|rung| rung.map_or(0.0, nodes)).collect::<Vec<_>>())
    }

    /// Each size that was tried, with its median latency.
    fn curve(&self) -> Vec<(f64, f64)> {
        self.latencies.iter().map(|(rung, latencies)| (nodes(*rung), median(latencies))).collect()
    }
}

/// Returns a rung that holds, and whose next does not. It strides from `rung` until the outcome changes, and then bisects.
fn search(
    mut rung: u32,
    mut stride: u32,
    mut holds: impl FnMut(u32) -> io::Result<bool>,
) -> io::Result<Option<u32>> {
    let (mut held, mut failed) = (None, None);
    loop {
        *if holds(rung)? { &mut held } else { &mut failed } = Some(rung);
        rung = match (held, failed) {
            (Some(low), Some(high)) if high - low > 1 => u32::midpoint(low, high),
            (Some(low), None) if low < HIGHEST => (low + stride).min(HIGHEST),
            (None, Some(high)) if high > LOWEST => (high - stride).max(LOWEST),
            _ => return Ok(held),
        };
        stride = (stride * 2).min(STRIDES[0]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ladder_has_round_sizes() {
        assert_eq!(
            [LOWEST, FIRST, 67, 79, 80, HIGHEST].map(nodes),
            [100.0, 2000.0, 2200.0, 8900.0, 10_000.0, 1e6]
        );
    }

    #[test]
    fn a_search_finds_every_limit_and_repeats_no_step() {
        for (limit, stride) in (LOWEST - 1..=HIGHEST).flat_map(|limit| STRIDES.map(|stride| (limit, stride)))
        {
            let mut tried = Vec::new();
            let holds = |rung| {
                assert!(!tried.contains(&rung) && tried.len() < 15, "{limit}: {tried:?}");
                tried.push(rung);
                Ok(rung <= limit)
            };
            assert_eq!(search(FIRST, stride, holds).unwrap(), (limit >= LOWEST).then_some(limit));
        }
    }
}
