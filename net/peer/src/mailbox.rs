//! The command queue of the peer thread. The lock is held only for a push or a swap.
//!
//! The number of queued raft messages is bounded. Excess messages are dropped and their recipients recorded, so that
//! the peer thread can report them as unreachable.

use crate::{
    Image, Request, RequestId,
    snapshot::{Question, Sent},
};
use call::HttpResponse;
use link::Stream;
use mio::Waker;
use proto::raftpb::Message;
use std::{
    collections::BTreeSet,
    io,
    net::SocketAddr,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use units::MemberId;

/// Limit on queued raft messages. The peer thread empties the queue in every iteration.
const MESSAGES_MAX: usize = 16 << 10;

/// A call on [`crate::Transport`], or a result from a resolver, handshake or snapshot thread.
pub(crate) enum Command {
    Send(Vec<Message>),
    SendSnapshot(Message, Image),
    AddPeer(MemberId, Vec<String>),
    AddRemote(MemberId, Vec<String>),
    UpdatePeer(MemberId, Vec<String>),
    RemovePeer(MemberId),
    Removed(Vec<MemberId>),
    Request(Request),
    Respond(RequestId, HttpResponse),
    /// The result of a DNS lookup.
    Resolved {
        host: String,
        result: Result<Vec<SocketAddr>, String>,
    },
    /// The TLS handshake of an incoming connection succeeded.
    IncomingSecured {
        stream: Stream,
        remote: Option<SocketAddr>,
    },
    /// The TLS handshake of an incoming connection failed.
    IncomingRejected,
    /// The result of the TLS handshake of an outgoing connection.
    OutgoingSecured {
        id: u64,
        result: Result<Stream, link::Failure>,
    },
    SnapshotSent(Sent),
    SnapshotQuestion(Question),
    /// A thread that received a snapshot has ended. `took` is set if the snapshot was accepted.
    SnapshotReceiverEnded {
        thread: u64,
        from: MemberId,
        took: Option<Duration>,
    },
    Stop,
}

#[derive(Default)]
pub(crate) struct Inbox {
    pub(crate) commands: Vec<Command>,
    /// The recipients of dropped messages.
    pub(crate) dropped: BTreeSet<MemberId>,
    /// The number of raft messages in `commands`.
    messages: usize,
}

impl Inbox {
    fn is_empty(&self) -> bool {
        self.commands.is_empty() && self.dropped.is_empty()
    }
}

pub(crate) struct Mailbox {
    /// Any thread may write; only the thread that serves the peer connections reads.
    inbox: Mutex<Inbox>,
    waker: Waker,
}

impl Mailbox {
    pub(crate) fn new(waker: Waker) -> Mailbox {
        Mailbox { inbox: Mutex::new(Inbox::default()), waker }
    }

    pub(crate) fn post(&self, command: Command) {
        let mut inbox = self.lock();
        let idle = inbox.is_empty();
        if let Command::Send(messages) = &command {
            if inbox.messages + messages.len() > MESSAGES_MAX {
                inbox.dropped.extend(messages.iter().map(Message::receiver));
            } else {
                inbox.messages += messages.len();
                inbox.commands.push(command);
            }
        } else {
            inbox.commands.push(command);
        }
        drop(inbox);

        // Only the first command needs a wake-up, because the reader takes the whole inbox at once.
        if idle {
            self.wake();
        }
    }

    pub(crate) fn take(&self) -> Option<Inbox> {
        let mut inbox = self.lock();
        (!inbox.is_empty()).then(|| std::mem::take(&mut *inbox))
    }

    pub(crate) fn wake(&self) {
        if let Err(error) = self.waker.wake() {
            // The eventfd is open, so the write fails only if its counter is full. A wake-up is then pending anyway.
            debug_assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inbox> {
        self.inbox.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn messages(to: u64, count: usize) -> Command {
        Command::Send(vec![Message { to: Some(to), ..Message::default() }; count])
    }

    #[test]
    fn messages_beyond_the_bound_are_dropped_and_their_receivers_known() {
        let poll = mio::Poll::new().unwrap();
        let mailbox = Mailbox::new(Waker::new(poll.registry(), mio::Token(0)).unwrap());
        mailbox.post(messages(1, MESSAGES_MAX));
        mailbox.post(messages(2, 1));
        mailbox.post(messages(3, 2));
        mailbox.post(Command::RemovePeer(MemberId(9)));
        let inbox = mailbox.take().unwrap();
        assert_eq!(inbox.commands.len(), 2);
        assert_eq!(Vec::from_iter(inbox.dropped), [MemberId(2), MemberId(3)]);
        mailbox.post(messages(2, 1));
        let inbox = mailbox.take().unwrap();
        assert_eq!((inbox.commands.len(), inbox.dropped.len()), (1, 0));
    }
}
