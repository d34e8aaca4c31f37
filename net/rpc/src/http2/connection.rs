//! The state of an HTTP/2 connection and its frame loop. `receive` handles incoming frames; `send` writes outgoing
//! ones.

mod receive;
mod send;

use super::{
    flood::FloodLimits,
    flow::{CONNECTION_WINDOW, Inbound, Outbound, STREAM_WINDOW, WINDOW_DEFAULT},
    frame::{self, Code, HEADER_BYTES, Header, PAYLOAD_BYTES_MAX, kind, setting},
    hpack::{Block, Decoder, Fields, LIST_BYTES_MAX},
    keepalive::{Keepalive, Pings, Timers},
    queue::Size,
    streams::{Key, Streams},
};
use bytes::{Bytes, BytesMut};
use call::Budget;
use std::{
    collections::{BTreeSet, VecDeque},
    time::{Duration, Instant},
};

/// Hard limit on concurrent streams. It applies even when no limit is advertised.
const STREAMS_MAX: u32 = 1 << 18;
/// How many locally reset streams are remembered, so that their frames still in flight are not errors.
const RESETS_REMEMBERED: usize = 64;
/// How long a graceful shutdown waits for the peer to acknowledge [`DRAIN_PING`] before it sends the second GOAWAY.
const DRAIN_WAIT: Duration = Duration::from_secs(5);
/// Payload of the PING that follows the first GOAWAY. Its acknowledgement shows that the peer has seen that GOAWAY.
const DRAIN_PING: [u8; 8] = *b"draining";
const KEEPALIVE_PING: [u8; 8] = [0; 8];

