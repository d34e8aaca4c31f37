//! The connection worker: a set of client connections and the poll that watches them, driven by one thread.
//!
//! It blocks only in [`ConnectionWorker::poll`], and reads each connection at most once per turn, so that none starves.
//! Sockets are edge-triggered: a connection stays in the ready list until a read returns less than it asked for. A
//! connection with a full output buffer leaves the list until its client reads.

mod deliver;
mod evict;
#[cfg(test)]
mod tests;

use crate::{
    CallId, Event, Limits,
    connection::{Connection, Disposition, Protocol},
    counts::Counts,
    grpc::Context,
    listener::Accepted,
    service::Service,
};
use bytes::{Buf, BytesMut};
use mio::{Events, Poll, Registry, Token};
use slab::Slab;
use std::{
    collections::VecDeque,
    io::{self, Read, Write},
    sync::Arc,
    time::{Duration, Instant},
};

/// Limit on readiness events taken from the kernel in one turn.
const READINESS_PER_TURN: usize = 1024;
/// Limit on bytes read from one connection in one turn.
const READ_BYTES_MAX: usize = 32 << 10;
/// A turn stops reading once it has produced this many events, which bounds the main loop's work per turn to about a
/// millisecond. The last read may exceed the limit.
pub(crate) const EVENTS_PER_TURN: usize = 128;
/// A turn reports this many calls of closed connections, or as many as it has other events, so that clients cannot open
/// calls faster than they are released. A connection may leave behind 262,144 calls.
const ABANDONED_PER_TURN: usize = 512;
/// A turn also stops reading once it has read this many bytes from all connections together.
const BYTES_PER_TURN: usize = 16 << 20;
/// Once a flush has written this many bytes in total, connections with more than [`SHORT_OUTPUT_BYTES`] of output wait
/// for the next flush. The value must exceed the output of one turn, or responses pile up.
const BYTES_PER_FLUSH: usize = 1 << 20;
/// A connection with queued payload writes about this many bytes before the next one has its turn.
const BYTES_PER_ROUND: usize = 128 << 10;
/// Output of up to this many bytes counts as short: it is written even after a flush has reached [`BYTES_PER_FLUSH`].
const SHORT_OUTPUT_BYTES: usize = 16 << 10;
/// Limit on the empty output buffers that are kept for reuse.
const SPARE_BUFFERS: usize = 256;
/// An empty output buffer with a larger capacity, in bytes, is freed instead of kept for reuse.
const SPARE_BUFFER_BYTES_MAX: usize = 64 << 10;
/// The longest interval between two sweeps. A sweep checks the timeouts of all connections.
const SWEEP_MAX: Duration = Duration::from_secs(1);
/// The shortest interval between two sweeps, even with very short keepalive settings.
const SWEEP_MIN: Duration = Duration::from_millis(20);
/// A shutdown waits this long for clients to see its GOAWAY. That covers a distant client, and an idle one may never read.
const GOAWAY_WAIT: Duration = Duration::from_millis(500);

/// The number of low bits of [`CallId::connection`] that hold the connection's slot, its index in `connections`. The
/// bits above hold a generation and then the worker's number.
const SLOT_BITS: u32 = 24;
const GENERATION_MASK: u64 = u32::MAX as u64;

/// Poll tokens from this value up belong to listeners and wakers.
pub(crate) const OTHER_TOKENS: usize = 1 << SLOT_BITS;

/// Schedules the periodic check of all connections' timeouts.
#[derive(Debug)]
struct SweepTimer {
    interval: Duration,
    next: Instant,
    /// The time until `next` as of the last poll. A sweep may therefore be late by the length of a turn.
    left: Duration,
}

impl SweepTimer {
    fn new(limits: &Limits, now: Instant) -> SweepTimer {
        let interval =
            (limits.keepalive_interval.min(limits.keepalive_timeout) / 4).clamp(SWEEP_MIN, SWEEP_MAX);
        SweepTimer { interval, next: now + interval, left: interval }
    }

