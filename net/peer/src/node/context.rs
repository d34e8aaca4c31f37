//! The state that the components of the peer thread share, and the tasks that they queue for each other.

use super::{
    connections::Connections,
    outbox::Outbox,
    outgoing::{Exchange, ExchangeError, Target},
    peers::Peers,
    role::{CloseReason, OpenError, Role, Serving},
};
use crate::{
    Config, EventSink, ReceivedResponse, endpoint::Endpoint, identity::Identity, mailbox::Mailbox,
    totals::Counts,
};
use mio::{Events, Poll};
use std::{
    collections::VecDeque,
    io,
    sync::Arc,
    time::{Duration, Instant},
};

/// The longest time between two checks of the timers. A deadline that was set without `wake_at` is noticed at most this
/// late.
const TIMER_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// Work for another component. `Node` routes it as soon as the current handler returns.
pub(super) enum Task {
    /// Opens a connection, and results in `Dialled`.
    Dial { target: Target, endpoint: Endpoint },
    /// Delivers the key of an established connection, or the dial error.
    Dialled { target: Target, endpoint: Endpoint, result: Result<usize, OpenError> },
    /// Sends a request on an idle or a new connection.
    Exchange(Exchange),
    /// Delivers the result of a request to the component that sent it.
    ExchangeDone(Exchange, Result<ReceivedResponse, ExchangeError>),
    /// Tells the component that used a connection that the connection was closed.
    Closed { key: usize, role: Role, reason: CloseReason },
    /// Fetches the member list, because an unknown sender has the local cluster ID.
    LookUpMembers,
}

pub(super) struct Context {
    pub(super) config: Config,
    pub(super) identity: Arc<Identity>,
    pub(super) counts: Arc<Counts>,
    pub(super) mailbox: Arc<Mailbox>,
    pub(super) connections: Connections,
    pub(super) peers: Peers,
    pub(super) outbox: Outbox,
    /// The time at which the latest poll returned.
    pub(super) now: Instant,
    timers_due_at: Instant,
    tasks: VecDeque<Task>,
}

impl Context {
    pub(super) fn new(
        config: Config,
        poll: Poll,
        mailbox: Mailbox,
        sink: EventSink,
        counts: Arc<Counts>,
    ) -> Context {
        let identity = Arc::new(Identity::new(&config));
        let now = Instant::now();

        Context {
            connections: Connections::new(poll, config.non_member_connections_max),
            peers: Peers::new(config.member_id),
            outbox: Outbox::new(sink, counts.clone()),
            mailbox: Arc::new(mailbox),
            config,
            identity,
            counts,
            now,
            timers_due_at: now,
            tasks: VecDeque::new(),
        }
    }

    /// Waits for socket events, then updates `now`.
    pub(super) fn poll(&mut self, events: &mut Events, timeout: Duration) -> io::Result<()> {
        debug_assert!(self.tasks.is_empty(), "all tasks run before the thread sleeps");
        self.connections.poll(events, timeout)?;
        self.now = Instant::now();
        Ok(())
    }

    pub(super) fn queue(&mut self, task: Task) {
        // Consecutive lookups are merged: one read can hold thousands of messages from an unknown sender, and one
        // lookup covers them all.
        if !matches!((&task, self.tasks.back()), (Task::LookUpMembers, Some(Task::LookUpMembers))) {
            self.tasks.push_back(task);
        }
    }

    pub(super) fn next_task(&mut self) -> Option<Task> {
        self.tasks.pop_front()
    }

    /// Makes the timers run no later than `at`.
    pub(super) fn wake_at(&mut self, at: Instant) {
        self.timers_due_at = self.timers_due_at.min(at);
    }

    pub(super) fn time_until_timers(&self) -> Duration {
        self.timers_due_at.saturating_duration_since(Instant::now())
    }

    /// Returns true if the timers must run now. Each component must then call `wake_at` again for its next timer.
    pub(super) fn take_timers_due(&mut self) -> bool {
        let due = self.now >= self.timers_due_at;
        if due {
            self.timers_due_at = self.now + TIMER_INTERVAL_MAX;
        }
        due
    }

    /// Returns the connections whose deadline has passed, and schedules a wake-up for the next deadline.
    pub(super) fn expired_connections(&mut self) -> Vec<usize> {
        let mut expired = Vec::new();
        for (key, deadline) in self.connections.deadlines() {
            if deadline <= self.now {
                expired.push(key);
            } else {
                self.timers_due_at = self.timers_due_at.min(deadline);
            }
        }
        expired
    }

    pub(super) fn close_if_expired(&mut self, key: usize) {
        let deadline = self.connections.get_mut(key).and_then(|connection| connection.deadline);
        if deadline.is_some_and(|deadline| deadline <= self.now) {
            self.close(key, CloseReason::TimedOut);
        }
    }

    /// Closes a connection and queues a notification for the component that used it.
    pub(super) fn close(&mut self, key: usize, reason: CloseReason) {
        if let Some(connection) = self.connections.remove(key) {
            self.queue(Task::Closed { key, role: connection.role, reason });
        }
    }

    /// Flushes a connection and updates its deadline, or closes it on an error. Not for outgoing streams, which
    /// `writer.rs` flushes.
    pub(super) fn flush(&mut self, key: usize) {
        let Some(connection) = self.connections.get_mut(key) else { return };
        let written = match connection.flush() {
            Ok(written) => written,
            Err(error) => {
                self.close(key, error.into());
                return;
            }
        };

        // A connection that waits for the main loop keeps the longer deadline of that wait.
        if written > 0 && !matches!(connection.role, Role::Serving(Serving::Waiting { .. })) {
            connection.deadline = Some(self.now + self.config.write_timeout);
        }
        if !connection.output.is_empty() {
            return;
        }

        match &connection.role {
            Role::Serving(Serving::Closing { lingering: false }) => {
                let lingering = connection.shutdown_write();
                if lingering && connection.eof {
                    self.close(key, CloseReason::Eof);
                    return;
                }
                connection.role = Role::Serving(Serving::Closing { lingering });
                connection.deadline = Some(self.now + self.config.read_timeout);
            }
            Role::Requesting(requesting) => {
                connection.deadline = Some(requesting.deadline(self.now, self.config.read_timeout));
            }
            _ => {}
        }

        if let Some(deadline) = connection.deadline {
            self.wake_at(deadline);
        }
    }
}
