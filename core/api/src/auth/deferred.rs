//! Defers a call until this member can tell whether the call's token is valid. That is typically needed when the client
//! has logged in at another member.
//!
//! All network events of such a call are queued in order until its token can be checked or the request timeout has passed.
//! Invariant: `by_awaited` and `by_time` have exactly one item for each deferred call.

use crate::waits::Ticket;
use call::{Budget, CallId, Charge, Event, Metadata};
use std::collections::{BTreeMap, BTreeSet};
use units::{Index, Time};

/// Maximum number of network events queued for one call that waits until its auth token can be checked; the call fails if
/// more arrive. The limit is high because a client may send all its watch or keep-alive requests right after opening a
/// stream.
const EVENTS_MAX: usize = 100_000;
/// Approximate limit on the queued events that one call of [`DeferredCalls::release`] returns, about a millisecond of work.
/// The events of one client call are never split, so the limit can be exceeded.
const EVENTS_PER_SLICE: usize = 512;

const FIRST_CALL: CallId = CallId { connection: 0, stream: 0 };

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Awaited {
    /// The call waits until the log entry with this index is applied. That entry is the login that issued the call's simple
    /// token.
    Login(Index),
    /// The call waits until the background job with this ID has verified the signature of the call's JWT.
    Verification(Ticket),
}

#[derive(Debug)]
struct DeferredCall {
    awaited: Awaited,
    until: Time,
    events: Vec<Event>,
}

#[derive(Debug, Default)]
pub struct DeferredCalls {
    calls: BTreeMap<CallId, DeferredCall>,
    by_awaited: BTreeSet<(Awaited, CallId)>,
    by_time: BTreeSet<(Time, CallId)>,
    /// Counts the memory of all queued events against the budget.
    charge: Option<Charge>,
    has_more: bool,
}

#[derive(Debug)]
pub enum Intercepted {
    NotDeferred(Event),
    Queued,
    /// The event would have exceeded the queue's limit on events or on memory, so all events of this client call were
    /// dropped. The code that gets this value must send the client an error.
    Overflow(CallId),
}

impl DeferredCalls {
    pub fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// True if the last [`DeferredCalls::release`] stopped at its limit of events, so that more calls may be ready to
    /// resume.
    pub fn has_more(&self) -> bool {
        self.has_more
    }

    pub fn defer(
        &mut self,
        id: CallId,
        awaited: Awaited,
        until: Time,
        event: Event,
        budget: &Budget,
    ) -> Intercepted {
        self.calls.insert(id, DeferredCall { awaited, until, events: Vec::with_capacity(1) });
        self.by_awaited.insert((awaited, id));
        self.by_time.insert((until, id));
        self.queue(id, event, budget)
    }

    /// If `event` belongs to a call that is waiting for its auth token to be checked, queues it behind that call's earlier
    /// events.
    pub fn intercept(&mut self, event: Event, budget: &Budget) -> Intercepted {
        match event {
            Event::Message { id, .. } | Event::HalfClose { id } => self.queue(id, event, budget),
            Event::Closed { id } => {
                self.remove(id);
                Intercepted::NotDeferred(event)
            }
            _ => Intercepted::NotDeferred(event),
        }
    }

    fn queue(&mut self, id: CallId, event: Event, budget: &Budget) -> Intercepted {
        let Some(deferred) = self.calls.get_mut(&id) else { return Intercepted::NotDeferred(event) };
        let charge = self.charge.get_or_insert_with(|| budget.charge(0));
        if deferred.events.len() == EVENTS_MAX || charge.bytes() > budget.waiting_request_bytes_max() {
            self.remove(id);
            return Intercepted::Overflow(id);
        }

        charge.set(charge.bytes() + bytes(&event));
        deferred.events.push(event);
        Intercepted::Queued
    }

