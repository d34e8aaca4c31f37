//! The table of open connections. The table registers each connection with the poll, and counts accepted connections
//! against the connection limits. Each counted connection holds a *slot* (see `slots.rs`).

use super::{
    connection::{Connection, ReadResult},
    role::Role,
    slots::Slots,
};
use link::Stream;
use mio::{Events, Poll, Token};
use slab::Slab;
use std::{
    collections::VecDeque,
    io,
    net::SocketAddr,
    ops::{Index, IndexMut},
    os::fd::{AsRawFd, RawFd},
    time::{Duration, Instant},
};
use units::MemberId;

/// Size of one socket read, in bytes.
const READ_BYTES: usize = 256 << 10;
/// The end of a chunked body.
const LAST_CHUNK: &[u8] = b"0\r\n\r\n";

pub(super) struct Connections {
    poll: Poll,
    /// A connection's key is also its poll token.
    open: Slab<Connection>,
    slots: Slots,
    /// Keys of connections that may have input. A key can be stale.
    readable: VecDeque<usize>,
    scratch: Box<[u8]>,
}

impl Connections {
    pub(super) fn new(poll: Poll, non_members_max: usize) -> Connections {
        Connections {
            poll,
            open: Slab::new(),
            slots: Slots::new(non_members_max),
            readable: VecDeque::new(),
            scratch: vec![0; READ_BYTES].into_boxed_slice(),
        }
    }

    pub(super) fn descriptor(&self) -> RawFd {
        self.poll.as_raw_fd()
    }

    pub(super) fn poll(&mut self, events: &mut Events, timeout: Duration) -> io::Result<()> {
        self.poll.poll(events, Some(timeout))
    }

    /// Registers a socket and returns its key. The caller must assign its role.
    pub(super) fn insert(
        &mut self,
        mut socket: Stream,
        remote: Option<SocketAddr>,
        deadline: Instant,
    ) -> io::Result<usize> {
        let key = self.open.vacant_key();
        socket.register(self.poll.registry(), Token(key))?;

        // The TLS handshake may have buffered input that no readiness event will announce.
        if socket.has_more() {
            self.readable.push_back(key);
        }
        Ok(self.open.insert(Connection::new(socket, remote, Role::Taken, deadline)))
    }

    pub(super) fn contains(&self, key: usize) -> bool {
        self.open.contains(key)
    }

    pub(super) fn get_mut(&mut self, key: usize) -> Option<&mut Connection> {
        self.open.get_mut(key)
    }

    pub(super) fn keys(&self) -> Vec<usize> {
        self.open.iter().map(|(key, _)| key).collect()
    }

    pub(super) fn deadlines(&self) -> impl Iterator<Item = (usize, Instant)> {
        self.open.iter().filter_map(|(key, connection)| Some((key, connection.deadline?)))
    }

    /// Deregisters a connection, releases its slot and returns it, still open.
    pub(super) fn remove(&mut self, key: usize) -> Option<Connection> {
        let mut connection = self.open.try_remove(key)?;
        connection.socket.deregister(self.poll.registry());
        if let Some(slot) = connection.slot {
            self.slots.release(slot);
        }
        Some(connection)
    }

    /// Closes a connection without notifying the component that uses it. An outgoing stream gets its final chunk first.
    pub(super) fn discard(&mut self, key: usize) {
        let Some(mut connection) = self.remove(key) else { return };
        if matches!(connection.role, Role::Writing { .. }) {
            connection.output.extend_from_slice(LAST_CHUNK);
            if let Err(error) = connection.flush() {
                log::debug!(error:% = error; "failed to end a stream");
            }
        }
    }

    pub(super) fn discard_if(&mut self, matches: impl Fn(&Role) -> bool) {
        let matching = self.open.iter().filter(|(_, connection)| matches(&connection.role));
        let keys: Vec<usize> = matching.map(|(key, _)| key).collect();
        for key in keys {
            self.discard(key);
        }
    }

    pub(super) fn mark_readable(&mut self, key: usize, hung_up: bool) {
        if let Some(connection) = self.open.get_mut(key) {
            connection.hung_up |= hung_up;
            self.readable.push_back(key);
        }
    }

    pub(super) fn registry(&self) -> &mio::Registry {
        self.poll.registry()
    }

    pub(super) fn readable_count(&self) -> usize {
        self.readable.len()
    }

    pub(super) fn pop_readable(&mut self) -> Option<usize> {
        self.readable.pop_front()
    }

    /// Reads once. Returns `None` if the connection is closed or not established yet.
    pub(super) fn read(&mut self, key: usize) -> Option<io::Result<ReadResult>> {
        let connection = self.open.get_mut(key)?;
        if matches!(connection.role, Role::Dialling(_)) {
            return None;
        }
        Some(connection.fill(&mut self.scratch))
    }

    /// Counts a connection against the limit of `pool`, as the pool's newest connection. `pool` is a member's ID or
    /// `NON_MEMBERS`. If the pool was full, returns the key of its oldest connection, which the caller must close.
    pub(super) fn assign_slot(&mut self, key: usize, pool: MemberId) -> Option<usize> {
        self.release_slot(key);
        let (slot, evicted) = self.slots.acquire(pool, key);
        self.open[key].slot = Some(slot);
        evicted
    }

    pub(super) fn release_slot(&mut self, key: usize) {
        if let Some(slot) = self.open[key].slot.take() {
            self.slots.release(slot);
        }
    }

    pub(super) fn oldest_non_member(&self) -> Option<usize> {
        self.slots.oldest_non_member()
    }
}

impl Index<usize> for Connections {
    type Output = Connection;

    fn index(&self, key: usize) -> &Connection {
        &self.open[key]
    }
}

impl IndexMut<usize> for Connections {
    fn index_mut(&mut self, key: usize) -> &mut Connection {
        &mut self.open[key]
    }
}
