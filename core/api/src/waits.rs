//! The table of calls that cannot be answered yet.
//!
//! A call waits for one thing at a time, and each wait ends once. When a call is canceled, its wait normally stays in
//! the table until it completes or expires. The network then drops the response. A wait without a server deadline might
//! never end, so canceling removes it at once. So a read that is canceled while it waits for its round still runs,
//! although a reader thread skips the job of a canceled call. A waiting read is dropped at the first tick after its
//! deadline.

use crate::{
    call_map::{CallMap, KeyedHash},
    continuation::Continuation,
    slow::CallTiming,
};
use call::{CallId, peer::RequestId};
use member::journal::Journal;
use rustc_hash::FxHashMap;
use slab::Slab;
use std::{
    cmp::Reverse,
    collections::{BinaryHeap, VecDeque},
};
use units::{Index, Time};

/// The sender of a request: a client, or another member that uses HTTP on the peer port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requester {
    Client(CallId),
    Peer(RequestId),
}

impl Requester {
    /// Returns the client's call ID. Panics for a peer, so use this only for requests that peers cannot make.
    pub fn client(self) -> CallId {
        match self {
            Requester::Client(id) => id,
            Requester::Peer(_) => unreachable!("peers cannot make this request"),
        }
    }
}

impl From<CallId> for Requester {
    fn from(id: CallId) -> Requester {
        Requester::Client(id)
    }
}

impl From<RequestId> for Requester {
    fn from(id: RequestId) -> Requester {
        Requester::Peer(id)
    }
}

/// Identifies a wait. Tickets are drawn from the member's request IDs, and a proposal's ticket is its request ID.
pub type Ticket = u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitFor {
    Proposal,
    /// A ReadIndex round, and then a turn that has not yet reached its limit of response bytes.
    Read,
    /// The applied index must reach this value.
    Applied(Index),
    /// The count of committed backend batches must reach this value.
    Commit(u64),
    /// The leader's response to a forwarded request.
    Leader,
    /// A job on a reader thread.
    Reader,
    /// A password or token job.
    Secret,
    /// A leadership transfer.
    Transfer,
    /// The subrequests of a lock or election call.
    Recipe,
}

#[derive(Debug)]
pub struct Wait {
    pub requester: Requester,
    pub reason: WaitFor,
    pub next: Continuation,
    pub since: Time,
    pub timing: CallTiming,
}

/// The times, on the member's clock, at which a wait expires.
#[derive(Clone, Copy, Debug)]
pub struct Deadline {
    /// `Time::MAX` if the server sets no limit. Waits that share a [`timer_queue`] must be added in the order of this
    /// value.
    pub server_at: Time,
    pub client_at: Option<Time>,
}

impl Deadline {
    pub const NONE: Deadline = Deadline { server_at: Time::MAX, client_at: None };

    pub fn at(server_at: Time) -> Deadline {
        Deadline { server_at, client_at: None }
    }

    pub fn client_only(self) -> Deadline {
        Deadline { server_at: Time::MAX, ..self }
    }
}

#[derive(Debug)]
pub struct Expired {
    pub ticket: Ticket,
    pub wait: Wait,
    /// True if the deadline that passed was the client's.
    pub by_client: bool,
}

/// The proposal counts that the metrics report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProposalCounts {
    pub pending: usize,
    /// Counts the proposals that expired or were canceled.
    pub failed: u64,
}

/// The number of values that [`timer_queue`] returns.
const TIMER_QUEUES: usize = 4;

#[derive(Debug, Default)]
pub struct Waits {
    /// The position of each wait in `slots`. Waits are large, and a hash table would scatter them over more memory than
    /// the CPU cache holds.
    calls: FxHashMap<Ticket, usize>,
    slots: Slab<Wait>,
    /// The waits without a server deadline, which must end when their call is canceled.
    unbounded: CallMap<Ticket>,
    server_timers: [VecDeque<(Time, Ticket)>; TIMER_QUEUES],
    client_timers: BinaryHeap<Reverse<(Time, Ticket)>>,
    /// The waits for [`WaitFor::Applied`] with their indexes, oldest first.
    applied: VecDeque<(Index, Ticket)>,
    /// The waits for [`WaitFor::Commit`] with their batch counts, oldest first.
    committed: VecDeque<(u64, Ticket)>,
    /// Reads that may run as soon as a turn has room for their responses.
    readable: VecDeque<Ticket>,
    /// Requests to send to the leader, each with the time of its next attempt.
    forwards: Vec<(Time, Ticket)>,
    /// Maps the request ID of a proposal to the ticket of the wait that depends on it. These proposals have no wait of
    /// their own; see [`Waits::add_prerequisite`].
    prerequisites: FxHashMap<u64, Ticket>,
    proposals: ProposalCounts,
    pub proposed: Journal<(Requester, Ticket)>,
}

impl Waits {
    pub fn new(hash: KeyedHash) -> Waits {
        Waits { unbounded: CallMap::with_hasher(hash), ..Waits::default() }
    }

