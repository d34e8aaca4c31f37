//! Formats results, with the median of each measured value over all runs. When two servers are compared, each pair of
//! runs gives a ratio, and the report adds the median and range of these ratios. A ratio above 1 always means that the
//! first server is better.

use std::{collections::BTreeSet, fmt::Write};

pub const MIB: f64 = 1024.0 * 1024.0;
const NAME_WIDTH: usize = 50;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Better {
    Higher,
    Lower,
    /// The figure is printed without a ratio.
    Neither,
}

#[derive(Clone, Debug)]
pub struct Figure {
    /// The label, including the unit. It is unique within a run.
    pub name: String,
    pub value: f64,
    pub better: Better,
}

impl Figure {
    pub fn new(name: impl Into<String>, value: f64, better: Better) -> Figure {
        Figure { name: name.into(), value, better }
    }
}

/// The figures of one run. A figure that only some runs have is NaN in the others.
pub type Figures = Vec<Figure>;

/// Formats a pairwise comparison of the runs in `ours` and `theirs`.
pub fn compare(load: &str, ours: &[Figures], theirs: &[Figures]) -> String {
    assert_eq!(ours.len(), theirs.len(), "runs come in pairs");
    let mut text = format!("\n{load}\n");
    let head = ["", "ours", "go", "times better", "range"];
    let _ = writeln!(
        text,
        "  {:<NAME_WIDTH$}{:>12}{:>12}{:>14}   {}",
        head[0], head[1], head[2], head[3], head[4]
    );
    for figure in rows(ours.iter().chain(theirs)) {
        let [first, second] = [ours, theirs].map(|runs| column(runs, figure));
        let ratios: Vec<f64> = first
            .iter()
            .zip(&second)
            .map(|(a, b)| if figure.better == Better::Higher { a / b } else { b / a })
            // There is no ratio if the divisor is 0, for example when a server wrote nothing.
            .filter(|ratio| ratio.is_finite())
            .collect();
        let [first, second] = [first, second].map(|values| short(median(&values)));
        let _ = write!(text, "  {:<NAME_WIDTH$}{first:>12}{second:>12}", figure.name);
        if figure.better != Better::Neither && !ratios.is_empty() {
            let _ = write!(text, "{:>14}   {}", short(median(&ratios)), range(&ratios));
        }
        text.push('\n');
    }
    text
}

/// Formats the results of a single server.
pub fn alone(load: &str, runs: &[Figures]) -> String {
    let mut text = format!("\n{load}\n");
    for figure in rows(runs) {
        let values = column(runs, figure);
        let _ = writeln!(
            text,
            "  {:<NAME_WIDTH$}{:>12}   {}",
            figure.name,
            short(median(&values)),
            range(&values)
        );
    }
    text
}

/// The first figure of each name.
fn rows<'a>(runs: impl IntoIterator<Item = &'a Figures>) -> impl Iterator<Item = &'a Figure> {
    let mut names = BTreeSet::new();
    runs.into_iter().flatten().filter(move |figure| names.insert(&figure.name))
}

fn column(runs: &[Figures], row: &Figure) -> Vec<f64> {
    let value = |run: &Figures| run.iter().find(|figure| figure.name == row.name).map(|figure| figure.value);
    runs.iter().map(|run| value(run).unwrap_or(f64::NAN)).collect()
}

fn range(values: &[f64]) -> String {
    let (low, high) = values.iter().fold((f64::NAN, f64::NAN), |(l, h), v| (l.min(*v), h.max(*v)));
    format!("{} to {}", short(low), short(high))
}

pub fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let middle = sorted.len() / 2;
    if sorted.len() % 2 == 1 { sorted[middle] } else { f64::midpoint(sorted[middle - 1], sorted[middle]) }
}

/// Formats a value with up to two decimals, using fewer for larger values.
fn short(value: f64) -> String {
    let digits = match value.abs() {
        v if v >= 100.0 => 0,
        v if v >= 10.0 => 1,
        _ => 2,
    };
    format!("{value:.digits$}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_point_the_same_way() {
        let run = |rate, cost| {
            vec![Figure::new("rate", rate, Better::Higher), Figure::new("cost", cost, Better::Lower)]
        };
        let ours = [run(200.0, 1.0), run(300.0, 2.0), run(400.0, 4.0)];
        let theirs = [run(100.0, 2.0), run(100.0, 6.0), run(100.0, 16.0)];
        let text = compare("x", &ours, &theirs);
        let lines: Vec<Vec<&str>> = text.lines().skip(3).map(|l| l.split_whitespace().collect()).collect();
        assert_eq!(lines[0], ["rate", "300", "100", "3.00", "2.00", "to", "4.00"]);
        assert_eq!(lines[1], ["cost", "2.00", "6.00", "3.00", "2.00", "to", "4.00"]);
    }

    #[test]
    fn a_figure_of_one_side_has_a_row_without_a_ratio() {
        let run = |name| vec![Figure::new(name, 1.0, Better::Lower)];
        let text = compare("x", &[run("a")], &[run("b")]);
        let lines: Vec<Vec<&str>> = text.lines().skip(3).map(|l| l.split_whitespace().collect()).collect();
        assert_eq!(lines, [["a", "1.00", "NaN"], ["b", "NaN", "1.00"]]);
    }

    #[test]
    fn medians() {
        assert_eq!(median(&[3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(&[4.0, 1.0, 2.0, 3.0]), 2.5);
    }
}
