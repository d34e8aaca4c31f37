//! Finds the highest rates that a server holds for a Kubernetes cluster of a fixed size.
//!
//! All runs of a server use the same members. A *search* makes short *steps*, whose rates come from a fixed ladder, so that
//! servers can be compared step by step. The *confirmation* then searches the same ladder with long runs, from the result of
//! the searches. So every server ends with a rate that held, and whose next rung failed.

mod chart;
mod results;

use crate::kubernetes::{Cluster, Model, Outcome};
use crate::process::Setup;
use crate::report::{self, Better, Figure, Figures};
use results::{Capacity, Results};
use std::{fs, io, path::PathBuf, time::Duration};

/// A step holds if 99 % of its writes, and of its gets, take less than this many milliseconds.
const LIMIT_MS: f64 = 100.0;
/// The ladder has this many rungs for each factor of ten, so each is 12 % above the last.
const RUNGS_PER_DECADE: f64 = 20.0;
/// The rungs of the rates 0.05, 1 and 100.
const LOWEST: u32 = 54;
const FIRST: u32 = 80;
const HIGHEST: u32 = 120;
/// A search doubles the rate until a step fails. If it begins at a given rate or at the last result, its strides are shorter.
const STRIDES: [u32; 2] = [6, 2];

#[derive(Debug)]
pub struct Server {
    pub name: String,
    /// The rate at which the search begins, or the confirmation if there is no search.
    pub first_rate: Option<f64>,
}

#[derive(Debug)]
pub struct Plan {
    pub model: Model,
    /// The server of `--ours` or `--one`, and that of `--go`.
    pub servers: [Server; 2],
    pub searches: usize,
    pub step: Duration,
    pub confirmation: Option<Duration>,
    pub chart: PathBuf,
    pub results_file: Option<PathBuf>,
}

/// Rounds to two digits.
fn rate(rung: u32) -> f64 {
    let exact = 10_f64.powf(f64::from(rung) / RUNGS_PER_DECADE);
    let unit = 10_f64.powf((exact * 1.001).log10().floor() - 1.0);
    (exact / unit).round() * unit / 10_f64.powf(f64::from(FIRST) / RUNGS_PER_DECADE)
}

/// The highest rung whose rate is at most `limit`.
fn rung_of(limit: f64) -> u32 {
    (LOWEST..=HIGHEST).rfind(|rung| rate(*rung) <= limit).unwrap_or(LOWEST)
}

impl Plan {
    /// Searches and confirms the rate of one server, and adds it to `results`.
    pub fn measure(&self, setup: &Setup, server: &Server, results: &mut Results) -> io::Result<Figures> {
        if let Some(file) = &self.results_file {
            *results = results::read(file)
                .map_err(|error| io::Error::other(format!("--results {}: {error}", file.display())))?;
        }
        let name = &server.name;
        let first = server.first_rate.unwrap_or(1.0);
        let length = self.confirmation.unwrap_or(self.step);
        let mut cluster = Cluster::fill(setup, &self.model.for_confirmation(first), length, false)?;
        let mut held =
            if self.searches == 0 { Some(first) } else { self.search(&mut cluster, server, results)? };
        let searched = if self.searches == 0 { f64::NAN } else { held.unwrap_or_default() };
        if let (Some(first), Some(length)) = (held, self.confirmation) {
            held = self.confirm(&mut cluster, name, first, length, results)?;
        }

        let next = held.map_or(LOWEST, |held| rung_of(held) + 1);
        let failed = if next <= HIGHEST { rate(next) } else { f64::NAN };
        let held = self.model.for_step(held.unwrap_or_default(), length);
        let figures = [
            ("rate in steps", searched),
            ("rate", held.rate),
            ("rate that failed", failed),
            ("calls/s", held.calls_per_second()),
        ];
        Ok(figures.map(|(name, value)| Figure::new(name, value, Better::Higher)).to_vec())
    }

