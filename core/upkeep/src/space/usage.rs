//! Tells the operator what fills a database that nears its quota, and how long the room will last.
//!
//! Telling data from history takes a [`Census`], which reads the whole database. So it runs only from 80 % of the quota
//! on: before each log line, one slice at a time.

use super::{SpaceConfig, SpaceNotice, WARNING_PERCENT, has_alarm, notify};
use crate::{Context, Outputs};
use member::{Member, reader::ReadJob};
use mvcc::Census;
use state::space::{NEARLY_FULL_PERCENT, reaches};
use std::collections::VecDeque;
use units::Time;

/// Bytes that a census reads per heartbeat interval.
const SLICE_BYTES: u64 = 16 << 20;
/// The number of prefixes that a line names.
const PREFIXES_NAMED: usize = 3;
/// The time after which the census and the line are repeated.
const REPEAT_MS: u64 = 600_000;
/// On average, repeated censuses read no more than this. A database above 6 GB therefore has fewer.
const REPEAT_BYTES_PER_MS: u64 = 10_000;
/// The time between two samples of the bytes in use.
const SAMPLE_MS: u64 = 1000;
/// The number of samples from which the growth is computed: five minutes.
const SAMPLES_MAX: usize = 300;

/// The parts of the database file. Their sum is its size, if it has reached 80 % of the quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// 0 if there is no quota.
    pub quota_bytes: u64,
    /// The current versions of the keys. 0 below 80 % of the quota, where it is not measured.
    pub data_bytes: u64,
    /// Earlier versions and deleted keys. 0 below 80 % of the quota.
    pub history_bytes: u64,
    /// Free pages, which writes reuse and a defragmentation removes.
    pub free_bytes: u64,
    /// The time until the quota is reached if nothing is compacted. `None` without growth or without a quota.
    pub full_in_ms: Option<u64>,
}

#[derive(Debug, Default)]
enum Step {
    #[default]
    Idle,
    Reading,
    Read(Box<Census>),
}

/// The bytes that were in use at a time.
#[derive(Debug)]
struct Sample {
    at: Time,
    bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct UsageMonitor {
    samples: VecDeque<Sample>,
    step: Step,
    /// The result of the last census, while the file is above the first threshold.
    data_bytes: Option<u64>,
    /// The percentage in the last log line.
    reported_percent: u64,
    /// Until this time, only a higher percentage is logged.
    next_report_at: Time,
}

impl UsageMonitor {
    pub fn on_census(&mut self, census: Box<Census>) {
        self.step = Step::Read(census);
    }

    pub fn tick(&mut self, config: SpaceConfig, cx: &mut Context<'_>, out: &mut Outputs) {
        let state = cx.member.state();
        let used = state.read_tx().size_in_use();
        if self.samples.back().is_none_or(|last| cx.now >= last.at + SAMPLE_MS) {
            self.samples.push_back(Sample { at: cx.now, bytes: used });
            self.samples.drain(..self.samples.len().saturating_sub(SAMPLES_MAX));
        }

        if matches!(self.step, Step::Reading) {
            return;
        }
        let step = std::mem::take(&mut self.step);
        let Some(percent) = threshold(cx.member) else {
            self.data_bytes = None;
            return;
        };

        let is_news = percent > self.reported_percent || cx.now >= self.next_report_at;
        let census = match step {
            Step::Read(census) => census,
            _ if is_news || self.data_bytes.is_none() => Box::new(Census::new(state.mvcc().index_len())),
            _ => return,
        };
        let Some(share) = census.data_share() else {
            cx.jobs.reads.push(ReadJob::Census {
                read_tx: state.read_tx().clone(),
                census,
                bytes: SLICE_BYTES,
            });
            self.step = Step::Reading;
            return;
        };

        self.data_bytes = Some((used as f64 * share) as u64);
        if is_news {
            self.reported_percent = percent;
            self.next_report_at = cx.now + REPEAT_MS.max(used / REPEAT_BYTES_PER_MS);
            let usage = self.usage(cx.member, cx.now);
            let largest = census.into_largest(PREFIXES_NAMED);
            let action = action(&usage, config, cx.member);
            notify(SpaceNotice::Filling { percent, usage, largest, action }, out);
        }
    }

    pub fn usage(&self, member: &Member, now: Time) -> Usage {
        let read_tx = member.state().read_tx();
        let quota = member.settings().quota_bytes;
        let size = read_tx.size();
        let used = read_tx.size_in_use();
        let data_bytes = self.data_bytes.map(|bytes| bytes.min(used));

        // Growth counts from the lowest point, so that a compaction does not hide it.
        let lowest = self.samples.iter().rev().min_by_key(|sample| sample.bytes);
        let full_in_ms = quota.and_then(|quota| {
            if threshold(member) == Some(100) {
                return Some(0);
            }
            let lowest = lowest.filter(|lowest| used > lowest.bytes)?;
            let ms_per_byte = now.since(lowest.at) as f64 / (used - lowest.bytes) as f64;
            Some((quota.saturating_sub(used) as f64 * ms_per_byte) as u64)
        });

        Usage {
            quota_bytes: quota.unwrap_or(0),
            data_bytes: data_bytes.unwrap_or(0),
            history_bytes: data_bytes.map_or(0, |bytes| used - bytes),
            free_bytes: size - used,
            full_in_ms,
        }
    }
}

/// The highest percentage of the quota that the file has reached, of those that are reported.
fn threshold(member: &Member) -> Option<u64> {
    let size = member.state().read_tx().size();
    let quota = member.settings().quota_bytes;
    let reached =
        [100, NEARLY_FULL_PERCENT, WARNING_PERCENT].into_iter().find(|at| reaches(size, *at, quota))?;
    // The write that raises the alarm is refused before it fills the file.
    Some(if reached == NEARLY_FULL_PERCENT && has_alarm(member) { 100 } else { reached })
}

fn action(usage: &Usage, config: SpaceConfig, member: &Member) -> String {
    const DEFRAGMENT: &str = "run `etcdctl defrag`, because --quorate-defrag=false is set";
    let is_much = |bytes| reaches(bytes, WARNING_PERCENT, Some(usage.quota_bytes));
    let compact = format!("`etcdctl compact {}`", member.state().revision());
    let defragments = member.settings().free_bytes_min.is_some();

    let advice = if is_much(usage.data_bytes) {
        "delete keys and compact, or raise --quota-backend-bytes on every member; \
         if Go etcd or Quorate up to 0.3.0 wrote the file, `etcdctl defrag` may be enough"
            .into()
    } else if !is_much(usage.data_bytes + usage.history_bytes) && usage.free_bytes >= usage.history_bytes {
        if !defragments {
            return DEFRAGMENT.into();
        }
        "none, if the disk has room for a defragmentation; writes reuse the free space meanwhile".into()
    } else if config.reclaim_ms.is_some() {
        format!(
            "the leader compacts history older than --quorate-reclaim; to drop younger history too, run {compact}"
        )
    } else {
        format!("run {compact} to drop the history, or set --quorate-reclaim")
    };
    if defragments { advice } else { format!("{advice}; then {DEFRAGMENT}") }
}