    /// Returns true if a sweep is due, and schedules the next one.
    fn take_due(&mut self, now: Instant) -> bool {
        let is_due = now >= self.next;
        if is_due {
            self.next = now + self.interval;
        }
        self.left = self.next - now;
        is_due
    }
}

/// Generates the values of [`CallId::connection`].
#[derive(Debug)]
struct ConnectionIds {
    worker: u64,
    /// Incremented for each new connection, so that a reused slot gets a new ID.
    generation: u64,
}

impl ConnectionIds {
    fn assign(&mut self, slot: usize) -> u64 {
        assert!(slot < OTHER_TOKENS);
        self.generation = (self.generation + 1) & GENERATION_MASK;
        self.worker << CallId::WORKER_SHIFT | self.generation << SLOT_BITS | slot as u64
    }
}

#[derive(Debug)]
pub(crate) struct ConnectionWorker {
    ids: ConnectionIds,
    poll: Poll,
    readiness: Events,
    pub(crate) service: Arc<Service>,
    pub(crate) counts: Arc<Counts>,
    connections: Slab<Connection>,
    /// The calls of closed HTTP/2 connections that still need an [`Event::Closed`].
    abandoned: Vec<CallId>,
    scratch: Box<[u8]>,
    /// The slots of the connections that wait to be read.
    ready: VecDeque<usize>,
    /// The slots of the connections that wait to be flushed.
    dirty: Vec<usize>,
    /// Empty output buffers, kept for reuse.
    spare: Vec<BytesMut>,
    /// Events not yet passed to the main loop.
    pub(crate) events: Vec<Event>,
    /// Bytes read since the last turn began.
    pub(crate) read_bytes: usize,
    draining_since: Option<Instant>,
    sweep_timer: SweepTimer,
}

impl ConnectionWorker {
    pub(crate) fn new(number: usize, service: Arc<Service>) -> io::Result<ConnectionWorker> {
        let sweep_timer = SweepTimer::new(&service.limits, Instant::now());
        Ok(ConnectionWorker {
            ids: ConnectionIds { worker: number as u64, generation: 0 },
            poll: Poll::new().map_err(notation::os_context("create an epoll instance for clients"))?,
            readiness: Events::with_capacity(READINESS_PER_TURN),
            counts: Arc::new(Counts::new(service.methods.len())),
            service,
            connections: Slab::new(),
            abandoned: Vec::new(),
            scratch: vec![0; READ_BYTES_MAX].into_boxed_slice(),
            ready: VecDeque::new(),
            dirty: Vec::new(),
            spare: Vec::new(),
            events: Vec::new(),
            read_bytes: 0,
            draining_since: None,
            sweep_timer,
        })
    }

    pub(crate) fn registry(&self) -> &Registry {
        self.poll.registry()
    }

    /// Waits for readiness for at most `timeout` (`None`: no limit). If `reads` is set, reads from the ready
    /// connections into [`ConnectionWorker::events`]. Calls `other` with each ready token that is not a connection's.
    pub(crate) fn poll(
        &mut self,
        timeout: Option<Duration>,
        reads: bool,
        mut other: impl FnMut(Token),
    ) -> io::Result<Instant> {
        let timeout = self.timeout(timeout, reads);
        if let Err(error) = self.poll.poll(&mut self.readiness, timeout)
            && error.kind() != io::ErrorKind::Interrupted
        {
            return Err(error);
        }

        let now = Instant::now();
        self.take_readiness(&mut other);
        self.evict_excess(now);
        self.drop_stale_requests(now);

        // The last flush's reports do not count, or many busy streams would keep all requests from being read.
        let events_max = self.events.len() + EVENTS_PER_TURN;
        self.read_bytes = 0;
        for _ in 0..self.ready.len() {
            if !reads || self.events.len() >= events_max || self.read_bytes >= BYTES_PER_TURN {
                break;
            }
            let Some(slot) = self.ready.pop_front() else { break };
            self.read(slot, now);
        }

        if self.sweep_timer.take_due(now) {
            self.sweep(now);
        }
        if reads && !self.abandoned.is_empty() {
            self.report_abandoned();
        }
        Ok(now)
    }

