//! Starts, limits and cancels the threads that transfer snapshots, and reports their results.

use super::{context::Context, role::Role};
use crate::{
    DatabaseCheck, Event, Image,
    identity::hex,
    mailbox::Command,
    post_error::PostError,
    snapshot::{Receiver, Sender, Sent},
};
use call::{HttpResponse, http::text_error};
use link::http1::RequestHead;
use proto::raftpb::{Message, MessageType};
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};
use units::MemberId;

/// Limit on concurrent outgoing snapshots. Each has its own thread.
const SENT_MAX: usize = 16;
/// Limit on concurrent incoming snapshots. Each has its own thread.
const RECEIVED_MAX: usize = 8;

pub(super) struct Snapshots {
    check: DatabaseCheck,
    threads: HashMap<u64, SnapshotThread>,
    last_id: u64,
}

struct SnapshotThread {
    /// Setting this flag makes the thread's socket operations fail.
    stop: Arc<AtomicBool>,
    peer: MemberId,
    direction: Direction,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Outgoing,
    Incoming,
}

impl Snapshots {
    pub(super) fn new(check: DatabaseCheck) -> Snapshots {
        Snapshots { check, threads: HashMap::new(), last_id: 0 }
    }

    pub(super) fn send(&mut self, cx: &mut Context, message: Message, image: Image) {
        let to = message.receiver();
        let has_room = self.count(Direction::Outgoing) < SENT_MAX;
        let endpoint = if has_room && cx.peers.is_listed(to) { cx.peers.endpoint(to) } else { None };
        let Some(endpoint) = endpoint else {
            log::warn!("remote-peer-id":% = hex(to); "ignored snapshot; unknown remote peer, or too many snapshots");
            cx.outbox.message_dropped(to, MessageType::MsgSnap);
            return;
        };

        let (thread, stop) = self.add_thread(to, Direction::Outgoing);
        let sender = Sender {
            thread,
            stop,
            endpoint,
            dialer: cx.config.dialer.clone(),
            message,
            image,
            identity: cx.identity.clone(),
            dial_timeout: cx.config.dial_timeout,
        };

        let mailbox = cx.mailbox.clone();
        cx.counts.peer(to, |totals| *totals.snapshots_sending.get_or_insert_default() += 1);
        let spawned = thread::Builder::new()
            .name("peer-snap-send".into())
            .spawn(move || mailbox.post(Command::SnapshotSent(sender.run())));
        if let Err(error) = spawned {
            log::error!(error:% = error; "failed to start a thread for a snapshot");
            self.remove_thread(cx, thread);
            cx.outbox.message_dropped(to, MessageType::MsgSnap);
        }
    }

    pub(super) fn on_sent(&mut self, cx: &mut Context, sent: Sent) {
        let Sent { thread, to, endpoint, bytes, took, result } = sent;
        self.remove_thread(cx, thread);

        let delivered = result.is_ok();
        match result {
            Ok(()) => {
                cx.peers.activate(&mut cx.outbox, to);
                cx.counts.peer(to, |totals| {
                    totals.sent_bytes += bytes;
                    totals.snapshots_sent += 1;
                });
            }
            Err(error) => {
                if error == PostError::Removed {
                    cx.outbox.local_member_removed();
                }
                cx.peers.endpoint_failed(to, &endpoint);
                // A peer that has responded stays active. Its next message would otherwise look like a restart.
                if !matches!(error, PostError::Refused(_)) {
                    cx.peers.deactivate(&mut cx.outbox, to, "sendMsgSnap", "post", &error.to_string());
                }

                cx.outbox.mark_unreachable(to);
                cx.counts.peer(to, |totals| {
                    totals.sent_failures += 1;
                    totals.snapshot_send_failures += 1;
                });
            }
        }

        cx.outbox.push(Event::SnapshotSent { to, delivered, took });
    }

