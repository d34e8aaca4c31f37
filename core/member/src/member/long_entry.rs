//! Log entries that take long to apply, because they visit many keys or hash a password. The caller of [`Member`] may
//! apply them on another thread.
//!
//! That thread borrows the state and the watchers. Raft and the log keep running, and all other work waits.

use super::Member;
use crate::{
    consensus::{Consensus, Turn},
    log_writer::{LogDone, LogJob},
    outputs::{Notice, Outputs},
    timeline::Timeline,
};
use mvcc::watch::Hub;
use proto::raftpb::{self, MessageType};
use state::{Applied, Context, State};
use units::Time;

/// An entry that is slow to apply, with exclusive access to the state and the watchers, so that another thread can apply it.
#[derive(Debug)]
pub struct LongEntry<'a> {
    state: &'a mut State,
    hub: &'a mut Hub,
    entry: raftpb::Entry,
    context: Context,
    started_at: Time,
}

/// The result to pass to [`Member::long_entry_applied`].
#[derive(Debug)]
pub struct LongEntryApplied {
    entry: raftpb::Entry,
    applied: Applied,
    changes: usize,
    started_at: Time,
}

impl LongEntry<'_> {
    /// Applies the entry. An error is fatal.
    pub fn apply(self) -> Result<LongEntryApplied, state::Error> {
        let LongEntry { state, hub, entry, context, started_at } = self;
        let applied = state.apply(&entry, &context)?;
        super::watches::notify(hub, state);

        let changes = state.changes().len();
        // Freeing the entry's list of key changes is slow too, so do it on this thread instead of the main loop.
        state.clear_changes();
        Ok(LongEntryApplied { entry, applied, changes, started_at })
    }
}

/// The part of the member that keeps raft running while another thread applies a [`LongEntry`].
#[derive(Debug)]
pub struct RaftHalf<'a> {
    consensus: &'a mut Consensus,
    timeline: &'a mut Timeline,
    deferred: &'a mut Turn,
}

impl RaftHalf<'_> {
    pub fn set_time(&mut self, now: Time) {
        self.consensus.set_time(now);
    }

    /// Advances raft's timers by one tick. Call this once per heartbeat interval.
    pub fn tick(&mut self) {
        self.consensus.tick();
    }

    /// Handles a peer's message, which must be of a kind that needs no access to the state machine; see [`RaftHalf::takes`].
    pub fn step(&mut self, message: &raftpb::Message) -> Result<(), crate::raft::Refused> {
        self.consensus.step(message)
    }

    /// True if raft messages of this kind can be handled while another thread has the state machine, to apply a slow entry.
    pub fn takes(kind: MessageType) -> bool {
        !matches!(kind, MessageType::MsgProp | MessageType::MsgSnap)
    }

    /// Handles the completion of a write to the WAL. Unlike [`Member::log_done`], this need not handle a received
    /// snapshot, because no entry is applied while a snapshot is being installed.
    pub fn log_done(&mut self, done: LogDone, now: Time, out: &mut Outputs) {
        match done {
            LogDone::Persisted(number) => {
                self.timeline.durable(number, now);
                self.consensus.persisted(number);
            }
            LogDone::SnapshotSaved { index } => out.notices.push(Notice::SnapshotSaved { index }),
        }
    }

    /// Runs raft while another thread applies a slow entry, and outputs the WAL writes and the messages to peers.
    /// Raft's other output is deferred until that entry is applied.
    pub fn turn(&mut self, now: Time, out: &mut Outputs) {
        let mut turn = self.consensus.turn(now);

        // Installing or sending a snapshot needs the state machine, which another thread is using. So the WAL writes
        // and messages that carry a snapshot stay in `turn`, which is handled later.
        for job in turn.persist.extract_if(.., |job| job.snapshot.is_none()) {
            if let Some(last) = job.entries.last() {
                self.timeline.handed(job.number, last.raft_index(), now);
            }
            out.log.push(LogJob::Persist(job));
        }
        out.messages.extend(turn.messages.extract_if(.., |message| message.r#type() != MessageType::MsgSnap));

        self.deferred.append(turn);
    }
}

impl Member {
    pub fn has_long_entry(&self) -> bool {
        self.queue.long_entry_next
    }

    /// Takes the next entry if it is too slow to apply on the main loop, together with the part of the member that
    /// keeps raft running. Applying pauses until [`Member::long_entry_applied`] is called.
    pub fn take_long_entry(&mut self) -> Option<(LongEntry<'_>, RaftHalf<'_>)> {
        if !self.queue.long_entry_next {
            return None;
        }

        let entry = self.queue.entries.pop_front()?;
        let context = self.context();
        let started_at = self.now;

        let Member { state, hub, consensus, stats, queue, .. } = self;
        Some((
            LongEntry { state, hub, entry, context, started_at },
            RaftHalf { consensus, timeline: &mut stats.timeline, deferred: &mut queue.deferred },
        ))
    }

    /// Takes the result of a slow entry that another thread has applied, and handles the raft output that was deferred
    /// meanwhile.
    pub fn long_entry_applied(&mut self, done: LongEntryApplied, out: &mut Outputs) {
        let LongEntryApplied { entry, applied, changes, started_at } = done;
        if self.state.members().len() > 1 {
            self.expiry.clock.wait_for_followers(self.now.since(started_at));
        }

        self.queue.long_entry_next = false;
        self.entry_applied(&entry, applied, changes, out);

        let deferred = std::mem::take(&mut self.queue.deferred);
        self.take_turn(deferred, out);
        self.applied_to(out);
    }
}
