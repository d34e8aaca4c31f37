//! A connection: what both directions share, and the pull of frames. Frames are handled in `receive`, written in
//! `send`.

mod receive;
mod send;

use super::{
    flood::FloodLimits,
    flow::{CONNECTION_WINDOW, Inbound, Outbound, STREAM_WINDOW, WINDOW_DEFAULT},
    frame::{self, Code, HEADER_BYTES, Header, PAYLOAD_BYTES_MAX, kind, setting},
    hpack::{Block, Decoder, Fields, LIST_BYTES_MAX},
    keepalive::{Keepalive, Pings, Timers},
    streams::{Key, Streams},
};
use bytes::{Bytes, BytesMut};
use std::{
    collections::{BTreeSet, VecDeque},
    time::{Duration, Instant},
};

/// Streams that a connection may open if it is not told a limit (then the usual one is none).
const STREAMS_MAX: u32 = 1 << 18;
/// Streams remembered as reset by us, so that what the peer sent before it knew is no error.
const RESETS_REMEMBERED: usize = 64;
/// How long a draining connection waits for the peer to have seen the first GOAWAY.
const DRAIN_WAIT: Duration = Duration::from_secs(5);
/// Payload of the ping that follows it.
const DRAIN_PING: [u8; 8] = *b"draining";
const KEEPALIVE_PING: [u8; 8] = [0; 8];

#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    /// `u32::MAX`: not announced.
    pub(crate) streams_max: u32,
    pub(crate) timers: Timers,
    /// Bytes waiting for the peer's windows above which new streams are refused.
    pub(crate) queued_bytes_max: usize,
    /// Output above which no frame is handled: whatever a frame is answered with, it has to be read.
    pub(crate) output_bytes_max: usize,
}

#[derive(Debug)]
pub(crate) enum Event<T> {
    /// A request's fields are complete. Call [`Connection::open`] or [`Connection::refuse`] before the next poll.
    Request {
        stream: u32,
        block: Block,
        end: bool,
    },
    Data {
        key: Key,
        payload: Bytes,
        end: bool,
    },
    /// A stream that the layer above has not finished is gone.
    Reset {
        stream: u32,
        state: T,
    },
}

/// A connection error. GOAWAY is in the output already.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Fatal {
    pub(crate) code: Code,
    pub(crate) reason: &'static str,
}

impl Fatal {
    fn new(code: Code, reason: &'static str) -> Fatal {
        Fatal { code, reason }
    }
}

/// Bytes received and not yet handled.
#[derive(Debug, Default)]
pub(crate) struct Input {
    bytes: Bytes,
    at: usize,
}

impl Input {
    pub(crate) fn new(bytes: Bytes) -> Input {
        Input { bytes, at: 0 }
    }

    pub(crate) fn rest(&self) -> &[u8] {
        &self.bytes[self.at..]
    }
}

/// A payload in the input.
struct Payload<'a> {
    bytes: &'a Bytes,
    start: usize,
    end: usize,
}

impl std::ops::Deref for Payload<'_> {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        &self.bytes[self.start..self.end]
    }
}

/// A header block that goes on in CONTINUATION frames.
#[derive(Debug)]
struct PartialBlock {
    stream: u32,
    end: bool,
    block: Vec<u8>,
    frames: usize,
}

/// How far the goodbye has come.
#[derive(Debug, PartialEq, Eq)]
enum Draining {
    No,
    /// The first GOAWAY is out: streams that the peer opens until it has seen it still count.
    Announced(Instant),
    /// The second one is out, naming this stream: later ones do not exist.
    Final(u32),
}

/// The peer's SETTINGS that affect sending.
#[derive(Debug)]
struct PeerSettings {
    /// The first SETTINGS frame has arrived.
    received: bool,
    initial_window: u32,
    frame_bytes_max: usize,
}

