//! Outgoing streams: writes messages to the streams that other members have requested, and keeps those streams alive
//! with link heartbeats.
//!
//! Queued messages are batched into one HTTP chunk and one write, and entries are copied only once. While the socket
//! would block, messages wait in the stream's bounded queue.

use super::{
    context::Context,
    role::{CloseReason, Role},
};
use crate::{
    Event,
    identity::hex,
    wire::{Encoder, StreamKind},
};
use bytes::BytesMut;
use proto::raftpb::{Message, MessageType};
use std::{
    collections::{BTreeMap, VecDeque},
    time::{Duration, Instant},
};
use units::MemberId;

/// Limit on messages queued for one stream.
const QUEUED_MAX: usize = 4096;
/// Time between link heartbeats: a third of the default read timeout.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(5000 / 3);
/// Once a chunk has this many bytes, no further message is added to it.
const CHUNK_BYTES: usize = 1 << 20;
/// Limit on chunks written to one stream per iteration, so that a busy stream starves neither other connections nor the
/// main loop.
const CHUNKS_PER_ITERATION: usize = 2;
/// A placeholder for a chunk's size line, wide enough for any chunk.
const SIZE_LINE: &[u8; 10] = b"00000000\r\n";

#[derive(Default)]
pub(super) struct Writers {
    /// The open streams to each member, indexed by [`StreamKind`].
    by_peer: BTreeMap<MemberId, [Option<Writer>; 2]>,
    /// The streams that may have output and room for it. Every other stream is idle, or waits for its socket.
    due: Due,
}

/// Lists each stream at most once. A failed write closes the stream's connection, so it must not be visited again.
#[derive(Default)]
struct Due(Vec<(MemberId, StreamKind)>);

impl Due {
    fn add(&mut self, peer: MemberId, kind: StreamKind) {
        if !self.0.contains(&(peer, kind)) {
            self.0.push((peer, kind));
        }
    }
}

/// One open stream.
pub(super) struct Writer {
    peer: MemberId,
    kind: StreamKind,
    key: usize,
    encoder: Encoder,
    queue: VecDeque<Message>,
    /// The size of the entries in `queue`. They stay in memory even after the log has dropped them.
    queued_bytes: usize,
    heartbeat_at: Instant,
    /// True if the reader has promised to honor the term tags of proposals.
    honors_tags: bool,
}