    /// Returns the highest rate that holds for `length`, or `None` if even the lowest rung failed.
    fn confirm(
        &self,
        cluster: &mut Cluster,
        name: &str,
        first: f64,
        length: Duration,
        results: &mut Results,
    ) -> io::Result<Option<f64>> {
        results.entry(name.to_owned()).or_default().confirmed = None;
        let first = rung_of(first);

        // With a first stride of one rung, a good guess needs only two runs.
        let held = search(first, 1, |rung| {
            if rung != first {
                cluster.compact_history()?;
            }

            let rate = rate(rung);
            let (holds, outcome) = run(cluster, name, &self.model.for_confirmation(rate), length)?;
            if holds {
                println!("{}", report::alone(&format!("{name} at rate {rate}"), &[outcome.figures]));
                results.entry(name.to_owned()).or_default().confirmed = Some(rate);
            }
            self.save(results)?;
            Ok(holds)
        })?;
        Ok(held.map(rate))
    }

    /// Returns the median result of the searches, or `None` if even the lowest rung failed.
    fn search(
        &self,
        cluster: &mut Cluster,
        server: &Server,
        results: &mut Results,
    ) -> io::Result<Option<f64>> {
        results.insert(server.name.clone(), Capacity::default());
        let mut last = server.first_rate.map(rung_of);
        let mut found = Vec::new();
        for _ in 0..self.searches {
            last = search(last.unwrap_or(FIRST), STRIDES[usize::from(last.is_some())], |rung| {
                let model = self.model.for_step(rate(rung), self.step);
                let (holds, outcome) = run(cluster, &server.name, &model, self.step)?;
                let [writes, gets] = outcome.p99_ms;
                results.entry(server.name.clone()).or_default().steps.push((model.rate, writes.max(gets)));
                self.save(results)?;
                cluster.compact_history()?;
                Ok(holds)
            })?;
            found.push(last);
        }
        found.sort_unstable();
        Ok(found[found.len() / 2].map(rate))
    }

    fn save(&self, results: &Results) -> io::Result<()> {
        if let Some(file) = &self.results_file {
            fs::write(file, results::encode(results))?;
        }
        fs::write(&self.chart, chart::draw(results, self.model.for_step(1.0, self.step).calls_per_second()))
    }
}

/// Makes one step or confirmation, and returns whether the server holds the load.
fn run(cluster: &mut Cluster, name: &str, model: &Model, length: Duration) -> io::Result<(bool, Outcome)> {
    cluster.recover()?;
    let outcome = cluster.run(model, length)?;
    let [writes, gets] = outcome.p99_ms;
    let holds = outcome.is_correct && outcome.has_compacted && writes.max(gets) < LIMIT_MS;
    let verdict = if holds { "holds" } else { "FAILS" };
    let rate = model.rate;
    let calls = model.calls_per_second();
    let [members, generator] = outcome.cores;
    eprintln!(
        "{name} {verdict} rate {rate} ({calls:.0} calls/s) for {length:?}: 99 % of writes in {writes:.1} ms, \
         of gets in {gets:.1} ms; {members:.2} cores, generator {generator:.2}"
    );
    Ok((holds, outcome))
}

/// Returns a rung that holds, and whose next does not. It strides from `rung` until the outcome changes, and then bisects.
fn search(
    mut rung: u32,
    mut stride: u32,
    mut holds: impl FnMut(u32) -> io::Result<bool>,
) -> io::Result<Option<u32>> {
    let mut held = None;
    let mut failed = None;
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
    fn the_ladder_has_round_rates() {
        assert_eq!([LOWEST, 79, FIRST, 87, HIGHEST].map(rate), [0.05, 0.89, 1.0, 2.2, 100.0]);
    }

    #[test]
    fn a_rate_is_rounded_down_to_the_ladder() {
        assert_eq!([0.06, 0.56, 7.5].map(rung_of).map(rate), [0.056, 0.56, 7.1]);
        assert!((LOWEST..=HIGHEST).all(|rung| rung_of(rate(rung)) == rung));
    }

    #[test]
    fn a_search_finds_every_limit_and_repeats_no_step() {
        for (limit, stride) in
            (LOWEST - 1..=HIGHEST).flat_map(|limit| [1, 2, 6].map(|stride| (limit, stride)))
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
