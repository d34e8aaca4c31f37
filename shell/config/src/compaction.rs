//! Interprets `--auto-compaction-mode` and `--auto-compaction-retention`.

use crate::Unusable;
use notation::{GoDuration, parse_duration};
use std::time::Duration;

/// The shortest retention in periodic mode, 10 ms. The compactor samples the revision ten times per retention period,
/// and its clock counts whole milliseconds.
const RETENTION_MIN: GoDuration = GoDuration(10_000_000);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Periodic,
    Revision,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    Off,
    /// Keep the history of this period.
    Periodic(Duration),
    /// Keep this many revisions.
    Revision(i64),
}

#[derive(Clone, Debug)]
pub struct Compaction {
    mode: Mode,
    retention: String,
    /// Revisions removed per batch.
    pub batch_limit: usize,
    pub sleep_interval: Duration,
    /// True if the operator has set `batch_limit` or `sleep_interval`.
    pub is_pause_given: bool,
}

impl Compaction {
    pub(super) fn new(
        mode: Mode,
        retention: &str,
        batch_limit: usize,
        sleep_interval: Duration,
        is_pause_given: bool,
    ) -> Compaction {
        Compaction { mode, retention: retention.to_string(), batch_limit, sleep_interval, is_pause_given }
    }

    /// Parses the retention. An integer means hours in periodic mode and revisions in revision mode. Any other text is
    /// parsed as a duration, which fits only the periodic mode. An error aborts startup.
    pub fn auto(&self) -> Result<AutoCompaction, Unusable> {
        let retention = self.retention_duration()?;
        Ok(match (retention.0, self.mode) {
            (0, _) => AutoCompaction::Off,
            (nanos, _) if nanos < 0 => {
                return Err(Unusable::NegativeRetention);
            }
            (_, Mode::Periodic) if retention < RETENTION_MIN => {
                return Err(Unusable::ShortRetention { min: RETENTION_MIN, retention });
            }
            (_, Mode::Periodic) => AutoCompaction::Periodic(retention.to_std()),
            // etcd would keep one revision for each nanosecond, and so never compact.
            (_, Mode::Revision) if self.retention.parse::<i64>().is_err() => {
                return Err(Unusable::RetentionOfOtherMode(self.retention.clone()));
            }
            (count, Mode::Revision) => AutoCompaction::Revision(count),
        })
    }

    /// Returns the retention as etcd stores it: as a duration, even in revision mode (one nanosecond per revision).
    pub fn retention_duration(&self) -> Result<GoDuration, Unusable> {
        let text = if self.retention.is_empty() { "0" } else { &self.retention };
        match (text.parse::<i64>(), self.mode) {
            (Ok(count), Mode::Revision) if count >= 0 => Ok(GoDuration(count)),
            (Ok(hours), Mode::Periodic) if hours >= 0 => {
                Ok(GoDuration(hours.saturating_mul(GoDuration::from_secs(3600).0)))
            }
            _ => parse_duration(text).map_err(Unusable::Retention),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_counts_hours_durations_or_revisions() {
        const HOUR: Duration = Duration::from_secs(3600);
        for (mode, text, expected) in [
            (Mode::Periodic, "0", Ok(AutoCompaction::Off)),
            (Mode::Periodic, "", Ok(AutoCompaction::Off)),
            (Mode::Periodic, "2", Ok(AutoCompaction::Periodic(2 * HOUR))),
            (Mode::Periodic, "30m", Ok(AutoCompaction::Periodic(HOUR / 2))),
            (Mode::Revision, "1000", Ok(AutoCompaction::Revision(1000))),
            (
                Mode::Revision,
                "1h",
                Err(
                    "--auto-compaction-retention=1h is a duration, but --auto-compaction-mode=revision needs a \
                     number of revisions; give a number, or set the mode to periodic",
                ),
            ),
            (Mode::Revision, "0s", Ok(AutoCompaction::Off)),
            (Mode::Periodic, "x", Err("error parsing CompactionRetention: time: invalid duration \"x\"")),
            (
                Mode::Periodic,
                "-1",
                Err("error parsing CompactionRetention: time: missing unit in duration \"-1\""),
            ),
            (Mode::Periodic, "-1h", Err("--auto-compaction-retention must not be negative")),
        ] {
            let compaction = Compaction::new(mode, text, 1, Duration::ZERO, false);
            assert_eq!(
                compaction.auto().map_err(|error| error.to_string()),
                expected.map_err(ToString::to_string),
                "{text}"
            );
        }
    }
}
