//! The entries from the WAL that a follower has not acknowledged yet, and the pace at which they are sent.
//!
//! A follower that cannot apply as fast as it receives drops entries. So the bytes in flight start small, grow with
//! each acknowledgement, and start over after a rejection. Nothing is resent on a timeout alone: an empty append first
//! asks the follower whether it has the entries.

use crate::raft::convert;
use messages::log::EntryId;
use raft::eraftpb::Entry;
use std::collections::VecDeque;
use units::{Index, Term};

/// About this many WAL reads, of `chunk_bytes` each, may be buffered for one follower.
const CHUNKS_AHEAD: usize = 8;
/// Maximum entries per append to a follower that catches up from the WAL. It gets one append per turn of the main loop.
/// This is four times as many entries as a turn applies, so the follower catches up faster than new writes arrive. A much
/// higher value would make the turns so long that the leader falls behind in applying entries.
const MESSAGE_ENTRIES_MAX: usize = 512;
/// The limit on the bytes in flight to a follower when its catch-up from the WAL begins, and again after it rejects an append.
const FIRST_BYTES: usize = 32 << 10;
/// The follower's log counts as diverged once it has rejected this many appends in a row that follow an entry that it
/// should have. Fewer rejections may just be delayed responses.
const CONTRADICTIONS_MAX: u32 = 10;

/// The contents of an append message.
pub struct Append {
    pub after: EntryId,
    pub entries: Vec<Entry>,
}

pub struct Feed {
    /// The entry before `entries`. Its term is 0 until the first entries have been read.
    before: EntryId,
    entries: VecDeque<Entry>,
    bytes: usize,
    chunk_bytes: usize,
    /// The first append must reach at least this index, so that the follower can compare its committed entries with the leader's.
    compared: Index,
    /// The highest index that the follower has acknowledged; `None` until it has shown that its log matches.
    acknowledged: Option<Index>,
    /// The number of `entries` in flight.
    sent: usize,
    sent_bytes: usize,
    sent_bytes_max: usize,
    /// Ticks for which entries have been in flight without an acknowledgement.
    waited_ticks: usize,
    /// True once an empty append has been sent to find out whether the first append was lost.
    has_asked: bool,
    /// The number of consecutive rejections in which the follower has said that it lacks the entry `before`, although it
    /// should have it.
    contradictions: u32,
}

fn weight(entry: &Entry) -> usize {
    size_of::<Entry>() + entry.data.len() + entry.context.len()
}

fn id_of(entry: &Entry) -> EntryId {
    EntryId { term: Term(entry.term), index: Index(entry.index) }
}

impl Feed {
    pub fn new(start: Index, compared: Index, chunk_bytes: usize) -> Feed {
        Feed {
            before: EntryId { term: Term::ZERO, index: start },
            entries: VecDeque::new(),
            bytes: 0,
            chunk_bytes,
            compared,
            acknowledged: None,
            sent: 0,
            sent_bytes: 0,
            sent_bytes_max: FIRST_BYTES,
            waited_ticks: 0,
            has_asked: false,
            contradictions: 0,
        }
    }

    pub fn has_matched(&self) -> bool {
        self.acknowledged.is_some()
    }

    pub fn last_sent(&self) -> EntryId {
        self.sent.checked_sub(1).map_or(self.before, |last| id_of(&self.entries[last]))
    }

    fn last_read(&self) -> Index {
        self.before.index + self.entries.len() as u64
    }

    /// True if more of the WAL should be read. The entries after `compacted` need no read, since they are in the in-memory log.
    pub fn wants_entries(&self, compacted: Index) -> bool {
        let has_room = self.bytes < CHUNKS_AHEAD * self.chunk_bytes;
        // Even if the buffer is full, read up to `compared`: the first append must reach that index, so that the follower
        // can compare its committed entries with the leader's.
        let wanted = if has_room { compacted } else { self.compared };
        self.last_read() < wanted
    }

