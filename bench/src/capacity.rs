//! Finds the largest Kubernetes cluster whose load a server holds.
//!
//! Each *step* runs the load of [`crate::kubernetes`] on fresh members. The sizes come from a fixed ladder, so that runs can
//! be compared step by step. A *search* makes short steps. The *confirmation* then makes long ones, downwards from the
//! result of the searches, until one holds.

mod chart;

pub use chart::draw;

use crate::kubernetes::{self, Model};
use crate::process::Setup;
use crate::report::{self, Better, Figure, Figures, median};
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
    confirmed: Option<u32>,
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
            let (holds, latency_ms) =
                step(setup, &Model::for_capacity(nodes(rung) as usize, length), length)?;
            self.latencies.entry(rung).or_default().push(latency_ms);
            Ok(holds)
        })?;
        self.results.push(found);
        Ok(vec![Figure { name: "nodes", value: found.map_or(0.0, nodes), better: Better::Higher }])
    }

    /// Finds the most nodes that hold for `length`.
    pub fn confirm(&mut self, setup: &Setup, length: Duration) -> io::Result<Figures> {
        let searched = self.step_down(|rung| {
            Ok(step(setup, &Model::for_confirmation(nodes(rung) as usize, length), length)?.0)
        })?;
        Ok(vec![
            Figure { name: "nodes", value: self.nodes(), better: Better::Higher },
            Figure {
                name: "% of the searches' result",
                value: searched.map_or(0.0, |rung| 100.0 * self.nodes() / nodes(rung)),
                better: Better::Neither,
            },
        ])
    }

    /// Starts at the median of the searches, and returns that rung.
    fn step_down(&mut self, mut holds: impl FnMut(u32) -> io::Result<bool>) -> io::Result<Option<u32>> {
        self.results.sort_unstable();
        let searched = self.results[self.results.len() / 2];
        for rung in (LOWEST..=searched.unwrap_or(0)).rev() {
            if holds(rung)? {
                self.confirmed = Some(rung);
                break;
            }
        }
        Ok(searched)
    }

    fn nodes(&self) -> f64 {
        self.confirmed.map_or(0.0, nodes)
    }

    /// Each size that was tried, with its median latency.
    fn curve(&self) -> Vec<(f64, f64)> {
        self.latencies.iter().map(|(rung, latencies)| (nodes(*rung), median(latencies))).collect()
    }
}

/// Returns whether the server holds the load, and the worse of the two 99th percentiles.
fn step(setup: &Setup, model: &Model, length: Duration) -> io::Result<(bool, f64)> {
    let outcome = kubernetes::run(setup, model, length, false)?;
    let [writes, gets] = outcome.p99_ms;
    let holds = outcome.is_correct && outcome.has_compacted && writes.max(gets) < LIMIT_MS;
    let (server, verdict) = (setup.binary.display(), if holds { "holds" } else { "FAILS" });
    eprintln!(
        "{server} {verdict} {model} for {length:?}: 99 % of writes in {writes:.1} ms, of gets in {gets:.1} ms"
    );
    if holds && model.gives_up {
        eprintln!("{}", report::alone("the confirmed run", &[outcome.figures]));
    }
    Ok((holds, writes.max(gets)))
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
    fn a_confirmation_steps_down_from_the_median() {
        for (limit, confirmed) in [(99, Some(70)), (68, Some(68)), (LOWEST - 1, None)] {
            let mut capacity = Capacity { results: vec![Some(80), None, Some(70)], ..Capacity::default() };
            assert_eq!(capacity.step_down(|rung| Ok(rung <= limit)).unwrap(), Some(70));
            assert_eq!(capacity.confirmed, confirmed);
        }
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
