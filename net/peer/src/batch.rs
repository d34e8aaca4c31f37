//! Received raft messages that the main loop has not taken yet, bounded for each sender.
//!
//! As in etcd, proposals have a separate limit. Proposals may have to wait until there is a leader, and with a shared
//! limit they would leave no room for other messages.

use proto::raftpb::{Message, MessageType};
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// Limit on pending messages from one member. It applies separately to proposals and to all other types.
pub(crate) const BACKLOG_MAX: usize = 4096;

/// Counts the pending messages from one member.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    others: AtomicUsize,
    proposals: AtomicUsize,
    /// The size of the entries in messages of all types.
    bytes: AtomicUsize,
}

/// Messages from one member, in arrival order. They count towards its backlog until they are taken or dropped.
#[derive(Debug)]
pub struct Batch {
    messages: Vec<Message>,
    backlog: Arc<Backlog>,
}

impl Batch {
    pub(crate) fn new(backlog: Arc<Backlog>) -> Batch {
        Batch { messages: Vec::new(), backlog }
    }

    /// Adds a message. Returns false, and drops the message, if the backlog is full. `bytes_max` applies only to
    /// messages with entries, so that heartbeats and votes still pass.
    pub(crate) fn push(&mut self, message: Message, bytes_max: usize) -> bool {
        let count = self.backlog.count(&message);
        let bytes = message.entry_bytes();
        // Other threads only decrease the count, so the check and the increment need not be one atomic operation.
        let is_full = count.load(Relaxed) >= BACKLOG_MAX
            || (bytes > 0 && self.backlog.bytes.load(Relaxed) >= bytes_max);
        if is_full {
            return false;
        }

        count.fetch_add(1, Relaxed);
        self.backlog.bytes.fetch_add(bytes, Relaxed);
        self.messages.push(message);
        true
    }

    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Takes all messages and removes them from the backlog.
    pub fn take(mut self) -> Vec<Message> {
        self.release();
        std::mem::take(&mut self.messages)
    }

    /// Takes the messages whose type is `wanted`. The others stay in the batch and in the backlog.
    pub fn take_matching(&mut self, wanted: impl Fn(MessageType) -> bool) -> Vec<Message> {
        let messages = self.messages.extract_if(.., |message| wanted(message.r#type()));
        messages.inspect(|message| self.backlog.release(message)).collect()
    }

    fn release(&self) {
        for message in &self.messages {
            self.backlog.release(message);
        }
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        self.release();
    }
}

impl Backlog {
    fn release(&self, message: &Message) {
        self.count(message).fetch_sub(1, Relaxed);
        self.bytes.fetch_sub(message.entry_bytes(), Relaxed);
    }

    fn count(&self, message: &Message) -> &AtomicUsize {
        if message.r#type() == MessageType::MsgProp { &self.proposals } else { &self.others }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(kind: MessageType) -> Message {
        Message { r#type: Some(kind as i32), ..Message::default() }
    }

    #[test]
    fn entries_are_bounded_by_their_size() {
        let backlog = Arc::new(Backlog::default());
        let entry = proto::raftpb::Entry { data: Some(vec![0; 100].into()), ..Default::default() };
        let append = Message { entries: vec![entry], ..message(MessageType::MsgApp) };
        let heartbeat = message(MessageType::MsgHeartbeat);
        for _ in 0..2 {
            let mut batch = Batch::new(backlog.clone());
            let taken = [&append, &append, &heartbeat].map(|message| batch.push(message.clone(), 100));
            assert_eq!(taken, [true, false, true]);
        }
    }

    #[test]
    fn proposals_have_a_separate_limit() {
        let backlog = Arc::new(Backlog::default());
        let mut first = Batch::new(backlog.clone());
        for _ in 0..BACKLOG_MAX {
            assert!(first.push(message(MessageType::MsgProp), 1));
        }
        let mut second = Batch::new(backlog.clone());
        assert!(!second.push(message(MessageType::MsgProp), 1), "full");
        assert!(second.push(message(MessageType::MsgApp), 1));
        assert_eq!(first.take().len(), BACKLOG_MAX);
        assert!(second.push(message(MessageType::MsgProp), 1), "taken");
        drop(second);
        assert_eq!(backlog.count(&message(MessageType::MsgApp)).load(Relaxed), 0);
    }
}
