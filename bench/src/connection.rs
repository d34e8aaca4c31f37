//! An HTTP/2 client connection with a low cost per call. It decodes no headers and spawns no tasks. A call allocates
//! memory only if it has to wait for flow control or keeps its response.
//!
//! A unary call counts as successful if DATA arrived before END_STREAM. A trailers-only response, RST_STREAM and a lost
//! connection are failures, which the load generator only needs to count. Start at [`Connection::call`] and
//! [`Connection::read`].

use crate::headers::{Headers, TABLE_BYTES_DEFAULT};
use crate::process::Target;
use mio::{Registry, Token};
use rustc_hash::FxHashMap;
use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::time::{Duration, Instant};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEADER_BYTES: usize = 9;
/// The receive window of each stream and of the connection: the maximum, so that it does not limit throughput.
const WINDOW_BYTES: u32 = (1 << 31) - 1;
/// The initial size of HTTP/2's flow-control windows, in bytes (RFC 9113, 6.9.2).
const WINDOW_BYTES_DEFAULT: i64 = 65_535;
/// A WINDOW_UPDATE is sent each time this many bytes have been received.
const CREDIT_BYTES: u32 = 16 << 20;
/// Largest frame that either side may send: the protocol's default.
const FRAME_BYTES_MAX: usize = 16_384;
/// Size of the read buffer, which must hold at least one frame.
const BUFFER_BYTES: usize = 64 << 10;
/// Limit on the requests blocked by flow control, in case the server never opens its window.
const PENDING_MAX: usize = 100_000;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

mod kind {
    pub const DATA: u8 = 0;
    pub const HEADERS: u8 = 1;
    pub const RST_STREAM: u8 = 3;
    pub const SETTINGS: u8 = 4;
    pub const PING: u8 = 6;
    pub const GOAWAY: u8 = 7;
    pub const WINDOW_UPDATE: u8 = 8;
}
mod flag {
    pub const END_STREAM: u8 = 1;
    pub const ACK: u8 = 1;
    pub const END_HEADERS: u8 = 4;
    pub const PADDED: u8 = 8;
}
mod setting {
    pub const HEADER_TABLE_SIZE: u16 = 1;
    pub const INITIAL_WINDOW_SIZE: u16 = 4;
}

/// A call that ended.
#[derive(Clone, Copy, Debug)]
pub struct Done {
    /// The caller's identifier for the call.
    pub tag: u32,
    /// True if the call ended normally after receiving DATA. Always false for a call whose messages go to the callback
    /// of [`Connection::read`].
    pub ok: bool,
    /// Bytes of DATA received, including the gRPC prefix.
    pub bytes: usize,
}

#[derive(Debug)]
struct Call {
    tag: u32,
    bytes: usize,
    /// The incomplete message received so far; `None` if the caller does not want the messages.
    partial: Option<Vec<u8>>,
    /// The send window, in bytes.
    window: i64,
    /// Bytes received since the last WINDOW_UPDATE.
    uncredited: u32,
}

/// A message that is blocked by flow control, or is longer than a frame.
#[derive(Debug)]
struct Pending {
    stream: u32,
    /// The message with its gRPC prefix.
    bytes: Vec<u8>,
    sent: usize,
    /// The flags of the last DATA frame.
    flags: u8,
}

#[derive(Debug)]
pub struct Connection {
    socket: link::Stream,
    /// Always [`BUFFER_BYTES`] long.
    input: Vec<u8>,
    /// Length of the incomplete frame at the start of `input`.
    filled: usize,
    output: Vec<u8>,
    headers: Headers,
    calls: FxHashMap<u32, Call>,
    pending: VecDeque<Pending>,
    next_stream: u32,
    /// The connection's send window, in bytes.
    window: i64,
    /// The send window that a new stream starts with, in bytes.
    window_initial: i64,
    uncredited: u32,
}

