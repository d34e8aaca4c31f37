//! Clients on a raw socket, which fail unless each message has its own frames or chunk.

use frames::{DATA, END_HEADERS, END_STREAM, Frame, HEADERS, PREFACE, frame};
use prost::Message;
use serde_json::Value;
use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{Shutdown, TcpStream},
    time::Duration,
};

const FINAL_TEXT_FRAME: usize = 0x81;

struct Socket(BufReader<TcpStream>);

impl Socket {
    fn connect(port: u16) -> Socket {
        let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        stream.set_nodelay(true).unwrap();
        Socket(BufReader::new(stream))
    }

    fn write(&mut self, bytes: impl AsRef<[u8]>) {
        self.0.get_mut().write_all(bytes.as_ref()).unwrap();
    }

    fn bytes(&mut self, count: usize) -> Vec<u8> {
        let mut bytes = vec![0; count];
        self.0.read_exact(&mut bytes).unwrap();
        bytes
    }

    fn number(&mut self, bytes: usize) -> usize {
        self.bytes(bytes).iter().fold(0, |number, byte| number << 8 | usize::from(*byte))
    }

    fn line(&mut self) -> String {
        self.0.by_ref().lines().next().expect("the connection is open").unwrap()
    }
}

/// A streaming call. Its window stays small until [`Grpc::open_window`].
pub struct Grpc(Socket);

impl Grpc {
    pub fn call(port: u16, path: &str, more_fields: &[(&str, &str)], request: &impl Message) -> Grpc {
        let mut grpc = Grpc(Socket::connect(port));
        let fields = [&[(":authority", "a")], more_fields].concat();
        grpc.0.write([PREFACE, &frames::settings(&[])].concat());
        grpc.0.write(frame(HEADERS, END_HEADERS, 1, &frames::fields(path, &fields)));
        grpc.0.write(frame(DATA, 0, 1, &frames::message(&request.encode_to_vec())));
        grpc
    }

    pub fn open_window(&mut self) {
        for stream in [0, 1] {
            self.0.write(frames::window_update(stream, 1 << 30));
        }
    }

    /// Returns the next message, or else the trailers' block.
    pub fn message<M: Message + Default>(&mut self) -> Result<M, Vec<u8>> {
        let mut bytes = Vec::new();
        loop {
            let Frame { kind, flags, payload, .. } = Frame::read(&mut self.0.0).unwrap();
            match kind {
                DATA => bytes.extend(payload),
                HEADERS if flags & END_STREAM != 0 => return Err(payload),
                _ => {}
            }

            if let Some((&[_, length @ ..], message)) = bytes.split_first_chunk::<5>()
                && let Some(excess) = message.len().checked_sub(u32::from_be_bytes(length) as usize)
            {
                assert_eq!(excess, 0, "two messages share a frame");
                return Ok(M::decode(message).unwrap());
            }
        }
    }

    /// Skips all messages. A member's block has the names and values as plain text.
    pub fn trailers(mut self) -> String {
        self.open_window();
        let block = (0..10_000).find_map(|_| self.message::<()>().err()).expect("the stream ends");
        String::from_utf8_lossy(&block).into_owned()
    }
}

pub struct Json {
    socket: Socket,
    is_websocket: bool,
}

impl Json {
    pub fn post(port: u16, path: &str, more_headers: &str, body: &str) -> Json {
        let mut socket = Socket::connect(port);
        socket.write(format!(
            "POST /v3/{path} HTTP/1.1\r\nHost: a\r\n{more_headers}Content-Length: {}\r\n\r\n{body}",
            body.len()
        ));
        while !socket.line().is_empty() {}
        Json { socket, is_websocket: false }
    }

    /// `body` has fewer than 126 bytes.
    pub fn upgrade(port: u16, path: &str, body: &str) -> Json {
        let mut socket = Socket::connect(port);
        socket.write(format!(
            "GET /v3/{path} HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
        ));
        socket.write("Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: MDEyMzQ1Njc4OWFiY2RlZg==\r\n\r\n");
        while !socket.line().is_empty() {}

        socket.write([FINAL_TEXT_FRAME as u8, 0x80 | body.len() as u8, 0, 0, 0, 0]);
        socket.write(body);
        Json { socket, is_websocket: true }
    }

    pub fn half_close(&self) {
        self.socket.0.get_ref().shutdown(Shutdown::Write).unwrap();
    }

    /// Returns `None` for the last chunk.
    pub fn message(&mut self) -> Option<Value> {
        let text = if self.is_websocket { self.frame() } else { self.chunk() };
        (!text.is_empty()).then(|| serde_json::from_slice(&text).expect("one whole message"))
    }

    fn chunk(&mut self) -> Vec<u8> {
        let length = usize::from_str_radix(&self.socket.line(), 16).unwrap();
        let text = self.socket.bytes(length);
        assert_eq!(self.socket.line(), "");
        text
    }

    fn frame(&mut self) -> Vec<u8> {
        assert_eq!(self.socket.number(1), FINAL_TEXT_FRAME);
        let length = match self.socket.number(1) {
            126 => self.socket.number(2),
            127 => self.socket.number(8),
            length => length,
        };
        self.socket.bytes(length)
    }
}
