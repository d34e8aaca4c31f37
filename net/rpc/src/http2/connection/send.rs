//! Sends headers, payload and trailers. Payload that flow control blocks waits in its stream's queue, and the queues
//! are served in round-robin order.

use super::{Connection, Event};
use crate::http2::{
    flood::CONTROL_PER_DATA,
    flow::WINDOW_DEFAULT,
    frame::{self, Code, HEADER_BYTES, Header, flag, kind},
    queue::{Queue, Size},
    streams::Key,
};
use bytes::{Buf, Bytes, BytesMut};
use call::SharedBytes;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// One call of [`Connection::pump`] stops once it has produced this many DATA frames.
const FRAMES_PER_PUMP: usize = 1024;
/// One call of [`Connection::pump`] stops once it has added more than this many bytes to the output. A
/// connection whose socket fills up is left with a copy of that much shared payload.
const BYTES_PER_PUMP: usize = 48 << 10;

/// Payload that cannot be sent yet goes from the output buffer to its stream's queue. Up to this many bytes are always
/// copied, so that the output buffer can be reused. For larger payload, the buffer itself may become the queue.
const MOVED_BYTES_MIN: usize = 64 << 10;

/// Payload of up to this many bytes is split into frames where it is, which saves two copies. A watch event with a previous
/// value often needs two frames. Larger payload is queued, so that its stream takes turns with the others.
const SPLIT_BYTES_MAX: usize = 64 << 10;

/// HPACK's dynamic table size update to 0 bytes.
const EMPTY_TABLE: &[u8] = &[0x20];

/// Turns the end of `out`, which is room for a header at `start` and then payload, into DATA frames. Returns their lengths.
fn split_into_frames(
    out: &mut BytesMut,
    start: usize,
    stream: u32,
    frame_bytes: usize,
) -> impl Iterator<Item = usize> + use<> {
    let payload_bytes = out.len() - start - HEADER_BYTES;
    let frames = payload_bytes.div_ceil(frame_bytes);
    let length_of = move |frame: usize| frame_bytes.min(payload_bytes - frame * frame_bytes);

    out.resize(start + frames * HEADER_BYTES + payload_bytes, 0);
    // Move the last frame first, so that none overwrites payload that has not moved yet.
    for frame in (0..frames).rev() {
        let from = start + HEADER_BYTES + frame * frame_bytes;
        let length = length_of(frame);
        let to = from + frame * HEADER_BYTES;
        if to > from {
            out.copy_within(from..from + length, to);
        }
        out[to - HEADER_BYTES..to]
            .copy_from_slice(&Header { length, kind: kind::DATA, flags: 0, stream }.bytes());
    }

    (0..frames).map(length_of)
}

impl<T> Connection<T> {
    /// Responds to the latest request without opening its stream. Set `reset` if the peer has not sent END_STREAM.
    pub(crate) fn refuse(&mut self, stream: u32, block: &[u8], reset: bool, out: &mut BytesMut) {
        assert_eq!(stream, self.last_stream);
        self.put_block(stream, flag::END_STREAM, block, out);
        if reset {
            frame::put_reset(out, stream, Code::NoError);
            self.remember_reset(stream);
            // The request's message is in flight, and arrives on a closed stream.
            self.flood.control.refund();
        }
    }

    /// Sends the response headers.
    pub(crate) fn headers(&mut self, key: Key, block: &[u8], out: &mut BytesMut) {
        let stream = self.streams.get_mut(key);
        stream.is_answered = true;
        let id = stream.id;
        self.put_block(id, 0, block, out);
    }

