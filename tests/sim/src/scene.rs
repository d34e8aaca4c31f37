//! The interface between the world and an actor (a client, a watcher, a lease keeper or the operator).
//!
//! An actor reaches the members only through calls. It also gets a read-only summary of each machine, with which it
//! chooses its calls and judges the responses.

use crate::{
    evidence::Evidence,
    rpc::{CallId, Request, call_id},
    schedule::Micros,
};
use seeded::Rng;
use units::MemberId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Actor {
    Client(usize),
    Watcher(usize),
    Keeper(usize),
    Operator,
    /// The probe of the machine with this index.
    Probe(usize),
    Administrator,
}

/// A machine as seen from outside.
#[derive(Clone, Debug)]
pub struct MachineView {
    pub member_id: MemberId,
    /// True if the process is running and finds itself in its own member list.
    pub up: bool,
    /// True if the member considers itself the leader.
    pub leads: bool,
    pub learner: bool,
    /// The store's revision, or 0 while the machine is down.
    pub revision: i64,
    /// Changes at each restart.
    pub incarnation: u64,
}

/// An action that an actor asks the world to carry out. A `slot` is the index of a machine.
#[derive(Debug)]
pub enum Act {
    Wake(Micros),
    /// Makes a call, and cancels it after `timeout`.
    Call {
        call: CallId,
        slot: usize,
        request: Request,
        timeout: Micros,
    },
    /// Opens a stream with its first request. It stays open until it is closed or breaks.
    Open {
        call: CallId,
        slot: usize,
        request: Request,
        /// True if the stream must end when there is no leader.
        needs_leader: bool,
    },
    /// A further request on a stream.
    Transmit {
        call: CallId,
        request: Request,
    },
    /// Resumes or pauses reading from a stream.
    Read {
        call: CallId,
        reads: bool,
    },
    HangUp(CallId),
    /// Sends this token with the actor's further calls. The actors that never log in use root's latest token.
    LogIn {
        token: String,
        is_root: bool,
    },
}

/// An actor's view of the world during one event, and the actions that it has requested.
#[derive(Debug)]
pub struct Scene<'a> {
    pub now: Micros,
    /// The seeded random number generator.
    pub draw: &'a mut Rng,
    pub evidence: &'a mut Evidence,
    /// All machines. A machine's index here is called its slot.
    pub slots: &'a [MachineView],
    /// The number of voters according to the leader, or 0 without a leader.
    pub voters: usize,
    /// True during the final checks, when actors must start no new work.
    pub closing: bool,
    pub acts: Vec<Act>,
    pub calls_made: &'a mut u64,
}

impl Scene<'_> {
    /// Schedules this actor to run again in `after` microseconds.
    pub fn wake(&mut self, after: Micros) {
        self.acts.push(Act::Wake(after));
    }

    fn new_call(&mut self) -> CallId {
        *self.calls_made += 1;
        call_id(*self.calls_made)
    }

    pub fn call(&mut self, slot: usize, request: Request, timeout: Micros) -> CallId {
        let call = self.new_call();
        self.acts.push(Act::Call { call, slot, request, timeout });
        call
    }

    pub fn open(&mut self, slot: usize, request: Request, needs_leader: bool) -> CallId {
        let call = self.new_call();
        self.acts.push(Act::Open { call, slot, request, needs_leader });
        call
    }

    /// Returns the index of a random machine that is up and not a learner, if there is one.
    pub fn any_up(&mut self) -> Option<usize> {
        let up: Vec<usize> =
            (0..self.slots.len()).filter(|s| self.slots[*s].up && !self.slots[*s].learner).collect();
        self.draw.try_pick(&up).copied()
    }

    pub fn leader(&self) -> Option<usize> {
        self.slots.iter().position(|slot| slot.up && slot.leads)
    }
}
