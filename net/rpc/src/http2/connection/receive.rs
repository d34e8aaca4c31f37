//! Handles incoming frames (RFC 9113, sections 5 and 6).

use super::{Connection, Draining, Event, Fatal, PartialBlock, Payload};
use crate::http2::{
    flow::{CONNECTION_WINDOW, Inbound, Outbound, STREAM_WINDOW, WINDOW_DEFAULT},
    frame::{self, Code, Header, PAYLOAD_BYTES_MAX, flag, kind, setting},
    hpack::Block,
    request,
    streams::{Extras, Key, Stream},
};
use bytes::{Buf, Bytes, BytesMut};
use std::time::Instant;

/// Limit on the encoded size of a header block, in bytes, summed over all its frames.
const BLOCK_BYTES_MAX: usize = 256 << 10;
/// CONTINUATION frames allowed per block.
const CONTINUATIONS_MAX: usize = 64;
/// A DATA frame of this many bytes is not cheap to send, so it is no flood even on a closed stream. A message that is refused
/// for its size has many such frames in flight, and its connection may be a proxy's.
const COSTLY_DATA_BYTES: usize = 1 << 10;
/// The size of the peer's HPACK table until its settings change that, in bytes.
const TABLE_BYTES_DEFAULT: u32 = 4096;

/// `backlog.ready` may contain the IDs of closed streams. They are removed once its length exceeds
/// `2 * open streams + WAITING_SLACK`.
const WAITING_SLACK: usize = 64;

type Outcome<T> = Result<Option<Event<T>>, Fatal>;

impl<T> Connection<T> {
    pub(super) fn frame(
        &mut self,
        header: &Header,
        payload: &Payload,
        now: Instant,
        out: &mut BytesMut,
    ) -> Outcome<T> {
        if self.partial_block.is_some() && header.kind != kind::CONTINUATION {
            return Err(Fatal::new(Code::Protocol, "header block interrupted"));
        }

        match header.kind {
            kind::HEADERS => return self.on_headers(header, payload, now, out),
            kind::DATA => return self.on_data(header, payload, now, out),
            kind::CONTINUATION => return self.continuation(header, payload, now, out),
            kind::RST_STREAM => return self.peer_reset(header, payload, now),
            kind::PUSH_PROMISE => return Err(Fatal::new(Code::Protocol, "PUSH_PROMISE from a client")),
            _ => {}
        }

        self.spend_control(now)?;
        match header.kind {
            kind::WINDOW_UPDATE => self.window_update(header, payload, now, out),
            kind::SETTINGS => self.settings(header, payload, out).map(|()| None),
            kind::PING => self.ping(header, payload, now, out).map(|()| None),
            kind::PRIORITY => self.priority(header, payload, now, out),
            kind::GOAWAY if header.stream != 0 => Err(Fatal::new(Code::Protocol, "GOAWAY on a stream")),
            kind::GOAWAY if header.length < 8 => Err(Fatal::new(Code::FrameSize, "short GOAWAY")),
            // No action is needed: the peer opens no more streams, and closes the connection after its last stream.
            kind::GOAWAY => Ok(None),
            _ => Ok(None),
        }
    }

    fn spend_control(&mut self, now: Instant) -> Result<(), Fatal> {
        if self.flood.control.spend(now) {
            return Ok(());
        }
        Err(Fatal::new(Code::EnhanceYourCalm, "too many control frames"))
    }

    fn on_headers(
        &mut self,
        header: &Header,
        payload: &Payload,
        now: Instant,
        out: &mut BytesMut,
    ) -> Outcome<T> {
        if header.stream.is_multiple_of(2) {
            return Err(Fatal::new(Code::Protocol, "HEADERS on a stream that is no client's"));
        }
        let Some(range) = frame::unpadded(header, payload) else {
            return Err(Fatal::new(Code::Protocol, "padding longer than the frame"));
        };
        // The five bytes of the priority fields precede the header block.
        if header.has(flag::PRIORITY) && depends_on_itself(header, &payload[range.start - 5..]) {
            return Err(Fatal::new(Code::Protocol, "a stream that depends on itself"));
        }

        let block = &payload[range];
        let end = header.has(flag::END_STREAM);
        if header.has(flag::END_HEADERS) {
            return self.block(header.stream, end, block, now, out);
        }
        self.partial_block =
            Some(PartialBlock { stream: header.stream, end, block: block.to_vec(), frames: 0 });
        Ok(None)
    }

