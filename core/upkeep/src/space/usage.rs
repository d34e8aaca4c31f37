//! Tells the operator what fills a database that nears its quota, and how long the room will last.
//!
//! Telling current data from history takes a [`UsageWalk`], which reads the whole database one slice at a time. So the
//! walk runs only once the file has reached 80 % of the quota, before each warning.

use super::{SpaceConfig, SpaceNotice, WARNING_PERCENT, has_alarm, notify};
use crate::{Context, Outputs};
use member::{InternalRequester, Member};
use mvcc::{Largest, Tally, UsageWalk};
use state::space::{NEARLY_FULL_PERCENT, reaches};
use std::collections::VecDeque;
use units::Time;

/// The number of path segments by which keys are grouped into prefixes, as in `/registry/pods/`.
const PREFIX_DEPTH: usize = 2;
/// The memory limit for adding up the database's bytes per key prefix. It suffices for a few thousand prefixes.
const TALLY_BYTES: usize = 1 << 20;
/// The approximate overhead that the database stores with each version of a key, beyond the key and the value.
const VERSION_BYTES: u64 = 32;
/// The warning that the database nears its quota names this many of the largest key prefixes.
const PREFIXES_NAMED: usize = 3;
/// The interval at which a database that nears its quota is scanned again, and the warning about it is logged again.
const REPEAT_MS: u64 = 600_000;
/// The maximum average read rate for repeatedly scanning a database that nears its quota. For a database above 6 GB, this
/// limit makes the interval between scans longer than the usual ten minutes ([`REPEAT_MS`]).
const REPEAT_BYTES_PER_MS: u64 = 10_000;
/// The time between two samples of the database's size in use.
const SAMPLE_MS: u64 = 1000;
/// The number of size samples from which the database's growth rate is computed. They cover five minutes.
const SAMPLES_MAX: usize = 300;

/// A breakdown of the database file's size. Once the file has reached 80 % of the quota, `data_bytes`, `history_bytes`
/// and `free_bytes` add up to that size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// `--quota-backend-bytes`; 0 if there is no quota.
    pub quota_bytes: u64,
    /// The bytes of the keys' current versions. 0 below 80 % of the quota, where this is not measured.
    pub data_bytes: u64,
    /// The bytes of earlier versions and of deleted keys. 0 below 80 % of the quota, where this is not measured.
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
    Read(Largest),
}

/// The database's size in use at the time `at`.
#[derive(Debug)]
struct Sample {
    at: Time,
    bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct UsageMonitor {
    samples: VecDeque<Sample>,
    step: Step,
    /// The bytes of the keys' current versions, from the last scan. `None` while the file is below 80 % of the quota.
    data_bytes: Option<u64>,
    /// How full the database was, in percent of its quota, according to the last warning that was logged about it.
    reported_percent: u64,
    /// When the warning that the database nears its quota is next repeated. It is logged sooner only if the file reaches
    /// a higher warning threshold.
    next_report_at: Time,
}

impl UsageMonitor {
    pub fn on_slice(&mut self, mut walk: Box<UsageWalk>, cx: &mut Context<'_>) {
        match walk.take_result() {
            Some(largest) => self.step = Step::Read(largest),
            None => cx.jobs.reads.push(cx.member.continue_walk(InternalRequester::Usage.token(), walk)),
        }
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
        let Step::Read(Largest { groups, total, .. }) = step else {
            if is_news || self.data_bytes.is_none() {
                let tally = Tally::new(b"", PREFIX_DEPTH, TALLY_BYTES);
                self.step = Step::Reading;
                self.on_slice(Box::new(UsageWalk::new(state.revision(), tally, PREFIXES_NAMED)), cx);
            }
            return;
        };

        let data = total.live_bytes + total.keys * VERSION_BYTES;
        let history = total.history_bytes + total.history_versions * VERSION_BYTES;
        self.data_bytes = Some((used as f64 * data as f64 / (data + history).max(1) as f64) as u64);
        if is_news {
            self.reported_percent = percent;
            self.next_report_at = cx.now + REPEAT_MS.max(used / REPEAT_BYTES_PER_MS);
            let usage = self.usage(cx.member, cx.now);
            let largest = groups.into_iter().map(|(prefix, sums)| (prefix, sums.bytes())).collect();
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

        // Measure the database's growth from the smallest recent size sample, not the oldest, so that a recent compaction
        // does not hide the growth.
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

/// The highest warning threshold (80, 90 or 100 % of the quota) that the database file has reached.
fn threshold(member: &Member) -> Option<u64> {
    let size = member.state().read_tx().size();
    let quota = member.settings().quota_bytes;
    let reached =
        [100, NEARLY_FULL_PERCENT, WARNING_PERCENT].into_iter().find(|at| reaches(size, *at, quota))?;
    // Report a NOSPACE alarm as 100 %. The file stays below the quota, because the write that would exceed it is refused.
    Some(if reached == NEARLY_FULL_PERCENT && has_alarm(member) { 100 } else { reached })
}

fn action(usage: &Usage, config: SpaceConfig, member: &Member) -> String {
    const DEFRAGMENT: &str = "run `etcdctl defrag`, because --quorate-defrag=false is set";
    let is_much = |bytes| reaches(bytes, WARNING_PERCENT, Some(usage.quota_bytes));
    let compact = format!("`etcdctl compact {}`", member.state().revision());
    let defragments = member.settings().free_bytes_min.is_some();

    let advice = if is_much(usage.data_bytes) {
        "delete keys and compact, or raise --quota-backend-bytes on every member; \
         if Go etcd wrote the file, `etcdctl defrag` may be enough"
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