    fn report_abandoned(&mut self) {
        let left = self.abandoned.len().saturating_sub(self.events.len().max(ABANDONED_PER_TURN));
        self.events.extend(self.abandoned.drain(left..).map(|id| Event::Closed { id }));
        if left == 0 {
            self.abandoned.shrink_to(ABANDONED_PER_TURN);
        }
    }

    fn timeout(&self, wanted: Option<Duration>, reads: bool) -> Option<Duration> {
        let has_input = !self.ready.is_empty() || !self.abandoned.is_empty();
        let has_output = !self.dirty.is_empty() || !self.events.is_empty();
        if (reads && has_input) || has_output {
            return Some(Duration::ZERO);
        }
        if self.connections.is_empty() {
            return wanted;
        }
        Some(wanted.unwrap_or(Duration::MAX).min(self.sweep_timer.left))
    }

    /// Records the readiness events. Connections that became writable are written in the next flush.
    fn take_readiness(&mut self, other: &mut impl FnMut(Token)) {
        let readiness = std::mem::replace(&mut self.readiness, Events::with_capacity(0));
        for event in &readiness {
            let token = event.token();
            if token.0 >= OTHER_TOKENS {
                other(token);
                continue;
            }

            let slot = token.0;
            let Some(connection) = self.connections.get_mut(slot) else { continue };
            let flags = &mut connection.flags;
            if event.is_readable() || event.is_read_closed() || event.is_error() {
                flags.readable = true;
                flags.hangup |= event.is_read_closed() || event.is_error();
                if !flags.queued {
                    flags.queued = true;
                    self.ready.push_back(slot);
                }
            }

            if event.is_writable() && flags.blocked {
                flags.blocked = false;
                self.schedule(slot);
            }
        }
        self.readiness = readiness;
    }

    pub(crate) fn add(&mut self, accepted: Accepted, now: Instant) {
        let entry = self.connections.vacant_entry();
        let slot = entry.key();
        let id = self.ids.assign(slot);
        let connection = entry.insert(Connection::new(id, accepted, &self.service.limits.budget, now));
        if let Err(error) = connection.stream.register(self.poll.registry(), Token(slot)) {
            log::warn!(error:% = error; "failed to watch a connection");
            self.connections.remove(slot);
            self.service.closed_by(self.ids.worker as usize);
            return;
        }

        self.events.push(Event::Connected { connection: id, peer: connection.peer() });
        if connection.stream.has_more() {
            // Input that arrived with the end of the TLS handshake causes no readiness event.
            self.enqueue(slot);
        }
        if self.draining_since.is_some() {
            self.connections[slot].drain(now);
            self.schedule(slot);
        }
    }