    fn continuation(
        &mut self,
        header: &Header,
        payload: &Payload,
        now: Instant,
        out: &mut BytesMut,
    ) -> Outcome<T> {
        let Some(partial_block) = self.partial_block.as_mut().filter(|open| open.stream == header.stream)
        else {
            return Err(Fatal::new(Code::Protocol, "CONTINUATION out of place"));
        };

        partial_block.frames += 1;
        partial_block.block.extend_from_slice(payload);
        if partial_block.frames > CONTINUATIONS_MAX || partial_block.block.len() > BLOCK_BYTES_MAX {
            return Err(Fatal::new(Code::EnhanceYourCalm, "header block too large"));
        }

        if !header.has(flag::END_HEADERS) {
            return Ok(None);
        }
        let Some(partial_block) = self.partial_block.take() else { return Ok(None) };
        self.block(partial_block.stream, partial_block.end, &partial_block.block, now, out)
    }

    /// Handles a complete header block: a request's headers or trailers.
    fn block(
        &mut self,
        stream: u32,
        end: bool,
        block: &[u8],
        now: Instant,
        out: &mut BytesMut,
    ) -> Outcome<T> {
        // Decode even a block whose stream is refused or ignored, because it may change the dynamic table.
        let Ok(kind) = self.decoder.decode(block) else {
            return Err(Fatal::new(Code::Compression, "header block does not decode"));
        };

        if let Some(key) = self.streams.find(stream) {
            return self.trailers(key, end, kind, now, out);
        }
        if stream <= self.last_stream {
            if self.was_reset(stream) {
                return self.spend_control(now).map(|()| None);
            }
            return Err(Fatal::new(Code::StreamClosed, "HEADERS on a closed stream"));
        }

        self.last_stream = stream;
        self.content_length = None;
        if let Draining::Final(_) = self.draining {
            return self.spend_control(now).map(|()| None);
        }
        if self.streams.len() >= self.streams_max || self.backlog.is_full() {
            return self.stream_error(stream, Code::RefusedStream, now, out);
        }

        let kind = match kind {
            Block::TooLarge => return self.stream_error(stream, Code::FrameSize, now, out),
            Block::Cached(_) if !self.decoder.volatile().is_none_or(request::is_value) => {
                return self.stream_error(stream, Code::Protocol, now, out);
            }
            Block::Cached(slot) => Block::Cached(slot),
            Block::Cacheable(_) | Block::Uncacheable => match request::check(self.decoder.fields()) {
                None => return self.stream_error(stream, Code::Protocol, now, out),
                Some(request::Body { content_length: None }) => kind,
                Some(request::Body { content_length }) => {
                    // A cache hit skips this check, and would lose the length.
                    self.content_length = content_length;
                    Block::Uncacheable
                }
            },
        };

        if end && self.content_length.is_some_and(|bytes| bytes > 0) {
            return self.stream_error(stream, Code::Protocol, now, out);
        }
        if let Block::Cacheable(_) = kind {
            self.decoder.remember();
        }
        Ok(Some(Event::Request { stream, block: kind, end }))
    }

    fn trailers(&mut self, key: Key, end: bool, kind: Block, now: Instant, out: &mut BytesMut) -> Outcome<T> {
        let stream = self.streams.get(key);
        let id = stream.id;
        if stream.remote_closed {
            return self.stream_error(id, Code::StreamClosed, now, out);
        }

        // Trailers must end the stream, and have no pseudo-header. A cached block has some, since it is a request's.
        let is_cached = matches!(kind, Block::Cached(_));
        if !end || is_cached || self.decoder.fields().iter().any(|(name, _)| name.starts_with(b":")) {
            return self.stream_error(id, Code::Protocol, now, out);
        }
        self.body(key, Bytes::new(), true, now, out)
    }

    /// Opens the stream of the latest [`Event::Request`], and charges `bytes` for it until it ends.
    #[inline]
    pub(crate) fn open(&mut self, stream: u32, end: bool, state: T, bytes: usize) -> Key {
        assert_eq!(stream, self.last_stream);
        self.streams.insert(Stream {
            id: stream,
            bytes: bytes as u32,
            state: Some(state),
            remote_closed: end,
            is_answered: false,
            inbound: Inbound::new(STREAM_WINDOW),
            outbound: Outbound::default(),
            waiting: false,
            extras: self
                .content_length
                .map(|bytes| Box::new(Extras { content_length: Some(bytes), ..Extras::default() })),
        })
    }

