//! Queues of calls from which a canceled call is removed in logarithmic time. A call is in a queue at most once.

use crate::backlog::Backlogs;
use call::{
    CallId,
    fair_queue::{FairQueue, Place},
};
use std::collections::{BTreeMap, BTreeSet};

/// A queue with one item per call, in which the connections take turns. It also tracks the items' sizes.
#[derive(Debug)]
pub struct CallQueue<T> {
    /// Each item with its call and its bytes.
    items: FairQueue<(CallId, usize, T)>,
    places: BTreeMap<CallId, Place>,
    by_size: BTreeSet<(usize, CallId)>,
    bytes: usize,
}

impl<T> Default for CallQueue<T> {
    fn default() -> CallQueue<T> {
        CallQueue { items: FairQueue::default(), places: BTreeMap::new(), by_size: BTreeSet::new(), bytes: 0 }
    }
}

impl<T> CallQueue<T> {
    pub fn len(&self) -> usize {
        self.places.len()
    }

    pub fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// The total size of the items.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The size and the call of the largest item.
    pub fn largest(&self) -> Option<(usize, CallId)> {
        self.by_size.last().copied()
    }

    pub fn push(&mut self, id: CallId, bytes: usize, item: T) {
        let place = self.items.push(id.connection, (id, bytes, item));
        assert!(self.places.insert(id, place).is_none(), "{id:?} is queued twice");
        self.by_size.insert((bytes, id));
        self.bytes += bytes;
    }

    pub fn pop(&mut self) -> Option<(CallId, T)> {
        self.items.pop().map(|entry| (entry.0, self.forget(entry)))
    }

    pub fn remove(&mut self, id: CallId) -> Option<T> {
        self.items.remove(*self.places.get(&id)?).map(|entry| self.forget(entry))
    }

    fn forget(&mut self, (id, bytes, item): (CallId, usize, T)) -> T {
        self.places.remove(&id);
        self.by_size.remove(&(bytes, id));
        self.bytes -= bytes;
        item
    }
}

/// Streaming responses that take turns. A response whose client must read first is set aside until it has.
#[derive(Debug)]
pub struct StreamQueue<T> {
    ready: CallQueue<T>,
    paused: BTreeMap<CallId, T>,
}

impl<T> Default for StreamQueue<T> {
    fn default() -> StreamQueue<T> {
        StreamQueue { ready: CallQueue::default(), paused: BTreeMap::new() }
    }
}

impl<T> StreamQueue<T> {
    pub fn ready_count(&self) -> usize {
        self.ready.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ready.is_empty() && self.paused.is_empty()
    }

    pub fn push(&mut self, id: CallId, item: T, backlogs: &Backlogs) {
        if backlogs.has_room(id) {
            self.ready.push(id, 0, item);
        } else {
            self.paused.insert(id, item);
        }
    }

    /// Call this when the stream's backlog has room again.
    pub fn on_room(&mut self, id: CallId) {
        if let Some(item) = self.paused.remove(&id) {
            self.ready.push(id, 0, item);
        }
    }

    pub fn pop_ready(&mut self) -> Option<(CallId, T)> {
        self.ready.pop()
    }

    pub fn pop_any(&mut self) -> Option<(CallId, T)> {
        self.ready.pop().or_else(|| self.paused.pop_first())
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
        let (mut queue, mut model) = (CallQueue::default(), Vec::<(CallId, usize)>::new());
        let mut draw = seeded::Rng::new(1);
        for _ in 0..5000 {
            let id = CallId { connection: 1, stream: draw.below(30) as u32 };
            match model.iter().position(|(queued, _)| *queued == id) {
                Some(at) if draw.below(2) == 0 => assert_eq!(queue.remove(id), Some(model.remove(at).1)),
                Some(_) => assert_eq!(queue.pop(), Some(model.remove(0))),
                None => {
                    assert_eq!(queue.remove(id), None);
                    let bytes = draw.below(10) as usize;
                    queue.push(id, bytes, bytes);
                    model.push((id, bytes));
                }
            }
            assert_eq!(
                (queue.len(), queue.bytes()),
                (model.len(), model.iter().map(|(_, bytes)| bytes).sum())
            );
            assert_eq!(queue.largest(), model.iter().map(|(id, bytes)| (*bytes, *id)).max());
        }
    }
}