/// The streams that have queued payload, and the order in which they send it.
#[derive(Debug, Default)]
struct Backlog {
    /// Streams whose own window is open, in round-robin order.
    ready: VecDeque<u32>,
    /// Streams whose own window is exhausted, ordered by its difference from the initial size. When the peer raises
    /// the initial size, the last ones open first.
    blocked: BTreeSet<(i64, u32)>,
    /// Total size of all streams' queues.
    bytes: usize,
    bytes_max: usize,
}

impl Backlog {
    fn new(bytes_max: usize) -> Backlog {
        Backlog { bytes_max, ..Backlog::default() }
    }

    fn is_full(&self) -> bool {
        self.bytes > self.bytes_max
    }

    fn clear(&mut self) {
        *self = Backlog::new(self.bytes_max);
    }
}

#[derive(Debug)]
pub(crate) struct Connection<T> {
    decoder: Decoder,
    streams: Streams<T>,
    streams_max: usize,
    inbound: Inbound,
    outbound: Outbound,
    peer: PeerSettings,
    backlog: Backlog,
    output_bytes_max: usize,
    partial_block: Option<PartialBlock>,
    last_stream: u32,
    /// `content-length` of the request reported last.
    content_length: Option<u64>,
    draining: Draining,
    flood: FloodLimits,
    pings: Pings,
    recent_resets: VecDeque<u32>,
}

impl<T> Connection<T> {
    /// Begins where the client's preface ends, and greets.
    pub(crate) fn new(settings: &Settings, now: Instant, out: &mut BytesMut) -> Connection<T> {
        let mut announced_settings = vec![
            (setting::MAX_FRAME_SIZE, PAYLOAD_BYTES_MAX as u32),
            (setting::INITIAL_WINDOW_SIZE, STREAM_WINDOW),
            (setting::MAX_HEADER_LIST_SIZE, LIST_BYTES_MAX as u32),
        ];
        if settings.streams_max != u32::MAX {
            announced_settings.push((setting::MAX_CONCURRENT_STREAMS, settings.streams_max));
        }
        frame::put_settings(out, &announced_settings);
        frame::put_window_update(out, 0, CONNECTION_WINDOW - WINDOW_DEFAULT);
        Connection {
            decoder: Decoder::new(),
            streams: Streams::new(),
            streams_max: settings.streams_max.min(STREAMS_MAX) as usize,
            inbound: Inbound::new(CONNECTION_WINDOW),
            outbound: Outbound::default(),
            peer: PeerSettings {
                received: false,
                initial_window: WINDOW_DEFAULT,
                frame_bytes_max: PAYLOAD_BYTES_MAX,
            },
            backlog: Backlog::new(settings.queued_bytes_max),
            output_bytes_max: settings.output_bytes_max,
            partial_block: None,
            last_stream: 0,
            content_length: None,
            draining: Draining::No,
            flood: FloodLimits::new(now),
            pings: Pings::new(settings.timers, now),
            recent_resets: VecDeque::new(),
        }
    }

    /// Handles frames until one of them is an event. `None`: what is left of the input is no whole frame, or the
    /// output is full.
    pub(crate) fn poll(
        &mut self,
        input: &mut Input,
        now: Instant,
        out: &mut BytesMut,
    ) -> Result<Option<Event<T>>, Fatal> {
        let event = self.pull(input, now, out);
        if let Err(fatal) = &event {
            // What a goodbye named must not grow.
            let last = if let Draining::Final(last) = self.draining { last } else { self.last_stream };
            frame::put_goaway(out, last, fatal.code, fatal.reason);
        }
        event
    }

    fn pull(
        &mut self,
        input: &mut Input,
        now: Instant,
        out: &mut BytesMut,
    ) -> Result<Option<Event<T>>, Fatal> {
        while out.len() <= self.output_bytes_max
            && let Some((head, tail)) = input.rest().split_first_chunk::<HEADER_BYTES>()
        {
            let header = Header::parse(head);
            if header.length > PAYLOAD_BYTES_MAX {
                return Err(Fatal::new(Code::FrameSize, "frame larger than SETTINGS_MAX_FRAME_SIZE"));
            }
            if tail.len() < header.length {
                break;
            }
            if !self.peer.received && header.kind != kind::SETTINGS {
                return Err(Fatal::new(Code::Protocol, "first frame is not SETTINGS"));
            }
            let start = input.at + HEADER_BYTES;
            input.at = start + header.length;
            let payload = Payload { bytes: &input.bytes, start, end: input.at };
            if let Some(event) = self.frame(&header, &payload, now, out)? {
                return Ok(Some(event));
            }
        }
        Ok(None)
    }

