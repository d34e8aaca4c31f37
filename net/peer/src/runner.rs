//! Runs the poll loop: on the thread `peer`, or *inline*, in calls from the main loop.
//!
//! Running inline saves two thread switches for each message, which cost more than the message itself. The thread
//! `peer` then only runs the timers, and keeps streams and probes alive while the main loop is stalled.

use crate::{
    Listener,
    node::{EVENTS_PER_POLL, Node},
};
use mio::Events;
use proto::raftpb::Message;
use std::{
    io,
    os::fd::RawFd,
    sync::{
        Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    thread,
    time::Duration,
};

/// The longest pause of the thread `peer` while the loop runs inline. A timer that the main loop sets is at most this
/// late.
const PAUSE_MAX: Duration = Duration::from_millis(100);

pub(crate) struct Runner {
    /// The thread `peer` holds this lock while it waits for events, but not once the loop runs inline.
    poll_loop: Mutex<PollLoop>,
    descriptor: RawFd,
    inline: AtomicBool,
}

struct PollLoop {
    node: Node,
    /// The buffer for the events of one poll.
    readiness: Events,
}

impl Runner {
    pub(crate) fn new(node: Node) -> Runner {
        let descriptor = node.descriptor();
        Runner {
            poll_loop: Mutex::new(PollLoop { node, readiness: Events::with_capacity(EVENTS_PER_POLL) }),
            descriptor,
            inline: AtomicBool::new(false),
        }
    }

    /// The caller must then wake the poll, so that the thread `peer` releases the lock.
    pub(crate) fn set_inline(&self) -> RawFd {
        self.inline.store(true, SeqCst);
        self.descriptor
    }

    pub(crate) fn is_inline(&self) -> bool {
        self.inline.load(SeqCst)
    }

    /// The body of the thread `peer`. Returns the listeners when the transport stops.
    pub(crate) fn run(&self) -> io::Result<Vec<Listener>> {
        loop {
            let mut guard = self.lock();
            let PollLoop { node, readiness } = &mut *guard;
            let inline = self.is_inline();
            node.iterate(readiness, if inline { Duration::ZERO } else { node.timeout() });
            if node.is_stopped() {
                return node.close();
            }

            if inline {
                // Leave remaining work to the main loop, which could starve if this thread took the lock again.
                let pause = if wake_if_busy(node) { PAUSE_MAX } else { node.timeout().min(PAUSE_MAX) };
                drop(guard);
                thread::park_timeout(pause);
            }
        }
    }

    pub(crate) fn poll(&self) {
        let PollLoop { node, readiness } = &mut *self.lock();
        node.iterate(readiness, Duration::ZERO);
        wake_if_busy(node);
    }

    pub(crate) fn send(&self, messages: Vec<Message>) {
        let PollLoop { node, .. } = &mut *self.lock();
        node.send_now(messages);
        wake_if_busy(node);
    }

    fn lock(&self) -> MutexGuard<'_, PollLoop> {
        self.poll_loop.lock().expect("no panic while held")
    }
}

/// Makes the descriptor readable, and returns true, if the node has work left.
fn wake_if_busy(node: &Node) -> bool {
    let is_busy = node.is_busy();
    if is_busy {
        node.mailbox().wake();
    }
    is_busy
}
