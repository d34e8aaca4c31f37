//! Writes one branch of a chain: its log objects, and beside them the base and the hashes.
//!
//! The log is shipped while the base is still on its way, because the member may purge it sooner than a large base
//! arrives. While the store is away, the entries wait in the member's log, and not in memory.

mod extras;

use std::{collections::VecDeque, sync::Arc, time::Duration};

use follow::{ApplyChecks, Base, Lost, Position, Probe, Tail};
use jiff::{SignedDuration, Timestamp};
use units::{Index, MemberId};

use super::{ancestry::NewChain, context::Context, election::Resumption, reports::Activity, upload::Upload};
use crate::{
    catalog::MARK_GAP_MAX,
    error::Error,
    format::{
        name::{ChainName, Digest, Kind, LogRange, Note, Object},
        payload::{Header, Payload, TimeMark},
    },
};
use extras::Extras;

/// The time between two log objects. With a probe's second and the upload, the backup is less than 10 s behind.
const SHIP_INTERVAL: Duration = Duration::from_secs(5);
/// The branch ends if the log lacks a committed entry for this long.
const STALL_MAX: Duration = Duration::from_secs(30);
/// A branch that is closed waits this long for the log to show that its last entries are committed.
const CLOSE_WAIT: Duration = Duration::from_secs(3);
/// It then waits this long for its last hash.
const HASH_WAIT: Duration = Duration::from_secs(600);
/// Limits the marks that wait for the store to those of a day.
const MARKS_MAX: usize = 86_400;

/// The log has ended at the index `committed`, short of the newest mark.
#[derive(Clone, Copy)]
struct Stall {
    committed: Index,
    since: Duration,
}

pub struct Shipper {
    chain: ChainName,
    /// The time of the base, by its writer's clock.
    base_time: Timestamp,
    member_id: MemberId,
    tail: Tail,
    /// True if the tail has stopped before the end of the log.
    has_backlog: bool,
    stall: Option<Stall>,
    /// The marks that are in no log object yet, oldest first.
    marks: VecDeque<TimeMark>,
    /// The last log object that was sealed, which may not be stored yet.
    sealed: LogRange,
    ship_due: Duration,
    upload: Upload,
    /// The last log object that was stored.
    tip: Option<Object>,
    first_index: Index,
    is_resumed: bool,
    /// Stored bytes of the branch's log objects.
    log_bytes: u64,
    extras: Extras,
    /// The notes of a chain that this shipper has begun, which may not be stored yet.
    notes: Vec<Note>,
    /// The number of marks that were sealed, and of those that were stored.
    marks_sealed: usize,
    marks_stored: usize,
    is_damaged: bool,
    /// The time from which the chain wants a successor, however young it is.
    successor_due: Option<Duration>,
    /// Set once it takes no further marks: the time after which it stops waiting for their entries.
    closing: Option<Duration>,
    /// `None` until the first probe.
    apply_checks: Option<ApplyChecks>,
}

impl Shipper {
    /// Begins a chain.
    pub fn start(cx: &Arc<Context>, new_chain: NewChain, marks: &VecDeque<TimeMark>) -> Shipper {
        let NewChain { base, tail, started, notes } = new_chain;
        let cluster_id = base.origin.cluster_id;
        let writer = base.origin.member_id;
        let chain = ChainName { started, cluster_id, key: cx.archive.keys.id(), random: cx.host.random() };

        let Base { time, revision, position: last, .. } = base;
        let root = LogRange { from: time, until: time, revision, last, writer, previous: Digest::NONE };
        let header = Header {
            marks: vec![TimeMark::new(time, last.index, revision)],
            base_sha256: Some(hex::encode(base.checksum)),
            ..Header::default()
        };

        let mut shipper = Shipper::new(chain, writer, tail, root, marks, Extras::with_base(base, cx));
        for note in notes {
            shipper.add_note(note);
        }
        shipper.send(cx, Payload { header, entries: Vec::new() });
        shipper
    }

    /// Continues a branch.
    pub fn resume(cx: &Context, resumption: Resumption, marks: &VecDeque<TimeMark>) -> Shipper {
        let Resumption { branch, tail, member_id } = resumption;
        let shipper = Shipper::new(
            branch.chain(),
            member_id,
            tail,
            branch.last(),
            marks,
            Extras::after(&branch, member_id, cx),
        );
        Shipper {
            base_time: branch.first().from,
            tip: Some(branch.tip()),
            is_resumed: true,
            log_bytes: branch.logs.iter().map(|log| log.stored_bytes).sum(),
            ..shipper
        }
    }