    #[inline]
    pub fn add(&mut self, ticket: Ticket, deadline: Deadline, wait: Wait) {
        let slot = self.slots.insert(wait);
        self.register(ticket, deadline, slot);
    }

    fn register(&mut self, ticket: Ticket, deadline: Deadline, slot: usize) {
        let wait = &self.slots[slot];
        match wait.reason {
            WaitFor::Applied(index) => self.applied.push_back((index, ticket)),
            WaitFor::Commit(batch) => self.committed.push_back((batch, ticket)),
            WaitFor::Proposal => {
                self.proposals.pending += 1;
                self.proposed.add(|| (wait.requester, ticket));
            }
            WaitFor::Read
            | WaitFor::Leader
            | WaitFor::Reader
            | WaitFor::Secret
            | WaitFor::Transfer
            | WaitFor::Recipe => {}
        }

        match (deadline.server_at, wait.requester) {
            (Time::MAX, Requester::Client(call)) => drop(self.unbounded.insert(call, ticket)),
            (Time::MAX, Requester::Peer(_)) => {}
            (server_at, _) => self.server_timers[timer_queue(wait.reason)].push_back((server_at, ticket)),
        }
        if let Some(at) = deadline.client_at.filter(|at| *at < deadline.server_at) {
            self.client_timers.push(Reverse((at, ticket)));
        }

        self.calls.insert(ticket, slot);
    }

    /// Ends a wait. Returns `None` if it has already ended.
    #[inline]
    pub fn take(&mut self, ticket: Ticket) -> Option<Wait> {
        let slot = self.unregister(ticket)?;
        self.slots.try_remove(slot)
    }

    fn unregister(&mut self, ticket: Ticket) -> Option<usize> {
        let slot = self.calls.remove(&ticket)?;
        let wait = &self.slots[slot];

        // Waits mostly end in order. `shrink` drops the timers of the others.
        let timers = &mut self.server_timers[timer_queue(wait.reason)];
        if timers.front().is_some_and(|(_, first)| *first == ticket) {
            timers.pop_front();
        }

        if wait.reason == WaitFor::Proposal {
            self.proposals.pending -= 1;
        }
        if let Requester::Client(call) = wait.requester
            && !self.unbounded.is_empty()
        {
            self.unbounded.remove(&call);
        }
        Some(slot)
    }

    pub fn get(&self, ticket: Ticket) -> Option<&Wait> {
        self.calls.get(&ticket).map(|slot| &self.slots[*slot])
    }

    /// Keeps the proposal `request_id` in the member's queue for as long as the wait `ticket` exists.
    pub fn add_prerequisite(&mut self, request_id: u64, ticket: Ticket) {
        self.prerequisites.retain(|_, ticket| self.calls.contains_key(ticket));
        self.prerequisites.insert(request_id, ticket);
    }

    /// Returns false for a queued proposal that can be discarded, because its call has ended.
    pub fn needs_proposal(&self, request_id: u64) -> bool {
        self.contains(self.prerequisites.get(&request_id).copied().unwrap_or(request_id))
    }

    pub fn contains(&self, ticket: Ticket) -> bool {
        self.calls.contains_key(&ticket)
    }

    pub fn mark_readable(&mut self, tickets: impl IntoIterator<Item = Ticket>) {
        self.readable.extend(tickets);
    }

    pub fn next_readable(&mut self) -> Option<Ticket> {
        self.readable.pop_front()
    }

    pub fn has_readable(&self) -> bool {
        !self.readable.is_empty()
    }

    pub fn schedule_forward(&mut self, ticket: Ticket, at: Time) {
        self.forwards.push((at, ticket));
    }

    /// Makes the selected requests to the leader due now, whether they are scheduled or in flight.
    pub fn restart_forwards(&mut self, is_selected: impl Fn(&Wait) -> bool) {
        let restarts = |slot: &usize| {
            let wait = &self.slots[*slot];
            wait.reason == WaitFor::Leader && is_selected(wait)
        };
        self.forwards.retain(|(_, ticket)| !self.calls.get(ticket).is_some_and(restarts));
        self.forwards.extend(
            self.calls.iter().filter(|(_, slot)| restarts(slot)).map(|(ticket, _)| (Time::ZERO, *ticket)),
        );
    }

    pub fn take_due_forwards(&mut self, now: Time) -> Vec<Ticket> {
        self.forwards.extract_if(.., |(at, _)| *at <= now).map(|(_, ticket)| ticket).collect()
    }

    pub fn take_applied(&mut self, index: Index) -> Vec<Wait> {
        let ready = take_reached(&mut self.applied, index);
        ready.into_iter().filter_map(|ticket| self.take(ticket)).collect()
    }

    pub fn take_committed(&mut self, batches: u64) -> Vec<Wait> {
        let ready = take_reached(&mut self.committed, batches);
        ready.into_iter().filter_map(|ticket| self.take(ticket)).collect()
    }

    /// Removes and returns the wait of a canceled call. A wait with a server deadline stays in the table instead.
    pub fn cancel(&mut self, id: CallId) -> Option<Wait> {
        let ticket = self.unbounded.get(&id).copied()?;
        let wait = self.take(ticket)?;
        if wait.reason == WaitFor::Proposal {
            self.proposals.failed += 1;
        }
        Some(wait)
    }

