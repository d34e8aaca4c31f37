//! The background pass over the database. It finds damage in pages that nobody reads, and gives a checksum to the pages
//! that Go or an earlier build wrote.
//!
//! A pass is a series of slices. A reader thread reads each from the newest commit, so no commit is held for long, and
//! the file may be replaced in between. A damaged page fails that read, which is a fault like any other failed read.
//! Opening a file verifies all its pages, so a start counts as a pass.
//!
//! Invariant: at most one slice is being read or rewritten.

use crate::Context;
use backend::{Place, Slice};
use member::{Member, reader::ReadJob};

/// Default bytes of a slice. At one slice per heartbeat, a file of Go's gets its checksums at about 10 MB a second.
const SLICE_BYTES: u64 = 1 << 20;
/// The share of the time that the slices of a pass may take. On a slow disk, the pass then lasts longer than planned.
const BUSY_PERCENT_MAX: u64 = 10;
/// A slower slice has met a stall, which must not postpone the next one for long.
const BYTES_PER_MS_MIN: u64 = 1000;
/// Pages are rewritten only while the file stays below this percentage of the quota. A rewritten page needs new space
/// until the readers of the old one have finished, and that must not raise the NOSPACE alarm.
const QUOTA_PERCENT_MAX: u64 = 90;

#[derive(Clone, Copy, Debug)]
pub struct ScrubConfig {
    /// The time from the start of a pass to the start of the next. A pass is paced to take half of it.
    pub interval_ms: u64,
    pub slice_bytes: u64,
}

impl ScrubConfig {
    pub fn every(interval_ms: u64) -> ScrubConfig {
        ScrubConfig { interval_ms, slice_bytes: SLICE_BYTES }
    }
}

#[derive(Debug, Default)]
enum Step {
    #[default]
    Idle,
    Reading,
    Read(Slice),
    /// The pass continues at this place.
    Paused(Place),
}

#[derive(Debug, Default)]
pub struct Scrub {
    config: Option<ScrubConfig>,
    step: Step,
    /// When the next pass, or the next slice of a paused pass, is due.
    due_ms: u64,
    started_ms: u64,
    /// The duration of the last slice.
    took_ms: u64,
    /// When the last pass ended. `None` before the first tick.
    completed_ms: Option<u64>,
    now_ms: u64,
    /// The count of committed batches at which the last slice is rewritten.
    rewritten_at: u64,
    /// The number of pages without a checksum when the last pass started.
    unchecked_at_start: u64,
}

impl Scrub {
    pub fn new(config: Option<ScrubConfig>) -> Scrub {
        Scrub { config, ..Scrub::default() }
    }

    /// The time since a pass or the start last verified all pages.
    pub fn age_ms(&self) -> u64 {
        self.completed_ms.map_or(0, |completed_ms| self.now_ms - completed_ms)
    }

    /// Takes the result of a [`ReadJob::Scrub`].
    pub fn on_slice(&mut self, slice: Slice, now_ms: u64) {
        self.took_ms = now_ms.saturating_sub(self.due_ms).min(slice.bytes / BYTES_PER_MS_MIN);
        self.step = Step::Read(slice);
    }

    pub fn tick(&mut self, cx: &mut Context<'_>) {
        self.now_ms = cx.now_ms;
        if self.completed_ms.is_none() {
            self.completed_ms = Some(cx.now_ms);
            self.due_ms = cx.now_ms + self.config.map_or(0, |config| config.interval_ms / 2);
        }
        let Some(config) = self.config else { return };
        if let Step::Read(slice) = &mut self.step {
            let slice = std::mem::take(slice);
            self.finish_slice(slice, config, cx);
        }
        if cx.member.batches_committed() < self.rewritten_at {
            return;
        }
        let read_tx = cx.member.state().read_tx();
        let (is_due, unchecked) = (cx.now_ms >= self.due_ms, read_tx.unchecked_pages());
        let is_urgent = unchecked > 0 && may_rewrite(cx.member, config.slice_bytes);
        let from = match &self.step {
            // A pass that has converted nothing is not repeated early.
            Step::Idle if is_due || (is_urgent && unchecked != self.unchecked_at_start) => {
                (self.started_ms, self.unchecked_at_start) = (cx.now_ms, unchecked);
                Place::default()
            }
            Step::Paused(place) if is_due || is_urgent => place.clone(),
            _ => return,
        };
        cx.jobs.reads.push(ReadJob::Scrub { read_tx: read_tx.clone(), from, bytes: config.slice_bytes });
        (self.step, self.due_ms) = (Step::Reading, cx.now_ms);
    }

    fn finish_slice(&mut self, slice: Slice, config: ScrubConfig, cx: &mut Context<'_>) {
        if !slice.unchecked.is_empty() && may_rewrite(cx.member, slice.bytes) {
            self.rewritten_at = cx.member.rewrite_pages(slice.unchecked, cx.jobs);
        }
        match slice.next {
            Some(place) => {
                let share = slice.bytes as f64 / cx.member.state().read_tx().size_in_use() as f64;
                let planned_ms = (share.min(1.0) * (config.interval_ms / 2) as f64) as u64;
                self.due_ms += planned_ms.max(self.took_ms * 100 / BUSY_PERCENT_MAX);
                self.step = Step::Paused(place);
            }
            None => {
                (self.completed_ms, self.due_ms) = (Some(cx.now_ms), self.started_ms + config.interval_ms);
                self.step = Step::Idle;
            }
        }
    }
}

/// Whether `bytes` of pages may be written again now. They may take twice the space, if each has to be split.
///
/// Go may leave a database that is ahead of its log, and a start accepts that only if Go made the last commit. A member
/// that has published its attributes has a log that covers its database.
fn may_rewrite(member: &Member, bytes: u64) -> bool {
    let size = member.state().read_tx().size() + 2 * bytes;
    member.is_published()
        && member.settings().quota_bytes.is_none_or(|quota| size <= quota / 100 * QUOTA_PERCENT_MAX)
}
