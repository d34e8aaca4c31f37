//! `--quorate-reclaim`: the leader compacts old history while its database nears the quota, a NOSPACE alarm is active, or a
//! key prefix nears its limit and would gain useful room.
//!
//! Revisions carry no timestamp, so every member records when it first saw them, to tell their age. A member sees a
//! revision only after it was written, so lag and restarts can only make history look younger. A proposed compaction is
//! dropped if the leader loses its leadership first. This module writes no key to record a compaction. A client that
//! keeps such a key, as kube-apiserver does, at worst finds that the revision it wants to compact is already compacted.

use super::{SpaceNotice, WARNING_PERCENT, has_alarm, notify};
use crate::{Context, Outputs};
use state::space::{NEARLY_FULL_PERCENT, reaches};
use std::collections::VecDeque;
use units::Time;

/// Maximum number of (time, revision) samples that are kept to tell the age of revisions. Samples are taken a second
/// apart, unless the retention period is very long or very short.
const SAMPLES_MAX: u64 = 10_000;
/// If the database has grown by this percentage of the quota since the last compaction, the next one may start without
/// the usual five-minute pause ([`PAUSE_MS`]). Compactions are spaced out because each walks the whole key index.
const GROWTH_PERCENT: u64 = 2;
/// The pause between two compactions, unless the database grows quickly. It equals kube-apiserver's compaction interval.
const PAUSE_MS: u64 = 300_000;
/// The pause between two compactions while a NOSPACE alarm is active. It is short because writes are refused meanwhile.
const ALARM_PAUSE_MS: u64 = 5000;
/// How many times within one history retention period the leader examines the key prefixes that near their limit.
const PREFIX_CHECKS: u64 = 5;
/// The time between two searches for a key prefix that nears its storage limit. Each search visits every prefix that has a limit.
const PREFIX_SEARCH_MS: u64 = 1000;

/// A record that the store had reached `revision` at the time `at`.
#[derive(Debug)]
struct Sample {
    at: Time,
    revision: i64,
}

#[derive(Debug)]
struct LastCompaction {
    /// When the compaction was proposed, or last seen running.
    at: Time,
    /// The database's lowest size in use since this compaction. Growth above this size can trigger the next compaction early.
    lowest_bytes: u64,
}

#[derive(Debug)]
pub(super) struct Reclaim {
    retention_ms: u64,
    /// The sampled revisions, oldest first. Only the first sample can be older than `retention_ms`.
    samples: VecDeque<Sample>,
    last: Option<LastCompaction>,
    /// The earliest time at which to check again whether a key prefix nears its storage limit.
    prefix_check_at: Time,
}

impl Reclaim {
    pub fn new(retention_ms: u64) -> Reclaim {
        Reclaim { retention_ms, samples: VecDeque::new(), last: None, prefix_check_at: Time::ZERO }
    }

    pub fn tick(&mut self, cx: &mut Context<'_>, out: &mut Outputs) {
        let is_for_prefix = cx.member.take_useful_compaction();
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

        let is_new = |revision: &i64| *revision > state.mvcc().compact_revision().max(1);
        let Some(revision) = old_revision.filter(is_new) else { return };
        if !cx.member.is_settled_leader() {
            return;
        }

        let has_alarm = has_alarm(cx.member);
        let has_paused = |pause_ms| self.last.as_ref().is_none_or(|last| cx.now >= last.at + pause_ms);
        let has_grown =
            self.last.as_ref().is_some_and(|last| reaches(used - last.lowest_bytes, GROWTH_PERCENT, quota));
        let is_for_quota = (has_paused(if has_alarm { ALARM_PAUSE_MS } else { PAUSE_MS }) || has_grown)
            && (has_alarm
                || reaches(used, WARNING_PERCENT, quota)
                || reaches(size, NEARLY_FULL_PERCENT, quota));

        // A compaction ends the history of every client, and cannot shrink a prefix that is full of live keys. So the
        // member first measures what it would free. Each such check and each compaction is followed by a pause.
        if !is_for_quota && !is_for_prefix {
            let pause_ms = (self.retention_ms / PREFIX_CHECKS).clamp(ALARM_PAUSE_MS, PAUSE_MS);
            if has_paused(pause_ms) && cx.now >= self.prefix_check_at {
                let job = cx.member.measure_gain(revision);
                self.prefix_check_at = cx.now + if job.is_some() { pause_ms } else { PREFIX_SEARCH_MS };
                cx.jobs.reads.extend(job);
            }
            return;
        }

        let is_old = |sample: &Sample| sample.revision >= revision && sample.at + self.retention_ms <= cx.now;
        assert!(self.samples.iter().any(is_old), "revision {revision} is younger than the retention");
        if cx.member.compact_as_leader(revision) {
            self.last = Some(LastCompaction { at: cx.now, lowest_bytes: used });
            notify(SpaceNotice::Reclaiming { revision, is_for_quota }, out);
        }
    }

    /// Samples the current revision. Returns the newest sampled revision that is at least `retention_ms` old.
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
