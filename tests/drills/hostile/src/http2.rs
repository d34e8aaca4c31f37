//! A minimal HTTP/2 client that can make normal calls and also send frames that a library would refuse to.
//!
//! It does not decode headers: a call counts as successful if its response contains a message.

use frames::{ACK, END_HEADERS, Frame, GOAWAY, PING, PREFACE};
pub use frames::{
    DATA, END_STREAM, HEADERS, INITIAL_WINDOW_SIZE, RST_STREAM, SETTINGS, frame, settings, window_update,
};
use link::Blocking;
use std::{
    io::{self, Write},
    net::{SocketAddr, TcpStream},
    time::{Duration, Instant},
};
use tls::Connector;

/// The initial flow-control window, which is also this client's limit on the size of a request.
const WINDOW_BYTES: usize = 65_535;
const FRAME_BYTES_MAX: usize = 16_384;
/// A WINDOW_UPDATE is sent each time this many bytes have been received.
const CREDIT_BYTES: u32 = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(30);

/// Encodes the HEADERS frame of a call, with every field as a literal.
pub fn headers(stream: u32, path: &str, flags: u8) -> Vec<u8> {
    headers_with(stream, path, flags, &[])
}

/// Like [`headers`], with metadata.
pub fn headers_with(stream: u32, path: &str, flags: u8, metadata: &[(&str, &str)]) -> Vec<u8> {
    frame(HEADERS, END_HEADERS | flags, stream, &frames::fields(path, metadata))
}

/// Encodes a gRPC message as DATA frames. It must fit into the initial flow-control window.
pub fn message(stream: u32, body: &[u8], flags: u8) -> Vec<u8> {
    assert!(body.len() + 5 <= WINDOW_BYTES, "larger messages wait for windows");
    let text = frames::message(body);
    let mut out = Vec::new();
    let last = text.len().div_ceil(FRAME_BYTES_MAX) - 1;
    for (n, chunk) in text.chunks(FRAME_BYTES_MAX).enumerate() {
        out.extend(frame(DATA, if n == last { flags } else { 0 }, stream, chunk));
    }
    out
}

/// Encodes the client's connection preface, with a receive window of `window_bytes` per stream.
pub fn preface(window_bytes: u32) -> Vec<u8> {
    let all = i32::MAX as u32 - WINDOW_BYTES as u32;
    [PREFACE, &settings(&[(INITIAL_WINDOW_SIZE, window_bytes)]), &window_update(0, all)].concat()
}

#[derive(Debug)]
pub struct Connection {
    pub socket: Blocking,
    next_stream: u32,
    /// DATA bytes received since the last WINDOW_UPDATE.
    uncredited: u32,
}

impl Connection {
    /// Connects with the largest possible receive windows.
    pub fn open(address: SocketAddr) -> io::Result<Connection> {
        Connection::with_window(address, i32::MAX as u32)
    }

    /// Like [`Connection::open`], over TLS.
    pub fn secure(address: SocketAddr, connector: &Connector) -> io::Result<Connection> {
        let socket = TcpStream::connect_timeout(&address, TIMEOUT)?;
        socket.set_nodelay(true)?;
        let socket = Blocking::from(socket).secure(connector, "127.0.0.1", Instant::now() + TIMEOUT);
        Connection::send_preface(socket.map_err(io::Error::other)?, i32::MAX as u32)
    }

    /// Connects with a receive window of `window_bytes` per stream.
    pub fn with_window(address: SocketAddr, window_bytes: u32) -> io::Result<Connection> {
        let socket = TcpStream::connect_timeout(&address, TIMEOUT)?;
        socket.set_nodelay(true)?;
        Connection::send_preface(socket.into(), window_bytes)
    }

    fn send_preface(mut socket: Blocking, window_bytes: u32) -> io::Result<Connection> {
        socket.set_timeout(TIMEOUT)?;
        socket.write_all(&preface(window_bytes))?;
        Ok(Connection { socket, next_stream: 1, uncredited: 0 })
    }

    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.socket.write_all(bytes)
    }

    /// Allocates the next stream ID.
    pub fn stream(&mut self) -> u32 {
        self.next_stream += 2;
        self.next_stream - 2
    }

    /// Reads the next frame, and sends any acknowledgement or window update that it requires.
    pub fn frame(&mut self) -> io::Result<Frame> {
        let read = Frame::read(&mut self.socket)?;
        match read.kind {
            SETTINGS if read.flags & ACK == 0 => self.send(&frame(SETTINGS, ACK, 0, &[]))?,
            PING if read.flags & ACK == 0 => self.send(&frame(PING, ACK, 0, &read.payload))?,
            GOAWAY => {
                let text = String::from_utf8_lossy(read.payload.get(8..).unwrap_or_default()).into_owned();
                return Err(io::Error::other(format!("GOAWAY {text}")));
            }
            DATA => {
                self.uncredited += read.payload.len() as u32;
                if self.uncredited >= CREDIT_BYTES {
                    let credit = std::mem::take(&mut self.uncredited);
                    self.send(&window_update(0, credit))?;
                    if read.flags & END_STREAM == 0 {
                        self.send(&window_update(read.stream, credit))?;
                    }
                }
            }
            _ => {}
        }
        Ok(read)
    }

    /// Makes a unary call with a request below 64 KB. Returns the response message, if there is one.
    pub fn call(&mut self, path: &str, body: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let stream = self.stream();
        let mut request = headers(stream, path, 0);
        request.extend(message(stream, body, END_STREAM));
        self.send(&request)?;
        self.response(stream)
    }

    /// Reads a stream to its end and returns its data without the five-byte prefix of the first gRPC message. Returns
    /// `None` if the stream was reset or had no message.
    pub fn response(&mut self, stream: u32) -> io::Result<Option<Vec<u8>>> {
        let mut data = Vec::new();
        loop {
            let frame = self.frame()?;
            if frame.stream != stream {
                continue;
            }
            match frame.kind {
                DATA => data.extend(&frame.payload),
                RST_STREAM => return Ok(None),
                _ => {}
            }
            if matches!(frame.kind, DATA | HEADERS) && frame.flags & END_STREAM != 0 {
                return Ok((data.len() >= 5).then(|| data.split_off(5)));
            }
        }
    }
}