#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    /// Limit on concurrent streams. With `u32::MAX`, no limit is advertised.
    pub(crate) streams_max: u32,
    pub(crate) timers: Timers,
    /// New streams are refused while more unshared bytes than this wait in the streams' queues.
    pub(crate) queued_bytes_max: usize,
    /// No frames are handled while the output has more bytes than this, since any frame may produce more output.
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
    /// A stream was reset before the application finished it.
    Reset {
        stream: u32,
        state: Box<T>,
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

/// A frame's payload, as a range of the input.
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

/// A header block that awaits further CONTINUATION frames.
#[derive(Debug)]
struct PartialBlock {
    stream: u32,
    end: bool,
    block: Vec<u8>,
    frames: usize,
}

/// The stage of a graceful shutdown.
#[derive(Debug, PartialEq, Eq)]
enum Draining {
    No,
    /// The first GOAWAY was sent. New streams are accepted until the peer has seen it.
    Announced(Instant),
    /// The second GOAWAY was sent with this last stream ID. Later streams are ignored.
    Final(u32),
}

/// The peer's SETTINGS that affect sending.
#[derive(Debug)]
struct PeerSettings {
    /// The first SETTINGS frame has arrived.
    received: bool,
    initial_window: u32,
    frame_bytes_max: usize,
    /// The peer has announced an HPACK table below the default size, and no header block has answered that yet.
    awaits_table_size: bool,
}

/// The streams that have queued payload, and the order in which they send it.
#[derive(Debug, Default)]
struct Backlog {
    /// Streams whose own window is open, in round-robin order.
    ready: VecDeque<u32>,
    /// Streams whose own send window is exhausted. Each entry is (current window size minus initial window size, stream
    /// ID), so the largest windows sort last. The last entries are the first that can send again when the peer raises
    /// the initial window size.
    blocked: BTreeSet<(i64, u32)>,
    /// Total size of all streams' queues.
    size: Size,
    /// The part of `size` that belongs to the streams in `blocked`.
    blocked_size: Size,
    bytes_max: usize,
}

impl Backlog {
    fn new(bytes_max: usize) -> Backlog {
        Backlog { bytes_max, ..Backlog::default() }
    }

    fn is_full(&self) -> bool {
        self.size.own > self.bytes_max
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
    /// The `content-length` of the latest request.
    content_length: Option<u64>,
    draining: Draining,
    flood: FloodLimits,
    pings: Pings,
    recent_resets: VecDeque<u32>,
}

impl<T> Connection<T> {
    /// Starts after the client's preface, and writes the server's initial SETTINGS.
    pub(crate) fn new(
        settings: &Settings,
        budget: &Budget,
        now: Instant,
        out: &mut BytesMut,
    ) -> Connection<T> {
        let mut announced_settings = vec![
            (setting::MAX_FRAME_SIZE, PAYLOAD_BYTES_MAX as u32),
            (setting::INITIAL_WINDOW_SIZE, STREAM_WINDOW),
            (setting::MAX_HEADER_LIST_SIZE, LIST_BYTES_MAX as u32),
        ];
        if settings.streams_max != u32::MAX {
            announced_settings.push((setting::MAX_CONCURRENT_STREAMS, settings.streams_max));
        }
        frame::put_settings(out, &announced_settings);
        // SETTINGS_INITIAL_WINDOW_SIZE applies only to streams. The connection's window needs a WINDOW_UPDATE.
        frame::put_window_update(out, 0, CONNECTION_WINDOW - WINDOW_DEFAULT);

        Connection {
            decoder: Decoder::new(),
            streams: Streams::new(budget),
            streams_max: settings.streams_max.min(STREAMS_MAX) as usize,
            inbound: Inbound::new(CONNECTION_WINDOW),
            outbound: Outbound::default(),
            peer: PeerSettings {
                received: false,
                initial_window: WINDOW_DEFAULT,
                frame_bytes_max: PAYLOAD_BYTES_MAX,
                awaits_table_size: false,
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

    /// Handles frames until one produces an event. Returns `None` if no complete frame remains or the output is full.
    pub(crate) fn poll(
        &mut self,
        input: &mut Input,
        now: Instant,
        out: &mut BytesMut,
    ) -> Result<Option<Event<T>>, Fatal> {
        let event = self.pull(input, now, out);
        if let Err(fatal) = &event {
            // A GOAWAY must not name a higher last stream than an earlier one did.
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

    /// The fields of the latest request, unless its block was [`Block::Cached`].
    pub(crate) fn fields(&self) -> &Fields {
        self.decoder.fields()
    }

    /// The latest request's own `grpc-timeout`, which replaces the value in the cached header block. Valid only after
    /// [`Block::Cached`]. `None` if the request did not send the timeout as an HPACK literal.
    pub(crate) fn volatile(&self) -> Option<&[u8]> {
        self.decoder.volatile()
    }

    /// See [`Decoder::trim`].
    #[inline]
    pub(crate) fn trim_headers(&mut self) {
        self.decoder.trim();
    }

    /// The memory that the decoding of headers keeps between requests.
    pub(crate) fn header_bytes(&self) -> usize {
        self.decoder.bytes() + self.partial_block.as_ref().map_or(0, |partial| partial.block.len())
    }

    pub(crate) fn find(&mut self, stream: u32) -> Option<Key> {
        self.streams.find(stream)
    }

    /// The application's state for the stream; `None` once the application has finished it.
    pub(crate) fn state(&mut self, key: Key) -> Option<&mut T> {
        self.streams.get_mut(key).state.as_mut()
    }

    pub(crate) fn stream_id(&self, key: Key) -> u32 {
        self.streams.get(key).id
    }

    /// The number of open streams.
    pub(crate) fn streams(&self) -> usize {
        self.streams.len()
    }

    /// The memory of the open streams, without their queues.
    #[inline]
    pub(crate) fn stream_bytes(&self) -> usize {
        self.streams.bytes()
    }

    /// The payload that waits in the streams' queues.
    pub(crate) fn queued_size(&self) -> Size {
        self.backlog.size
    }

    /// The part of the queued payload that waits for its own stream's window.
    pub(crate) fn blocked_size(&self) -> Size {
        self.backlog.blocked_size
    }

    /// Removes all streams of a closing connection, and returns those that the application has not finished.
    pub(crate) fn abandon(&mut self) -> impl Iterator<Item = (u32, T)> {
        self.backlog.clear();
        self.streams.drain().filter_map(|stream| Some((stream.id, stream.state?)))
    }

    /// Restarts the keepalive timer; call it whenever bytes arrive.
    pub(crate) fn alive(&mut self, now: Instant) {
        self.pings.alive(now);
    }

    /// Runs the timers for keepalive, the flood limits and the second GOAWAY.
    pub(crate) fn tick(&mut self, now: Instant, out: &mut BytesMut) -> Keepalive {
        if matches!(self.draining, Draining::Announced(since) if now.saturating_duration_since(since) >= DRAIN_WAIT)
        {
            self.finish_draining(out);
        }

        self.flood.tick(self.last_stream, now);
        let keepalive = self.pings.check(now);
        if keepalive == Keepalive::Ping {
            frame::put(out, kind::PING, 0, 0, &KEEPALIVE_PING);
        }
        keepalive
    }

    /// Starts a graceful shutdown. Streams that the peer opens before it sees the GOAWAY are still served.
    pub(crate) fn drain(&mut self, now: Instant, out: &mut BytesMut) {
        if self.draining == Draining::No {
            frame::put_goaway(out, frame::STREAM_MAX, Code::NoError, "graceful_stop");
            frame::put(out, kind::PING, 0, 0, &DRAIN_PING);
            self.draining = Draining::Announced(now);
        }
    }

    /// The final GOAWAY was sent and no stream is open.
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
