//! Finds the slow writes that spent over half of their time waiting for the sync of their member's log.
//!
//! A member logs only a sample of its slow requests, so writes are matched by time. Each `request stats` line with a
//! `wal-sync` step gives a period in which the member waited for its log. The log is written in order, so later writes
//! waited then too. Time that no line covers is unexplained, as is waiting for another member's log.

use std::io::{self, BufRead};
use std::ops::Range;
use std::time::{Duration, SystemTime};

/// The latency from which a write is slow.
pub const LIMIT: Duration = Duration::from_millis(100);

/// A period of time, measured from the start of the run.
pub type Period = Range<Duration>;

/// The periods in which one member waited for its log: sorted and disjoint.
#[derive(Debug)]
pub struct SyncWaits(Vec<Period>);

impl SyncWaits {
    pub fn read(log: impl BufRead, start: SystemTime) -> io::Result<SyncWaits> {
        let mut periods = Vec::new();
        for line in log.split(b'\n') {
            periods.extend(sync_step(&line?, start));
        }
        periods.sort_by_key(|period| period.start);
        periods.dedup_by(|next, merged| {
            let overlaps = next.start <= merged.end;
            if overlaps {
                merged.end = merged.end.max(next.end);
            }
            overlaps
        });
        Ok(SyncWaits(periods))
    }

    /// Counts the `writes` of which these periods cover more than half.
    pub fn explain(&self, writes: &[Period]) -> u64 {
        let covered = |write: &Period| -> Duration {
            let first = self.0.partition_point(|wait| wait.end <= write.start);
            let waits = self.0[first..].iter().take_while(|wait| wait.start < write.end);
            waits.map(|wait| wait.end.min(write.end) - wait.start.max(write.start)).sum()
        };
        writes.iter().filter(|write| 2 * covered(write) > write.end - write.start).count() as u64
    }
}

fn sync_step(line: &[u8], start: SystemTime) -> Option<Period> {
    let line: serde_json::Value = serde_json::from_slice(line).ok()?;
    let step = |name: &str| {
        let text = line["steps"].as_str()?.split(' ').find_map(|step| step.strip_prefix(name))?;
        Some(notation::parse_duration(text).ok()?.to_std())
    };
    let received: jiff::Timestamp = line["start time"].as_str()?.parse().ok()?;
    let queued = SystemTime::try_from(received).ok()?.duration_since(start).ok()? + step("queue:")?;
    Some(queued..queued + step("wal-sync:")?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_logged_sync_time_explains_a_write() {
        let log = r#"not JSON
{"start time":"1970-01-01T01:00:01.050000+0100","steps":"queue:0s wal-sync:60ms commit:0s apply:0s"}
{"start time":"1970-01-01T00:00:01.000000Z","steps":"queue:10ms wal-sync:90ms commit:1s apply:0s"}
{"start time":"1970-01-01T00:00:03.000000Z","steps":"read-index:1s read:0s"}"#;
        let waits = SyncWaits::read(log.as_bytes(), SystemTime::UNIX_EPOCH).unwrap();
        for (from, to, explained) in [(1000, 1199, 1), (1000, 1200, 0), (1070, 1170, 0), (3000, 3200, 0)] {
            let write = Duration::from_millis(from)..Duration::from_millis(to);
            assert_eq!(waits.explain(&[write]), explained, "{from} to {to}");
        }
    }
}