    /// Moves the connection of a snapshot request to a new thread. At the thread limit, leaves the connection in place
    /// and returns the response that rejects the request.
    pub(super) fn receive(
        &mut self,
        cx: &mut Context,
        key: usize,
        head: &RequestHead,
        sender: MemberId,
    ) -> Result<(), HttpResponse> {
        // Cancel any earlier transfer from this sender. A member sends one snapshot at a time, so it has abandoned that
        // transfer.
        self.cancel_if(|thread| thread.direction == Direction::Incoming && thread.peer == sender);
        if self.count(Direction::Incoming) >= RECEIVED_MAX {
            log::warn!("remote-snapshot-sender-id":% = hex(sender); "refused a snapshot; too many are coming in");
            cx.counts.peer(sender, |totals| totals.snapshot_receive_failures += 1);
            return Err(text_error(500, "failed to save KV snapshot (too many snapshots)"));
        }

        let mut connection = cx.connections.remove(key).expect("its head was just read");
        assert!(matches!(connection.role, Role::Taken), "its head was just read");
        let stream = match connection.socket.into_blocking() {
            Ok(stream) => stream,
            Err(error) => {
                log::warn!(error:% = error; "failed to give a connection to its thread");
                // The connection is gone, so no response can be sent.
                return Ok(());
            }
        };
        if head.expects_continue && connection.input.is_empty() {
            connection.output.extend_from_slice(b"HTTP/1.1 100 Continue\r\n\r\n");
        }

        let (thread, stop) = self.add_thread(sender, Direction::Incoming);
        let receiver = Receiver {
            stop,
            stream: Some(stream),
            remote: connection.remote,
            sender,
            framing: head.framing,
            input: connection.input,
            output: connection.output,
            directory: cx.config.snap_dir.clone(),
            sync_directory: cx.config.sync_snap_dir,
            make_room: cx.config.make_room,
            check: self.check.clone(),
            identity: cx.identity.clone(),
            counts: cx.counts.clone(),
        };

        let mailbox = cx.mailbox.clone();
        let spawned = thread::Builder::new().name("peer-snap-recv".into()).spawn(move || {
            let took = receiver.run(|question| mailbox.post(Command::SnapshotQuestion(question)));
            mailbox.post(Command::SnapshotReceiverEnded { thread, from: sender, took });
        });
        if let Err(error) = spawned {
            log::error!(error:% = error; "failed to start a thread for a snapshot");
            self.remove_thread(cx, thread);
        }
        Ok(())
    }

    pub(super) fn on_receiver_ended(
        &mut self,
        cx: &mut Context,
        thread: u64,
        from: MemberId,
        took: Option<Duration>,
    ) {
        self.remove_thread(cx, thread);
        if let Some(took) = took {
            cx.outbox.push(Event::SnapshotAccepted { from, took });
        }
    }

    /// Cancels all transfers to and from a member.
    pub(super) fn cancel(&self, id: MemberId) {
        self.cancel_if(|thread| thread.peer == id);
    }

    pub(super) fn cancel_all(&self) {
        self.cancel_if(|_| true);
    }

    fn cancel_if(&self, matches: impl Fn(&SnapshotThread) -> bool) {
        for thread in self.threads.values().filter(|thread| matches(thread)) {
            thread.stop.store(true, Ordering::Relaxed);
        }
    }

    fn count(&self, direction: Direction) -> usize {
        self.threads.values().filter(|thread| thread.direction == direction).count()
    }

    /// Returns the ID and the stop flag for a new thread.
    fn add_thread(&mut self, peer: MemberId, direction: Direction) -> (u64, Arc<AtomicBool>) {
        self.last_id += 1;
        let stop = Arc::new(AtomicBool::new(false));
        self.threads.insert(self.last_id, SnapshotThread { stop: stop.clone(), peer, direction });
        (self.last_id, stop)
    }

    fn remove_thread(&mut self, cx: &Context, thread: u64) {
        if let Some(SnapshotThread { peer, direction: Direction::Outgoing, .. }) =
            self.threads.remove(&thread)
        {
            cx.counts.peer(peer, |totals| {
                let sending = totals.snapshots_sending.get_or_insert_default();
                *sending = sending.saturating_sub(1);
            });
        }
    }
}