    /// Marks deferred calls as ready to resume, whatever they wait for. `expires` selects the calls by their gRPC metadata.
    pub fn expire_if(&mut self, expires: impl Fn(&Metadata) -> bool) {
        for (id, deferred) in &mut self.calls {
            deferred.expire_if(*id, &expires, &mut self.by_time);
        }
    }

    /// Marks the calls that wait for `awaited` as ready to resume. `expires` selects among them by their gRPC metadata.
    pub fn end_wait(&mut self, awaited: Awaited, expires: impl Fn(&Metadata) -> bool) {
        for (_, id) in
            self.by_awaited.range((awaited, FIRST_CALL)..).take_while(|(other, _)| *other == awaited)
        {
            let deferred = self.calls.get_mut(id).expect("an indexed call is deferred");
            deferred.expire_if(*id, &expires, &mut self.by_time);
        }
    }

    /// Removes the deferred calls that can resume, and returns their queued events. A call can resume once its login is
    /// applied, its token is verified or its deadline has passed. Returns about [`EVENTS_PER_SLICE`] events at most.
    pub fn release(&mut self, applied: Index, now: Time) -> Vec<Event> {
        let mut events = Vec::new();
        while !self.is_empty() && events.len() < EVENTS_PER_SLICE {
            // `Awaited::Login` sorts before `Awaited::Verification`, so this comparison matches only a call that waits for a
            // login whose log entry is applied.
            let logged_in =
                self.by_awaited.first().filter(|(awaited, _)| *awaited <= Awaited::Login(applied));
            let expired = self.by_time.first().filter(|(until, _)| *until <= now);
            let Some(id) = logged_in.map(|(_, id)| *id).or(expired.map(|(_, id)| *id)) else { break };
            events.extend(self.remove(id));
        }

        self.has_more = events.len() >= EVENTS_PER_SLICE;
        events
    }

    fn remove(&mut self, id: CallId) -> Vec<Event> {
        let Some(DeferredCall { awaited, until, events }) = self.calls.remove(&id) else {
            return Vec::new();
        };

        self.by_awaited.remove(&(awaited, id));
        self.by_time.remove(&(until, id));
        if let Some(charge) = &mut self.charge {
            charge.set(charge.bytes() - events.iter().map(bytes).sum::<usize>());
        }
        events
    }
}

impl DeferredCall {
    fn expire_if(
        &mut self,
        id: CallId,
        expires: impl Fn(&Metadata) -> bool,
        by_time: &mut BTreeSet<(Time, CallId)>,
    ) {
        let (Event::Call { metadata, .. } | Event::Open { metadata, .. }) = &self.events[0] else { return };
        if !expires(metadata) {
            return;
        }

        // Move the call's deadline to time 0, which is always in the past, so that the next `DeferredCalls::release` resumes
        // it.
        by_time.remove(&(self.until, id));
        self.until = Time::ZERO;
        by_time.insert((Time::ZERO, id));
    }
}

