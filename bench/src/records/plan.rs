//! The sizes and rates of `bench records`.

use crate::options::{number, select};
use crate::request::{KEYS_MAX, VALUE_BYTES};
use arguments::Arguments;
use std::{fmt, time::Duration};

pub const MEMBERS: usize = 3;
/// The bytes that a revision takes in the database beside its value, with the unused part of its page.
const ROW_OVERHEAD_BYTES: f64 = 130.0;

#[derive(Debug)]
pub struct Row {
    pub name: String,
    /// The writes go to random keys below this number.
    pub keys: u64,
}

#[derive(Debug)]
pub struct Plan {
    pub keys: u64,
    pub value_bytes: usize,
    /// Writes per second.
    pub rate: f64,
    /// The watchers of each member. Every watcher receives every write.
    pub watchers: usize,
    pub compaction_interval: Duration,
    pub length: Duration,
    pub rows: Vec<Row>,
}

impl Plan {
    pub const OPTIONS: [&str; 8] =
        ["keys", "hot-keys", "value-bytes", "rate", "watchers", "compact-seconds", "rows", "pairs"];

    pub fn parse(given: &Arguments, length: Duration) -> Result<Plan, String> {
        let keys = number(given, "keys", 10_000_000, 1..=KEYS_MAX - 1)?;
        let hot_keys = number(given, "hot-keys", keys.min(130_000), 1..=keys)?;
        let row = |name: &str| Row { name: name.into(), keys: if name == "hot" { hot_keys } else { keys } };

        Ok(Plan {
            keys,
            value_bytes: number(given, "value-bytes", VALUE_BYTES as u64, 256..=16_000)? as usize,
            rate: number(given, "rate", 13_000, 10..=1_000_000)? as f64,
            watchers: number(given, "watchers", 1, 0..=100)? as usize,
            compaction_interval: Duration::from_secs(number(given, "compact-seconds", 60, 1..=86_400)?),
            length,
            rows: select(given, "rows", vec!["hot", "spread"])?.into_iter().map(row).collect(),
        })
    }

    /// Estimates the disk space of all members, if no compaction keeps up. Each gets as much again, for its log or a copy.
    pub fn disk_bytes(&self) -> f64 {
        let revisions = self.keys as f64 + self.rate * self.length.as_secs_f64();
        2.0 * MEMBERS as f64 * revisions * (self.value_bytes as f64 + ROW_OVERHEAD_BYTES)
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let Plan { keys, value_bytes, rate, .. } = self;
        write!(f, "{rate} writes/s of {value_bytes} bytes, with {keys} keys")
    }
}
