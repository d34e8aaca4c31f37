//! The [`Driver`] trait, through which the server's state machine reaches clocks, disks and the network. The crate's
//! documentation lists what an implementation must do.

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

    /// Returns the oldest result of a background job that the server has not taken yet, if there is one.
    fn job_result(&mut self, server: &mut Server) -> Option<JobResult>;

    /// Serves the clients' plain HTTP (not gRPC) requests, which [`Server::on_client_event`] hands back to the driver.
    fn http_requests(&mut self, _server: &mut Server) {}

    fn execute(&mut self, output: Output);

    /// Tells the driver of a change in the local member's state, such as a new membership, for logs and metrics.
    fn notify(&mut self, _notice: Notice, _member: &Member) {}

    /// Reports that the member has had no leader for a while, or has one again.
    fn notify_leader(&mut self, _notice: LeaderNotice) {}

    /// Sends the responses that are queued in `outbox` to their clients, and empties it.
    fn deliver(&mut self, outbox: &mut Outbox);

    /// Applies a log entry that touches many keys and so takes long. A driver with threads applies it on another thread
    /// and meanwhile calls [`RaftOnly::turn`], so that raft heartbeats continue.
    fn apply_long_entry(
        &mut self,
        entry: LongEntry<'_>,
        _raft: RaftOnly<'_>,
    ) -> Result<LongEntryApplied, state::Error> {
        entry.apply()
    }

    /// Called in every iteration of the main loop during a graceful shutdown. Stops accepting requests, and returns true
    /// once all responses are sent.
    fn drain_connections(&mut self) -> bool {
        true
    }

    fn observe(&mut self, _phase: Phase, _server: &mut Server) {}
}

/// The part of a server that keeps running while another thread applies an entry that touches many keys: raft and its log.
#[derive(Debug)]
pub struct RaftOnly<'a> {
    raft: RaftHalf<'a>,
    timers: &'a mut Timers,
    out: &'a mut Outputs,
    /// False if the member's [`crate::Standing`] forbids it to run raft.
    runs_raft: bool,
}

impl<'a> RaftOnly<'a> {
    pub(super) fn new(
        raft: RaftHalf<'a>,
        timers: &'a mut Timers,
        out: &'a mut Outputs,
        runs_raft: bool,
    ) -> Self {
        RaftOnly { raft, timers, out, runs_raft }
    }

    /// Returns true for the raft message types that [`RaftOnly::turn`] can handle while another thread applies a slow
    /// entry. The driver must hold back all other inputs until the next [`Server::turn`].
    pub fn accepts(kind: MessageType) -> bool {
        RaftHalf::takes(kind)
    }

    pub fn turn(&mut self, logged: Vec<LogDone>, messages: Vec<Message>, driver: &mut impl Driver) {
        let now = driver.now();
        self.raft.set_time(now);
        for done in logged {
            self.raft.log_done(done, now, self.out);
        }
        if !self.runs_raft {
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

/// Passes raft's WAL jobs and outgoing messages to the driver.
pub(super) fn dispatch_raft(out: &mut Outputs, driver: &mut impl Driver) {
    for job in out.log.drain(..) {
        driver.execute(Output::Log(job));
    }
    if !out.messages.is_empty() {
        driver.execute(Output::Messages(std::mem::take(&mut out.messages)));
    }
}
