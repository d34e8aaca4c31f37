//! Defers a call until this member has applied the login that issued the call's token. This is typically needed when
//! the client has logged in at another member.
//!
//! All events of such a call are queued in order until the login is applied or the request timeout has passed.

use call::{CallId, Event, Metadata};
use rustc_hash::FxHashMap;

/// Maximum number of events queued for one deferred call; the call fails if more arrive. Only a client that keeps
/// sending without waiting for a response reaches this limit.
const EVENTS_MAX: usize = 100;

#[derive(Debug)]
struct DeferredCall {
    /// The log index of the login that the call waits for.
    index: u64,
    until_ms: u64,
    events: Vec<Event>,
}

#[derive(Debug, Default)]
pub struct DeferredCalls {
    calls: FxHashMap<CallId, DeferredCall>,
}

#[derive(Debug)]
pub enum Intercepted {
    NotDeferred(Event),
    Queued,
    /// The call has too many queued events and was dropped.
    Overflow(CallId),
}

impl DeferredCalls {
    pub fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// Defers a new call until entry `index` is applied.
    pub fn defer(&mut self, id: CallId, index: u64, until_ms: u64, event: Event) {
        self.calls.insert(id, DeferredCall { index, until_ms, events: vec![event] });
    }

    /// Queues a later event of a call if that call is deferred.
    pub fn intercept(&mut self, event: Event) -> Intercepted {
        let id = match &event {
            Event::Message { id, .. } | Event::HalfClose { id } => *id,
            Event::Closed { id } => {
                self.calls.remove(id);
                return Intercepted::NotDeferred(event);
            }
            _ => return Intercepted::NotDeferred(event),
        };
        let Some(deferred) = self.calls.get_mut(&id) else { return Intercepted::NotDeferred(event) };
        if deferred.events.len() == EVENTS_MAX {
            self.calls.remove(&id);
            return Intercepted::Overflow(id);
        }
        deferred.events.push(event);
        Intercepted::Queued
    }

    /// Lets the timeout of the calls with such metadata pass now.
    pub fn expire_if(&mut self, expires: impl Fn(&Metadata) -> bool) {
        for deferred in self.calls.values_mut() {
            if let Event::Call { metadata, .. } | Event::Open { metadata, .. } = &deferred.events[0]
                && expires(metadata)
            {
                deferred.until_ms = 0;
            }
        }
    }

    /// Removes the calls whose login is now applied or whose timeout has passed, and returns their queued events.
    pub fn release(&mut self, applied: u64, now_ms: u64) -> Vec<Event> {
        let ready = |deferred: &DeferredCall| deferred.index <= applied || deferred.until_ms <= now_ms;
        self.calls
            .extract_if(|_, deferred| ready(deferred))
            .flat_map(|(_, deferred)| deferred.events)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_waits_with_all_that_follows() {
        let id = |stream| CallId { connection: 1, stream };
        let message = |stream| Event::Message { id: id(stream), body: "x".into() };
        let mut deferred = DeferredCalls::default();
        deferred.defer(id(1), 7, 100, Event::HalfClose { id: id(1) });
        deferred.defer(id(2), 9, 100, Event::HalfClose { id: id(2) });
        assert!(matches!(deferred.intercept(message(1)), Intercepted::Queued));
        assert!(matches!(deferred.intercept(message(3)), Intercepted::NotDeferred(_)));
        assert!(deferred.release(6, 99).is_empty());
        assert!(matches!(deferred.release(7, 0)[..], [Event::HalfClose { .. }, Event::Message { .. }]));
        assert!(matches!(deferred.intercept(message(1)), Intercepted::NotDeferred(_)), "it waits no more");
        for _ in 1..EVENTS_MAX {
            assert!(matches!(deferred.intercept(message(2)), Intercepted::Queued));
        }
        assert!(matches!(deferred.intercept(message(2)), Intercepted::Overflow(_)));
        deferred.defer(id(4), 9, 100, Event::HalfClose { id: id(4) });
        assert_eq!(deferred.release(0, 100).len(), 1, "its time is up");
        assert!(deferred.is_empty());
    }

    #[test]
    fn only_the_chosen_calls_expire() {
        let mut deferred = DeferredCalls::default();
        for (stream, headers) in [(1, vec![("hasleader".into(), "true".into())]), (2, Vec::new())] {
            let id = CallId { connection: 1, stream };
            let metadata = Metadata { headers: headers.into(), ..Metadata::default() };
            deferred.defer(id, 7, 100, Event::Open { id, method: 0, metadata });
        }
        deferred.expire_if(crate::metadata::requires_leader);
        assert!(matches!(deferred.release(0, 1)[..], [Event::Open { id: CallId { stream: 1, .. }, .. }]));
    }
}
