//! `bench reads`: compares the CPU time that both servers spend on large lists.
//!
//! Both servers run side by side with the same data, and take turns to serve a list. A row's data does not depend on
//! which other rows are selected, so a row can be repeated by itself.

mod check;
mod objects;
mod paging;
mod plan;
mod server;

pub use plan::{OPTIONS, Plan};

use self::{
    objects::Objects,
    paging::Paging,
    plan::{DataSet, Read, State},
    server::Server,
};
use crate::{
    process::Setup,
    report::{MIB, median},
};
use std::{io, thread, time::Duration};

/// The pause after writes. Quorate commits them to its database once a second, and that must not count as a list's work.
const COMMIT_PAUSE: Duration = Duration::from_millis(1500);

/// Prints a table for each data set. Returns true if no row misses its target, and an error if a list is wrong.
pub fn run(plan: &Plan, ours: &Setup, go: Option<Setup>) -> io::Result<bool> {
    let go = go.map(|go| Setup { port: go.port + 2, directory: go.directory.join("go"), ..go });
    let setups: Vec<&Setup> = [ours].into_iter().chain(&go).collect();
    let mut meets_targets = true;

    for &set in &plan.sets {
        println!("\n{set}");
        println!("  {:<40}{:>10}{:>10}{:>8}{:>8}   range", "CPU ms", "ours", "go", "share", "target");

        // Compactions leave the database fragmented, so each read then needs a new one.
        let reads = plan.reads_of(set);
        let reads_per_fill = if plan.states.contains(&State::Compacted) { 1 } else { reads.len() };
        let mut paging = Paging::default();
        for reads in reads.chunks(reads_per_fill) {
            let mut comparison = Comparison::fill(set, &setups)?;
            for &read in reads {
                for &state in &plan.states {
                    let row = comparison.measure(read, state, plan.pairs)?;
                    println!("  {:<40}{}", format!("{}, {}", read.name, state.label()), row.columns());
                    meets_targets &= !row.misses();
                    paging.record(read, state, median(&row.ours));
                }
            }
        }

        for ratio in paging.ratios() {
            println!("  {ratio}");
            meets_targets &= !ratio.misses();
        }
    }
    Ok(meets_targets)
}

/// The servers that hold one data set. Ours is the first.
struct Comparison {
    set: DataSet,
    objects: Objects,
    servers: Vec<Server>,
}

impl Comparison {
    fn fill(set: DataSet, setups: &[&Setup]) -> io::Result<Comparison> {
        let servers = setups.iter().map(|setup| Server::start(setup)).collect::<io::Result<_>>()?;
        let mut comparison = Comparison { set, objects: Objects::new(set.keys(), set.value_bytes), servers };

        // The second round makes the old revision differ from the current one.
        comparison.write(set.keys())?;
        comparison.update()?;
        thread::sleep(COMMIT_PAUSE);

        for server in &comparison.servers {
            let mebibytes = server.bytes_in_use()? / MIB;
            eprintln!("    process {} uses {mebibytes:.0} MiB of its database", server.pid()?);
        }
        Ok(comparison)
    }

    fn write(&mut self, keys: usize) -> io::Result<()> {
        let numbers = self.objects.advance(keys);
        self.servers.iter_mut().try_for_each(|server| server.write(&self.objects, &numbers))
    }

    /// Rewrites a tenth of the keys, so that the next compaction changes pages all over the file.
    fn update(&mut self) -> io::Result<()> {
        self.write(self.set.keys().div_ceil(10))
    }

    fn measure(&mut self, read: Read, state: State, pairs: usize) -> io::Result<Row> {
        let mut order: Vec<usize> = (0..self.servers.len()).collect();
        order.retain(|&side| side == 0 || read.runs_on_go(self.set));
        if state == State::Repeated {
            for &side in &order {
                self.servers[side].list(read, &self.objects)?;
            }
        }

        let mut times = [Vec::new(), Vec::new()];
        for _ in 0..pairs {
            if state == State::Compacted {
                self.update()?;
                self.servers.iter().try_for_each(Server::compact)?;
                thread::sleep(COMMIT_PAUSE);
            }
            for &side in &order {
                if state == State::Restarted {
                    self.servers[side].restart()?;
                }
                times[side].push(self.servers[side].list(read, &self.objects)?.as_secs_f64() * 1000.0);
            }
            order.reverse();
        }

        let [ours, go] = times;
        Ok(Row { ours, go, target: read.target(self.set, state) })
    }
}

/// The CPU times of one read's runs, in milliseconds.
struct Row {
    ours: Vec<f64>,
    /// Empty if Go etcd does not serve this read.
    go: Vec<f64>,
    /// The highest share of Go's time that passes.
    target: f64,
}

impl Row {
    fn share(&self) -> Option<f64> {
        (!self.go.is_empty()).then(|| median(&self.ours) / median(&self.go))
    }

    fn misses(&self) -> bool {
        self.share().is_some_and(|share| share > self.target)
    }

    fn columns(&self) -> String {
        let ours = median(&self.ours);
        let Some(share) = self.share() else { return format!("{ours:>10.1}") };

        let shares = self.ours.iter().zip(&self.go).map(|(ours, go)| ours / go);
        let low = shares.clone().fold(f64::MAX, f64::min);
        let high = shares.fold(f64::MIN, f64::max);
        let verdict = if self.misses() { "  MISSES" } else { "" };
        let go = median(&self.go);
        format!("{ours:>10.1}{go:>10.1}{share:>8.2}{:>8.2}   {low:.2} to {high:.2}{verdict}", self.target)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_compares_the_medians_with_its_target() {
        let columns = |go: &[f64], target| {
            let row = Row { ours: vec![10.0, 90.0, 20.0], go: go.to_vec(), target };
            row.columns().split_whitespace().collect::<Vec<_>>().join(" ")
        };
        assert_eq!(columns(&[40.0, 30.0, 50.0], 0.5), "20.0 40.0 0.50 0.50 0.25 to 3.00");
        assert_eq!(columns(&[40.0, 30.0, 50.0], 0.45), "20.0 40.0 0.50 0.45 0.25 to 3.00 MISSES");
        assert_eq!(columns(&[], 0.45), "20.0");
    }
}