    fn on_data(
        &mut self,
        header: &Header,
        payload: &Payload,
        now: Instant,
        out: &mut BytesMut,
    ) -> Outcome<T> {
        if header.stream == 0 || header.stream > self.last_stream {
            return Err(Fatal::new(Code::Protocol, "DATA on an idle stream"));
        }

        // The frame counts against the connection's window even if its stream is closed.
        if !self.inbound.take(header.length) {
            return Err(Fatal::new(Code::FlowControl, "connection window exceeded"));
        }
        if let Some(increment) = self.inbound.refill(CONNECTION_WINDOW) {
            frame::put_window_update(out, 0, increment);
        }

        let Some(range) = frame::unpadded(header, payload) else {
            return Err(Fatal::new(Code::Protocol, "padding longer than the frame"));
        };
        let end = header.has(flag::END_STREAM);
        let Some(key) = self.streams.find(header.stream) else {
            // The frame may have been in flight when the server sent RST_STREAM or GOAWAY.
            if !self.was_reset(header.stream) && !matches!(self.draining, Draining::Final(_)) {
                frame::put_reset(out, header.stream, Code::StreamClosed);
                self.remember_reset(header.stream);
            }
            if header.length < COSTLY_DATA_BYTES {
                self.spend_control(now)?;
            }
            return Ok(None);
        };

        if range.is_empty() && !end {
            self.spend_control(now)?;
        }

        let stream = self.streams.get_mut(key);
        if stream.remote_closed {
            return self.stream_error(header.stream, Code::StreamClosed, now, out);
        }
        if !stream.inbound.take(header.length) {
            return self.stream_error(header.stream, Code::FlowControl, now, out);
        }
        if !end && let Some(increment) = stream.inbound.refill(STREAM_WINDOW) {
            frame::put_window_update(out, header.stream, increment);
        }

        let body = payload.bytes.slice(payload.start + range.start..payload.start + range.end);
        self.body(key, body, end, now, out)
    }

    fn body(&mut self, key: Key, payload: Bytes, end: bool, now: Instant, out: &mut BytesMut) -> Outcome<T> {
        let stream = self.streams.get_mut(key);
        stream.remote_closed = end;
        if let Some(extras) = &mut stream.extras
            && let Some(left) = extras.content_length
        {
            let after = left.checked_sub(payload.len() as u64);
            extras.content_length = after;
            if after.is_none() || (end && after != Some(0)) {
                let id = stream.id;
                return self.stream_error(id, Code::Protocol, now, out);
            }
        }

        let silent = payload.is_empty() && !end;
        Ok((!silent).then_some(Event::Data { key, payload, end }))
    }

    fn peer_reset(&mut self, header: &Header, payload: &Payload, now: Instant) -> Outcome<T> {
        if header.length != 4 {
            return Err(Fatal::new(Code::FrameSize, "RST_STREAM of another length than 4"));
        }
        if header.stream == 0 || header.stream > self.last_stream {
            return Err(Fatal::new(Code::Protocol, "RST_STREAM on an idle stream"));
        }

        log::trace!("stream {} reset with code {}", header.stream, (&payload[..]).get_u32());
        let Some(key) = self.streams.find(header.stream) else {
            return self.spend_control(now).map(|()| None);
        };
        if !self.streams.get(key).is_answered && !self.flood.is_established(header.stream) {
            self.spend_reset(now)?;
        }
        Ok(self.forget(key))
    }

    fn spend_reset(&mut self, now: Instant) -> Result<(), Fatal> {
        if self.flood.resets.spend(now) {
            return Ok(());
        }
        Err(Fatal::new(Code::EnhanceYourCalm, "too many resets"))
    }

    /// Sends RST_STREAM, whether or not the stream is open.
    pub(super) fn stream_error(
        &mut self,
        stream: u32,
        code: Code,
        now: Instant,
        out: &mut BytesMut,
    ) -> Outcome<T> {
        self.spend_reset(now)?;
        frame::put_reset(out, stream, code);
        self.remember_reset(stream);
        Ok(self.streams.find(stream).and_then(|key| self.forget(key)))
    }

    pub(super) fn forget(&mut self, key: Key) -> Option<Event<T>> {
        self.remove_from_blocked(key);
        let stream = self.streams.remove(key);
        self.backlog.size -= stream.queue_size();
        if self.backlog.ready.len() > 2 * self.streams.len() + WAITING_SLACK {
            let streams = &mut self.streams;
            self.backlog.ready.retain(|&id| streams.find(id).is_some());
        }
        stream.state.map(|state| Event::Reset { stream: stream.id, state: Box::new(state) })
    }

