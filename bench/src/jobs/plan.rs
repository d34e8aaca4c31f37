//! The jobs and data sets of `bench jobs`, their targets, and the options that select them.

use crate::options::select;
use arguments::Arguments;
use std::{fmt, ops::RangeInclusive};

pub const OPTIONS: [&str; 4] = ["sets", "jobs", "scale", "pairs"];

/// The allowed factors on the number of keys. Above them, a transaction of the filling would exceed its size limit.
const SCALES: RangeInclusive<f64> = 0.01..=20.0;

const SMALL: DataSet = DataSet { name: "small", keys: 1_000_000, value_bytes: 256 };
const LARGE: DataSet = DataSet { name: "large", keys: 100_000, value_bytes: 3000 };

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Job {
    Restart,
    Join,
    Hash,
    Save,
    Status,
    Restore,
    Compact,
    Defragment,
}

const JOBS: [Job; 8] =
    [Job::Restart, Job::Join, Job::Hash, Job::Save, Job::Status, Job::Restore, Job::Compact, Job::Defragment];

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Target {
    /// The lowest ratio of Go's wall time to ours.
    Wall(f64),
    /// The lowest ratio of Go's CPU time to ours.
    Cpu(f64),
    /// Our wall time is at most the larger of Go's, and this multiple of one SHA-256 of the snapshot.
    GoOrSha256(f64),
}

impl Job {
    pub fn name(self) -> &'static str {
        match self {
            Job::Restart => "restart",
            Job::Join => "join",
            Job::Hash => "hashkv",
            Job::Save => "save",
            Job::Status => "status",
            Job::Restore => "restore",
            Job::Compact => "compact",
            Job::Defragment => "defrag",
        }
    }

    pub fn target(self, set: DataSet) -> Target {
        let by_set = |small, large| if set.name == SMALL.name { small } else { large };
        match self {
            Job::Restart => Target::Wall(by_set(6.0, 4.0)),
            Job::Join => Target::Wall(by_set(5.0, 4.0)),
            Job::Hash => Target::Cpu(by_set(3.0, 1.0)),
            Job::Save => Target::Wall(by_set(2.0, 1.3)),
            Job::Status => Target::GoOrSha256(1.3),
            Job::Restore => Target::Wall(1.0),
            Job::Compact => Target::Wall(by_set(10.0, 4.0)),
            Job::Defragment => Target::Wall(2.0),
        }
    }

    /// Returns the job whose result this job works on.
    fn prerequisite(self) -> Option<Job> {
        match self {
            Job::Status | Job::Restore => Some(Job::Save),
            Job::Defragment => Some(Job::Compact),
            _ => None,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct DataSet {
    pub name: &'static str,
    pub keys: usize,
    pub value_bytes: usize,
}

impl fmt::Display for DataSet {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{}: {} values of {} bytes", self.name, self.keys, self.value_bytes)
    }
}

#[derive(Debug)]
pub struct Plan {
    pub sets: Vec<DataSet>,
    pub jobs: Vec<Job>,
    pub pairs: usize,
}

impl Plan {
    pub fn parse(given: &Arguments, pairs: usize) -> Result<Plan, String> {
        if given.has("tls") || given.has("seconds") {
            return Err("bench jobs takes no --tls and no --seconds".into());
        }
        let scale = given.value_or("scale", 1.0)?;
        if !SCALES.contains(&scale) {
            return Err(format!("--scale {scale}: want {} to {}", SCALES.start(), SCALES.end()));
        }

        let sets = select(given, "sets", vec![SMALL.name, LARGE.name])?;
        let jobs = select(given, "jobs", JOBS.map(Job::name).to_vec())?;
        let scaled = |set: DataSet| DataSet { keys: (set.keys as f64 * scale).round() as usize, ..set };
        Ok(Plan {
            sets: [SMALL, LARGE].into_iter().filter(|set| sets.contains(&set.name)).map(scaled).collect(),
            jobs: JOBS.into_iter().filter(|job| jobs.contains(&job.name())).collect(),
            pairs,
        })
    }

    /// Whether `job` must run, because it is selected or a selected job works on its result.
    pub fn needs(&self, job: Job) -> bool {
        self.jobs.iter().any(|&selected| selected == job || selected.prerequisite() == Some(job))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arguments::Syntax;

    fn parse(line: &str) -> Result<Plan, String> {
        let syntax = Syntax { options: &OPTIONS, switches: &["tls"], ..Syntax::default() };
        Plan::parse(&Arguments::parse(line.split_whitespace().map(str::to_owned), syntax)?, 1)
    }

    #[test]
    fn the_scale_multiplies_the_keys_of_the_selected_sets() {
        let keys = |line| parse(line).unwrap().sets.iter().map(|set| set.keys).collect::<Vec<_>>();
        assert_eq!(keys(""), [1_000_000, 100_000]);
        assert_eq!(keys("--scale 0.02"), [20_000, 2000]);
        assert_eq!(keys("--scale 10 --sets small"), [10_000_000]);
    }

    #[test]
    fn a_bad_selection_is_refused() {
        for line in ["--scale 0", "--scale NaN", "--scale 21", "--sets huge", "--jobs save,", "--tls"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn a_job_brings_its_prerequisite_but_not_its_row() {
        let plan = parse("--jobs defrag,status").unwrap();
        let needed: Vec<Job> = JOBS.into_iter().filter(|&job| plan.needs(job)).collect();
        assert_eq!(plan.jobs, [Job::Status, Job::Defragment]);
        assert_eq!(needed, [Job::Save, Job::Status, Job::Compact, Job::Defragment]);
    }

    #[test]
    fn a_target_depends_on_the_set_but_not_on_the_scale() {
        let plan = parse("--scale 0.1").unwrap();
        assert_eq!(Job::Restart.target(plan.sets[0]), Target::Wall(6.0));
        assert_eq!(Job::Hash.target(plan.sets[1]), Target::Cpu(1.0));
    }
}
