//! The interface through which a server reaches the outside. The crate's documentation lists a driver's duties.

use super::Server;
use crate::{
    io::{JobResult, Output, PeerEvent, Phase},
    leaderless::LeaderNotice,
    timers::Timers,
};
use call::Outbox;
use member::{LongEntry, LongEntryApplied, Member, Notice, Outputs, RaftHalf, log_writer::LogDone};
use proto::raftpb::{Message, MessageType};
use units::Time;

pub trait Driver {
    /// Reads a monotonic clock.
    fn now(&self) -> Time;

    /// Reads the wall clock, which may step in either direction. It decides when signed tokens expire, and no timer
    /// depends on it.
    fn unix_ms(&self) -> u64 {
        self.now().0
    }

    /// Returns the events that have arrived from other members.
    fn peer_events(&mut self) -> Vec<PeerEvent>;

    /// Passes each event that has arrived from clients to [`Server::on_client_event`].
    fn client_events(&mut self, server: &mut Server);

    /// Returns the oldest result of a job, if there is one.
    fn job_result(&mut self, server: &mut Server) -> Option<JobResult>;

    /// Serves the plain HTTP requests that [`Server::on_client_event`] has returned.
    fn http_requests(&mut self, _server: &mut Server) {}

    fn execute(&mut self, output: Output);

    /// The member's files, if this driver saves received snapshots there. The server reads a few pages of each.
    fn files(&self) -> Option<upkeep::repair::Files> {
        None
    }

    /// Reports a change in the member, for logs and metrics.
    fn notify(&mut self, _notice: Notice, _member: &Member) {}

    /// Reports that the member has had no leader for a while, or has one again.
    fn notify_leader(&mut self, _notice: LeaderNotice) {}

    /// Sends the outbox's responses to their clients and empties it.
    fn deliver(&mut self, outbox: &mut Outbox);

    /// Applies an entry that touches many keys. A driver with threads applies it on another thread and meanwhile calls
    /// [`RaftOnly::turn`], so that heartbeats continue.
    fn apply_long_entry(
        &mut self,
        entry: LongEntry<'_>,
        _raft: RaftOnly<'_>,
    ) -> Result<LongEntryApplied, state::Error> {
        entry.apply()
    }

    /// Called in every turn of a shutdown. Stops accepting calls, and returns true once all responses are sent.
    fn drain_connections(&mut self) -> bool {
        true
    }

    fn observe(&mut self, _phase: Phase, _server: &mut Server) {}
}

/// The part of a server that keeps running while a long entry has borrowed the state: raft and its log.
#[derive(Debug)]
pub struct RaftOnly<'a> {
    raft: RaftHalf<'a>,
    timers: &'a mut Timers,
    out: &'a mut Outputs,
    /// See [`upkeep::Upkeep::is_suspended`].
    is_suspended: bool,
}

impl<'a> RaftOnly<'a> {
    pub(super) fn new(
        raft: RaftHalf<'a>,
        timers: &'a mut Timers,
        out: &'a mut Outputs,
        is_suspended: bool,
    ) -> Self {
        RaftOnly { raft, timers, out, is_suspended }
    }

    /// Returns true for the messages that [`RaftOnly::turn`] takes. The driver keeps all other inputs for the server's
    /// next turn.
    pub fn accepts(kind: MessageType) -> bool {
        RaftHalf::takes(kind)
    }

    pub fn turn(&mut self, logged: Vec<LogDone>, messages: Vec<Message>, driver: &mut impl Driver) {
        let now = driver.now();
        self.raft.set_time(now);
        for done in logged {
            self.raft.log_done(done, now, self.out);
        }
        if self.is_suspended {
            return;
        }

        for refused in messages.iter().filter_map(|message| self.raft.step(message).err()) {
            driver.execute(Output::MessageRefused(refused));
        }

        for _ in 0..self.timers.take_ticks(now) {
            self.raft.tick();
        }
        self.raft.turn(now, self.out);
        dispatch_raft(self.out, driver);
    }
}

/// Hands over raft's log jobs and messages.
pub(super) fn dispatch_raft(out: &mut Outputs, driver: &mut impl Driver) {
    for job in out.log.drain(..) {
        driver.execute(Output::Log(job));
    }
    if !out.messages.is_empty() {
        driver.execute(Output::Messages(std::mem::take(&mut out.messages)));
    }
}