    /// Sends the payload that `encode` appends to the buffer. The payload is queued instead if it does not fit in the
    /// send windows or in a few frames, if the output is full, or if the stream already has queued payload. Either
    /// way, it begins a new frame.
    pub(crate) fn data(&mut self, key: Key, out: &mut BytesMut, encode: impl FnOnce(&mut BytesMut)) {
        let stream = self.streams.get_mut(key);
        assert!(stream.state.is_some(), "payload after the end");
        if stream.queued() > 0 {
            self.queue_data(key, encode);
            return;
        }

        let start = out.len();
        out.extend_from_slice(&[0; HEADER_BYTES]);
        encode(out);
        let length = out.len() - start - HEADER_BYTES;

        let window = self.window(key);
        let frame_bytes = self.peer.frame_bytes_max;
        let stream = self.streams.get_mut(key);
        if length <= window.min(frame_bytes) && start <= self.output_bytes_max {
            let header = Header { length, kind: kind::DATA, flags: 0, stream: stream.id };
            out[start..start + HEADER_BYTES].copy_from_slice(&header.bytes());
            self.sent(key, length);
            return;
        }

        if length <= window.min(SPLIT_BYTES_MAX) && out.len() <= self.output_bytes_max {
            for length in split_into_frames(out, start, stream.id, frame_bytes) {
                self.sent(key, length);
            }
            return;
        }

        let queue = &mut stream.extras().queue.own;
        if length > start.max(MOVED_BYTES_MIN) {
            // Move the buffer into the queue. With a copy, a client that does not read would tie up two large buffers.
            let sent_before = BytesMut::from(&out[..start]);
            *queue = std::mem::replace(out, sent_before);
            queue.advance(start + HEADER_BYTES);
        } else {
            queue.extend_from_slice(&out[start + HEADER_BYTES..]);
            out.truncate(start);
        }

        self.backlog.size += Size::own(length);
        self.schedule(key);
    }

    /// Like [`Connection::data`], but leaves the payload to [`Connection::pump`] in any case.
    pub(crate) fn queue_data(&mut self, key: Key, encode: impl FnOnce(&mut BytesMut)) {
        self.append(key, |queue| queue.push_message(encode));
    }

    /// Continues the last payload with bytes that are copied only as it is sent.
    pub(crate) fn queue_shared(&mut self, key: Key, bytes: Arc<SharedBytes>) {
        self.append(key, |queue| queue.push_shared(bytes));
    }

    /// Like [`Connection::queue_shared`], for bytes that are charged to this connection.
    pub(crate) fn queue_owned(&mut self, key: Key, bytes: Bytes) {
        self.append(key, |queue| queue.push_owned(bytes));
    }

    fn append(&mut self, key: Key, append: impl FnOnce(&mut Queue)) {
        let stream = self.streams.get_mut(key);
        let before = stream.queue_size();
        append(&mut stream.extras().queue);
        let mut added = stream.queue_size();
        added -= before;

        self.backlog.size += added;
        if before.total == 0 {
            self.schedule(key);
        } else if !stream.waiting {
            self.backlog.blocked_size += added;
        }
    }

    /// Ends the stream after its queued payload, with `block` as the trailers unless it is empty. Returns the
    /// application's state immediately, even if payload is still queued.
    pub(crate) fn finish(&mut self, key: Key, block: &[u8], out: &mut BytesMut) -> Option<T> {
        let stream = self.streams.get_mut(key);
        let state = stream.state.take();
        if stream.queued() == 0 {
            self.end(key, block, out);
        } else {
            stream.extras().trailers = Some(block.to_vec());
        }
        state
    }

    /// Payload of a stream that waits in its queue, in bytes.
    pub(crate) fn queued(&self, key: Key) -> usize {
        self.streams.get(key).queued()
    }

    /// Moves queued payload to `out`, within the windows and the output limit. One call may leave sendable payload
    /// queued, but it sends at least one frame if any can be sent. After each turn of an unfinished stream, `on_sent`
    /// gets the stream's ID, its state and the bytes still queued.
    pub(crate) fn pump(&mut self, out: &mut BytesMut, mut on_sent: impl FnMut(u32, &mut T, usize)) {
        let mut frames = 0;
        let end = self.output_bytes_max.min(out.len() + BYTES_PER_PUMP);
        out.reserve(
            (self.backlog.size.total - self.backlog.blocked_size.total).min(BYTES_PER_PUMP)
                + 4 * HEADER_BYTES,
        );

        while frames < FRAMES_PER_PUMP && out.len() <= end && self.outbound.room(WINDOW_DEFAULT) > 0 {
            self.unblock_one();
            let Some(id) = self.backlog.ready.pop_front() else { break };
            let Some(key) = self.streams.find(id) else { continue };
            frames += self.send_queued(key, out, &mut on_sent);
        }
    }

