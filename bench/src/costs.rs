//! `bench costs`: the CPU time and memory that a fixed amount of work takes. Each run of a row has new members.

mod calls;
mod quiet;
mod restart;

use crate::options::{number, select};
use crate::process::Setup;
use crate::report::Figures;
use crate::request::KEYS_MAX;
use arguments::Arguments;
use std::{fmt, io, path::PathBuf, time::Duration};

pub const OPTIONS: [&str; 4] = ["rows", "benchmark", "calls", "keys"];

#[derive(Debug)]
pub enum Row {
    Calls { tool: PathBuf, calls: u64 },
    Quiet { length: Duration },
    Restart { keys: u64 },
}

pub fn parse(given: &Arguments, length: Duration) -> Result<Vec<Row>, String> {
    if given.has("tls") {
        return Err("--tls: bench costs measures without TLS".into());
    }

    let calls = number(given, "calls", 30_000, 1000..=KEYS_MAX)?;
    let keys = number(given, "keys", 500_000, 1..=KEYS_MAX)?;
    let row = |name| match name {
        "calls" => given.file("benchmark").map(|tool| Row::Calls { tool, calls }),
        "quiet" => Ok(Row::Quiet { length }),
        _ => Ok(Row::Restart { keys }),
    };
    select(given, "rows", vec!["calls", "quiet", "restart"])?.into_iter().map(row).collect()
}

impl Row {
    pub fn run(&self, setup: &Setup) -> io::Result<Figures> {
        match self {
            Row::Calls { tool, calls } => calls::run(setup, tool, *calls),
            Row::Quiet { length } => quiet::run(setup, *length),
            Row::Restart { keys } => restart::run(setup, *keys),
        }
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Row::Calls { .. } => write!(f, "calls of etcd's benchmark: CPU µs/call, three members together"),
            Row::Quiet { length } => write!(f, "quiet for {length:?}: the mean of three members"),
            Row::Restart { keys } => write!(f, "restart of a single member with {keys} keys"),
        }
    }
}
