//! The payload that waits for one stream: its own buffer, with shared bytes and large buffers in between.
//!
//! The queue keeps the boundaries of messages, because some clients decode at most one message from a DATA frame.

use bytes::{Buf, Bytes, BytesMut};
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
    /// The memory that is not shared, for which the connection is charged.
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
    bytes: Inserted,
    sent: usize,
}

#[derive(Debug)]
enum Inserted {
    Shared(Arc<SharedBytes>),
    Owned(Bytes),
}

impl Inserted {
    fn as_slice(&self) -> &[u8] {
        match self {
            Inserted::Shared(bytes) => bytes,
            Inserted::Owned(bytes) => bytes,
        }
    }

    /// The memory that is not shared. It stays in use until the last byte has left.
    fn own_bytes(&self) -> usize {
        if let Inserted::Owned(bytes) = self { bytes.len() } else { 0 }
    }
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// Appending to this appends to the queue.
    pub(super) own: BytesMut,
    own_sent: u64,
    insertions: VecDeque<Insertion>,
    /// The size of all insertions.
    inserted: Size,
    /// The own and shared bytes that have left the queue.
    sent: u64,
    /// The values of `sent` at which a new frame must begin. All lie ahead.
    boundaries: VecDeque<u64>,
}

impl Queue {
    pub(super) fn size(&self) -> Size {
        Size {
            total: self.own.len() + self.inserted.total,
            own: self.own.len() + self.inserted.own + self.boundaries.len() * size_of::<u64>(),
        }
    }

    /// Appends the bytes that `encode` writes. They share no frame with earlier ones.
    pub(super) fn push_message(&mut self, encode: impl FnOnce(&mut BytesMut)) {
        let queued = self.size().total;
        encode(&mut self.own);
        if queued > 0 && self.size().total > queued {
            self.boundaries.push_back(self.sent + queued as u64);
        }
    }

    /// The most bytes that the next frame may take.
    pub(super) fn frame_len(&self) -> usize {
        self.boundaries.front().map_or(self.size().total, |next| (next - self.sent) as usize)
    }

    pub(super) fn push_shared(&mut self, bytes: Arc<SharedBytes>) {
        self.insert(Inserted::Shared(bytes));
    }

    pub(super) fn push_owned(&mut self, bytes: Bytes) {
        self.insert(Inserted::Owned(bytes));
    }

    fn insert(&mut self, bytes: Inserted) {
        self.inserted += Size { total: bytes.as_slice().len(), own: bytes.own_bytes() };
        self.insertions.push_back(Insertion {
            position: self.own_sent + self.own.len() as u64,
            bytes,
            sent: 0,
        });
    }

    /// Moves the first `length` bytes to `out`.
    pub(super) fn pop(&mut self, length: usize, out: &mut BytesMut) {
        assert!(length <= self.frame_len());
        self.sent += length as u64;
        if self.boundaries.front() == Some(&self.sent) {
            self.boundaries.pop_front();
        }

        let end = out.len() + length;
        out.reserve(length);

        while out.len() < end {
            let wanted = end - out.len();
            match self.insertions.front_mut() {
                Some(next) if next.position == self.own_sent => {
                    let rest = &next.bytes.as_slice()[next.sent..];
                    let count = wanted.min(rest.len());
                    out.extend_from_slice(&rest[..count]);
                    self.inserted.total -= count;
                    next.sent += count;
                    if count == rest.len() {
                        self.inserted.own -= next.bytes.own_bytes();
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
        fn bytes_leave_in_order_and_each_message_begins_a_frame(
            steps in prop::collection::vec((0..4u8, prop::collection::vec(any::<u8>(), 1..9)), 0..20),
        ) {
            let budget = Budget::new(0);
            let (mut queue, mut pushed, mut popped) = (Queue::default(), Vec::new(), BytesMut::new());
            let mut message_starts = Vec::new();
            let mut frame_starts = Vec::new();
            for (kind, bytes) in steps {
                match kind {
                    0 => {
                        frame_starts.push(popped.len());
                        queue.pop(bytes.len().min(queue.frame_len()), &mut popped);
                    }
                    1 => {
                        message_starts.push(pushed.len());
                        queue.push_message(|own| own.extend_from_slice(&bytes));
                    }
                    2 => queue.push_owned(bytes.clone().into()),
                    _ => queue.push_shared(SharedBytes::new(bytes.clone(), &budget)),
                }
                if kind > 0 {
                    pushed.extend(bytes);
                }
            }

            while queue.frame_len() > 0 {
                frame_starts.push(popped.len());
                queue.pop(queue.frame_len(), &mut popped);
            }
            prop_assert_eq!((&popped[..], budget.used()), (&pushed[..], 0));
            prop_assert!(message_starts.iter().all(|start| frame_starts.contains(start)));
        }
    }
}
