//! The poll loop for all peer connections, which `runner.rs` drives. It blocks only in the poll.
//!
//! Each iteration handles socket events, executes queued commands, reads, runs due timers, writes, and finally delivers
//! all events to the main loop in one batch.
//!
//! [`Node`] only routes work to its components. Each component owns its state, and reaches shared state through
//! [`Context`]. Components hold no references to each other; they pass work on by queuing a [`Task`].
//!
//! `Node` must run the queued tasks before it handles the next event, command or connection. Tasks contain connection
//! keys, and the key of a closed connection could otherwise be reused before the task runs.

mod connection;
mod connections;
mod context;
mod dial;
mod exchange;
mod inbound;
mod listeners;
mod member_lookup;
mod mismatch;
mod outbox;
mod outgoing;
mod peers;
mod pipeline;
mod probe;
mod reader;
mod request;
mod role;
mod server;
mod slots;
mod snapshot;
mod term_tags;
mod writer;

use crate::{
    Config, DatabaseCheck, EventSink, Listener, ReceivedResponse,
    identity::hex,
    mailbox::{Command, Mailbox},
    totals::Counts,
};
use connection::ReadResult;
use context::{Context, Task};
use dial::Dials;
use exchange::HttpClient;
use listeners::Listeners;
use member_lookup::MemberLookup;
use mio::{Events, Poll, Token, Waker};
use outgoing::{Exchange, ExchangeError, Purpose, Target};
use pipeline::Pipelines;
use probe::Probes;
use proto::raftpb::Message;
use reader::Readers;
use request::Requests;
use role::{CloseReason, Role, Serving};
use server::{Handover, Server};
use snapshot::Snapshots;
use std::{
    io,
    os::fd::RawFd,
    sync::Arc,
    time::{Duration, Instant},
};
use tls::Standing;
use units::MemberId;
use writer::Writers;

/// Limit on readiness events returned by one poll.
pub(crate) const EVENTS_PER_POLL: usize = 256;
/// Limit on reads from one connection per iteration, so that a busy connection does not starve the others.
const READS_PER_ITERATION: usize = 4;
/// The poll token of the mailbox's waker. Listener tokens count down from just below it; connection tokens count up
/// from 0.
const WAKER: Token = Token(usize::MAX);

pub(crate) struct Node {
    cx: Context,
    listeners: Listeners,
    server: Server,
    dials: Dials,
    client: HttpClient,
    readers: Readers,
    writers: Writers,
    pipelines: Pipelines,
    snapshots: Snapshots,
    probes: Probes,
    requests: Requests,
    member_lookup: MemberLookup,
    /// True if the last iteration reached a limit on events or writes.
    has_more: bool,
    stopped: bool,
}

impl Node {
    pub(crate) fn new(
        config: Config,
        listeners: Vec<Listener>,
        sink: EventSink,
        check: DatabaseCheck,
        counts: Arc<Counts>,
    ) -> io::Result<Node> {
        let poll = Poll::new().map_err(notation::os_context("create an epoll instance for peers"))?;
        let mailbox = Mailbox::new(
            Waker::new(poll.registry(), WAKER)
                .map_err(notation::os_context("create an eventfd for peers"))?,
        );
        let listeners = Listeners::new(listeners, poll.registry(), config.non_member_connections_max)?;
        let cx = Context::new(config, poll, mailbox, sink, counts);

        Ok(Node {
            listeners,
            server: Server::default(),
            dials: Dials::new()?,
            client: HttpClient::default(),
            readers: Readers::default(),
            writers: Writers::default(),
            pipelines: Pipelines::default(),
            snapshots: Snapshots::new(check),
            probes: Probes::default(),
            requests: Requests::default(),
            member_lookup: MemberLookup::new(&cx.config.seed_urls, cx.now),
            has_more: false,
            stopped: false,
            cx,
        })
    }

    pub(crate) fn mailbox(&self) -> Arc<Mailbox> {
        self.cx.mailbox.clone()
    }

    /// A descriptor that becomes readable when a socket or the mailbox has an event.
    pub(crate) fn descriptor(&self) -> RawFd {
        self.cx.connections.descriptor()
    }

