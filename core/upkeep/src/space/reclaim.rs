//! `--quorate-reclaim`: the leader compacts old history while its database nears the quota or a NOSPACE alarm is active.
//!
//! Revisions carry no time, so every member notes when it has seen which revision. A member sees a revision only after
//! it was written, so lag and restarts can only make history look younger. The compaction is the leader's decision and
//! ends with its term. No key is written: a client that records its own compactions, as kube-apiserver does, at worst
//! finds that its next one is done already.

use super::{SpaceNotice, WARNING_PERCENT, has_alarm, notify};
use crate::{Context, Outputs};
use state::space::{NEARLY_FULL_PERCENT, reaches};
use std::collections::VecDeque;
use units::Time;

/// Maximum number of samples. They are a second apart unless the retention is too long or too short for that.
const SAMPLES_MAX: u64 = 10_000;
/// A compaction walks the whole index, so the next one waits until the database has grown by this percentage of the
/// quota, or until a pause has passed.
const GROWTH_PERCENT: u64 = 2;
/// That pause, which is kube-apiserver's interval between compactions.
const PAUSE_MS: u64 = 300_000;
/// That pause while writes are refused.
const ALARM_PAUSE_MS: u64 = 5000;

/// The revision that was current at a time.
#[derive(Debug)]
struct Sample {
    at: Time,
    revision: i64,
}

#[derive(Debug)]
struct LastCompaction {
    /// When it was proposed, or last seen running.
    at: Time,
    /// The fewest bytes that have been in use since.
    lowest_bytes: u64,
}

#[derive(Debug)]
pub(super) struct Reclaim {
    retention_ms: u64,
    /// Only the first sample can be older than the retention.
    samples: VecDeque<Sample>,
    last: Option<LastCompaction>,
}

impl Reclaim {
    pub fn new(retention_ms: u64) -> Reclaim {
        Reclaim { retention_ms, samples: VecDeque::new(), last: None }
    }

    pub fn tick(&mut self, cx: &mut Context<'_>, out: &mut Outputs) {
        let state = cx.member.state();
        let quota = cx.member.settings().quota_bytes;
        let old_revision = self.sample(state.revision(), cx.now);
        let size = state.read_tx().size();
        let used = state.read_tx().size_in_use();
        if state.mvcc().compactions_queued() > 0 {
            self.last = Some(LastCompaction { at: cx.now, lowest_bytes: used });
            return;
        }

        if let Some(last) = &mut self.last {
            last.lowest_bytes = used.min(last.lowest_bytes);
        }

        let has_alarm = has_alarm(cx.member);
        let pause_ms = if has_alarm { ALARM_PAUSE_MS } else { PAUSE_MS };
        let is_due = self.last.as_ref().is_none_or(|last| {
            cx.now >= last.at + pause_ms || reaches(used - last.lowest_bytes, GROWTH_PERCENT, quota)
        });
        let needs_room =
            has_alarm || reaches(used, WARNING_PERCENT, quota) || reaches(size, NEARLY_FULL_PERCENT, quota);
        if !needs_room || !is_due || !cx.member.is_settled_leader() {
            return;
        }

        let is_new = |revision: &i64| *revision > state.mvcc().compact_revision().max(1);
        let Some(revision) = old_revision.filter(is_new) else { return };

        let is_old = |sample: &Sample| sample.revision >= revision && sample.at + self.retention_ms <= cx.now;
        assert!(self.samples.iter().any(is_old), "revision {revision} is younger than the retention");
        if cx.member.compact_as_leader(revision) {
            self.last = Some(LastCompaction { at: cx.now, lowest_bytes: used });
            notify(SpaceNotice::Reclaiming { revision }, out);
        }
    }

    /// Notes the current revision. Returns the newest revision that was current a whole retention ago.
    fn sample(&mut self, revision: i64, now: Time) -> Option<i64> {
        let step_ms = (self.retention_ms / 10).min(1000).max(self.retention_ms / SAMPLES_MAX);
        if self.samples.back().is_none_or(|last| last.revision != revision && now >= last.at + step_ms) {
            self.samples.push_back(Sample { at: now, revision });
        }

        let is_old = |sample: &&Sample| now - sample.at >= self.retention_ms;
        while self.samples.get(1).filter(is_old).is_some() {
            self.samples.pop_front();
        }
        self.samples.front().filter(is_old).map(|sample| sample.revision)
    }
}
