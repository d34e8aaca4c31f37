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

/// Maximum number of samples. They are a second apart unless the retention is too long or too short for that.
const SAMPLES_MAX: u64 = 10_000;
/// A compaction walks the whole index, so the next one waits until the database has grown by this percentage of the
/// quota, or until a pause has passed.
const GROWTH_PERCENT: u64 = 2;
/// That pause, which is kube-apiserver's interval between compactions.
const PAUSE_MS: u64 = 300_000;
/// That pause while writes are refused.
const ALARM_PAUSE_MS: u64 = 5000;

#[derive(Debug)]
pub(super) struct Reclaim {
    retention_ms: u64,
    /// Times, each with the revision that was current then. Only the first sample can be older than the retention.
    samples: VecDeque<(u64, i64)>,
    /// When a compaction was last proposed or running, and the fewest bytes that have been in use since.
    last: Option<(u64, u64)>,
}

impl Reclaim {
    pub fn new(retention_ms: u64) -> Reclaim {
        Reclaim { retention_ms, samples: VecDeque::new(), last: None }
    }

    pub fn tick(&mut self, cx: &mut Context<'_>, out: &mut Outputs) {
        let state = cx.member.state();
        let quota = cx.member.settings().quota_bytes;
        let old_revision = self.sample(state.revision(), cx.now_ms);
        let size = state.read_tx().size();
        let used = state.read_tx().size_in_use();
        if state.mvcc().compactions_queued() > 0 {
            self.last = Some((cx.now_ms, used));
            return;
        }
        let has_alarm = has_alarm(cx.member);
        let is_due = self.last.as_mut().is_none_or(|(since_ms, lowest)| {
            *lowest = used.min(*lowest);
            cx.now_ms >= *since_ms + if has_alarm { ALARM_PAUSE_MS } else { PAUSE_MS }
                || reaches(used - *lowest, GROWTH_PERCENT, quota)
        });
        let needs_room =
            has_alarm || reaches(used, WARNING_PERCENT, quota) || reaches(size, NEARLY_FULL_PERCENT, quota);
        let is_wanted = needs_room && is_due && cx.member.is_settled_leader();
        let is_new = |revision: &i64| *revision > state.mvcc().compact_revision().max(1);
        let Some(revision) = old_revision.filter(|revision| is_wanted && is_new(revision)) else { return };
        let is_old = |(at_ms, seen): &(u64, i64)| *seen >= revision && at_ms + self.retention_ms <= cx.now_ms;
        assert!(self.samples.iter().any(is_old), "revision {revision} is younger than the retention");
        if cx.member.compact_as_leader(revision) {
            self.last = Some((cx.now_ms, used));
            notify(SpaceNotice::Reclaiming { revision }, out);
        }
    }

    /// Notes the current revision. Returns the newest revision that was current a whole retention ago.
    fn sample(&mut self, revision: i64, now_ms: u64) -> Option<i64> {
        let step_ms = (self.retention_ms / 10).min(1000).max(self.retention_ms / SAMPLES_MAX);
        if self.samples.back().is_none_or(|(at_ms, last)| *last != revision && now_ms >= at_ms + step_ms) {
            self.samples.push_back((now_ms, revision));
        }
        let is_old = |(at_ms, _): &&(u64, i64)| now_ms - at_ms >= self.retention_ms;
        while self.samples.get(1).filter(is_old).is_some() {
            self.samples.pop_front();
        }
        self.samples.front().filter(is_old).map(|(_, revision)| *revision)
    }
}