    fn window_update(
        &mut self,
        header: &Header,
        payload: &Payload,
        now: Instant,
        out: &mut BytesMut,
    ) -> Outcome<T> {
        if header.length != 4 {
            return Err(Fatal::new(Code::FrameSize, "WINDOW_UPDATE of another length than 4"));
        }

        let increment = (&payload[..]).get_u32() & frame::STREAM_MAX;
        if header.stream == 0 {
            if increment == 0 {
                return Err(Fatal::new(Code::Protocol, "WINDOW_UPDATE by 0"));
            }
            if !self.outbound.add(increment, WINDOW_DEFAULT) {
                return Err(Fatal::new(Code::FlowControl, "connection window above 2^31-1"));
            }
            return Ok(None);
        }

        if header.stream > self.last_stream {
            return Err(Fatal::new(Code::Protocol, "WINDOW_UPDATE on an idle stream"));
        }
        let Some(key) = self.streams.find(header.stream) else { return Ok(None) };
        if increment == 0 {
            return self.stream_error(header.stream, Code::Protocol, now, out);
        }

        self.remove_from_blocked(key);
        if !self.streams.get_mut(key).outbound.add(increment, self.peer.initial_window) {
            return self.stream_error(header.stream, Code::FlowControl, now, out);
        }
        self.schedule(key);
        Ok(None)
    }

    fn settings(&mut self, header: &Header, payload: &Payload, out: &mut BytesMut) -> Result<(), Fatal> {
        if header.stream != 0 {
            return Err(Fatal::new(Code::Protocol, "SETTINGS on a stream"));
        }

        if header.has(flag::ACK) {
            if header.length != 0 {
                return Err(Fatal::new(Code::FrameSize, "SETTINGS acknowledgement with a payload"));
            }
            if !self.peer.received {
                return Err(Fatal::new(Code::Protocol, "first frame is not SETTINGS"));
            }
            return Ok(());
        }

        let (entries, []) = payload.as_chunks::<6>() else {
            return Err(Fatal::new(Code::FrameSize, "SETTINGS of a length no multiple of 6"));
        };
        for &[high, low, ref value @ ..] in entries {
            self.setting(u16::from_be_bytes([high, low]), u32::from_be_bytes(*value))?;
        }

        self.peer.received = true;
        frame::put(out, kind::SETTINGS, flag::ACK, 0, &[]);
        Ok(())
    }

    fn setting(&mut self, name: u16, value: u32) -> Result<(), Fatal> {
        match name {
            setting::ENABLE_PUSH if value > 1 => Err(Fatal::new(Code::Protocol, "ENABLE_PUSH above 1")),
            setting::MAX_FRAME_SIZE => {
                if !(PAYLOAD_BYTES_MAX..1 << 24).contains(&(value as usize)) {
                    return Err(Fatal::new(Code::Protocol, "MAX_FRAME_SIZE out of range"));
                }
                self.peer.frame_bytes_max = value as usize;
                Ok(())
            }
            setting::INITIAL_WINDOW_SIZE if value > frame::STREAM_MAX => {
                Err(Fatal::new(Code::FlowControl, "INITIAL_WINDOW_SIZE above 2^31-1"))
            }
            setting::INITIAL_WINDOW_SIZE => {
                self.peer.initial_window = value;
                Ok(())
            }
            setting::HEADER_TABLE_SIZE if value < TABLE_BYTES_DEFAULT => {
                self.peer.awaits_table_size = true;
                Ok(())
            }
            // Ignore all other settings. The server never pushes, and its encoder does not use the dynamic table.
            _ => Ok(()),
        }
    }

    fn ping(
        &mut self,
        header: &Header,
        payload: &Payload,
        now: Instant,
        out: &mut BytesMut,
    ) -> Result<(), Fatal> {
        if header.stream != 0 {
            return Err(Fatal::new(Code::Protocol, "PING on a stream"));
        }
        if header.length != 8 {
            return Err(Fatal::new(Code::FrameSize, "PING of another length than 8"));
        }

        if header.has(flag::ACK) {
            self.on_ping_ack(payload, out);
            return Ok(());
        }

        frame::put(out, kind::PING, flag::ACK, 0, payload);
        if self.pings.peer_ping(now, self.streams.len() > 0) {
            return Ok(());
        }
        Err(Fatal::new(Code::EnhanceYourCalm, "too_many_pings"))
    }

    /// Validates a PRIORITY frame and otherwise ignores it.
    fn priority(
        &mut self,
        header: &Header,
        payload: &Payload,
        now: Instant,
        out: &mut BytesMut,
    ) -> Outcome<T> {
        if header.stream == 0 {
            return Err(Fatal::new(Code::Protocol, "PRIORITY without a stream"));
        }
        if payload.len() != 5 {
            return self.stream_error(header.stream, Code::FrameSize, now, out);
        }
        if depends_on_itself(header, payload) {
            return self.stream_error(header.stream, Code::Protocol, now, out);
        }
        Ok(None)
    }
}

/// `priority` begins with the five bytes of a stream's dependency and weight.
fn depends_on_itself(header: &Header, mut priority: &[u8]) -> bool {
    priority.get_u32() & frame::STREAM_MAX == header.stream
}