impl Writers {
    /// Returns the best open stream for a message, or `None` if the message must be sent as a POST request (the
    /// pipeline).
    pub(super) fn select(&mut self, sent: &Message) -> Option<&mut Writer> {
        let [append, message] = self.by_peer.get_mut(&sent.receiver())?;
        let writer = match sent.r#type() {
            MessageType::MsgSnap => None,
            MessageType::MsgApp => append.as_mut().or(message.as_mut()),
            _ => message.as_mut().filter(|writer| writer.honors_tags || sent.term_tag().is_none()),
        }?;
        self.due.add(writer.peer, writer.kind);
        Some(writer)
    }

    /// Takes over a connection whose response head is queued. The new stream replaces an existing stream of the same
    /// kind.
    pub(super) fn attach(
        &mut self,
        cx: &mut Context,
        key: usize,
        id: MemberId,
        kind: StreamKind,
        honors_tags: bool,
    ) {
        self.due.add(id, kind);
        let connection = &mut cx.connections[key];
        connection.role = Role::Writing { peer: id, kind };
        connection.deadline = Some(cx.now + cx.config.write_timeout);
        // A stream does not count against the connection limits, so it is never evicted. Only a newer stream replaces
        // it.
        cx.connections.release_slot(key);

        if let Some(mut older) = self.insert(key, id, kind, honors_tags, cx.now) {
            // Flush the older stream first: a peer that replaces a healthy stream reads it to its end.
            while older.write_chunk(cx) {}
            cx.connections.discard(older.key);
            log::warn!(
                "stream-writer-type" = kind.name(), "local-member-id":% = hex(cx.identity.member_id),
                "remote-peer-id":% = hex(id); "closed TCP streaming connection with remote peer"
            );
            if !older.queue.is_empty() {
                cx.outbox.mark_unreachable(id);
            }
        }

        cx.outbox.push(Event::TermTags { id, honored: honors_tags });
        cx.peers.activate(&mut cx.outbox, id);
        log::info!(
            "stream-writer-type" = kind.name(), "local-member-id":% = hex(cx.identity.member_id),
            "remote-peer-id":% = hex(id); "established TCP streaming connection with remote peer"
        );
        cx.wake_at(cx.now + HEARTBEAT_INTERVAL);
    }

    /// Adds an open stream. Returns the stream that it replaces, if any.
    fn insert(
        &mut self,
        key: usize,
        peer: MemberId,
        kind: StreamKind,
        honors_tags: bool,
        now: Instant,
    ) -> Option<Writer> {
        let heartbeat_at = now + HEARTBEAT_INTERVAL;
        let writer = Writer {
            peer,
            kind,
            key,
            encoder: Encoder::new(kind),
            queue: VecDeque::new(),
            queued_bytes: 0,
            heartbeat_at,
            honors_tags,
        };
        self.by_peer.entry(peer).or_default()[kind as usize].replace(writer)
    }

    pub(super) fn remove(&mut self, id: MemberId) {
        self.by_peer.remove(&id);
    }

    pub(super) fn on_writable(&mut self, peer: MemberId, kind: StreamKind) {
        self.due.add(peer, kind);
    }

    /// Writes queued messages. Returns true if a stream reached its limit for this iteration and may have more.
    pub(super) fn write(&mut self, cx: &mut Context) -> bool {
        self.due.0.retain(|(peer, kind)| {
            let writer = self.by_peer.get_mut(peer).and_then(|writers| writers[*kind as usize].as_mut());
            writer.is_some_and(|writer| (0..CHUNKS_PER_ITERATION).all(|_| writer.write_chunk(cx)))
        });
        !self.due.0.is_empty()
    }

    /// Sends the link heartbeats that are due.
    pub(super) fn send_heartbeats(&mut self, cx: &mut Context) {
        for writer in self.by_peer.values_mut().flatten().flatten() {
            if writer.heartbeat_at <= cx.now {
                writer.heartbeat_at = cx.now + HEARTBEAT_INTERVAL;
                let output = &mut cx.connections[writer.key].output;
                // Pending output makes a heartbeat unnecessary: that output either reaches the peer or causes a write
                // timeout.
                if output.is_empty() {
                    put_chunk(output, |out| writer.encoder.heartbeat(out));
                    writer.flush(cx);
                }
            }
            cx.wake_at(writer.heartbeat_at);
        }
    }

    pub(super) fn on_closed(
        &mut self,
        cx: &mut Context,
        key: usize,
        id: MemberId,
        kind: StreamKind,
        reason: &CloseReason,
    ) {
        let Some(writers) = self.by_peer.get_mut(&id) else { return };
        // The key differs if a newer stream has already replaced the closed one.
        let Some(writer) = writers[kind as usize].take_if(|writer| writer.key == key) else { return };

        cx.peers.deactivate(&mut cx.outbox, id, kind.name(), "write", &reason.to_string());
        log::warn!(
            "stream-writer-type" = kind.name(), "local-member-id":% = hex(cx.identity.member_id),
            "remote-peer-id":% = hex(id); "lost TCP streaming connection with remote peer"
        );
        cx.outbox.send_failed(id, writer.queue.len().max(1) as u64);
    }
}

impl Writer {
    /// Queues a message. Returns false if the queue is full.
    pub(super) fn push(&mut self, message: Message, bytes_max: usize) -> bool {
        let bytes = message.entry_bytes();
        // The limit in bytes applies only to messages with entries, so that heartbeats and votes still pass.
        if self.queue.len() >= QUEUED_MAX || (bytes > 0 && self.queued_bytes >= bytes_max) {
            return false;
        }

        self.queued_bytes += bytes;
        self.queue.push_back(message);
        true
    }

