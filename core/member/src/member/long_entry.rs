//! An entry that looks at many keys: it takes long, so another thread may apply it, which has the state and the watchers as long
//! as that takes. Raft and the log go on meanwhile. All else waits, as nobody else can look at the state.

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

/// The entry, and all that applying it may touch.
#[derive(Debug)]
pub struct LongEntry<'a> {
    state: &'a mut State,
    hub: &'a mut Hub,
    entry: raftpb::Entry,
    context: Context,
}

/// What came of it, for [`Member::long_entry_applied`].
#[derive(Debug)]
pub struct LongEntryApplied {
    entry: raftpb::Entry,
    applied: Applied,
    changes: usize,
}

impl LongEntry<'_> {
    /// An error is a fault: the process must stop.
    pub fn apply(self) -> Result<LongEntryApplied, state::Error> {
        let LongEntry { state, hub, entry, context } = self;
        let applied = state.apply(&entry, &context)?;
        super::notify(hub, state)?;
        let changes = state.changes().len();
        // To free them takes long, too.
        state.forget_changes();
        Ok(LongEntryApplied { entry, applied, changes })
    }
}

/// The member without its state: it keeps its place in the cluster.
#[derive(Debug)]
pub struct RaftHalf<'a> {
    consensus: &'a mut Consensus,
    timeline: &'a mut Timeline,
    deferred: &'a mut Turn,
}

impl RaftHalf<'_> {
    pub fn set_time(&mut self, now_ms: u64) {
        self.consensus.set_time(now_ms);
    }

    /// One heartbeat interval has passed.
    pub fn tick(&mut self) {
        self.consensus.tick();
    }

    /// A message from a peer. What must be compared with the state waits: see [`RaftHalf::takes`].
    pub fn step(&mut self, message: &raftpb::Message) -> Result<(), crate::raft::Refused> {
        self.consensus.step(message)
    }

    /// Whether such messages need no state.
    pub fn takes(kind: MessageType) -> bool {
        !matches!(kind, MessageType::MsgProp | MessageType::MsgSnap)
    }

    /// The log writer has finished something. No received snapshot is among it: nothing is applied while one is on its way.
    pub fn log_done(&mut self, done: LogDone, now_ms: u64, out: &mut Outputs) {
        match done {
            LogDone::Persisted(number) => {
                self.timeline.durable(number, now_ms);
                self.consensus.persisted(number);
            }
            LogDone::SnapshotSaved { index } => out.notices.push(Notice::SnapshotSaved { index }),
        }
    }

    /// Has raft do what there is to do. Only jobs for the log and messages come out; the rest comes when the entry is applied.
    pub fn turn(&mut self, now_ms: u64, out: &mut Outputs) {
        let mut turn = self.consensus.turn(now_ms);
        for job in turn.persist.extract_if(.., |job| job.snapshot.is_none()) {
            if let Some(last) = job.entries.last() {
                self.timeline.handed(job.number, last.index(), now_ms);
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

    /// The next entry, if it takes long: nothing is applied before [`Member::long_entry_applied`] has been told of it.
    pub fn take_long_entry(&mut self) -> Option<(LongEntry<'_>, RaftHalf<'_>)> {
        if !self.queue.long_entry_next {
            return None;
        }
        let entry = self.queue.entries.pop_front()?;
        let context = self.context();
        let Member { state, watches, consensus, stats, queue, .. } = self;
        let (hub, timeline, deferred) = (&mut watches.hub, &mut stats.timeline, &mut queue.deferred);
        Some((LongEntry { state, hub, entry, context }, RaftHalf { consensus, timeline, deferred }))
    }

    /// The entry is applied.
    pub fn long_entry_applied(&mut self, done: LongEntryApplied, out: &mut Outputs) {
        let LongEntryApplied { entry, applied, changes } = done;
        self.queue.long_entry_next = false;
        self.entry_applied(&entry, applied, changes, out);
        let deferred = std::mem::take(&mut self.queue.deferred);
        self.take_turn(deferred, out);
        self.applied_to(out);
    }
}