impl Connection {
    /// Connects and waits for the server's SETTINGS.
    pub fn connect(target: &Target, paths: &'static [&'static str]) -> io::Result<Connection> {
        let address = target.address;
        let socket = std::net::TcpStream::connect_timeout(&address, HANDSHAKE_TIMEOUT)?;
        socket.set_nodelay(true)?;
        let mut socket = link::Blocking::from(socket);
        if let Some(connector) = &target.connector {
            let deadline = Instant::now() + HANDSHAKE_TIMEOUT;
            let host = address.ip().to_string();
            socket = socket.secure(connector, &host, deadline).map_err(io::Error::other)?;
        }
        socket.set_timeout(HANDSHAKE_TIMEOUT)?;
        let mut hello = PREFACE.to_vec();
        frame(&mut hello, kind::SETTINGS, 0, 0, 6);
        hello.extend_from_slice(&setting::INITIAL_WINDOW_SIZE.to_be_bytes());
        hello.extend_from_slice(&WINDOW_BYTES.to_be_bytes());
        frame(&mut hello, kind::WINDOW_UPDATE, 0, 0, 4);
        hello.extend_from_slice(&(WINDOW_BYTES - 65_535).to_be_bytes());
        socket.write_all(&hello)?;
        let mut head = [0; FRAME_HEADER_BYTES];
        socket.read_exact(&mut head)?;
        let (length, frame_kind, ..) = parse(&head);
        if frame_kind != kind::SETTINGS || length > FRAME_BYTES_MAX {
            return Err(protocol("the server's first frame is not SETTINGS"));
        }
        let mut settings = vec![0; length];
        socket.read_exact(&mut settings)?;
        let table = value_of(&settings, setting::HEADER_TABLE_SIZE).unwrap_or(TABLE_BYTES_DEFAULT);
        let mut connection = Connection {
            socket: link::Stream::from_blocking(socket)?,
            input: vec![0; BUFFER_BYTES],
            filled: 0,
            output: Vec::with_capacity(BUFFER_BYTES),
            headers: Headers::new(address.to_string(), target.token.clone(), paths, table),
            calls: FxHashMap::default(),
            pending: VecDeque::new(),
            next_stream: 1,
            window: WINDOW_BYTES_DEFAULT,
            window_initial: WINDOW_BYTES_DEFAULT,
            uncredited: 0,
        };
        connection.settings(&settings);
        Ok(connection)
    }

    pub fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        self.socket.register(registry, token)
    }

    /// Queues a unary call with the request `body`. `path` is an index into the paths given to [`Connection::connect`].
    pub fn call(&mut self, path: usize, body: &[u8], tag: u32) {
        let stream = self.start(path, tag, None);
        self.message(stream, body, flag::END_STREAM);
    }

    /// Like [`Connection::call`], but passes each response to the callback of [`Connection::read`], with `tag`.
    pub fn call_with_response(&mut self, path: usize, body: &[u8], tag: u32) {
        let stream = self.open(path, tag);
        self.message(stream, body, flag::END_STREAM);
    }

    /// Opens a streaming call and returns its stream ID. [`Connection::read`] reports its messages with `tag`.
    pub fn open(&mut self, path: usize, tag: u32) -> u32 {
        self.start(path, tag, Some(Vec::new()))
    }

    /// Queues a message on a streaming call.
    pub fn send(&mut self, stream: u32, body: &[u8]) {
        self.message(stream, body, 0);
    }

    /// Gives each stream only HTTP/2's default receive window, so that [`Connection::widen_window`] sets its pace.
    pub fn narrow_windows(&mut self) {
        frame(&mut self.output, kind::SETTINGS, 0, 0, 6);
        self.output.extend_from_slice(&setting::INITIAL_WINDOW_SIZE.to_be_bytes());
        self.output.extend_from_slice(&(WINDOW_BYTES_DEFAULT as u32).to_be_bytes());
    }

    /// Lets the server send `bytes` more on a stream.
    pub fn widen_window(&mut self, stream: u32, mut bytes: u32) {
        credit(&mut self.output, stream, &mut bytes);
    }

    /// Reads all available data. Appends finished calls to `done`, and passes each complete message of a streaming call
    /// to `message` with its tag.
    pub fn read(&mut self, done: &mut Vec<Done>, message: &mut dyn FnMut(u32, &[u8])) -> io::Result<()> {
        let mut input = std::mem::take(&mut self.input);
        let result = self.read_into(&mut input, done, message);
        self.input = input;
        result
    }

    fn read_into(
        &mut self,
        input: &mut [u8],
        done: &mut Vec<Done>,
        message: &mut dyn FnMut(u32, &[u8]),
    ) -> io::Result<()> {
        loop {
            let space = &mut input[self.filled..];
            let capacity = space.len();
            let got = match self.socket.read(space) {
                Ok(0) => return Err(protocol("the server closed the connection")),
                Ok(got) => got,
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
                Err(e) => return Err(e),
            };
            let end = self.filled + got;
            let used = self.frames(&input[..end], done, message)?;
            input.copy_within(used..end, 0);
            self.filled = end - used;
            // A short read emptied the socket; the next readiness event will say when there is more.
            if got < capacity && !self.socket.has_more() {
                return Ok(());
            }
        }
    }

    /// Writes queued output until the socket would block.
    pub fn flush(&mut self) -> io::Result<()> {
        while !self.output.is_empty() {
            match self.socket.write(&self.output) {
                Ok(wrote) => drop(self.output.drain(..wrote)),
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    fn start(&mut self, path: usize, tag: u32, partial: Option<Vec<u8>>) -> u32 {
        let stream = self.next_stream;
        self.next_stream += 2;
        let at = self.output.len();
        frame(&mut self.output, kind::HEADERS, flag::END_HEADERS, stream, 0);
        self.headers.encode(path, &mut self.output);
        let length = u8::try_from(self.output.len() - at - FRAME_HEADER_BYTES).expect("short header block");
        self.output[at + 2] = length;
        self.calls
            .insert(stream, Call { tag, bytes: 0, partial, window: self.window_initial, uncredited: 0 });
        stream
    }

    /// Queues a message whose last frame has `flags`. Drops it if the call has already ended.
    fn message(&mut self, stream: u32, body: &[u8], flags: u8) {
        let Some(call) = self.calls.get_mut(&stream) else { return };
        let mut prefix = [0; 5];
        prefix[1..].copy_from_slice(&u32::try_from(body.len()).expect("a request below 4 GiB").to_be_bytes());
        let length = prefix.len() + body.len();
        if self.pending.is_empty() && length <= frame_limit(self.window, call) {
            self.window -= length as i64;
            call.window -= length as i64;
            frame(&mut self.output, kind::DATA, flags, stream, length);
            self.output.extend_from_slice(&prefix);
            self.output.extend_from_slice(body);
            return;
        }
        assert!(self.pending.len() < PENDING_MAX, "the server gives no window for {PENDING_MAX} calls");
        self.pending.push_back(Pending { stream, bytes: [&prefix, body].concat(), sent: 0, flags });
        self.send_pending();
    }

    /// Writes pending messages to the output buffer, in order, as far as flow control allows.
    fn send_pending(&mut self) {
        while let Some(first) = self.pending.front_mut() {
            let rest = &first.bytes[first.sent..];
            let call = match self.calls.get_mut(&first.stream) {
                Some(call) if !rest.is_empty() => call,
                _ => {
                    self.pending.pop_front();
                    continue;
                }
            };
            let length = rest.len().min(frame_limit(self.window, call));
            if length == 0 {
                return;
            }
            self.window -= length as i64;
            call.window -= length as i64;
            let flags = if length == rest.len() { first.flags } else { 0 };
            frame(&mut self.output, kind::DATA, flags, first.stream, length);
            self.output.extend_from_slice(&rest[..length]);
            first.sent += length;
        }
    }

    /// Handles the complete frames of `input` and returns the number of bytes consumed.
    fn frames(
        &mut self,
        input: &[u8],
        done: &mut Vec<Done>,
        message: &mut dyn FnMut(u32, &[u8]),
    ) -> io::Result<usize> {
        let mut at = 0;
        while let Some(head) = input.get(at..at + FRAME_HEADER_BYTES) {
            let (length, frame_kind, flags, stream) = parse(head);
            if length > FRAME_BYTES_MAX {
                return Err(protocol("a frame is longer than allowed"));
            }
            let Some(payload) = input.get(at + FRAME_HEADER_BYTES..at + FRAME_HEADER_BYTES + length) else {
                break;
            };
            at += FRAME_HEADER_BYTES + length;
            match frame_kind {
                kind::DATA => self.data(stream, flags, payload, done, message)?,
                kind::HEADERS if flags & flag::END_STREAM != 0 => self.end(stream, done),
                kind::RST_STREAM => self.reset(stream, done),
                kind::SETTINGS if flags & flag::ACK == 0 => self.settings(payload),
                kind::PING if flags & flag::ACK == 0 => {
                    frame(&mut self.output, kind::PING, flag::ACK, 0, payload.len());
                    self.output.extend_from_slice(payload);
                }
                kind::WINDOW_UPDATE => self.window_update(stream, payload),
                kind::GOAWAY => return Err(protocol("the server sent GOAWAY")),
                _ => {}
            }
        }
        // A window may have opened, or the call that blocked the queue may have ended.
        self.send_pending();
        Ok(at)
    }

    fn data(
        &mut self,
        stream: u32,
        flags: u8,
        payload: &[u8],
        done: &mut Vec<Done>,
        message: &mut dyn FnMut(u32, &[u8]),
    ) -> io::Result<()> {
        if flags & flag::PADDED != 0 {
            return Err(protocol("padded DATA, which no gRPC server sends"));
        }
        let length = u32::try_from(payload.len()).expect("a frame's length has 24 bits");
        self.uncredited += length;
        if self.uncredited >= CREDIT_BYTES {
            credit(&mut self.output, 0, &mut self.uncredited);
        }
        let Some(call) = self.calls.get_mut(&stream) else { return Ok(()) };
        call.bytes += payload.len();
        call.uncredited += length;
        if call.uncredited >= CREDIT_BYTES {
            credit(&mut self.output, stream, &mut call.uncredited);
        }
        if let Some(partial) = &mut call.partial {
            messages(call.tag, partial, payload, message);
        }
        if flags & flag::END_STREAM != 0 {
            self.end(stream, done);
        }
        Ok(())
    }

    fn end(&mut self, stream: u32, done: &mut Vec<Done>) {
        if let Some(call) = self.calls.remove(&stream) {
            done.push(Done {
                tag: call.tag,
                ok: call.bytes > 0 && call.partial.is_none(),
                bytes: call.bytes,
            });
        }
    }

    fn reset(&mut self, stream: u32, done: &mut Vec<Done>) {
        if let Some(call) = self.calls.remove(&stream) {
            done.push(Done { tag: call.tag, ok: false, bytes: call.bytes });
        }
    }

    fn settings(&mut self, payload: &[u8]) {
        if let Some(initial) = value_of(payload, setting::INITIAL_WINDOW_SIZE) {
            let change = i64::from(initial) - self.window_initial;
            self.window_initial = i64::from(initial);
            self.calls.values_mut().for_each(|call| call.window += change);
        }
        frame(&mut self.output, kind::SETTINGS, flag::ACK, 0, 0);
    }

    fn window_update(&mut self, stream: u32, payload: &[u8]) {
        let Ok(bytes) = <[u8; 4]>::try_from(payload) else { return };
        let increment = i64::from(u32::from_be_bytes(bytes) & (u32::MAX >> 1));
        if stream == 0 {
            self.window += increment;
        } else if let Some(call) = self.calls.get_mut(&stream) {
            call.window += increment;
        }
    }
}

/// Feeds the payload of one DATA frame to `message`, one complete gRPC message at a time.
fn messages(tag: u32, partial: &mut Vec<u8>, payload: &[u8], message: &mut dyn FnMut(u32, &[u8])) {
    if partial.is_empty() {
        let used = complete(tag, payload, message);
        partial.extend_from_slice(&payload[used..]);
    } else {
        partial.extend_from_slice(payload);
        let used = complete(tag, partial, message);
        partial.drain(..used);
    }
}

/// Passes each complete gRPC message in `input` to `message`, and returns the number of bytes consumed.
fn complete(tag: u32, input: &[u8], message: &mut dyn FnMut(u32, &[u8])) -> usize {
    let mut at = 0;
    while let Some(prefix) = input.get(at..at + 5) {
        let length = u32::from_be_bytes([prefix[1], prefix[2], prefix[3], prefix[4]]) as usize;
        let Some(body) = input.get(at + 5..at + 5 + length) else { break };
        message(tag, body);
        at += 5 + length;
    }
    at
}

fn frame(out: &mut Vec<u8>, frame_kind: u8, flags: u8, stream: u32, length: usize) {
    let length = u32::try_from(length).expect("our frames are small").to_be_bytes();
    out.extend_from_slice(&[length[1], length[2], length[3], frame_kind, flags]);
    out.extend_from_slice(&stream.to_be_bytes());
}

/// The longest DATA frame, in bytes, that `call` may send on a connection with this send window.
fn frame_limit(window: i64, call: &Call) -> usize {
    window.min(call.window).clamp(0, FRAME_BYTES_MAX as i64) as usize
}

fn credit(out: &mut Vec<u8>, stream: u32, uncredited: &mut u32) {
    frame(out, kind::WINDOW_UPDATE, 0, stream, 4);
    out.extend_from_slice(&std::mem::take(uncredited).to_be_bytes());
}

/// Parses a frame header into length, type, flags and stream ID.
fn parse(head: &[u8]) -> (usize, u8, u8, u32) {
    let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
    (length, head[3], head[4], u32::from_be_bytes([head[5], head[6], head[7], head[8]]) & (u32::MAX >> 1))
}

fn value_of(settings: &[u8], id: u16) -> Option<u32> {
    settings
        .as_chunks::<6>()
        .0
        .iter()
        .filter(|entry| entry[..2] == id.to_be_bytes())
        .map(|entry| u32::from_be_bytes([entry[2], entry[3], entry[4], entry[5]]))
        .next_back()
}

fn protocol(text: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}