    fn new(
        chain: ChainName,
        member_id: MemberId,
        tail: Tail,
        sealed: LogRange,
        marks: &VecDeque<TimeMark>,
        extras: Extras,
    ) -> Shipper {
        let is_later = |mark: &&TimeMark| mark.index >= sealed.last.index && mark.time() > sealed.until;
        Shipper {
            chain,
            base_time: sealed.from,
            member_id,
            tail,
            has_backlog: true,
            stall: None,
            marks: marks.iter().filter(is_later).copied().collect(),
            sealed,
            ship_due: Duration::ZERO,
            upload: Upload::default(),
            tip: None,
            first_index: sealed.last.index,
            is_resumed: false,
            log_bytes: 0,
            extras,
            notes: Vec::new(),
            marks_sealed: 0,
            marks_stored: 0,
            is_damaged: false,
            successor_due: None,
            closing: None,
            apply_checks: None,
        }
    }

    pub fn chain(&self) -> ChainName {
        self.chain
    }

    /// # Panics
    /// The chain is not complete.
    pub fn tip(&self) -> Object {
        self.tip.expect("a whole chain has a log object")
    }

    /// True once the base and a log object are stored, so that the chain can be restored.
    pub fn is_complete(&self) -> bool {
        self.tip.is_some() && self.extras.is_base_stored()
    }

    /// True if the store may already show the chain as complete, since the last part of its base is on its way.
    pub fn may_be_complete(&self) -> bool {
        self.extras.parts_left() <= 1
    }

    /// True if the branch was resumed, has not advanced, and still has its member. After an error, another attempt
    /// would then end in the same way.
    pub fn is_stuck(&self, probe: Option<&Probe>) -> bool {
        self.is_resumed
            && self.stored_index() <= self.first_index
            && probe.is_none_or(|probe| self.is_own_member(probe))
    }

    fn is_own_member(&self, probe: &Probe) -> bool {
        (probe.cluster_id, probe.member_id) == (self.chain.cluster_id, self.member_id)
    }

    pub fn wants_successor(&self, cx: &Context) -> bool {
        let is_old = cx.host.now().duration_since(self.base_time).abs() >= cx.settings.base_interval;
        let is_long = self.log_bytes > self.extras.base_bytes().max(cx.settings.log_bytes_min);
        self.is_complete()
            && self.closing.is_none()
            && (is_old || is_long || self.successor_due.is_some_and(|due| cx.host.uptime() >= due))
    }

    /// True if the chain can be restored, as far as is known.
    pub fn is_sound(&self) -> bool {
        self.is_complete() && !self.is_damaged
    }

    /// The latest time that can be restored. A branch that was found ending in the future has an unknown age.
    pub fn shipped(&self, now: Timestamp) -> Option<Timestamp> {
        self.tip.map(|tip| tip.range().until).filter(|until| self.marks_stored > 0 || *until <= now)
    }

    pub fn set_damaged(&mut self) {
        self.is_damaged = true;
    }

    pub fn request_successor(&mut self, due: Duration) {
        self.successor_due = Some(self.successor_due.map_or(due, |earlier| earlier.min(due)));
    }

    pub fn notes(&self) -> &[Note] {
        &self.notes
    }

    pub fn add_note(&mut self, note: Note) {
        if !self.notes.contains(&note) {
            self.notes.push(note);
            self.extras.add_note(note);
        }
    }

    pub fn marks_taken(&self) -> usize {
        self.marks_sealed + self.marks.len()
    }

    pub fn marks_stored(&self) -> usize {
        self.marks_stored
    }

    /// Like [`Shipper::close`], and records a hash at the end. The member must have just answered.
    pub fn close_with_hash(&mut self, cx: &Arc<Context>) {
        if self.closing.is_none() && self.is_sound() {
            self.extras
                .end(cx, self.marks.iter().map(|mark| mark.revision).fold(self.sealed.revision, i64::max));
        }
        self.close(cx.host.uptime());
    }

    /// Takes no further marks.
    pub fn close(&mut self, now: Duration) {
        self.closing.get_or_insert(now + CLOSE_WAIT);
    }

    pub fn is_finished(&self, now: Duration) -> bool {
        self.has_shipped_all()
            && (!self.extras.is_ending() || self.closing.is_some_and(|end| now >= end + HASH_WAIT))
    }

    pub fn has_shipped_all(&self) -> bool {
        self.closing.is_some()
            && (self.marks.is_empty() || self.apply_checks.is_none())
            && self.upload.is_idle()
    }

    /// The last entry that the store is known to hold.
    fn stored_index(&self) -> Index {
        self.tip.map_or(self.first_index, |tip| tip.range().last.index)
    }

