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

    /// Adds a message. Returns false, and drops the message, if the backlog is full.
    pub(crate) fn push(&mut self, message: Message) -> bool {
        let count = self.backlog.count(&message);
        // Other threads only decrease the count, so the check and the increment need not be one atomic operation.
        if count.load(Relaxed) >= BACKLOG_MAX {
            return false;
        }
        count.fetch_add(1, Relaxed);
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
        let taken = |message: &Message| {
            self.backlog.count(message).fetch_sub(1, Relaxed);
        };
        messages.inspect(taken).collect()
    }

    fn release(&self) {
        for message in &self.messages {
            self.backlog.count(message).fetch_sub(1, Relaxed);
        }
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        self.release();
    }
}

impl Backlog {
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
    fn proposals_have_a_separate_limit() {
        let backlog = Arc::new(Backlog::default());
        let mut first = Batch::new(backlog.clone());
        for _ in 0..BACKLOG_MAX {
            assert!(first.push(message(MessageType::MsgProp)));
        }
        let mut second = Batch::new(backlog.clone());
        assert!(!second.push(message(MessageType::MsgProp)), "full");
        assert!(second.push(message(MessageType::MsgApp)));
        assert_eq!(first.take().len(), BACKLOG_MAX);
        assert!(second.push(message(MessageType::MsgProp)), "taken");
        drop(second);
        assert_eq!(backlog.count(&message(MessageType::MsgApp)).load(Relaxed), 0);
    }
}
