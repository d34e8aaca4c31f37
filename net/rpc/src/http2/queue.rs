//! The payload that waits for one stream: its own bytes, with shared bytes in between.

use bytes::{Buf, BytesMut};
use call::SharedBytes;
use std::{
    collections::VecDeque,
    ops::{AddAssign, SubAssign},
    sync::Arc,
};

/// An amount of output in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Size {
    pub(crate) total: usize,
    /// The part that is not shared, for which the connection is charged.
    pub(crate) own: usize,
}

impl Size {
    pub(crate) fn own(bytes: usize) -> Size {
        Size { total: bytes, own: bytes }
    }
}

impl AddAssign for Size {
    fn add_assign(&mut self, other: Size) {
        self.total += other.total;
        self.own += other.own;
    }
}

impl SubAssign for Size {
    fn sub_assign(&mut self, other: Size) {
        self.total -= other.total;
        self.own -= other.own;
    }
}

#[derive(Debug)]
struct Insertion {
    /// The value of [`Queue::own_sent`] at which these bytes are next.
    position: u64,
    bytes: Arc<SharedBytes>,
    sent: usize,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// Appending to this appends to the queue.
    pub(super) own: BytesMut,
    own_sent: u64,
    insertions: VecDeque<Insertion>,
    shared_len: usize,
}

impl Queue {
    pub(super) fn size(&self) -> Size {
        Size { total: self.own.len() + self.shared_len, own: self.own.len() }
    }

    pub(super) fn push_shared(&mut self, bytes: Arc<SharedBytes>) {
        self.shared_len += bytes.len();
        self.insertions.push_back(Insertion {
            position: self.own_sent + self.own.len() as u64,
            bytes,
            sent: 0,
        });
    }

    /// Moves the first `length` bytes to `out`.
    pub(super) fn pop(&mut self, length: usize, out: &mut BytesMut) {
        assert!(length <= self.size().total);
        let end = out.len() + length;
        out.reserve(length);

        while out.len() < end {
            let wanted = end - out.len();
            match self.insertions.front_mut() {
                Some(next) if next.position == self.own_sent => {
                    let count = wanted.min(next.bytes.len() - next.sent);
                    out.extend_from_slice(&next.bytes[next.sent..][..count]);
                    self.shared_len -= count;
                    next.sent += count;
                    if next.sent == next.bytes.len() {
                        self.insertions.pop_front();
                    }
                }
                next => {
                    let count =
                        next.map_or(wanted, |next| wanted.min((next.position - self.own_sent) as usize));
                    out.extend_from_slice(&self.own[..count]);
                    self.own.advance(count);
                    self.own_sent += count as u64;
                }
            }
        }

        // An idle stream keeps no buffers.
        if self.size().total == 0 {
            *self = Queue::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use call::Budget;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn own_and_shared_bytes_leave_in_order(
            steps in prop::collection::vec((0..3u8, prop::collection::vec(any::<u8>(), 1..9)), 0..20),
        ) {
            let budget = Budget::new(0);
            let (mut queue, mut pushed, mut popped) = (Queue::default(), Vec::new(), BytesMut::new());
            for (kind, bytes) in steps {
                match kind {
                    0 => queue.pop(bytes.len().min(queue.size().total), &mut popped),
                    1 => queue.own.extend_from_slice(&bytes),
                    _ => queue.push_shared(SharedBytes::new(bytes.clone(), &budget)),
                }
                if kind > 0 {
                    pushed.extend(bytes);
                }
            }

            queue.pop(queue.size().total, &mut popped);
            prop_assert_eq!((&popped[..], budget.used()), (&pushed[..], 0));
        }
    }
}