    /// Returns true if the chain has become complete, or has a new hash.
    /// The last part of the base waits until `may_complete`.
    ///
    /// # Errors
    /// The branch cannot go on.
    pub fn step(
        &mut self,
        cx: &Arc<Context>,
        probe: Option<&Probe>,
        may_complete: bool,
    ) -> Result<bool, Error> {
        let was_complete = self.is_complete();
        if let Some(probe) = probe {
            self.on_probe(probe)?;
        }
        if probe.is_some() || self.has_backlog || self.closing.is_some() {
            self.read(cx, probe)?;
        }
        if self.closing.is_some_and(|end| cx.host.uptime() >= end) && !self.has_backlog {
            self.marks.retain(|mark| mark.index <= self.tail.committed());
        }

        if let Some(stored) = self.upload.poll(cx)? {
            let before = self.stored_index();
            self.tip = Some(stored);
            self.marks_stored = self.marks_sealed;
            self.log_bytes += stored.stored_bytes;
            cx.reports.on_entries(stored.range().last.index - before);
        }

        let has_hash = self.extras.step(cx, self.chain, self.tip, probe, may_complete)?;
        if self.extras.is_base_outvoted() {
            self.set_damaged();
            self.request_successor(cx.host.uptime());
        }

        let is_full = self.tail.ready_bytes() >= cx.settings.object_bytes;
        if self.upload.is_idle() && (is_full || self.closing.is_some() || cx.host.uptime() >= self.ship_due) {
            self.seal(cx, is_full);
        }
        Ok(has_hash || self.is_complete() != was_complete)
    }

    fn on_probe(&mut self, probe: &Probe) -> Result<(), Lost> {
        if !self.is_own_member(probe) || probe.commit < self.tail.committed() {
            return Err(Lost::Diverged(self.tail.committed()));
        }

        self.apply_checks = Some(probe.apply_checks);
        if self.closing.is_none() && self.marks.len() < MARKS_MAX {
            self.marks.push_back(TimeMark::of(probe));
        }
        Ok(())
    }

    fn read(&mut self, cx: &Context, probe: Option<&Probe>) -> Result<(), Error> {
        self.has_backlog = match self.tail.advance(probe, cx.settings.object_bytes) {
            Err(lost @ follow::Error::Lost(_)) => return Err(lost.into()),
            outcome => cx.check(Activity::Log, outcome) == Some(false),
        };

        // A forced start replaces entries that a probe has called committed.
        if let Some(last) = self.tail.take_overwritten() {
            self.extras.discard_hash();
            for mark in self.marks.iter_mut().filter(|mark| mark.index <= last) {
                mark.revision = 0;
                mark.exact = false;
            }
        }

        let committed = self.tail.committed();
        let now = cx.host.uptime();
        let is_waiting = !self.has_backlog && self.marks.back().is_some_and(|mark| mark.index > committed);
        let since = match self.stall {
            Some(stall) if stall.committed == committed => stall.since,
            _ => now,
        };
        self.stall = is_waiting.then_some(Stall { committed, since });
        if now - since > STALL_MAX { Err(Lost::Behind(committed + 1).into()) } else { Ok(()) }
    }

    /// Makes a log object of the marks whose entries are ready. It ends before a gap in time, so that its name tells
    /// which times it covers. Entries are shipped only up to a mark, and a mark needs a quorum. So the writer beside a
    /// partitioned member falls silent, and another host takes over.
    fn seal(&mut self, cx: &Arc<Context>, is_full: bool) {
        let Some(apply_checks) = self.apply_checks else { return };

        let mut marks = Vec::<TimeMark>::new();
        let committed = self.tail.committed();
        while let Some(mark) = self.marks.front().filter(|mark| mark.index <= committed) {
            let pause =
                marks.last().map_or(SignedDuration::ZERO, |last| mark.time().duration_since(last.time()));
            if pause.is_negative() || pause > MARK_GAP_MAX {
                break;
            }
            marks.extend(self.marks.pop_front());
        }

        let end = match (marks.last(), self.marks.front()) {
            (Some(last), _) => last,
            // The entries before the next mark fill more than one object, so this one has no mark.
            (None, Some(next)) if is_full => next,
            (None, _) => return,
        };
        let entries: Vec<_> = std::iter::from_fn(|| self.tail.take(end.index)).collect();

        let before = self.sealed;
        self.marks_sealed += marks.len();
        self.sealed = LogRange {
            from: marks.first().map_or(before.until, |mark| mark.time()),
            until: marks.last().map_or(before.until, |mark| mark.time()),
            revision: marks.iter().map(|mark| mark.revision).fold(before.revision, i64::max),
            last: entries.last().map_or(before.last, Position::of),
            writer: self.member_id,
            previous: self.tip().digest,
        };
        self.send(cx, Payload { header: Header { marks, base_sha256: None, apply_checks }, entries });
    }

    fn send(&mut self, cx: &Arc<Context>, payload: Payload) {
        let is_behind = self.marks.len() > 1;
        self.ship_due = cx.host.uptime() + if is_behind { Duration::ZERO } else { SHIP_INTERVAL };
        self.upload.start(cx, self.chain, Kind::Log(self.sealed), move || Ok(payload.encode()));
    }
}