    /// True if [`Connection::pump`] has work.
    #[inline]
    pub(crate) fn can_pump(&self) -> bool {
        self.backlog.size.total > 0
            && self.outbound.room(WINDOW_DEFAULT) > 0
            && (!self.backlog.ready.is_empty() || self.reopened_stream().is_some())
    }

    /// Finds a blocked stream whose window was opened by a larger SETTINGS_INITIAL_WINDOW_SIZE.
    fn reopened_stream(&self) -> Option<u32> {
        let (difference, id) = *self.backlog.blocked.last()?;
        (difference + i64::from(self.peer.initial_window) > 0).then_some(id)
    }

    fn unblock_one(&mut self) {
        if let Some(key) = self.reopened_stream().and_then(|id| self.streams.find(id)) {
            self.remove_from_blocked(key);
            self.schedule(key);
        }
    }

    /// The earliest time at which [`Connection::reset_unread`] found the window of a blocked stream closed.
    pub(crate) fn unread_since(&mut self) -> Option<Instant> {
        let since = |(_, id): &(i64, u32)| {
            let key = self.streams.find(*id)?;
            self.streams.get(key).extras.as_ref()?.unread_since
        };
        self.backlog.blocked.iter().filter_map(since).min()
    }

    /// Resets the streams whose windows have been closed for `patience`, counted from the first call that found them so.
    pub(crate) fn reset_unread(
        &mut self,
        patience: Duration,
        now: Instant,
        out: &mut BytesMut,
    ) -> Vec<Event<T>> {
        let mut events = Vec::new();
        for (_, id) in Vec::from_iter(self.backlog.blocked.iter().copied()) {
            let key = self.streams.find(id).expect("a blocked stream is open");
            let since = *self.streams.get_mut(key).extras().unread_since.get_or_insert(now);
            if now.saturating_duration_since(since) < patience {
                continue;
            }

            events.extend(self.abort(key, out));
        }
        events
    }

    /// Resets a stream, and drops its queued payload.
    pub(crate) fn abort(&mut self, key: Key, out: &mut BytesMut) -> Option<Event<T>> {
        let id = self.streams.get(key).id;
        // With this code, clientv3 resumes a watch, and repeats no write.
        frame::put_reset(out, id, Code::Internal);
        self.remember_reset(id);
        self.forget(key)
    }

    /// Sends one full DATA frame from the stream's queue, or as many small messages as would fill it. Returns the number
    /// of frames, which is 0 if the stream's window is exhausted.
    fn send_queued(
        &mut self,
        key: Key,
        out: &mut BytesMut,
        on_sent: &mut impl FnMut(u32, &mut T, usize),
    ) -> usize {
        let room = self.room(key);
        let stream = self.streams.get_mut(key);
        stream.waiting = false;
        if room == 0 {
            self.schedule(key);
            return 0;
        }
        let id = stream.id;
        let Some(extras) = &mut stream.extras else { return 0 };

        self.backlog.size -= extras.queue.size();
        let mut frames = 0;
        let mut payload_bytes = 0;
        let mut length = extras.queue.frame_len().min(room);
        while length > 0 && payload_bytes + length <= room {
            out.extend_from_slice(&Header { length, kind: kind::DATA, flags: 0, stream: id }.bytes());
            extras.queue.pop(length, out);
            self.flood.control.allow(CONTROL_PER_DATA);
            frames += 1;
            payload_bytes += length;
            length = extras.queue.frame_len();
        }
        self.backlog.size += extras.queue.size();
        extras.unread_since = None;

        let queued = extras.queue.size().total;
        let ended = if queued == 0 { extras.trailers.take() } else { None };
        if let Some(state) = &mut stream.state {
            on_sent(id, state, queued);
        }

        self.spend_windows(key, payload_bytes);
        match ended {
            Some(block) => self.end(key, &block, out),
            None => self.schedule(key),
        }
        frames
    }

