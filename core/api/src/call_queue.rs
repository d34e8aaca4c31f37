//! Queues of calls from which a canceled call is removed in logarithmic time. A call is in a queue at most once.

use crate::{backlog::Backlogs, env::Env};
use call::{
    CallId, Work,
    fair_queue::{FairQueue, Place},
};
use std::collections::BTreeMap;

/// A queue with at most one item per call. Items are popped round-robin across client connections.
#[derive(Debug)]
pub struct CallQueue<T> {
    items: FairQueue<(CallId, T)>,
    places: BTreeMap<CallId, Place>,
}

impl<T> Default for CallQueue<T> {
    fn default() -> CallQueue<T> {
        CallQueue { items: FairQueue::default(), places: BTreeMap::new() }
    }
}

impl<T> CallQueue<T> {
    pub fn len(&self) -> usize {
        self.places.len()
    }

    pub fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// True if some queued call can be popped, that is, if its connection has not been paused by [`CallQueue::pop_unless`].
    pub fn has_turns(&self) -> bool {
        self.items.has_turns()
    }

    pub fn contains(&self, id: CallId) -> bool {
        self.places.contains_key(&id)
    }

    pub fn push(&mut self, id: CallId, item: T) {
        let place = self.items.push(id.connection, (id, item));
        assert!(self.places.insert(id, place).is_none(), "{id:?} is queued twice");
    }

    pub fn pop(&mut self) -> Option<(CallId, T)> {
        self.pop_unless(|_| false)
    }

    /// Pops the next call. A connection for which `must_wait` returns true is paused: its calls are skipped until
    /// [`CallQueue::resume`] is called for it.
    pub fn pop_unless(&mut self, must_wait: impl FnMut(u64) -> bool) -> Option<(CallId, T)> {
        let (id, item) = self.items.pop_unless(must_wait)?;
        self.places.remove(&id);
        Some((id, item))
    }

    /// Takes the next call if the memory budget has room for long responses. While memory is short, calls on congested
    /// connections are skipped.
    #[inline]
    pub fn pop_with_memory(&mut self, env: &mut Env<'_>) -> Option<(CallId, T)> {
        if !self.may_pop(env) {
            return None;
        }
        self.pop_unless(|connection| env.backlogs.must_wait(connection))
    }

    /// Like [`CallQueue::pop_with_memory`], but does not skip congested connections. Use it for range reads that
    /// already hold their keys in memory: they must go on, because other reads may be waiting for that memory.
    #[inline]
    pub fn pop_holder_with_memory(&mut self, env: &Env<'_>) -> Option<(CallId, T)> {
        if self.may_pop(env) { self.pop() } else { None }
    }

    #[inline]
    fn may_pop(&self, env: &Env<'_>) -> bool {
        self.has_turns() && env.budget.room(Work::Lists) > env.outbox.bytes()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (CallId, &mut T)> {
        self.items.iter_mut().map(|(id, item)| (*id, item))
    }

    pub fn resume(&mut self, connection: u64) {
        self.items.resume(connection);
    }

    pub fn remove(&mut self, id: CallId) -> Option<T> {
        self.items.remove(self.places.remove(&id)?).map(|(_, item)| item)
    }
}

/// A round-robin queue of streaming responses. A response whose backlog is full is paused until its client has read enough.
#[derive(Debug)]
pub struct StreamQueue<T> {
    pub ready: CallQueue<T>,
    paused: BTreeMap<CallId, T>,
}

impl<T> Default for StreamQueue<T> {
    fn default() -> StreamQueue<T> {
        StreamQueue { ready: CallQueue::default(), paused: BTreeMap::new() }
    }
}

impl<T> StreamQueue<T> {
    pub fn is_empty(&self) -> bool {
        self.ready.is_empty() && self.paused.is_empty()
    }

    pub fn push(&mut self, id: CallId, item: T, backlogs: &Backlogs) {
        if backlogs.has_room(id) {
            self.ready.push(id, item);
        } else {
            self.paused.insert(id, item);
        }
    }

    /// Resumes a paused stream. Call this when the stream's backlog has room again.
    pub fn on_room(&mut self, id: CallId) {
        if let Some(item) = self.paused.remove(&id) {
            self.ready.push(id, item);
        }
    }

    /// Empties the queue, and returns its calls.
    pub fn take_calls(&mut self) -> impl Iterator<Item = CallId> + use<T> {
        let StreamQueue { ready, paused } = std::mem::take(self);
        ready.places.into_keys().chain(paused.into_keys())
    }

    pub fn remove(&mut self, id: CallId) -> Option<T> {
        self.ready.remove(id).or_else(|| self.paused.remove(&id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_behaves_as_a_list() {
        let mut queue = CallQueue::default();
        let mut model = Vec::<(CallId, usize)>::new();
        let mut draw = seeded::Rng::new(1);
        for _ in 0..5000 {
            let id = CallId { connection: 1, stream: draw.below(30) as u32 };
            match model.iter().position(|(queued, _)| *queued == id) {
                Some(at) if draw.below(2) == 0 => assert_eq!(queue.remove(id), Some(model.remove(at).1)),
                Some(_) => assert_eq!(queue.pop(), Some(model.remove(0))),
                None => {
                    assert_eq!(queue.remove(id), None);
                    let item = draw.below(10) as usize;
                    queue.push(id, item);
                    model.push((id, item));
                }
            }
            assert_eq!((queue.len(), queue.has_turns()), (model.len(), !model.is_empty()));
        }
    }
}
