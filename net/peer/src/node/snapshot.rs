//! Snapshots from the thread's side: who sends or receives one, and what comes of it.

use super::{
    Node, Role, SnapshotThread, Waiting,
    serve::{Serving, rejection},
};
use crate::{
    Event, Image, RequestId,
    identity::hex,
    mailbox::Command,
    snapshot::{Receiver, Saved, Sender, Sent},
    verdict::Verdict,
};
use call::http::text_error;
use link::http1::RequestHead;
use proto::raftpb::{Message, MessageType};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

/// Snapshots on their way at once, out and in. Each has a thread.
const SENT_MAX: usize = 16;
const RECEIVED_MAX: usize = 8;

impl Node {
    pub(super) fn send_snapshot(&mut self, message: Message, image: Image) {
        let to = message.to();
        let member = self.peers.get(&to).filter(|peer| peer.streams.is_some());
        let sending = self.snapshot_threads.values().filter(|thread| thread.sends).count();
        let Some(peer) = member.filter(|_| sending < SENT_MAX) else {
            log::warn!("remote-peer-id":% = hex(to); "ignored snapshot; unknown remote peer, or too many snapshots");
            return self.dropped(to, MessageType::MsgSnap, 1);
        };
        let endpoint = peer.urls.pick().clone();
        let (thread, stop) = self.snapshot_thread(to, true);
        let sender = Sender {
            thread,
            stop,
            endpoint,
            dialer: self.dialer.clone(),
            message,
            image,
            identity: self.identity.clone(),
            dial_timeout: self.dial_timeout,
        };
        let mailbox = self.mailbox.clone();
        self.counts.peer(to, |totals| *totals.snapshots_sending.get_or_insert_default() += 1);
        let spawned = thread::Builder::new()
            .name("peer-snap-send".into())
            .spawn(move || mailbox.post(Command::SnapshotSent(sender.run())));
        if let Err(error) = spawned {
            log::error!(error:% = error; "failed to start a thread for a snapshot");
            self.snapshot_thread_ended(thread);
            self.dropped(to, MessageType::MsgSnap, 1);
        }
    }

    pub(super) fn snapshot_sent(&mut self, sent: Sent) {
        let Sent { thread, to, endpoint, bytes, took, result } = sent;
        self.snapshot_thread_ended(thread);
        let delivered = result.is_ok();
        match result {
            Ok(()) => {
                self.activate(to);
                self.counts.peer(to, |totals| {
                    totals.sent_bytes += bytes;
                    totals.snapshots_sent += 1;
                });
            }
            Err(verdict) => {
                if verdict == Verdict::Removed {
                    self.tell_removed();
                }
                if let Some(peer) = self.peers.get_mut(&to) {
                    peer.urls.unreachable(&endpoint);
                }
                self.deactivate(to, "sendMsgSnap", "post", &verdict.to_string());
                self.unreachable.insert(to);
                self.counts.peer(to, |totals| {
                    totals.sent_failures += 1;
                    totals.snapshot_send_failures += 1;
                });
            }
        }
        self.events.push(Event::SnapshotSent { to, delivered, took });
    }

    /// Gives a connection whose snapshot begins to a thread of its own, or refuses it without one.
    pub(super) fn receive_snapshot(
        &mut self,
        key: usize,
        head: &RequestHead,
        sender: u64,
    ) -> Option<Serving> {
        // A member sends one at a time: it has given up the one before.
        for thread in self.snapshot_threads.values().filter(|thread| !thread.sends && thread.peer == sender) {
            thread.stop.store(true, Ordering::Relaxed);
        }
        if self.snapshot_threads.values().filter(|thread| !thread.sends).count() >= RECEIVED_MAX {
            log::warn!("remote-snapshot-sender-id":% = hex(sender); "refused a snapshot; too many are coming in");
            self.counts.peer(sender, |totals| totals.snapshot_receive_failures += 1);
            let refusal = text_error(500, "failed to save KV snapshot (too many snapshots)");
            return Some(self.put_answer(key, &refusal, head.manner.last()));
        }
        let mut connection = self.forget(key).expect("its head was just read");
        assert!(matches!(connection.role, Role::Taken), "its head was just read");
        let stream = match connection.socket.into_blocking() {
            Ok(stream) => stream,
            Err(error) => {
                log::warn!(error:% = error; "failed to give a connection to its thread");
                return None;
            }
        };
        if head.expects_continue && connection.input.is_empty() {
            connection.output.extend_from_slice(b"HTTP/1.1 100 Continue\r\n\r\n");
        }
        let (thread, stop) = self.snapshot_thread(sender, false);
        let receiver = Receiver {
            stop,
            stream: Some(stream),
            remote: connection.remote,
            sender,
            framing: head.framing,
            input: connection.input,
            output: connection.output,
            directory: self.snap_dir.clone(),
            sync_directory: self.sync_snap_dir,
            check: self.check.clone(),
            identity: self.identity.clone(),
            counts: self.counts.clone(),
        };
        let mailbox = self.mailbox.clone();
        let spawned = thread::Builder::new().name("peer-snap-recv".into()).spawn(move || {
            let took = receiver.run(|saved| mailbox.post(Command::SnapshotSaved(saved)));
            mailbox.post(Command::SnapshotTaken { thread, from: sender, took });
        });
        if let Err(error) = spawned {
            log::error!(error:% = error; "failed to start a thread for a snapshot");
            self.snapshot_thread_ended(thread);
        }
        None
    }

    /// A database is on disk; its message may go up.
    pub(super) fn snapshot_saved(&mut self, saved: Saved) {
        let Saved { message, answer } = saved;
        if let Err(rejected) = self.examine_ends(&message) {
            if answer.try_send(rejection(rejected)).is_err() {
                log::debug!("a snapshot's sender is gone before its answer");
            }
            return;
        }
        let id = self.next_id();
        self.waiting.insert(id, Waiting::Receiver(answer));
        self.events.push(Event::SnapshotReceived { message: Box::new(message), answer: RequestId(id) });
    }

    pub(super) fn snapshot_taken(&mut self, thread: u64, from: u64, took: Option<Duration>) {
        self.snapshot_thread_ended(thread);
        if let Some(took) = took {
            self.events.push(Event::SnapshotTaken { from, took });
        }
    }

    fn snapshot_thread(&mut self, peer: u64, sends: bool) -> (u64, Arc<AtomicBool>) {
        let (thread, stop) = (self.next_id(), Arc::new(AtomicBool::new(false)));
        self.snapshot_threads.insert(thread, SnapshotThread { stop: stop.clone(), peer, sends });
        (thread, stop)
    }

    fn snapshot_thread_ended(&mut self, thread: u64) {
        if let Some(SnapshotThread { peer, sends: true, .. }) = self.snapshot_threads.remove(&thread) {
            self.counts.peer(peer, |totals| {
                let sending = totals.snapshots_sending.get_or_insert_default();
                *sending = sending.saturating_sub(1);
            });
        }
    }
}
