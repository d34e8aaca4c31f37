//! What an actor (a client, a watcher, a lease's keeper, the operator) sees of the world, and what it can do.
//!
//! It never lets an actor look inside a member: only at what a client of the cluster could know, and at who is up.

use crate::{
    evidence::Evidence,
    rpc::{CallId, Request, call_id},
    schedule::Micros,
};
use seeded::Rng;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Actor {
    Client(usize),
    Watcher(usize),
    Keeper(usize),
    Operator,
}

/// A machine as seen from outside.
#[derive(Clone, Debug)]
pub struct MachineView {
    pub member_id: u64,
    pub up: bool,
    pub leads: bool,
    /// It leads, and no other has led in a later term.
    pub leads_last: bool,
    pub learner: bool,
    /// Of its store; 0 when it is down.
    pub revision: i64,
    /// Another number after each start.
    pub incarnation: u64,
}

#[derive(Debug)]
pub enum Act {
    Wake(Micros),
    /// The answer comes within `patience`, or the caller gives up.
    Call {
        call: CallId,
        slot: usize,
        request: Request,
        timeout: Micros,
    },
    /// A stream to a member begins, with its first request; it lasts until it is hung up or breaks.
    Open {
        call: CallId,
        slot: usize,
        request: Request,
        /// It is to end when there is no leader.
        needs_leader: bool,
    },
    /// A further request on a stream.
    Transmit {
        call: CallId,
        request: Request,
    },
    /// The stream's client reads again, or stops reading for a while.
    Read {
        call: CallId,
        reads: bool,
    },
    HangUp(CallId),
}

#[derive(Debug)]
pub struct Scene<'a> {
    pub now: Micros,
    pub draw: &'a mut Rng,
    pub evidence: &'a mut Evidence,
    pub slots: &'a [MachineView],
    /// Voters, as the leader says; 0 without one.
    pub voters: usize,
    /// Since when one member leads and no other believes that it does.
    pub led_since: Option<Micros>,
    /// No new work: everything is about to be checked.
    pub closing: bool,
    pub acts: Vec<Act>,
    pub calls_made: &'a mut u64,
}

impl Scene<'_> {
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

    /// A machine that is up and may take writes, if there is one.
    pub fn any_up(&mut self) -> Option<usize> {
        let up: Vec<usize> =
            (0..self.slots.len()).filter(|s| self.slots[*s].up && !self.slots[*s].learner).collect();
        self.draw.try_pick(&up).copied()
    }

    pub fn leader(&self) -> Option<usize> {
        self.slots.iter().position(|slot| slot.up && slot.leads)
    }
}