    pub fn extend(&mut self, start_term: Term, entries: Vec<Entry>) {
        assert!(
            entries.first().is_none_or(|first| Index(first.index) == self.last_read() + 1),
            "entries have no gap"
        );
        if self.before.term == Term::ZERO {
            self.before.term = start_term;
        }

        self.bytes += entries.iter().map(weight).sum::<usize>();
        self.entries.extend(entries);
        self.drop_acknowledged();
    }

    pub fn on_acknowledged(&mut self, index: Index) {
        // Ignore stale acknowledgements, which includes any that arrives before the first append was sent.
        if index < self.before.index || !self.has_matched() && self.sent == 0 {
            return;
        }

        // If this is the first acknowledgement, treat the entries in flight as unsent. The first append may begin before
        // the follower's commit index, and a follower takes no entries from such an append.
        if !self.has_matched() {
            self.sent = 0;
            self.sent_bytes = 0;
        }
        self.acknowledged = self.acknowledged.max(Some(index));
        self.drop_acknowledged();
    }

    fn drop_acknowledged(&mut self) {
        while Some(self.before.index) < self.acknowledged
            && let Some(entry) = self.entries.pop_front()
        {
            self.before = id_of(&entry);
            self.contradictions = 0;
            self.bytes -= weight(&entry);
            if self.sent > 0 {
                self.sent -= 1;
                self.sent_bytes -= weight(&entry);
                self.sent_bytes_max += weight(&entry);
                self.waited_ticks = 0;
            }
        }
    }

    /// Handles a rejection, which says that the follower lacks the entry at `index`. Sending starts over at the next tick.
    pub fn on_rejected(&mut self, index: Index) {
        let has_lost_first = !self.has_matched() && self.has_asked;
        let is_in_flight = (self.before.index..=self.last_sent().index).contains(&index);
        if self.sent == 0 || !(has_lost_first || is_in_flight) {
            return;
        }

        self.contradictions += u32::from(index == self.before.index);
        self.sent = 0;
        self.sent_bytes = 0;
        self.sent_bytes_max = 0;
        self.waited_ticks = 0;
        self.has_asked = false;
    }

    /// True if the follower keeps rejecting an entry that it should have, so that it needs a snapshot.
    pub fn is_contradicted(&self) -> bool {
        self.contradictions >= CONTRADICTIONS_MAX
    }

    /// Advances the timer. If an acknowledgement is overdue, returns the entry with which an empty append should probe
    /// the follower. `last` is the last entry of the leader's log.
    pub fn tick(&mut self, election_ticks: usize, last: EntryId) -> Option<EntryId> {
        self.waited_ticks += usize::from(self.sent > 0);
        self.sent_bytes_max = self.sent_bytes_max.max(FIRST_BYTES);
        if self.has_matched() {
            return (self.waited_ticks > 1).then(|| self.last_sent());
        }

        // The first append is unanswered, so probe with an empty append after the leader's last entry, which the follower
        // lacks. A probe that the follower accepted would count as a match, although it has not compared its committed
        // entries with the leader's. Wait an election timeout first, so that the responses to earlier probes have arrived.
        self.has_asked = self.waited_ticks >= election_ticks;
        self.has_asked.then_some(last)
    }

    pub fn can_send(&self) -> bool {
        let may_go_on = self.has_matched() || self.sent == 0 && self.last_read() >= self.compared;
        may_go_on && self.sent < self.entries.len() && self.sent_bytes < self.sent_bytes_max
    }

    pub fn next_append(&mut self) -> Option<Append> {
        if !self.can_send() {
            return None;
        }

        let after = self.last_sent();
        let bytes_max = self.sent_bytes_max.min(self.sent_bytes + self.chunk_bytes);
        let mut entries = Vec::new();
        for entry in self.entries.range(self.sent..) {
            let is_full = self.sent_bytes >= bytes_max || entries.len() >= MESSAGE_ENTRIES_MAX;
            if is_full && Index(entry.index) > self.compared {
                break;
            }
            self.sent_bytes += weight(entry);
            entries.push(convert::clone_entry(entry));
        }

        self.sent += entries.len();
        Some(Append { after, entries })
    }
}