    /// True once [`Command::Stop`] has been executed.
    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped
    }

    /// True if the next iteration has work even without an event.
    pub(crate) fn is_busy(&self) -> bool {
        self.has_more || self.listeners.needs_retry() || self.cx.connections.readable_count() > 0
    }

    /// The time until the next iteration is due if no event arrives.
    pub(crate) fn timeout(&self) -> Duration {
        if self.is_busy() { Duration::ZERO } else { self.cx.time_until_timers() }
    }

    /// Waits for events for at most `timeout`, and runs one iteration.
    pub(crate) fn iterate(&mut self, readiness: &mut Events, timeout: Duration) {
        match self.cx.poll(readiness, timeout) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {
                self.has_more = true;
                return;
            }
            result => result.expect("poll failed despite valid arguments"),
        }

        for event in &*readiness {
            self.on_readiness(event);
            self.run_tasks();
        }
        self.listeners.retry(&mut self.cx);
        self.run_tasks();

        self.execute_commands();
        self.read_all();
        if self.cx.take_timers_due() {
            self.run_timers();
        }

        // A poll that has filled the event buffer may have left further events behind.
        self.has_more = self.write_all() || readiness.iter().count() == EVENTS_PER_POLL;
        self.cx.outbox.deliver();
    }

    /// Closes all connections, and returns the listeners.
    pub(crate) fn close(&mut self) -> io::Result<Vec<Listener>> {
        self.snapshots.cancel_all();
        self.cx.connections.discard_if(|_| true);
        self.listeners.release(self.cx.connections.registry())
    }

    /// Writes messages between two iterations, after the commands that were queued before them.
    pub(crate) fn send_now(&mut self, messages: Vec<Message>) {
        self.cx.now = Instant::now();
        self.execute_commands();

        for message in messages {
            self.send(message);
        }
        self.has_more |= self.write_all();
        self.cx.outbox.deliver();
    }

    fn on_readiness(&mut self, event: &mio::event::Event) {
        let token = event.token();
        // The waker only ends the poll. Each iteration looks at the mailbox anyway.
        if token == WAKER {
            return;
        }
        if let Some(index) = self.listeners.index_of(token) {
            self.listeners.accept(&mut self.cx, index);
            return;
        }

        let key = token.0;
        if event.is_writable() || event.is_error() {
            self.on_writable(key);
        }
        let hung_up = event.is_read_closed() || event.is_error();
        if event.is_readable() || hung_up {
            self.cx.connections.mark_readable(key, hung_up);
        }
    }

    /// Handles a socket that has buffer space again, has connected, or has failed.
    fn on_writable(&mut self, key: usize) {
        let Some(connection) = self.cx.connections.get_mut(key) else { return };
        connection.blocked = false;
        match &connection.role {
            Role::Dialling(_) => self.dials.on_writable(&mut self.cx, key),
            // `write_all` flushes streams later in this iteration.
            Role::Writing { peer, kind } => self.writers.on_writable(*peer, *kind),
            _ => self.cx.flush(key),
        }
    }

    fn execute_commands(&mut self) {
        let Some(inbox) = self.cx.mailbox.take() else { return };
        for to in inbox.dropped {
            self.cx.outbox.send_failed(to, 1);
        }
        for command in inbox.commands {
            self.execute(command);
            self.run_tasks();
        }
    }

    fn execute(&mut self, command: Command) {
        let cx = &mut self.cx;
        match command {
            Command::Send(messages) => {
                for message in messages {
                    self.send(message);
                }
            }
            Command::SendSnapshot(message, image) => self.snapshots.send(cx, message, image),
            Command::AddPeer(id, urls) => self.add_peer(id, &urls),
            Command::AddRemote(id, urls) => cx.peers.add_remote(id, &urls),
            Command::UpdatePeer(id, urls) => {
                if cx.peers.update(id, &urls) {
                    self.probes.reset(id, cx.now);
                }
            }
            Command::RemovePeer(id) => self.remove_peer(id),
            Command::Removed(ids) => cx.peers.mark_removed(ids),
            Command::Request(request) => self.requests.start(cx, request),
            Command::Respond(id, response) => {
                if let Some((key, serving)) = self.server.respond(cx, id, response) {
                    self.serve(key, serving);
                }
            }
            Command::Resolved { host, result } => self.dials.on_resolved(cx, &host, result),
            Command::IncomingSecured { stream, remote } => {
                self.listeners.on_handshake_ended();
                server::add_connection(cx, stream, remote);
            }
            Command::IncomingRejected => self.listeners.on_handshake_ended(),
            Command::OutgoingSecured { id, result } => self.dials.on_handshake_ended(cx, id, result),
            Command::SnapshotSent(sent) => self.snapshots.on_sent(cx, sent),
            Command::SnapshotQuestion(question) => self.server.on_snapshot_question(cx, question),
            Command::SnapshotReceiverEnded { thread, from, took } => {
                self.snapshots.on_receiver_ended(cx, thread, from, took)
            }
            Command::Stop => self.stopped = true,
        }
    }

    fn add_peer(&mut self, id: MemberId, urls: &[String]) {
        if self.cx.peers.add(id, urls) {
            self.readers.add(&mut self.cx, id);
            self.probes.reset(id, self.cx.now);
        }
    }

    fn remove_peer(&mut self, id: MemberId) {
        self.snapshots.cancel(id);
        self.dials.cancel(id);
        self.readers.remove(id);
        self.writers.remove(id);
        self.pipelines.remove(id);
        self.probes.remove(id);
        self.cx.connections.discard_if(|role| role.peer() == Some(id));
        self.cx.peers.remove(&mut self.cx.outbox, id);
    }

    /// Queues a message on a suitable open stream, or else on the pipeline, which sends it as a POST request.
    fn send(&mut self, message: Message) {
        let to = message.receiver();
        let from = message.sender();
        let kind = message.r#type();
        if to == MemberId::NONE {
            return;
        }

        let cx = &mut self.cx;
        let queued = if let Some(writer) = self.writers.select(&message) {
            writer.push(message, cx.config.queued_bytes_max)
        } else if cx.peers.contains(to) {
            self.pipelines.push(message)
        } else {
            log::debug!(
                "type" = kind.as_str_name(), "unknown-target-peer-id":% = hex(to);
                "ignored message send request; unknown remote peer target"
            );
            return;
        };

        if !queued {
            let active = cx.peers.is_active(to);
            // Warn at most once per member and iteration.
            if !cx.outbox.is_unreachable(to) {
                log::warn!(
                    "message-type" = kind.as_str_name(), "local-member-id":% = hex(cx.identity.member_id),
                    "from":% = hex(from), "remote-peer-id":% = hex(to), "remote-peer-active" = active;
                    "dropped internal Raft message since sending buffer is full"
                );
            }
            cx.outbox.message_dropped(to, kind);
        }
    }

    fn read_all(&mut self) {
        // Fix the count first, so that a connection that is queued again waits for the next iteration.
        for _ in 0..self.cx.connections.readable_count() {
            let Some(key) = self.cx.connections.pop_readable() else { break };
            let has_more = (0..READS_PER_ITERATION).all(|_| self.read(key));
            if has_more {
                // Readiness is edge-triggered, so no event would announce the remaining input.
                self.cx.connections.mark_readable(key, false);
            }
        }
    }

    /// Reads from a connection once. Returns true if it should be read again.
    fn read(&mut self, key: usize) -> bool {
        let again = match self.cx.connections.read(key) {
            None => false,
            Some(Ok(read)) => self.on_input(key, read) && read.more,
            Some(Err(error)) => {
                self.cx.close(key, error.into());
                false
            }
        };

        self.run_tasks();
        again
    }

    /// Passes input to the component that uses the connection. Returns false if it closed or released the connection.
    fn on_input(&mut self, key: usize, read: ReadResult) -> bool {
        let cx = &mut self.cx;
        let connection = &mut cx.connections[key];
        connection.eof |= read.eof;

        let open = match connection.role.take() {
            Role::Serving(serving) if read.bytes > 0 => self.serve(key, serving),
            Role::Reading(reading) if read.bytes > 0 => self.readers.on_input(cx, key, reading),
            Role::Requesting(requesting) => return self.client.on_input(cx, key, requesting, read),
            role @ Role::Writing { .. } => {
                // Discard the input: the member that reads a stream has nothing to send after its request.
                connection.input.clear();
                connection.role = role;
                true
            }
            role @ Role::Idle(_) if read.bytes > 0 => {
                connection.role = role;
                cx.close(key, CloseReason::Error("unsolicited response".into()));
                false
            }
            role => {
                connection.role = role;
                true
            }
        };

        if open && read.eof && !self.cx.connections[key].role.allows_half_close() {
            self.cx.close(key, CloseReason::Eof);
            return false;
        }
        open
    }

    /// Serves the buffered requests of a connection. Returns false if it was closed or moved to a snapshot thread.
    fn serve(&mut self, key: usize, serving: Serving) -> bool {
        let cx = &mut self.cx;
        match self.server.serve(cx, key, serving) {
            Some(Handover::Stream { peer, kind, honors_tags }) => {
                self.writers.attach(cx, key, peer, kind, honors_tags)
            }
            Some(Handover::Snapshot { head, sender }) => {
                if let Err(response) = self.snapshots.receive(cx, key, &head, sender) {
                    let closing = server::queue_response(cx, key, &response, head.response_mode.with_close());
                    return self.serve(key, closing);
                }
            }
            None => {}
        }
        cx.connections.contains(key)
    }

    /// Checks all timers together whenever the earliest is due. A cluster has so few timers that a scan is cheap.
    fn run_timers(&mut self) {
        // After a failed accept, no event announces the connections that still wait.
        self.listeners.schedule_retry();

        for key in self.cx.expired_connections() {
            // Check the deadline again: the tasks that ran for an earlier key may have reused this connection for
            // another request.
            self.cx.close_if_expired(key);
            self.run_tasks();
        }

        self.review_connections();
        self.dials.expire_lookups(&mut self.cx);
        self.run_tasks();
        self.readers.dial_due(&mut self.cx);
        self.run_tasks();
        self.writers.send_heartbeats(&mut self.cx);
        self.run_tasks();
        self.probes.run_due(&mut self.cx);
        self.run_tasks();
    }

    /// Follows a reload of certificates or secrets. Streams are replaced before a peer stops trusting them, so a rotation loses no message.
    fn review_connections(&mut self) {
        for key in self.cx.connections.keys() {
            let cx = &mut self.cx;
            match cx.connections.get_mut(key).map(|connection| connection.socket.standing(cx.now)) {
                None | Some(Standing::Current) => {}
                Some(Standing::Outdated | Standing::Withdrawn) => self.readers.replace(cx, key),
                Some(Standing::Ended) => {
                    cx.close(key, CloseReason::Error("its certificate is no longer trusted".into()))
                }
            }
            self.run_tasks();
        }
    }

    /// Sends queued messages. Returns true if a stream reached its limit for this iteration and may have more.
    fn write_all(&mut self) -> bool {
        let more = self.writers.write(&mut self.cx);
        self.run_tasks();

        // Run the tasks after each POST. If the POST fails immediately, it no longer counts as in flight, and the next
        // POST can start.
        while self.pipelines.post_next(&mut self.cx) {
            self.run_tasks();
        }
        more
    }

    #[inline]
    fn run_tasks(&mut self) {
        while let Some(task) = self.cx.next_task() {
            self.run_task(task);
        }
    }

    fn run_task(&mut self, task: Task) {
        let cx = &mut self.cx;
        match task {
            Task::Dial { target, endpoint } => self.dials.start(cx, target, endpoint),
            Task::Dialled { target: Target::Stream { peer, kind }, endpoint, result } => match result {
                Ok(key) => reader::request_stream(cx, key, peer, kind, endpoint),
                Err(error) => self.readers.on_open_failed(cx, peer, kind, &endpoint, &error),
            },
            Task::Dialled { target: Target::Exchange(exchange), result, .. } => match result {
                Ok(key) => exchange::send(cx, *exchange, key, false),
                Err(error) => self.on_exchange_done(*exchange, Err(ExchangeError::Error(error.to_string()))),
            },
            Task::Exchange(exchange) => self.client.start(cx, exchange),
            Task::ExchangeDone(exchange, result) => self.on_exchange_done(exchange, result),
            Task::Closed { key, role, reason } => self.on_closed(key, role, &reason),
            Task::LookUpMembers => self.member_lookup.start(cx),
        }
    }

    fn on_exchange_done(&mut self, exchange: Exchange, result: Result<ReceivedResponse, ExchangeError>) {
        let cx = &mut self.cx;
        let endpoint = &exchange.endpoint;
        match exchange.purpose {
            Purpose::Post(post) => self.pipelines.on_result(cx, &post, endpoint, result),
            Purpose::Probe(probe) => self.probes.on_result(cx.now, &probe, endpoint, result),
            Purpose::Request(pending) => self.requests.on_result(cx, *pending, result),
            Purpose::MemberLookup => self.member_lookup.on_result(cx, endpoint, result),
        }
    }

    fn on_closed(&mut self, key: usize, role: Role, reason: &CloseReason) {
        let cx = &mut self.cx;
        match role {
            Role::Serving(serving) => self.server.on_closed(&serving),
            Role::Writing { peer, kind } => self.writers.on_closed(cx, key, peer, kind, reason),
            Role::Dialling(dialling) => dial::on_closed(cx, dialling, reason),
            Role::Reading(reading) => self.readers.on_closed(cx, &reading, reason),
            Role::Requesting(requesting) => exchange::on_closed(cx, requesting, reason),
            Role::Idle(url) => self.client.remove_idle(&url, key),
            Role::Taken => unreachable!("a component restores the role before it closes a connection"),
        }
    }
}