    pub fn take_expired(&mut self, now: Time) -> Vec<Expired> {
        let mut ended = Vec::new();
        while let Some((ticket, by_client)) = self.due(now) {
            if let Some(wait) = self.take(ticket) {
                self.proposals.failed += u64::from(wait.reason == WaitFor::Proposal);
                ended.push(Expired { ticket, wait, by_client });
            }
        }

        self.shrink();
        ended
    }

    fn due(&mut self, now: Time) -> Option<(Ticket, bool)> {
        if self.client_timers.peek().is_some_and(|Reverse((at, _))| *at <= now) {
            return self.client_timers.pop().map(|Reverse((_, ticket))| (ticket, true));
        }

        let due =
            self.server_timers.iter_mut().find(|timers| timers.front().is_some_and(|(at, _)| *at <= now))?;
        due.pop_front().map(|(_, ticket)| (ticket, false))
    }

    /// Drops the timers of waits that have ended. The heap is only swept when most of it is stale.
    fn shrink(&mut self) {
        let calls = &self.calls;
        for timers in &mut self.server_timers {
            while timers.front().is_some_and(|(_, ticket)| !calls.contains_key(ticket)) {
                timers.pop_front();
            }
        }
        if self.client_timers.len() > 2 * calls.len() + 1024 {
            self.client_timers.retain(|Reverse((_, ticket))| calls.contains_key(ticket));
        }
    }

    pub fn proposal_counts(&self) -> ProposalCounts {
        self.proposals
    }

    pub fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }
}

/// Returns the index in `server_timers` for this kind of wait. The waits of one queue have the same timeout, so they
/// expire in FIFO order and need no heap.
fn timer_queue(reason: WaitFor) -> usize {
    match reason {
        WaitFor::Proposal => 0,
        WaitFor::Read => 1,
        WaitFor::Applied(_) => 2,
        WaitFor::Leader
        | WaitFor::Commit(_)
        | WaitFor::Reader
        | WaitFor::Secret
        | WaitFor::Transfer
        | WaitFor::Recipe => 3,
    }
}

/// Removes the waits at the front of `queue` whose target (an index or a batch count) is at most `reached`. Targets are
/// almost always ascending. If not, a wait behind a higher target is merely delayed.
fn take_reached<T: Copy + Ord>(queue: &mut VecDeque<(T, Ticket)>, reached: T) -> Vec<Ticket> {
    let count = queue.iter().take_while(|(number, _)| *number <= reached).count();
    queue.drain(..count).map(|(_, ticket)| ticket).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(stream: u32) -> CallId {
        CallId { connection: 1, stream }
    }

    fn wait(stream: u32, reason: WaitFor) -> Wait {
        Wait {
            requester: Requester::Client(call(stream)),
            reason,
            next: Continuation::Respond,
            since: Time::ZERO,
            timing: CallTiming::default(),
        }
    }

    #[test]
    fn proposals_wait_until_their_result_or_fail() {
        let mut waits = Waits::default();
        for (ticket, server_at) in [(1, 100), (2, 200), (3, u64::MAX), (4, 300)] {
            waits.add(ticket, Deadline::at(Time(server_at)), wait(ticket as u32, WaitFor::Proposal));
        }
        let counts = |pending, failed| ProposalCounts { pending, failed };
        assert_eq!(waits.proposal_counts(), counts(4, 0));
        assert!(waits.take(1).is_some());
        assert!(waits.take(1).is_none());
        assert_eq!(waits.proposal_counts(), counts(3, 0));
        let expired = waits.take_expired(Time(250));
        assert_eq!(expired.iter().map(|e| (e.ticket, e.by_client)).collect::<Vec<_>>(), [(2, false)]);
        assert!(waits.cancel(call(3)).is_some(), "nothing else would end it");
        assert!(waits.cancel(call(4)).is_none(), "its deadline ends it");
        assert_eq!(waits.proposal_counts(), counts(1, 2));
    }

    #[test]
    fn each_wait_ends_once() {
        let mut waits = Waits::default();
        let deadline = Deadline { server_at: Time(1000), client_at: Some(Time(500)) };
        for (ticket, index) in [(1, 5), (2, 7), (3, 9)] {
            waits.add(ticket, deadline, wait(ticket as u32, WaitFor::Applied(Index(index))));
        }
        let streams = |wait: &[Wait]| wait.iter().map(|w| w.requester).collect::<Vec<_>>();
        assert!(waits.take_applied(Index(4)).is_empty());
        assert_eq!(
            streams(&waits.take_applied(Index(7))),
            [1, 2].map(|stream| Requester::Client(call(stream)))
        );
        assert!(waits.take_expired(Time(499)).is_empty());
        let expired = waits.take_expired(Time(500));
        assert_eq!(expired.len(), 1);
        assert!(expired[0].by_client);
        assert!(waits.take_applied(Index(9)).is_empty());
        assert!(waits.take_expired(Time(5000)).is_empty());
        assert!(waits.is_empty());
    }
}