    /// The number of payload bytes that the stream's next DATA frame may carry.
    fn room(&self, key: Key) -> usize {
        self.window(key).min(self.peer.frame_bytes_max).min(BYTES_PER_PUMP)
    }

    /// The number of payload bytes that flow control lets the stream send.
    fn window(&self, key: Key) -> usize {
        let stream = self.streams.get(key).outbound.room(self.peer.initial_window);
        self.outbound.room(WINDOW_DEFAULT).min(stream)
    }

    /// Updates the send windows, the flood limits and the ping limit for a sent DATA frame of `length` bytes.
    fn sent(&mut self, key: Key, length: usize) {
        self.flood.control.allow(CONTROL_PER_DATA);
        self.spend_windows(key, length);
    }

    fn spend_windows(&mut self, key: Key, length: usize) {
        self.streams.get_mut(key).outbound.take(length);
        self.outbound.take(length);
        self.pings.reset_strikes();
    }

    /// Adds a stream with queued payload to the ready queue, or to the blocked set if its window is exhausted.
    pub(super) fn schedule(&mut self, key: Key) {
        let stream = self.streams.get_mut(key);
        if stream.waiting || stream.queued() == 0 {
            return;
        }

        if stream.outbound.room(self.peer.initial_window) > 0 {
            stream.waiting = true;
            self.backlog.ready.push_back(stream.id);
        } else {
            self.backlog.blocked.insert((stream.outbound.difference(), stream.id));
            self.backlog.blocked_size += stream.queue_size();
        }
    }

    /// Removes the stream from the blocked set. Call this before removing the stream, and before changing its window,
    /// because the set is keyed by the window.
    pub(super) fn remove_from_blocked(&mut self, key: Key) {
        let stream = self.streams.get(key);
        if !stream.waiting && self.backlog.blocked.remove(&(stream.outbound.difference(), stream.id)) {
            self.backlog.blocked_size -= stream.queue_size();
        }
    }

    fn end(&mut self, key: Key, block: &[u8], out: &mut BytesMut) {
        let stream = self.streams.remove(key);
        assert_eq!(stream.queued(), 0);
        if block.is_empty() {
            frame::put(out, kind::DATA, flag::END_STREAM, stream.id, &[]);
        } else {
            self.put_block(stream.id, flag::END_STREAM, block, out);
        }

        self.flood.resets.refund();
        if !stream.remote_closed {
            // The response is complete, so ask the peer to stop sending its request.
            frame::put_reset(out, stream.id, Code::NoError);
            self.remember_reset(stream.id);
        }
    }

    fn put_block(&mut self, stream: u32, mut flags: u8, block: &[u8], out: &mut BytesMut) {
        // Even an encoder that never uses the table must confirm a smaller one (RFC 9113, section 4.3.1).
        if std::mem::take(&mut self.peer.awaits_table_size) {
            return self.put_block(stream, flags, &[EMPTY_TABLE, block].concat(), out);
        }

        self.pings.reset_strikes();
        if block.len() <= self.peer.frame_bytes_max {
            frame::put(out, kind::HEADERS, flags | flag::END_HEADERS, stream, block);
            return;
        }

        let mut chunks = block.chunks(self.peer.frame_bytes_max).peekable();
        let mut kind = kind::HEADERS;
        while let Some(chunk) = chunks.next() {
            let last = if chunks.peek().is_none() { flag::END_HEADERS } else { 0 };
            frame::put(out, kind, flags | last, stream, chunk);
            kind = kind::CONTINUATION;
            flags = 0;
        }
    }
}
