//! `bench workloads`: draws a workload from each seed, gives both servers the same calls, and compares what they cost.
//!
//! The other loads are those that we chose. These look for a shape of data on which we need more than Go etcd.

mod reads;
mod run;
mod shape;
mod writes;

use self::{run::Costs, shape::Shape};
use crate::{options::number, process::Setup, report::MIB};
use arguments::Arguments;
use std::{io, ops::Range};

pub const OPTIONS: [&str; 2] = ["first-seed", "seeds"];

/// Differences of up to these amounts are tolerated whatever the ratio. They are within the spread of Go's own runs.
const IN_USE_FLOOR_MIB: f64 = 0.25;
const FILE_FLOOR_MIB: f64 = 2.0;
const MEMORY_FLOOR_MIB: f64 = 8.0;
const CPU_FLOOR_MS: f64 = 30.0;

pub fn parse(given: &Arguments) -> Result<Range<u64>, String> {
    if given.text("go").is_none() || given.text("seconds").is_some() {
        return Err("bench workloads wants --ours and --go, and takes no --seconds".into());
    }

    let first = number(given, "first-seed", 0, 0..=u64::from(u32::MAX))?;
    Ok(first..first + number(given, "seeds", 10, 1..=1_000_000)?)
}

/// One cost of both servers.
struct Line {
    name: String,
    ours: f64,
    go: f64,
    ratio_max: f64,
    floor: f64,
}

impl Line {
    fn misses(&self) -> bool {
        self.ours > self.go * self.ratio_max && self.ours > self.go + self.floor
    }
}

fn compare(shape: &Shape, ours: &Costs, go: &Costs) -> Vec<Line> {
    let line = |name: &str, ratio_max, floor, cost: &dyn Fn(&Costs) -> f64| Line {
        name: name.to_owned(),
        ours: cost(ours),
        go: cost(go),
        ratio_max,
        floor,
    };

    let mut lines = vec![
        line("in use, MiB", 1.1, IN_USE_FLOOR_MIB, &|costs| costs.in_use / MIB),
        line("largest file, MiB", 1.3, FILE_FLOOR_MIB, &|costs| costs.file / MIB),
        line("defragmented, MiB", 1.1, IN_USE_FLOOR_MIB, &|costs| costs.defragmented / MIB),
        // Quorate zeroes the WAL ahead of its writes, which makes each sync cheaper.
        line("written, MiB", f64::INFINITY, 0.0, &|costs| costs.written / MIB),
        line("memory, MiB", 1.0, MEMORY_FLOOR_MIB, &|costs| costs.memory / MIB),
        line("CPU of writes, ms", 1.0, CPU_FLOOR_MS, &|costs| costs.writes_ms),
    ];
    for (index, read) in shape.reads.iter().enumerate() {
        let name = format!("CPU of {read}, ms");
        lines.push(line(&name, 1.0, CPU_FLOOR_MS, &|costs| costs.reads_ms[index]));
    }
    lines
}

/// Prints each seed's costs, and a summary. Returns true if no cost misses its limit.
pub fn run(ours: &Setup, go: &Setup, seeds: Range<u64>) -> io::Result<bool> {
    let mut all = Vec::new();
    for seed in seeds {
        let shape = Shape::draw(seed);
        println!("seed {seed}: {shape}");

        let measure = |setup| run::measure(setup, go, &shape);
        for line in compare(&shape, &measure(ours)?, &measure(go)?) {
            let Line { name, ours, go, .. } = &line;
            let verdict = if line.misses() { "  MISSES" } else { "" };
            println!("  {name:<36}{ours:>9.1}{go:>9.1}{:>7.2}{verdict}", ours / go);
            all.push((seed, line));
        }
    }

    print_summary(&mut all);
    Ok(!all.iter().any(|(_, line)| line.misses()))
}

fn print_summary(all: &mut [(u64, Line)]) {
    let ratio = |(_, line): &(u64, Line)| line.ours / line.go;
    all.sort_by(|a, b| a.1.name.cmp(&b.1.name).then(ratio(a).total_cmp(&ratio(b))));

    println!("\n{:<38}{:>9}{:>9}  seeds that miss", "ours ÷ Go's", "median", "worst");
    for lines in all.chunk_by(|a, b| a.1.name == b.1.name) {
        let missing: Vec<u64> =
            lines.iter().filter(|(_, line)| line.misses()).map(|(seed, _)| *seed).collect();
        let median = ratio(&lines[lines.len() / 2]);
        let worst = ratio(&lines[lines.len() - 1]);
        println!("  {:<36}{median:>9.2}{worst:>9.2}  {missing:?}", lines[0].1.name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cost_misses_beyond_both_its_ratio_and_its_floor() {
        for (ours, go, misses) in [(111.0, 100.0, true), (109.0, 100.0, false), (2.9, 1.0, false)] {
            let line = Line { name: String::new(), ours, go, ratio_max: 1.1, floor: 2.0 };
            assert_eq!(line.misses(), misses, "{ours} against {go}");
        }
    }
}