    /// Fields of the request reported last, unless its block was [`Block::Known`].
    pub(crate) fn fields(&self) -> &Fields {
        self.decoder.fields()
    }

    /// Value of the timeout field of a request whose block was [`Block::Known`], if the block had one of its own.
    pub(crate) fn volatile(&self) -> Option<&[u8]> {
        self.decoder.volatile()
    }

    pub(crate) fn find(&mut self, stream: u32) -> Option<Key> {
        self.streams.find(stream)
    }

    /// The layer above's value; `None` once it has finished the stream.
    pub(crate) fn state(&mut self, key: Key) -> Option<&mut T> {
        self.streams.get_mut(key).state.as_mut()
    }

    pub(crate) fn stream_id(&self, key: Key) -> u32 {
        self.streams.get(key).id
    }

    /// Streams not yet over.
    pub(crate) fn streams(&self) -> usize {
        self.streams.len()
    }

    /// Payload that waits in the streams' queues, in bytes.
    pub(crate) fn queued_bytes(&self) -> usize {
        self.backlog.bytes
    }

    /// Takes all streams that the layer above has not finished; for a connection that is over.
    pub(crate) fn abandon(&mut self) -> Vec<(u32, T)> {
        self.backlog.clear();
        self.streams.drain().filter_map(|stream| Some((stream.id, stream.state?))).collect()
    }

    /// Bytes were read.
    pub(crate) fn alive(&mut self, now: Instant) {
        self.pings.alive(now);
    }

    /// The periodic look at the clock: keep-alive and the second half of a goodbye.
    pub(crate) fn tick(&mut self, now: Instant, out: &mut BytesMut) -> Keepalive {
        if matches!(self.draining, Draining::Announced(since) if now.saturating_duration_since(since) >= DRAIN_WAIT)
        {
            self.finish_draining(out);
        }
        let keepalive = self.pings.check(now);
        if keepalive == Keepalive::Ping {
            frame::put(out, kind::PING, 0, 0, &KEEPALIVE_PING);
        }
        keepalive
    }

    /// Says goodbye: streams that are open, or that the peer opened before it heard, are served.
    pub(crate) fn drain(&mut self, now: Instant, out: &mut BytesMut) {
        if self.draining == Draining::No {
            frame::put_goaway(out, frame::STREAM_MAX, Code::NoError, "graceful_stop");
            frame::put(out, kind::PING, 0, 0, &DRAIN_PING);
            self.draining = Draining::Announced(now);
        }
    }

    /// The goodbye is said and nothing is left to do.
    pub(crate) fn drained(&self) -> bool {
        matches!(self.draining, Draining::Final(_)) && self.streams.len() == 0
    }

    fn on_ping_ack(&mut self, payload: &[u8], out: &mut BytesMut) {
        if payload == DRAIN_PING && matches!(self.draining, Draining::Announced(_)) {
            self.finish_draining(out);
        }
    }

    fn finish_draining(&mut self, out: &mut BytesMut) {
        frame::put_goaway(out, self.last_stream, Code::NoError, "graceful_stop");
        self.draining = Draining::Final(self.last_stream);
    }

    fn remember_reset(&mut self, stream: u32) {
        if self.recent_resets.len() == RESETS_REMEMBERED {
            self.recent_resets.pop_front();
        }
        self.recent_resets.push_back(stream);
    }

    fn was_reset(&self, stream: u32) -> bool {
        self.recent_resets.contains(&stream)
    }
}