/// Estimated bytes of memory of a queued event.
fn bytes(event: &Event) -> usize {
    let headers = |metadata: &Metadata| -> usize {
        metadata.headers.iter().map(|(name, value)| name.len() + value.len()).sum()
    };
    let content = match event {
        Event::Call { metadata, body, .. } => headers(metadata) + body.len(),
        Event::Open { metadata, .. } => headers(metadata),
        Event::Message { body, .. } => body.len(),
        _ => 0,
    };

    2 * size_of::<Event>() + content
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(stream: u32) -> CallId {
        CallId { connection: 1, stream }
    }

    fn defer(deferred: &mut DeferredCalls, stream: u32, awaited: Awaited, budget: &Budget) {
        let open = Event::Open { id: id(stream), method: 0, metadata: Metadata::default() };
        let queued = deferred.defer(id(stream), awaited, Time(100), open, budget);
        assert!(matches!(queued, Intercepted::Queued));
    }

    #[test]
    fn a_call_waits_with_all_that_follows() {
        let message = |stream| Event::Message { id: id(stream), body: "x".into() };
        let mut deferred = DeferredCalls::default();
        let budget = &Budget::new(1 << 30);
        defer(&mut deferred, 1, Awaited::Login(Index(7)), budget);
        defer(&mut deferred, 2, Awaited::Login(Index(9)), budget);
        assert!(matches!(deferred.intercept(message(1), budget), Intercepted::Queued));
        assert!(matches!(deferred.intercept(message(3), budget), Intercepted::NotDeferred(_)));
        assert!(deferred.release(Index(6), Time(99)).is_empty());
        assert!(matches!(
            deferred.release(Index(7), Time::ZERO)[..],
            [Event::Open { .. }, Event::Message { .. }]
        ));
        assert!(
            matches!(deferred.intercept(message(1), budget), Intercepted::NotDeferred(_)),
            "it waits no more"
        );
        for _ in 1..EVENTS_MAX {
            assert!(matches!(deferred.intercept(message(2), budget), Intercepted::Queued));
        }
        assert!(matches!(deferred.intercept(message(2), budget), Intercepted::Overflow(_)));
        defer(&mut deferred, 4, Awaited::Login(Index(9)), budget);
        assert_eq!(deferred.release(Index::ZERO, Time(100)).len(), 1, "its time is up");
        assert!(deferred.is_empty());
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn a_verification_releases_its_own_calls_in_slices() {
        let mut deferred = DeferredCalls::default();
        let budget = &Budget::new(1 << 30);
        for stream in 0..3 * (EVENTS_PER_SLICE as u32 + 1) {
            defer(&mut deferred, stream, Awaited::Verification(u64::from(stream % 3)), budget);
        }
        assert!(deferred.release(Index::MAX, Time(1)).is_empty());
        deferred.end_wait(Awaited::Verification(1), |_| true);
        for (count, has_more) in [(EVENTS_PER_SLICE, true), (1, false)] {
            let events = deferred.release(Index::ZERO, Time(1));
            assert!(events.iter().all(|event| matches!(event, Event::Open { id, .. } if id.stream % 3 == 1)));
            assert_eq!((events.len(), deferred.has_more()), (count, has_more));
        }
    }

    #[test]
    fn queued_requests_are_charged_and_bounded() {
        let mut deferred = DeferredCalls::default();
        let budget = &Budget::new(1 << 20);
        let body = bytes::Bytes::from(vec![0; 4 << 20]);
        let is_queued = [1, 2, 3].map(|stream| {
            let call =
                Event::Call { id: id(stream), method: 0, metadata: Metadata::default(), body: body.clone() };
            matches!(
                deferred.defer(id(stream), Awaited::Login(Index(7)), Time(100), call, budget),
                Intercepted::Queued
            )
        });
        assert_eq!(is_queued, [true, true, false]);
        assert!(budget.used() > 8 << 20);
        [1, 2]
            .into_iter()
            .for_each(|stream| drop(deferred.intercept(Event::Closed { id: id(stream) }, budget)));
        assert!(deferred.is_empty());
        assert!(deferred.by_time.is_empty());
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn only_the_chosen_calls_expire() {
        let mut deferred = DeferredCalls::default();
        let budget = &Budget::new(1 << 30);
        for (stream, headers) in [(1, vec![("hasleader".into(), "true".into())]), (2, Vec::new())] {
            let id = id(stream);
            let metadata = Metadata { headers: headers.into(), ..Metadata::default() };
            deferred.defer(
                id,
                Awaited::Login(Index(7)),
                Time(100),
                Event::Open { id, method: 0, metadata },
                budget,
            );
        }
        deferred.expire_if(crate::metadata::requires_leader);
        assert!(matches!(
            deferred.release(Index::ZERO, Time(1))[..],
            [Event::Open { id: CallId { stream: 1, .. }, .. }]
        ));
    }
}
