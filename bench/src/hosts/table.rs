//! The table of `bench hosts`, and the limit of each row. A lower figure is always better.

use std::fmt;

/// Our figure may be a tenth above Go's.
const RATIO_MAX: f64 = 1.1;

#[derive(Clone, Copy, Debug)]
pub enum Limit {
    /// [`RATIO_MAX`] times Go's figure, or the floor if that is higher.
    NearGo {
        floor: f64,
    },
    HalfOfGo,
    Zero,
}

#[derive(Debug)]
pub struct Figure {
    name: String,
    value: f64,
    limit: Limit,
}

impl Figure {
    pub fn new(name: impl Into<String>, value: f64) -> Figure {
        Figure { name: name.into(), value, limit: Limit::NearGo { floor: 0.0 } }
    }

    pub fn with_limit(self, limit: Limit) -> Figure {
        Figure { limit, ..self }
    }
}

struct Row {
    host: &'static str,
    name: String,
    limit: Limit,
    /// The results of Go's runs and of ours.
    runs: [Vec<f64>; 2],
}

impl Row {
    fn medians(&self) -> [f64; 2] {
        self.runs.each_ref().map(|runs| quantile(runs, 0.5))
    }

    /// Names the limit that the row meets, if any.
    fn verdict(&self) -> Option<&'static str> {
        let [go, ours] = self.medians();
        match self.limit {
            _ if !ours.is_finite() => None,
            Limit::NearGo { .. } if ours <= go * RATIO_MAX => Some("ok"),
            Limit::NearGo { floor } => (ours <= floor).then_some("below the floor"),
            Limit::HalfOfGo => (ours <= go / 2.0).then_some("at most half"),
            Limit::Zero => (ours == 0.0).then_some("none"),
        }
    }
}

#[derive(Default)]
pub struct Table {
    rows: Vec<Row>,
}

impl Table {
    pub fn add(&mut self, host: &'static str, is_ours: bool, figures: Vec<Figure>) {
        for Figure { name, value, limit } in figures {
            let known = self.rows.iter().position(|row| row.host == host && row.name == name);
            let index = known.unwrap_or_else(|| {
                self.rows.push(Row { host, name, limit, runs: Default::default() });
                self.rows.len() - 1
            });
            self.rows[index].runs[usize::from(is_ours)].push(value);
        }
    }

    pub fn sort_by_host<K: Ord>(&mut self, rank: impl Fn(&str) -> K) {
        self.rows.sort_by_key(|row| rank(row.host));
    }

    pub fn misses(&self) -> impl Iterator<Item = String> {
        self.rows
            .iter()
            .filter(|row| row.verdict().is_none())
            .map(|row| format!("{}, {}", row.host, row.name))
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        writeln!(f, "| host | figure | Quorate | Go etcd | ratio | verdict |\n|---|---|--:|--:|--:|---|")?;
        for row in &self.rows {
            let [go, ours] = row.medians();
            let verdict = row.verdict().unwrap_or("**missed**");
            let ratio = if (ours / go).is_finite() { format!("{:.2}", ours / go) } else { String::new() };
            let [go, ours] = row.runs.each_ref().map(|runs| cell(runs));
            writeln!(f, "| {} | {} | {ours} | {go} | {ratio} | {verdict} |", row.host, row.name)?;
        }
        writeln!(
            f,
            "\nLower is better. Brackets give the range of several runs. A row is ok up to a ratio of {RATIO_MAX},"
        )?;
        writeln!(
            f,
            "and a latency also passes below its volume's floor. Device use must be at most half of Go's."
        )?;
        writeln!(f, "Go has no scrub and no swap, so those rows show its steady latency.")
    }
}

fn cell(runs: &[f64]) -> String {
    let [median, low, high] = [0.5, 0.0, 1.0].map(|share| match quantile(runs, share) {
        value if !value.is_finite() => "failed".to_owned(),
        value if value >= 100.0 || value == 0.0 => format!("{value:.0}"),
        value if value >= 10.0 => format!("{value:.1}"),
        value => format!("{value:.2}"),
    });
    if runs.len() > 1 { format!("{median} ({low} to {high})") } else { median }
}

/// The lowest value that `share` of the values do not exceed, or NaN if there is none.
pub fn quantile(values: &[f64], share: f64) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let rank = (sorted.len() as f64 * share).ceil() as usize;
    sorted.get(rank.saturating_sub(1)).copied().unwrap_or(f64::NAN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_must_meet_the_limit() {
        for (limit, ours, is_met) in [
            (Limit::NearGo { floor: 0.0 }, vec![99.0, 10.9, 1.0], true),
            (Limit::NearGo { floor: 0.0 }, vec![11.1], false),
            (Limit::NearGo { floor: 12.0 }, vec![12.0], true),
            (Limit::NearGo { floor: 12.0 }, vec![], false),
            (Limit::HalfOfGo, vec![5.0], true),
            (Limit::HalfOfGo, vec![5.1], false),
            (Limit::Zero, vec![1.0], false),
        ] {
            let row = Row { host: "small", name: String::new(), limit, runs: [vec![10.0], ours] };
            assert_eq!(row.verdict().is_some(), is_met, "{limit:?} {:?}", row.runs);
        }
    }
}
