//! Compares Quorate's CPU time for a list in small pages with its time for one whole `Range`.

use super::plan::{Read, SMALL_PAGES, State, WHOLE_RANGE};
use std::fmt;

/// The highest ratio that passes. It leaves room for each page's request, but not for work that grows with the range.
const RATIO_MAX: f64 = 1.5;

/// Our CPU times for both reads of one data set, in milliseconds.
#[derive(Default)]
pub struct Paging {
    pages: Vec<(State, f64)>,
    whole: Vec<(State, f64)>,
}

impl Paging {
    /// Ignores all other reads.
    pub fn record(&mut self, read: Read, state: State, milliseconds: f64) {
        if read.method == SMALL_PAGES {
            self.pages.push((state, milliseconds));
        } else if read.name == WHOLE_RANGE.name {
            self.whole.push((state, milliseconds));
        }
    }

    /// Returns a ratio for each state in which both reads were measured.
    pub fn ratios(&self) -> impl Iterator<Item = Ratio> {
        self.pages.iter().filter_map(|&(state, pages)| {
            let (_, whole) = self.whole.iter().find(|(other, _)| *other == state)?;
            Some(Ratio { state, value: pages / whole })
        })
    }
}

pub struct Ratio {
    state: State,
    value: f64,
}

impl Ratio {
    pub fn misses(&self) -> bool {
        self.value > RATIO_MAX
    }
}

impl fmt::Display for Ratio {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let name = format!("our pages-500 ÷ our range, {}", self.state.label());
        let verdict = if self.misses() { "  MISSES" } else { "" };
        write!(f, "{name:<60}{:>8.2}{RATIO_MAX:>8.2}{verdict}", self.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_are_compared_with_the_range_of_the_same_state() {
        let pages = Read::new("pages-500", SMALL_PAGES);
        let mut paging = Paging::default();
        for (read, state, milliseconds) in [
            (WHOLE_RANGE, State::Repeated, 10.0),
            (WHOLE_RANGE, State::Restarted, 20.0),
            (Read { name: "range-old", ..WHOLE_RANGE }, State::Compacted, 1.0),
            (pages, State::Repeated, 16.0),
            (pages, State::Restarted, 30.0),
            (pages, State::Compacted, 99.0),
        ] {
            paging.record(read, state, milliseconds);
        }

        let verdicts: Vec<_> = paging.ratios().map(|ratio| (ratio.value, ratio.misses())).collect();
        assert_eq!(verdicts, [(1.6, true), (1.5, false)]);
    }
}
