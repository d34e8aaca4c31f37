//! The table of calls that cannot be answered yet.
//!
//! A call waits for one thing at a time, and each wait ends once. When a call is canceled, its wait normally stays in
//! the table until it completes or expires, and the network then drops the response. So a read that is canceled while
//! it waits for its read index still runs, although a reader thread skips the job of a canceled call. The exception is
//! a wait without a server deadline: it might never end, so canceling removes it at once. A waiting read is dropped at
//! the first tick after its deadline.
//!
//! The end of a canceled call's wait can begin a long response, for which the network reports nothing. So
//! [`Waits::take_canceled`] returns the call, and what it holds is released a second time.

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
    collections::{BTreeSet, BinaryHeap, VecDeque},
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

/// The ID of a waiting call's entry in [`Waits`]. It comes from the same sequence as the request IDs of proposals, so a call
/// that waits for a proposal uses that proposal's request ID.
pub type Ticket = u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitFor {
    Proposal,
    /// The call waits for a ReadIndex round, and then for a turn of the main loop that has not yet produced its limit of
    /// response bytes.
    Read,
    /// The call waits until the applied index reaches this value.
    Applied(Index),
    /// The call waits until the backend has committed this many batches in total.
    Commit(u64),
    /// The call was forwarded to the leader, and waits for its response.
    Leader,
    /// The call waits for a job on a reader thread.
    Reader,
    /// The call waits for a background job that hashes or compares a password, or signs a token.
    Secret,
    /// The call waits for a leadership transfer to finish.
    Transfer,
    /// A lock or election call waits until the internal KV, lease and watch requests that implement it have finished.
    Recipe,
    /// Room under the limit of a key prefix.
    Room,
}

#[derive(Debug)]
pub struct Wait {
    pub requester: Requester,
    pub reason: WaitFor,
    pub next: Continuation,
    pub since: Time,
    pub timing: CallTiming,
}

/// The server's and the client's deadline for a waiting call, on the member's clock.
#[derive(Clone, Copy, Debug)]
pub struct Deadline {
    /// The server's deadline; `Time::MAX` if it sets none. Deadlines are kept in FIFO queues (see [`timer_queue`]), so the
    /// waits of one queue must be added in ascending order of this value.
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

/// The number of FIFO queues for server deadlines. [`timer_queue`] returns an index below this.
const TIMER_QUEUES: usize = 4;

#[derive(Debug, Default)]
pub struct Waits {
    /// Maps each waiting call's ID to its position in `slots`. The `Wait` values are not stored in the hash table itself,
    /// because they are large, and it would scatter them over more memory than the CPU cache holds.
    calls: FxHashMap<Ticket, usize>,
    slots: Slab<Wait>,
    /// The waiting calls that have no server-side deadline. They must be removed when the client cancels, because no timeout
    /// would remove them.
    unbounded: CallMap<Ticket>,
    /// The canceled calls that may still be waiting. They are looked for at a tick, which spares each request an entry in `unbounded`.
    canceled: BTreeSet<CallId>,
    server_timers: [VecDeque<(Time, Ticket)>; TIMER_QUEUES],
    client_timers: BinaryHeap<Reverse<(Time, Ticket)>>,
    /// The calls that wait for the applied index to reach some value, each with that value, oldest first.
    applied: VecDeque<(Index, Ticket)>,
    /// The calls that wait for a backend commit, each with the count of committed batches that it needs, oldest first.
    committed: VecDeque<(u64, Ticket)>,
    /// Reads that need no further read index. They run in the next turn of the main loop that has not reached its limit of
    /// response bytes.
    readable: VecDeque<Ticket>,
    /// Requests to send to the leader, each with the time of its next attempt.
    forwards: Vec<(Time, Ticket)>,
    /// Proposals for which no call waits directly, but which a call's later proposal depends on. Maps each one's request ID
    /// to the ID of that waiting call; see [`Waits::add_prerequisite`].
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
            | WaitFor::Recipe
            | WaitFor::Room => {}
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

    /// Removes and returns the waiting call `ticket`. Returns `None` if it has already been removed.
    #[inline]
    pub fn take(&mut self, ticket: Ticket) -> Option<Wait> {
        let slot = self.unregister(ticket)?;
        self.slots.try_remove(slot)
    }

    fn unregister(&mut self, ticket: Ticket) -> Option<usize> {
        let slot = self.calls.remove(&ticket)?;
        let wait = &self.slots[slot];

        // Calls mostly finish waiting in the order in which they began, so this call's deadline is usually the first in its
        // queue. If it is not, `shrink` removes it later.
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

    pub fn iter(&self) -> impl Iterator<Item = &Wait> {
        self.slots.iter().map(|(_, wait)| wait)
    }

    pub fn get(&self, ticket: Ticket) -> Option<&Wait> {
        self.calls.get(&ticket).map(|slot| &self.slots[*slot])
    }

    /// Records that the waiting call `ticket` also depends on the proposal `request_id`. That proposal is then not withdrawn
    /// from the member's queue while the call is waiting.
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

    /// Makes forwarded requests be sent to the leader again at once, whether they are scheduled for later or already in
    /// flight. `is_selected` chooses the requests.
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

    /// Removes and returns the entry of a call that its client has canceled. If the entry has a server-side deadline, it
    /// stays until it completes or expires, and the result is `None`.
    pub fn cancel(&mut self, id: CallId) -> Option<Wait> {
        let ticket = self.unbounded.get(&id).copied()?;
        let wait = self.take(ticket)?;
        if wait.reason == WaitFor::Proposal {
            self.proposals.failed += 1;
        }
        Some(wait)
    }

    pub fn remember_canceled(&mut self, id: CallId) {
        if !self.is_empty() {
            self.canceled.insert(id);
        }
    }

    /// Removes and returns the remembered calls, except those that still wait with a server deadline.
    pub fn take_canceled(&mut self) -> BTreeSet<CallId> {
        let mut ended = std::mem::take(&mut self.canceled);
        if !ended.is_empty() {
            for (_, wait) in &self.slots {
                if let Requester::Client(id) = wait.requester
                    && !self.unbounded.contains_key(&id)
                    && ended.remove(&id)
                {
                    self.canceled.insert(id);
                }
            }
        }
        ended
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

    /// Drops the deadlines of calls that are not waiting any more. The heap of client deadlines is filtered only when most
    /// of its entries are stale.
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
        WaitFor::Read | WaitFor::Room => 1,
        WaitFor::Applied(_) => 2,
        WaitFor::Leader
        | WaitFor::Commit(_)
        | WaitFor::Reader
        | WaitFor::Secret
        | WaitFor::Transfer
        | WaitFor::Recipe => 3,
    }
}

/// Removes and returns the waiting calls at the front of `queue` whose target (a log index or a count of backend commits) is
/// at most `reached`. The targets are almost always in ascending order. If they are not, a call queued behind a higher
/// target is merely delayed.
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
