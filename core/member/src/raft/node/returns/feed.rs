//! The entries from the WAL that a follower has not acknowledged yet, and the pace at which they are sent.
//!
//! A follower that cannot apply as fast as it receives drops entries. So the bytes in flight start small, grow with each
//! acknowledgement, and start over after a rejection. No timeout guesses at a loss: an empty append asks the follower.

use crate::raft::convert;
use messages::log::EntryId;
use raft::eraftpb::Entry;
use std::collections::VecDeque;
use units::{Index, Term};

/// At most about this many chunks are in memory for one follower.
const CHUNKS_AHEAD: usize = 8;
/// A turn sends one message of at most this many entries. That is four times what it applies, so the follower gains on the
/// writes. With far more, the turns would get so long that the leader's own applying falls behind.
const MESSAGE_ENTRIES_MAX: usize = 512;
/// The bytes in flight at first, and after a rejection.
const FIRST_BYTES: usize = 32 << 10;
/// A rejection of an acknowledged entry may be a late one. This many in a row are not.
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
    /// The first message reaches at least to this index, so that the follower can compare its committed entries.
    compared: Index,
    /// `None` until the follower has shown that its log matches.
    acknowledged: Option<Index>,
    /// The number of `entries` in flight.
    sent: usize,
    sent_bytes: usize,
    sent_bytes_max: usize,
    /// Ticks for which entries have been in flight without an acknowledgement.
    waited_ticks: usize,
    /// True once an empty append has asked about the first message.
    has_asked: bool,
    /// The rejections of `before`.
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

    /// True if more should be read. The entries after `compacted` are in memory anyway.
    pub fn wants_entries(&self, compacted: Index) -> bool {
        let has_room = self.bytes < CHUNKS_AHEAD * self.chunk_bytes;
        // Even without room, the first message needs all entries up to `compared`.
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
        // Before the first message, an acknowledgement can only be a late one.
        if index < self.before.index || !self.has_matched() && self.sent == 0 {
            return;
        }

        // Raft takes nothing from an append that begins before its commit index, as the first one may.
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

    /// The follower lacks the entry at `index`. Sending starts over at the next tick.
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

    /// True if the follower's log is not the one that it seemed to be.
    pub fn is_contradicted(&self) -> bool {
        self.contradictions >= CONTRADICTIONS_MAX
    }

    /// If an acknowledgement is overdue, returns the entry for which an empty append should ask. `last` ends the leader's log.
    pub fn tick(&mut self, election_ticks: usize, last: EntryId) -> Option<EntryId> {
        self.waited_ticks += usize::from(self.sent > 0);
        self.sent_bytes_max = self.sent_bytes_max.max(FIRST_BYTES);
        if self.has_matched() {
            return (self.waited_ticks > 1).then(|| self.last_sent());
        }

        // The follower must not match without comparing the first message, so it is asked for an entry that it lacks.
        // The wait lets the answers to earlier questions pass.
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
