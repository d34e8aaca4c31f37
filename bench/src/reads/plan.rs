//! The rows of `bench reads`, their targets, and the options that select them.

use crate::options::select;
use arguments::Arguments;
use std::{fmt, ops::RangeInclusive};

pub const OPTIONS: [&str; 5] = ["value-bytes", "megabytes", "reads", "states", "pairs"];

/// The most megabytes of values that fit into Quorate's cache of 32 MiB, with their keys, history and unused space.
const CACHED_MEGABYTES_MAX: usize = 16;
/// Above this many megabytes, only one read and one size of values are measured. All of them would take hours.
const ALL_READS_MEGABYTES_MAX: usize = 1000;
/// The most keys that Go etcd lists in small pages. Its time grows with the square of this number.
const GO_SMALL_PAGES_KEYS_MAX: usize = 120_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Range,
    Stream,
    /// Ranges with this limit, all at one revision.
    Pages(i64),
    SortedByValue,
}

/// A way to list all keys.
#[derive(Clone, Copy, Debug)]
pub struct Read {
    pub name: &'static str,
    pub method: Method,
    /// Whether it reads the revision before the last round of writes.
    pub is_old: bool,
    pub uses_tls: bool,
}

pub const SMALL_PAGES: Method = Method::Pages(500);
pub const WHOLE_RANGE: Read = Read::new("range", Method::Range);
const STREAM: Read = Read::new("stream", Method::Stream);
const READS: [Read; 7] = [
    WHOLE_RANGE,
    STREAM,
    Read::new("pages-10000", Method::Pages(10_000)),
    Read::new("pages-500", SMALL_PAGES),
    Read { is_old: true, ..Read::new("range-old", Method::Range) },
    Read { uses_tls: true, ..Read::new("stream-tls", Method::Stream) },
    Read::new("sorted", Method::SortedByValue),
];

impl Read {
    pub const fn new(name: &'static str, method: Method) -> Read {
        Read { name, method, is_old: false, uses_tls: false }
    }

    pub fn runs_on_go(self, set: DataSet) -> bool {
        self.method != SMALL_PAGES || set.keys() <= GO_SMALL_PAGES_KEYS_MAX
    }

    /// Returns the highest share of Go's CPU time that this read may take.
    pub fn target(self, set: DataSet, state: State) -> f64 {
        match self.method {
            SMALL_PAGES | Method::SortedByValue => 1.0,
            _ if state != State::Repeated || set.is_huge() => 0.8,
            _ if set.megabytes <= CACHED_MEGABYTES_MAX => 0.45,
            _ if set.value_bytes >= 10_000 => 0.65,
            _ => 0.5,
        }
    }
}

/// The state of a server before a measured list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Repeated,
    Restarted,
    Compacted,
}

/// The states run in this order, because the last one changes the data.
const STATES: [(&str, State); 3] =
    [("repeated", State::Repeated), ("restarted", State::Restarted), ("compacted", State::Compacted)];

