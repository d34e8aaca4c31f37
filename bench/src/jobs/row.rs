//! One row of the table of `bench jobs`: a job's costs on both servers, and its verdict.

use super::{
    meter::Cost,
    plan::{Job, Target},
};
use crate::report::median;
use std::fmt;

/// Selects one figure of a cost.
type Measure = fn(&Cost) -> f64;

const CPU: Measure = |cost| cost.cpu_ms;
const WALL: Measure = |cost| cost.wall_ms;
const MEMORY: Measure = |cost| cost.memory_mib;

pub fn heading() -> String {
    let measures = format!("{:>26}{:>26}{:>26}", "CPU ms", "wall ms", "peak anonymous MiB");
    let sides = format!("{:>10}{:>9}{:>7}", "ours", "go", "ratio").repeat(3);
    format!("  {:<8}{measures}\n  {:<8}{sides}   target", "", "job")
}

pub struct Row {
    pub job: Job,
    target: Target,
    /// Our costs and Go's, with one entry for each pair. Go's are empty if it does not run.
    pub costs: [Vec<Cost>; 2],
    /// The wall times of one SHA-256 of the snapshot.
    pub sha256_ms: Vec<f64>,
}

impl Row {
    pub fn new(job: Job, target: Target) -> Row {
        Row { job, target, costs: Default::default(), sha256_ms: Vec::new() }
    }

    fn has_go(&self) -> bool {
        !self.costs[1].is_empty()
    }

    fn median(&self, side: usize, measure: Measure) -> f64 {
        median(&self.costs[side].iter().map(measure).collect::<Vec<_>>())
    }

    /// Returns the median of the pairs' ratios of Go's figure to ours.
    fn ratio(&self, measure: Measure) -> f64 {
        let [ours, go] = &self.costs;
        median(&ours.iter().zip(go).map(|(ours, go)| measure(go) / measure(ours)).collect::<Vec<_>>())
    }

    pub fn misses(&self) -> bool {
        match self.target {
            _ if !self.has_go() => false,
            Target::Wall(lowest) => self.ratio(WALL) < lowest,
            Target::Cpu(lowest) => self.ratio(CPU) < lowest,
            Target::GoOrSha256(factor) => {
                self.ratio(WALL) < 1.0 && self.median(0, WALL) > factor * median(&self.sha256_ms)
            }
        }
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "  {:<8}", self.job.name())?;
        for measure in [CPU, WALL, MEMORY] {
            write!(f, "{:>10.0}", self.median(0, measure))?;
            if self.has_go() {
                write!(f, "{:>9.0}{:>7.2}", self.median(1, measure), self.ratio(measure))?;
            } else {
                write!(f, "{:>9}{:>7}", "-", "-")?;
            }
        }

        match self.target {
            Target::Wall(lowest) => write!(f, "   wall {lowest}")?,
            Target::Cpu(lowest) => write!(f, "   CPU {lowest}")?,
            Target::GoOrSha256(factor) => {
                write!(f, "   wall 1, or {factor} times SHA-256 of {:.0} ms", median(&self.sha256_ms))?;
            }
        }
        f.write_str(if self.misses() { "  MISSES" } else { "" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a row with these wall times. All CPU times are equal, and a SHA-256 takes 100 ms.
    fn row(target: Target, ours: &[f64], go: &[f64]) -> Row {
        let cost = |&wall_ms: &f64| Cost { cpu_ms: 5.0, wall_ms, memory_mib: 8.0 };
        let costs = [ours, go].map(|times| times.iter().map(cost).collect());
        Row { costs, sha256_ms: vec![100.0], ..Row::new(Job::Restart, target) }
    }

    #[test]
    fn the_median_ratio_of_the_pairs_must_reach_the_target() {
        let misses = |target| row(target, &[10.0, 20.0, 90.0], &[60.0, 40.0, 90.0]).misses();
        assert!(!misses(Target::Wall(2.0)));
        assert!(misses(Target::Wall(2.1)));
        assert!(!misses(Target::Cpu(1.0)));
        assert!(misses(Target::Cpu(2.0)));
    }

    #[test]
    fn a_status_may_take_the_larger_of_its_two_limits() {
        for (ours, go, misses) in
            [(129.0, 50.0, false), (131.0, 50.0, true), (200.0, 200.0, false), (201.0, 200.0, true)]
        {
            assert_eq!(row(Target::GoOrSha256(1.3), &[ours], &[go]).misses(), misses, "{ours} against {go}");
        }
    }

    #[test]
    fn a_miss_is_marked_and_needs_go() {
        let text = |go| row(Target::Wall(6.0), &[10.0], go).to_string();
        let words = |go| text(go).split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(words(&[30.0]), "restart 5 5 1.00 10 30 3.00 8 8 1.00 wall 6 MISSES");
        assert_eq!(words(&[]), "restart 5 - - 10 - - 8 - - wall 6");
    }
}