    fn read(&mut self, slot: usize, now: Instant) {
        let Some(connection) = self.connections.get_mut(slot) else { return };
        connection.flags.queued = false;
        if connection.flags.dead {
            self.close_slot(slot);
            return;
        }

        let limits = &self.service.limits;
        let mut cx = context(connection, &self.service, &self.counts, now, &mut self.events);
        if connection.full(limits) {
            connection.flags.stalled = true;
        } else {
            connection.resume(&mut cx);
        }

        let mut disposition = Disposition::Keep;
        if connection.flags.readable && !connection.full(limits) && !connection.pipelined() {
            disposition = match connection.stream.read(&mut self.scratch) {
                Ok(0) => connection.end_of_input(cx.events),
                Ok(length) => {
                    // No further readiness event announces the rest of the input, a pending EOF, or bytes that TLS has
                    // buffered.
                    connection.flags.readable = length == self.scratch.len()
                        || connection.flags.hangup
                        || connection.stream.has_more();

                    if connection.out.capacity() == 0 {
                        connection.out = self.spare.pop().unwrap_or_default();
                    }
                    self.read_bytes += length;
                    connection.receive(&self.scratch[..length], &mut cx);
                    Disposition::Keep
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    connection.flags.readable = false;
                    Disposition::Keep
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => Disposition::Keep,
                Err(_) => Disposition::Close,
            };
        }

        if disposition == Disposition::Close || connection.flags.dead {
            self.close_slot(slot);
            return;
        }
        if connection.flags.closing {
            connection.abandon_streams(&mut self.abandoned);
        }
        self.schedule(slot);
    }

    fn with_context<R>(
        &mut self,
        slot: usize,
        now: Instant,
        act: impl FnOnce(&mut Connection, &mut Context) -> R,
    ) -> R {
        let connection = &mut self.connections[slot];
        let mut cx = context(connection, &self.service, &self.counts, now, &mut self.events);
        act(connection, &mut cx)
    }

    /// Updates the connection's charge to the memory budget, and queues it for reading or writing as needed.
    fn schedule(&mut self, slot: usize) {
        let connection = &mut self.connections[slot];
        connection.update_holdings(&mut self.events);
        if connection.flags.dead || connection.due(&self.service.limits) {
            self.enqueue(slot);
        }

        let connection = &mut self.connections[slot];
        let due = connection.can_write() || connection.flags.closing || connection.finished();
        if due && !connection.flags.dirty && !connection.flags.blocked {
            connection.flags.dirty = true;
            self.dirty.push(slot);
        }
    }

    fn enqueue(&mut self, slot: usize) {
        let flags = &mut self.connections[slot].flags;
        if !flags.queued {
            flags.queued = true;
            self.ready.push_back(slot);
        }
    }

    fn close_slot(&mut self, slot: usize) {
        let mut connection = self.connections.remove(slot);
        connection.abandon_streams(&mut self.abandoned);
        if let Some(id) = connection.open_request() {
            self.events.push(Event::Closed { id });
        }
        connection.release_holdings(&mut self.events);
        self.events.push(Event::Disconnected { connection: connection.id });
        connection.stream.deregister(self.poll.registry());
        self.recycle(std::mem::take(&mut connection.out));

        // Close the socket before lowering the count, so that the next accept has a free file descriptor.
        drop(connection);
        self.service.closed_by(self.ids.worker as usize);
    }

    fn recycle(&mut self, mut buffer: BytesMut) {
        if self.spare.len() < SPARE_BUFFERS && (1..=SPARE_BUFFER_BYTES_MAX).contains(&buffer.capacity()) {
            buffer.clear();
            self.spare.push(buffer);
        }
    }

    /// Checks the timeouts of every connection.
    fn sweep(&mut self, now: Instant) {
        let slots: Vec<usize> = self.connections.iter().map(|(slot, _)| slot).collect();
        for slot in slots {
            if self.evict_if_stalled(slot, now) {
                continue;
            }
            match self.with_context(slot, now, Connection::tick) {
                Disposition::Close => self.close_slot(slot),
                Disposition::Keep => self.schedule(slot),
            }
        }
    }

    /// Starts a graceful shutdown of every connection. Returns true once no call is open or may be on its way, and all
    /// responses are written.
    pub(crate) fn drain(&mut self) -> bool {
        let now = Instant::now();
        if self.draining_since.is_none() {
            self.draining_since = Some(now);
            let slots: Vec<usize> = self.connections.iter().map(|(slot, _)| slot).collect();
            for slot in slots {
                self.connections[slot].drain(now);
                self.schedule(slot);
            }
        }

        let is_early = self.draining_since.is_some_and(|since| now < since + GOAWAY_WAIT);
        let is_busy = |connection: &Connection| {
            let is_sending = connection.can_write() || connection.flags.awaits_close;
            connection.calls() > 0 || is_sending || (is_early && connection.may_get_calls())
        };
        !self.connections.iter().any(|(_, connection)| is_busy(connection))
    }

    /// Writes the pending output of the connections in `dirty`; call once per turn. After [`BYTES_PER_FLUSH`] bytes,
    /// connections with long output are left for the next flush.
    pub(crate) fn flush(&mut self) {
        let mut written = 0;
        for _ in 0..BYTES_PER_FLUSH / BYTES_PER_ROUND {
            if self.dirty.is_empty() || written >= BYTES_PER_FLUSH {
                break;
            }
            self.write_round(&mut written);
        }
    }

    fn write_round(&mut self, written: &mut usize) {
        let mut dirty = std::mem::take(&mut self.dirty);
        dirty.retain(|slot| {
            let Some(connection) = self.connections.get_mut(*slot) else { return false };
            let waits = *written >= BYTES_PER_FLUSH && connection.unsent().sendable() > SHORT_OUTPUT_BYTES;
            if waits {
                connection.update_holdings(&mut self.events);
            } else {
                connection.flags.dirty = false;
                *written += self.write(*slot);
            }
            waits
        });

        // Keep the skipped connections at the front of the list, so that the next flush writes them first.
        dirty.append(&mut self.dirty);
        self.dirty = dirty;
    }

    /// Writes a connection's output buffer, and then its queued payload, until the socket is full or it has had
    /// [`BYTES_PER_ROUND`]. Returns the bytes written.
    fn write(&mut self, slot: usize) -> usize {
        let connection = &mut self.connections[slot];
        let mut written = 0;
        // A full buffer of direct responses must not use up the round, or queued payload would never get one.
        let written_max = connection.out.len() + BYTES_PER_ROUND;
        while written < written_max && !connection.flags.blocked && !connection.flags.dead {
            // Payload is copied only just before a write, so that a connection that cannot write holds little.
            if let Protocol::Grpc(session) = &mut connection.protocol
                && session.can_pump()
                && connection.out.len() <= SHORT_OUTPUT_BYTES
            {
                if connection.out.capacity() == 0 {
                    connection.out = self.spare.pop().unwrap_or_default();
                }
                session.pump(connection.id, &mut connection.out, &mut self.events);
            }
            if connection.out.is_empty() {
                break;
            }

            while !connection.out.is_empty() && !connection.flags.blocked && !connection.flags.dead {
                written += write_once(connection);
            }
        }

        if let Protocol::Http(exchange) = &mut connection.protocol {
            let id = CallId { connection: connection.id, stream: 0 };
            if let Some(bytes) = exchange.report_sent(connection.out.len()) {
                self.events.push(Event::Sent { id, bytes });
            }
        }

        if connection.out.is_empty() && !connection.flags.dead {
            let last = connection.flags.closing || connection.finished();
            if last && connection.linger(Instant::now()) == Disposition::Close {
                connection.flags.dead = true;
            }
            let buffer = std::mem::take(&mut connection.out);
            self.recycle(buffer);
        }

        self.schedule(slot);
        written
    }

    /// The slot of the call's connection, if it is still open.
    fn slot(&self, id: CallId) -> Option<usize> {
        let slot = id.connection as usize & (OTHER_TOKENS - 1);
        (self.connections.get(slot)?.id == id.connection).then_some(slot)
    }
}

fn context<'a>(
    connection: &Connection,
    service: &'a Service,
    counts: &'a Arc<Counts>,
    now: Instant,
    events: &'a mut Vec<Event>,
) -> Context<'a> {
    let Service { methods, limits, .. } = service;
    Context { methods, counts, limits, connection: connection.id, peer: connection.peer(), now, events }
}

/// Moves `fresh` to the end of `events`, without copying in the usual case that `events` is empty.
pub(crate) fn append_events(events: &mut Vec<Event>, fresh: &mut Vec<Event>) {
    if events.is_empty() {
        std::mem::swap(events, fresh);
    } else {
        events.append(fresh);
    }
}

/// Makes one write call and returns the bytes written.
fn write_once(connection: &mut Connection) -> usize {
    match connection.stream.write(&connection.out) {
        Ok(written) => {
            connection.stall.record_write(written);
            connection.holdings.on_written(written);
            if written == connection.out.len() {
                connection.out.clear();
            } else {
                connection.out.advance(written);
            }
            return written;
        }
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => connection.flags.blocked = true,
        Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
        Err(_) => connection.flags.dead = true,
    }
    0
}
