//! A raw HTTP/2 client that writes arbitrary bytes and renders the frames it receives as text.

use crate::echo::Echo;
pub use frames::*;
use std::{
    io::{self, Read, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

/// Payload of the PING whose acknowledgement marks the end of a script.
const LAST_PING: &[u8; 8] = b"the end.";

pub struct Wire {
    pub stream: TcpStream,
    pub input: Vec<u8>,
}

impl Wire {
    /// Connects without sending anything.
    pub fn connect(address: SocketAddr) -> Wire {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        Wire { stream, input: Vec::new() }
    }

    /// Connects, sends the preface and exchanges SETTINGS.
    pub fn handshake(address: SocketAddr, values: &[(u16, u32)]) -> Wire {
        let mut wire = Wire::connect(address);
        wire.write(PREFACE);
        wire.write(&settings(values));
        let frames_received: Vec<String> = (0..3).map(|_| wire.frame().unwrap()).collect();
        assert!(frames_received[0].starts_with("SETTINGS"), "{frames_received:?}");
        assert_eq!(frames_received[1], "WINDOW_UPDATE 0 +16711681");
        assert_eq!(frames_received[2], "SETTINGS ack");
        wire.write(&frame(SETTINGS, ACK, 0, &[]));
        wire
    }

    /// Writes the bytes, ignoring the error if the server has closed the connection.
    pub fn write(&mut self, bytes: &[u8]) {
        match self.stream.write_all(bytes) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => {}
            result => result.unwrap(),
        }
    }

    /// The next frame as text; `None` once the server has closed the connection.
    pub fn frame(&mut self) -> Option<String> {
        loop {
            if let Some(frame) = self.take() {
                return Some(frame);
            }
            let mut buffer = [0; 65536];
            match self.stream.read(&mut buffer) {
                Ok(0) => return None,
                Err(error) if error.kind() == io::ErrorKind::ConnectionReset => return None,
                result => self.input.extend(&buffer[..result.unwrap()]),
            }
        }
    }

    /// Returns all frames caused by the input so far, followed by `closed` if the server closes the connection.
    pub fn rest(&mut self, echo: &Echo) -> Vec<String> {
        self.write(&frame(PING, 0, 0, LAST_PING));
        let mut frames = Vec::new();
        loop {
            match self.frame() {
                None => {
                    frames.push("closed".into());
                    return frames;
                }
                // The server has read all input, but may not have written the responses yet.
                Some(frame) if frame == "PING ack the end." => break,
                Some(frame) => frames.push(frame),
            }
        }
        // Wait until the connection worker has the responses. Then use two SETTINGS frames as a barrier: the worker
        // writes the responses before it acknowledges the second frame.
        echo.turn();
        for _ in 0..2 {
            self.write(&settings(&[]));
            loop {
                match self.frame() {
                    None => {
                        frames.push("closed".into());
                        return frames;
                    }
                    Some(frame) if frame == "SETTINGS ack" => break,
                    Some(frame) => frames.push(frame),
                }
            }
        }
        frames
    }

    /// Removes the next complete frame from the input buffer.
    fn take(&mut self) -> Option<String> {
        let head = self.input.first_chunk::<9>()?;
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        if self.input.len() < 9 + length {
            return None;
        }
        let frame: Vec<u8> = self.input.drain(..9 + length).collect();
        Some(print(&frame))
    }
}

const CODES: [&str; 14] = [
    "NO_ERROR",
    "PROTOCOL",
    "INTERNAL",
    "FLOW_CONTROL",
    "SETTINGS_TIMEOUT",
    "STREAM_CLOSED",
    "FRAME_SIZE",
    "REFUSED_STREAM",
    "CANCEL",
    "COMPRESSION",
    "CONNECT",
    "ENHANCE_YOUR_CALM",
    "INADEQUATE_SECURITY",
    "HTTP_1_1_REQUIRED",
];

fn print(frame: &[u8]) -> String {
    let kind = frame[3];
    let flags = frame[4];
    let number = |at: usize| u32::from_be_bytes(frame[at..at + 4].try_into().unwrap());
    let stream = number(5);
    let payload = &frame[9..];
    let end = if flags & END_STREAM != 0 { " end" } else { "" };
    match kind {
        DATA => format!("DATA {stream}{end} {}", data(payload)),
        HEADERS => format!("HEADERS {stream}{end} {}", print_fields(payload)),
        RST_STREAM => format!("RST_STREAM {stream} {}", CODES[number(9) as usize]),
        SETTINGS if flags & ACK != 0 => "SETTINGS ack".into(),
        SETTINGS => {
            let pairs = payload.chunks(6).map(|pair| {
                let value = u32::from_be_bytes(pair[2..].try_into().unwrap());
                format!(" {}={value}", pair[1])
            });
            format!("SETTINGS{}", pairs.collect::<String>())
        }
        PING if flags & ACK != 0 => format!("PING ack {}", String::from_utf8_lossy(payload)),
        PING => format!("PING {}", String::from_utf8_lossy(payload)),
        GOAWAY => {
            let code = CODES[number(13) as usize];
            format!("GOAWAY {} {code} {}", number(9), String::from_utf8_lossy(&payload[8..]))
        }
        WINDOW_UPDATE => format!("WINDOW_UPDATE {stream} +{}", number(9)),
        kind => format!("frame {kind} {flags} {stream} {}", payload.len()),
    }
}

/// Renders a DATA payload: as text if it is one short message, otherwise as its length.
fn data(payload: &[u8]) -> String {
    match payload {
        [0, 0, 0, 0, length, text @ ..] if text.len() == usize::from(*length) => {
            format!("{:?}", String::from_utf8_lossy(text))
        }
        _ => format!("{} bytes", payload.len()),
    }
}

/// Decodes only the representations that the server uses: literals without indexing and `:status: 200`.
fn print_fields(mut block: &[u8]) -> String {
    fn string(block: &mut &[u8]) -> String {
        let mut length = usize::from(block[0]);
        *block = &block[1..];
        if length == 127 {
            let mut shift = 0;
            loop {
                let byte = block[0];
                *block = &block[1..];
                length += usize::from(byte & 0x7f) << shift;
                shift += 7;
                if byte & 0x80 == 0 {
                    break;
                }
            }
        }
        let (text, rest) = block.split_at(length);
        *block = rest;
        String::from_utf8(text.to_vec()).unwrap()
    }
    let mut fields = Vec::new();
    while let Some((&first, rest)) = block.split_first() {
        block = rest;
        let name = match first {
            0x88 => {
                fields.push("200".into());
                continue;
            }
            // A table size update to 0 bytes.
            0x20 => continue,
            0x08 => String::new(),
            0x0f => {
                assert_eq!(block[0], 16);
                block = &block[1..];
                String::new()
            }
            0 => format!("{}=", string(&mut block)),
            other => panic!("the server does not write {other:x}"),
        };
        fields.push(format!("{name}{}", string(&mut block)));
    }
    fields.join(" ")
}
