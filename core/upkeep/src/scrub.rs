//! The *scrub*: a periodic background pass that verifies the checksums of all database pages, and so finds corruption in pages
//! that nobody reads. Pages that Go etcd wrote have no checksum, so the scrub requests a defragmentation, which adds them.
//!
//! A pass is a series of *slices*, each a range of pages. A reader thread reads each slice from the newest commit, so
//! no commit is held for long, and the file may be replaced between slices. A corrupt page fails the read, which is a
//! fault like any other failed read.
//!
//! Invariant: at most one slice is being read.

use crate::Context;
use backend::Slice;
use member::{Member, reader::ReadJob};
use state::space::{NEARLY_FULL_PERCENT, reaches};
use units::Time;

/// The maximum share of the time that the scrub may spend reading. On a slow disk, a pass therefore lasts longer than planned.
const BUSY_PERCENT_MAX: u64 = 10;
/// The scrub pauses after each read in proportion to how long the read took, and assumes at least this read rate when it
/// does. A slower read has met a stall, which must not cause a long pause.
const BYTES_PER_MS_MIN: u64 = 1000;
/// The factor by which a database file can grow when a defragmentation adds page checksums, if all its pages are full.
/// Checksums are added only if that growth cannot raise the NOSPACE alarm.
const GROWTH_MAX: u64 = 2;

#[derive(Clone, Copy, Debug)]
pub struct ScrubConfig {
    /// The time from the start of one pass over the database to the start of the next. A pass is paced to take half of it.
    pub interval_ms: u64,
    pub slice_bytes: u64,
}

impl ScrubConfig {
    pub fn every(interval_ms: u64) -> ScrubConfig {
        ScrubConfig { interval_ms, slice_bytes: disk::PIECE_BYTES }
    }
}

#[derive(Debug, Default)]
enum Step {
    #[default]
    Idle,
    Reading,
    Read(Slice),
    /// The scrub rests between two reads, and will continue at this page.
    Paused(u64),
}

#[derive(Debug, Default)]
pub struct Scrub {
    config: Option<ScrubConfig>,
    step: Step,
    /// When the next read is due: the first of a new pass over the database, or the next of the current pass.
    due_at: Time,
    started_at: Time,
    /// How long the last read of a range of pages took.
    took_ms: u64,
    /// When the scrub last finished reading the whole database from the disk itself, not from the kernel's page cache.
    /// Before that, the time of the first tick.
    completed_at: Option<Time>,
    now: Time,
    /// True if a read in the current pass over the database could not bypass the kernel's page cache, and so has not
    /// verified the data on the disk itself.
    has_read_cache: bool,
    /// The number of database pages without a checksum, as last counted in the current pass over the database. When a
    /// count exceeds the previous one, the scrub requests a defragmentation, which adds the checksums.
    unchecked_pages: u64,
}

impl Scrub {
    pub fn new(config: Option<ScrubConfig>) -> Scrub {
        Scrub { config, ..Scrub::default() }
    }

    /// The time since the scrub last verified all pages on the disk itself, or else since the process started.
    pub fn age_ms(&self) -> u64 {
        self.completed_at.map_or(0, |completed_at| self.now - completed_at)
    }

    /// Takes the result of a [`ReadJob::Scrub`], which has verified the checksums of one range of database pages.
    pub fn on_slice(&mut self, slice: Slice, now: Time) {
        self.took_ms = now.since(self.due_at).min(slice.bytes / BYTES_PER_MS_MIN);
        self.step = Step::Read(slice);
    }

    pub fn tick(&mut self, cx: &mut Context<'_>) {
        self.now = cx.now;
        if self.completed_at.is_none() {
            self.completed_at = Some(cx.now);
            self.due_at = cx.now + self.config.map_or(0, |config| config.interval_ms / 2);
        }

        let Some(config) = self.config else { return };
        if let Step::Read(slice) = self.step {
            self.finish_slice(slice, config, cx);
        }
        if cx.member.settings().free_bytes_min.is_some() {
            self.add_checksums(cx.member);
        }

        let from = match self.step {
            Step::Idle if cx.now >= self.due_at => {
                self.started_at = cx.now;
                self.has_read_cache = false;
                self.unchecked_pages = 0;
                0
            }
            Step::Paused(page) if cx.now >= self.due_at => page,
            _ => return,
        };

        let read_tx = cx.member.state().read_tx().clone();
        cx.jobs.reads.push(ReadJob::Scrub { read_tx, from, bytes: config.slice_bytes });
        self.step = Step::Reading;
        self.due_at = cx.now;
    }

    fn finish_slice(&mut self, slice: Slice, config: ScrubConfig, cx: &Context<'_>) {
        self.has_read_cache |= slice.is_from_cache;
        if let Some(page) = slice.next {
            let share = slice.bytes as f64 / cx.member.state().read_tx().size() as f64;
            let planned_at = (share.min(1.0) * (config.interval_ms / 2) as f64) as u64;
            self.due_at += planned_at.max(self.took_ms * 100 / BUSY_PERCENT_MAX);
            self.step = Step::Paused(page);
            return;
        }

        self.step = Step::Idle;
        self.due_at = self.started_at + config.interval_ms;
        if self.has_read_cache {
            log::warn!(
                action = "mount /proc. If the file system refuses direct reads, use its own scrub or another file \
                          system, because the cache can hide corruption until a reboot";
                "could not read the database from the device; verified only the kernel's cache"
            );
        } else {
            self.completed_at = Some(cx.now);
        }
    }

    /// Requests a defragmentation, which adds checksums, once for each database file that has pages without one. If the
    /// defragmentation fails, the scrub requests it again in its next pass over the database.
    ///
    /// No request is made until the member has published its attributes, because only then is its WAL known to cover its
    /// database. Go etcd may leave a database that is ahead of its WAL. A restart accepts that only if Go etcd made the
    /// last commit to the database, which would not be true after a defragmentation.
    fn add_checksums(&mut self, member: &mut Member) {
        let read_tx = member.state().read_tx();
        let quota = member.settings().quota_bytes;
        if !member.is_published() || reaches(GROWTH_MAX * read_tx.size_in_use(), NEARLY_FULL_PERCENT, quota) {
            return;
        }

        let before = std::mem::replace(&mut self.unchecked_pages, read_tx.unchecked_pages());
        if self.unchecked_pages > before {
            log::info!(pages = self.unchecked_pages; "the database has pages without a checksum; a defragmentation will add them");
            member.request_defrag();
        }
    }
}