    /// Writes pending output, or else the next chunk. Returns true if there was output and all of it was written.
    fn write_chunk(&mut self, cx: &mut Context) -> bool {
        let output = &mut cx.connections[self.key].output;
        if output.is_empty() {
            if self.queue.is_empty() {
                return false;
            }
            put_chunk(output, |out| {
                let start = out.len();
                while out.len() - start < CHUNK_BYTES
                    && let Some(message) = self.queue.pop_front()
                {
                    self.queued_bytes -= message.entry_bytes();
                    self.encoder.encode(&message, out);
                }
            });
        }

        self.flush(cx)
    }

    /// Returns true if all output was written. Closes the connection on an error.
    fn flush(&self, cx: &mut Context) -> bool {
        let connection = &mut cx.connections[self.key];
        match connection.flush() {
            Ok(written) => {
                // The write timeout runs only while output is pending, and any progress restarts it.
                let done = connection.output.is_empty();
                if done {
                    connection.deadline = None;
                } else if written > 0 || connection.deadline.is_none() {
                    connection.deadline = Some(cx.now + cx.config.write_timeout);
                }

                if written > 0 {
                    cx.counts.peer(self.peer, |totals| totals.sent_bytes += written as u64);
                }
                done
            }
            Err(error) => {
                cx.close(self.key, error.into());
                false
            }
        }
    }
}

/// Appends one HTTP chunk whose data `fill` writes, then fills in its size.
fn put_chunk(out: &mut BytesMut, fill: impl FnOnce(&mut BytesMut)) {
    let start = out.len();
    out.extend_from_slice(SIZE_LINE);
    let begin = out.len();
    fill(out);

    // Overwrite the placeholder's digits from the right, before its CRLF.
    let size = out.len() - begin;
    for (place, digit) in out[start..begin - 2].iter_mut().rev().enumerate() {
        *digit = b"0123456789abcdef"[size >> (4 * place) & 0xf];
    }
    out.extend_from_slice(b"\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_is_due_at_most_once() {
        let mut writers = Writers::default();
        writers.insert(0, MemberId(2), StreamKind::Message, false, Instant::now());
        writers.on_writable(MemberId(2), StreamKind::Message);
        let message = Message { to: Some(2), ..Message::default() };
        assert!(writers.select(&message).is_some());
        assert_eq!(writers.due.0, [(MemberId(2), StreamKind::Message)]);
    }

    #[test]
    fn messages_use_the_best_open_stream() {
        use StreamKind::{Append, Message};
        let selected = |open: &[StreamKind]| {
            let mut writers = Writers::default();
            for (key, kind) in open.iter().enumerate() {
                writers.insert(key, MemberId(2), *kind, false, Instant::now());
            }
            [MessageType::MsgApp, MessageType::MsgProp, MessageType::MsgSnap]
                .map(|kind| proto::raftpb::Message {
                    r#type: Some(kind as i32),
                    to: Some(2),
                    ..Default::default()
                })
                .map(|message| writers.select(&message).map(|writer| open[writer.key]))
        };
        assert_eq!(selected(&[]), [None; 3]);
        assert_eq!(selected(&[Message]), [Some(Message), Some(Message), None]);
        assert_eq!(selected(&[Message, Append]), [Some(Append), Some(Message), None]);
        assert_eq!(selected(&[Append]), [Some(Append), None, None]);
    }

    #[test]
    fn a_stream_that_is_full_of_entries_still_takes_heartbeats() {
        let mut writers = Writers::default();
        writers.insert(0, MemberId(2), StreamKind::Message, false, Instant::now());
        let heartbeat = Message { to: Some(2), ..Message::default() };
        let entry = proto::raftpb::Entry { data: Some(vec![0; 60].into()), ..Default::default() };
        let append = Message { entries: vec![entry], ..heartbeat.clone() };
        let writer = writers.select(&heartbeat).unwrap();
        let queued = [&append, &append, &append, &heartbeat].map(|message| writer.push(message.clone(), 100));
        assert_eq!(queued, [true, true, false, true]);
    }

    #[test]
    fn chunks_start_with_their_size() {
        let mut out = BytesMut::from(&b"x"[..]);
        put_chunk(&mut out, |out| out.extend_from_slice(&[b'a'; 17]));
        assert_eq!(out[..], *b"x00000011\r\naaaaaaaaaaaaaaaaa\r\n");
    }
}
