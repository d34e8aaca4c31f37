//! The main loop's interface to the peer thread. Commands neither block nor fail; failures are reported as events.

use crate::{
    Config, DatabaseCheck, EventSink, Image, Listener, Request, RequestId, Totals,
    mailbox::{Command, Mailbox},
    node::Node,
    runner::Runner,
    totals::Counts,
};
use call::HttpResponse;
use proto::raftpb::Message;
use std::{
    io,
    os::fd::RawFd,
    sync::Arc,
    thread::{self, JoinHandle},
};
use units::MemberId;

/// A handle to the peer thread. Dropping it stops the thread.
pub struct Transport {
    mailbox: Arc<Mailbox>,
    runner: Arc<Runner>,
    counts: Arc<Counts>,
    /// `None` once stopped.
    thread: Option<JoinHandle<io::Result<Vec<Listener>>>>,
}

impl Transport {
    /// Starts the peer thread. Connections are accepted at once.
    ///
    /// # Errors
    /// A poll instance or a thread cannot be created, or a listener cannot be registered.
    ///
    /// # Panics
    /// If `server_version` is not `X.Y.Z`, or one of `peer_urls` has characters that are invalid in a header.
    pub fn start(
        config: Config,
        listeners: Vec<Listener>,
        events: EventSink,
        check: DatabaseCheck,
    ) -> io::Result<Transport> {
        let counts = Arc::new(Counts::default());
        let node = Node::new(config, listeners, events, check, counts.clone())?;
        let mailbox = node.mailbox();
        let runner = Arc::new(Runner::new(node));

        let for_thread = runner.clone();
        let thread = thread::Builder::new()
            .name("peer".into())
            .spawn(move || for_thread.run())
            .map_err(notation::os_context("start thread peer"))?;
        Ok(Transport { mailbox, runner, counts, thread: Some(thread) })
    }

    /// Moves socket I/O to the caller's thread. The caller must call [`Transport::poll`] each time the returned
    /// descriptor becomes readable. The descriptor is open as long as the transport exists.
    pub fn run_inline(&self) -> RawFd {
        let descriptor = self.runner.set_inline();
        self.mailbox.wake();
        descriptor
    }

    /// After [`Transport::run_inline`], handles pending input and commands without waiting. Otherwise does nothing.
    pub fn poll(&self) {
        if self.runner.is_inline() {
            self.runner.poll();
        }
    }

    /// Sends each message to the member in its `to` field, and discards it if that is 0. Use
    /// [`Transport::send_snapshot`] for snapshots.
    pub fn send(&self, messages: Vec<Message>) {
        if self.runner.is_inline() {
            self.runner.send(messages);
        } else {
            self.mailbox.post(Command::Send(messages));
        }
    }

    /// Sends a `MsgSnap` with its database. [`crate::Event::SnapshotSent`] reports the result.
    pub fn send_snapshot(&self, message: Message, image: Image) {
        self.mailbox.post(Command::SendSnapshot(message, image));
    }

    /// Adds a cluster member, dials its streams and serves its stream requests. Does nothing if it was added before.
    pub fn add_peer(&self, id: MemberId, urls: Vec<String>) {
        self.mailbox.post(Command::AddPeer(id, urls));
    }

    /// Adds a member that the local state does not list yet. It is reached only through POST requests (the pipeline),
    /// without streams.
    pub fn add_remote(&self, id: MemberId, urls: Vec<String>) {
        self.mailbox.post(Command::AddRemote(id, urls));
    }

    pub fn update_peer(&self, id: MemberId, urls: Vec<String>) {
        self.mailbox.post(Command::UpdatePeer(id, urls));
    }

    /// Closes a member's streams. Its later stream requests get status 410, and its POST requests 403.
    pub fn remove_peer(&self, id: MemberId) {
        self.mailbox.post(Command::RemovePeer(id));
    }

    /// Records the members that were removed before the transport started.
    pub fn mark_removed(&self, ids: Vec<MemberId>) {
        self.mailbox.post(Command::Removed(ids));
    }

    /// Sends an HTTP request to another member. [`crate::Event::Response`] reports the result exactly once.
    pub fn request(&self, request: Request) {
        self.mailbox.post(Command::Request(request));
    }

    /// Sends the response to a received request, or discards it if the client has disconnected.
    pub fn respond(&self, id: RequestId, response: HttpResponse) {
        self.mailbox.post(Command::Respond(id, response));
    }

    pub fn totals(&self) -> Totals {
        self.counts.totals()
    }

    /// Flushes as much as the sockets accept without blocking, closes them and joins the peer thread. Snapshot threads
    /// are told to stop but are not joined.
    pub fn stop(self) {
        drop(self);
    }

    /// Like [`Transport::stop`], but keeps the ports bound, so that another transport can take them over.
    pub fn into_listeners(mut self) -> io::Result<Vec<Listener>> {
        self.end()
    }

    fn end(&mut self) -> io::Result<Vec<Listener>> {
        let Some(thread) = self.thread.take() else { return Ok(Vec::new()) };
        self.mailbox.post(Command::Stop);
        // While the loop runs inline, the thread is parked and does not see the mailbox's waker.
        thread.thread().unpark();
        thread.join().map_err(|_| io::Error::other("the peer thread has panicked"))?
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        if let Err(error) = self.end() {
            log::error!("{error}");
        }
    }
}