impl State {
    pub fn label(self) -> &'static str {
        match self {
            State::Repeated => "repeated",
            State::Restarted => "first after a restart",
            State::Compacted => "first after a compaction",
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct DataSet {
    /// The mean size of a value.
    pub value_bytes: usize,
    /// The size of all current values together.
    pub megabytes: usize,
}

impl DataSet {
    pub fn keys(self) -> usize {
        self.megabytes * 1_000_000 / self.value_bytes
    }

    fn is_huge(self) -> bool {
        self.megabytes > ALL_READS_MEGABYTES_MAX
    }
}

impl fmt::Display for DataSet {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{} values of {} bytes, {} MB", self.keys(), self.value_bytes, self.megabytes)
    }
}

#[derive(Debug)]
pub struct Plan {
    pub sets: Vec<DataSet>,
    reads: Vec<Read>,
    pub states: Vec<State>,
    pub pairs: usize,
}

impl Plan {
    pub fn parse(given: &Arguments, pairs: usize) -> Result<Plan, String> {
        if given.has("tls") || given.has("seconds") {
            return Err("bench reads takes no --tls and no --seconds; the read stream-tls uses TLS".into());
        }

        let reads = select(given, "reads", READS.map(|read| read.name).to_vec())?;
        let states = select(given, "states", STATES.map(|(name, _)| name).to_vec())?;
        let mut plan = Plan {
            sets: Vec::new(),
            reads: READS.into_iter().filter(|read| reads.contains(&read.name)).collect(),
            states: STATES
                .iter()
                .filter(|(name, _)| states.contains(name))
                .map(|(_, state)| *state)
                .collect(),
            pairs,
        };

        let sizes = numbers(given, "value-bytes", &[300, 2500, 10_000], 100..=100_000)?;
        for megabytes in numbers(given, "megabytes", &[CACHED_MEGABYTES_MAX, 300], 1..=10_000)? {
            let sets = sizes.iter().map(|&value_bytes| DataSet { value_bytes, megabytes });
            let sets: Vec<DataSet> = sets.filter(|&set| !plan.reads_of(set).is_empty()).collect();
            if sets.is_empty() {
                return Err(format!("--megabytes {megabytes}: want --value-bytes 2500 and --reads stream"));
            }
            plan.sets.extend(sets);
        }
        Ok(plan)
    }

    pub fn reads_of(&self, set: DataSet) -> Vec<Read> {
        let applies = |read: &Read| !set.is_huge() || (read.name == STREAM.name && set.value_bytes == 2500);
        self.reads.iter().copied().filter(applies).collect()
    }
}

/// Returns the numbers in an option's comma-separated list.
fn numbers(
    given: &Arguments,
    option: &str,
    default: &[usize],
    allowed: RangeInclusive<usize>,
) -> Result<Vec<usize>, String> {
    let Some(list) = given.text(option) else { return Ok(default.to_vec()) };
    let parse = |word: &str| {
        let number = word.parse().ok().filter(|number| allowed.contains(number));
        number.ok_or_else(|| format!("--{option} {word}: want {} to {}", allowed.start(), allowed.end()))
    };
    list.split(',').map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use arguments::Syntax;

    fn parse(line: &str) -> Result<Plan, String> {
        let syntax = Syntax { options: &OPTIONS, ..Syntax::default() };
        Plan::parse(&Arguments::parse(line.split_whitespace().map(str::to_owned), syntax)?, 1)
    }

    #[test]
    fn three_gigabytes_have_only_one_read() {
        let plan = parse("--megabytes 300,3000").unwrap();
        let sets: Vec<_> = plan.sets.iter().map(|&set| (set.keys(), plan.reads_of(set).len())).collect();
        assert_eq!(sets, [(1_000_000, 7), (120_000, 7), (30_000, 7), (1_200_000, 1)]);
    }

    #[test]
    fn a_bad_selection_is_refused() {
        for line in ["--megabytes 3000 --reads range", "--megabytes 0", "--value-bytes 300,", "--states cold"]
        {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn go_gets_small_pages_up_to_its_limit() {
        let pages = Read::new("", SMALL_PAGES);
        assert!(pages.runs_on_go(DataSet { value_bytes: 2500, megabytes: 300 }));
        assert!(!pages.runs_on_go(DataSet { value_bytes: 300, megabytes: 300 }));
    }

    #[test]
    fn a_target_depends_on_the_read_the_data_and_the_state() {
        for (method, value_bytes, megabytes, state, target) in [
            (Method::Range, 2500, 300, State::Repeated, 0.5),
            (Method::Pages(10_000), 10_000, 300, State::Repeated, 0.65),
            (Method::Stream, 10_000, 16, State::Repeated, 0.45),
            (Method::Stream, 2500, 3000, State::Repeated, 0.8),
            (Method::Range, 300, 16, State::Restarted, 0.8),
            (SMALL_PAGES, 300, 300, State::Compacted, 1.0),
            (Method::SortedByValue, 300, 16, State::Repeated, 1.0),
        ] {
            assert_eq!(Read::new("", method).target(DataSet { value_bytes, megabytes }, state), target);
        }
    }
}
