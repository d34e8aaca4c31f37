//! WebSocket transport for streams: each message is a JSON value of the request or a line of the response.
//!
//! This module does the handshake, and runs tungstenite's framing on in-memory buffers. A line is one frame, even if it is sent
//! in pieces. So the replies to Ping and Close frames wait for its end.

use crate::{
    charge::RequestCharge,
    headers::{header, header_contains},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::{Buf, Bytes, BytesMut};
use call::{Budget, HttpRequest, HttpResponse, http::text_error};
use sha1::{Digest, Sha1};
use std::io::{self, Read, Write};
use tungstenite::{
    Message,
    protocol::{
        Role, WebSocketConfig, WebSocketContext,
        frame::{
            FrameHeader,
            coding::{Data, OpCode},
        },
    },
};

/// The constant that RFC 6455 appends to the client's key.
const GUID: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
const KEY_BYTES: usize = 16;

/// The size of tungstenite's read buffer, in bytes. It is small because every WebSocket has one, even while idle.
const READ_BUFFER_BYTES: usize = 4 << 10;
/// The header size of a client's control frame, including the mask.
const CONTROL_HEADER_BYTES: usize = 6;
/// Once this many bytes of pongs wait, the next reply replaces them. RFC 6455 allows answering only the newest ping.
const WAITING_REPLY_BYTES_MAX: usize = 4 << 10;

#[derive(Debug)]
pub(crate) struct Socket {
    context: WebSocketContext,
    pipe: Pipe,
    /// Bytes of an incomplete message that tungstenite has buffered.
    partial_bytes: usize,
    charge: RequestCharge,
    /// The bytes that the open outgoing frame still lacks.
    frame_left: usize,
    /// The replies to control frames that are not in `output` yet.
    replies: Vec<u8>,
    output: Vec<u8>,
    /// No further message is read or begun; see [`Received::closed`].
    is_closed: bool,
}

/// The in-memory stream that tungstenite reads and writes.
#[derive(Debug, Default)]
struct Pipe {
    received: BytesMut,
    sent: Vec<u8>,
}

/// The messages decoded from a client's input.
#[derive(Debug, Default)]
pub(crate) struct Received {
    pub(crate) texts: Vec<Bytes>,
    /// The client sent Close, violated the protocol or exceeded a limit.
    pub(crate) closed: bool,
}

pub(crate) fn is_upgrade(request: &HttpRequest) -> bool {
    header_contains(request, "connection", "upgrade") && header_contains(request, "upgrade", "websocket")
}

/// Validates the handshake. Returns the 101 response, or an error response.
pub(crate) fn accept(request: &HttpRequest) -> Result<HttpResponse, HttpResponse> {
    let refuse = |status, text| {
        let mut refusal = text_error(status, text);
        refusal.headers.push(("Sec-Websocket-Version", "13".to_owned()));
        Err(refusal)
    };

    if request.method != "GET" {
        return refuse(405, "Method Not Allowed");
    }
    let key = header(request, "sec-websocket-key").cloned().unwrap_or_default();
    let valid = STANDARD.decode(&key).is_ok_and(|key| key.len() == KEY_BYTES);
    if !valid || !header_contains(request, "sec-websocket-version", "13") {
        return refuse(400, "Bad Request");
    }

    let accept = STANDARD.encode(Sha1::new().chain_update(&key).chain_update(GUID).finalize());
    let mut headers = vec![
        ("Upgrade", "websocket".to_owned()),
        ("Connection", "Upgrade".to_owned()),
        ("Sec-WebSocket-Accept", accept),
    ];
    if header(request, "sec-websocket-protocol").is_some_and(|offered| offered.starts_with(b"Bearer")) {
        headers.push(("Sec-WebSocket-Protocol", "Bearer".to_owned()));
    }
    Ok(HttpResponse { status: 101, headers, body: Bytes::new() })
}

/// Builds the POST request that an upgrade request stands for; the WebSocket's messages will form its body. Browsers
/// cannot set WebSocket headers, so the auth token comes from a cookie or the subprotocol.
pub(crate) fn inner_request(request: &HttpRequest) -> HttpRequest {
    let kept = |name: &str| name.eq_ignore_ascii_case("origin") || name.eq_ignore_ascii_case("referer");
    let mut headers: Vec<_> = request.headers.iter().filter(|(name, _)| kept(name)).cloned().collect();

    let token = cookie(request, "token").or_else(|| {
        let offered = String::from_utf8_lossy(header(request, "sec-websocket-protocol")?).into_owned();
        Some(offered.split_once("Bearer,")?.1.trim_matches(' ').to_owned())
    });
    if let Some(token) = token {
        headers.push(("Authorization".to_owned(), format!("Bearer {token}").into()));
    }

    HttpRequest { method: "POST".to_owned(), headers, body: Bytes::new(), ..request.clone() }
}

fn cookie(request: &HttpRequest, name: &str) -> Option<String> {
    let cookies = String::from_utf8_lossy(header(request, "cookie")?).into_owned();
    let mut pairs = cookies.split(';').filter_map(|pair| pair.trim().split_once('='));
    pairs.find(|(known, _)| *known == name).map(|(_, value)| value.trim_matches('"').to_owned())
}

impl Socket {
    /// `text_bytes_max` limits the size of an incoming message.
    pub(crate) fn new(text_bytes_max: usize, budget: &Budget) -> Socket {
        let config = WebSocketConfig::default()
            .read_buffer_size(READ_BUFFER_BYTES)
            .write_buffer_size(0)
            .max_message_size(Some(text_bytes_max))
            .max_frame_size(Some(text_bytes_max));
        Socket {
            context: WebSocketContext::new(Role::Server, Some(config)),
            pipe: Pipe::default(),
            partial_bytes: 0,
            charge: RequestCharge::new(budget),
            frame_left: 0,
            replies: Vec::new(),
            output: Vec::new(),
            is_closed: false,
        }
    }

    pub(crate) fn receive(&mut self, bytes: &[u8]) -> Received {
        if self.is_closed {
            return Received::default();
        }
        self.pipe.received.extend_from_slice(bytes);
        self.partial_bytes += bytes.len();

        let mut received = Received::default();
        loop {
            match self.context.read(&mut self.pipe) {
                Ok(Message::Text(text)) => received.texts.push(text.into()),
                Ok(Message::Binary(bytes)) => received.texts.push(bytes),
                Ok(Message::Ping(payload) | Message::Pong(payload)) => {
                    self.partial_bytes =
                        self.partial_bytes.saturating_sub(CONTROL_HEADER_BYTES + payload.len());
                }
                Ok(_) => received.closed = true,
                Err(tungstenite::Error::Io(error)) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(_) => {
                    received.closed = true;
                    break;
                }
            }
        }

        if !received.texts.is_empty() {
            // A message is complete, so reset the count of buffered bytes. The start of the next message may already be
            // buffered; those bytes are not counted.
            self.partial_bytes = 0;
        }

        let _ = self.context.flush(&mut self.pipe);
        if self.replies.len() >= WAITING_REPLY_BYTES_MAX && !self.pipe.sent.is_empty() {
            self.replies.clear();
        }
        self.replies.append(&mut std::mem::take(&mut self.pipe.sent));
        self.release_replies();

        received.closed |= !self.charge.set(self.partial_bytes + self.replies.len());
        self.is_closed = received.closed;
        received
    }

    fn release_replies(&mut self) {
        if self.frame_left == 0 {
            self.output.append(&mut std::mem::take(&mut self.replies));
        }
    }

    pub(crate) fn is_in_message(&self) -> bool {
        self.partial_bytes > 0
    }

    /// Begins a message of `len` bytes, which [`Socket::send`] fills. It bypasses tungstenite's buffer, which would keep the
    /// size of the largest frame for good.
    pub(crate) fn begin_frame(&mut self, len: usize) {
        let header = FrameHeader { opcode: OpCode::Data(Data::Text), ..FrameHeader::default() };
        header.format(len as u64, &mut self.output).expect("a vector grows");
        self.frame_left = len;
    }

    /// Continues the open frame, or else sends a whole line as one message.
    pub(crate) fn send(&mut self, text: &[u8]) {
        let text = text.trim_suffix(b"\n");
        if self.frame_left == 0 {
            if text.is_empty() || self.is_closed {
                return;
            }
            self.begin_frame(text.len());
        }

        self.output.extend_from_slice(text);
        self.frame_left = self.frame_left.checked_sub(text.len()).expect("the text fits into its frame");
        self.release_replies();
    }

    /// Takes the bytes to send to the client.
    pub(crate) fn output(&mut self) -> Bytes {
        std::mem::take(&mut self.output).into()
    }
}

impl Read for Pipe {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.received.is_empty() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let length = out.len().min(self.received.len());
        self.received.copy_to_slice(&mut out[..length]);
        Ok(length)
    }
}

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.sent.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(method: &str, headers: &[(&str, &'static str)]) -> HttpRequest {
        HttpRequest {
            method: method.into(),
            path: "/v3/watch".into(),
            query: String::new(),
            headers: headers.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect(),
            body: Bytes::new(),
        }
    }

    /// The example of RFC 6455.
    const HANDSHAKE: [(&str, &str); 4] = [
        ("Upgrade", "websocket"),
        ("Connection", "keep-alive, Upgrade"),
        ("Sec-WebSocket-Version", "13"),
        ("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ=="),
    ];

    #[test]
    fn handshakes() {
        assert!(is_upgrade(&request("GET", &HANDSHAKE)) && !is_upgrade(&request("GET", &HANDSHAKE[1..])));
        let accepted = accept(&request("GET", &HANDSHAKE)).unwrap();
        assert!(accepted.headers.contains(&("Sec-WebSocket-Accept", "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=".into())));
        assert_eq!(accept(&request("POST", &HANDSHAKE)).unwrap_err().status, 405);
        assert_eq!(accept(&request("GET", &HANDSHAKE[..3])).unwrap_err().status, 400);
    }

    #[test]
    fn tokens_come_as_protocols_and_cookies() {
        let token = |headers| header(&inner_request(&request("GET", headers)), "authorization").cloned();
        assert_eq!(token(&[("Sec-WebSocket-Protocol", "Bearer, abc")]), Some("Bearer abc".into()));
        assert_eq!(token(&[("Cookie", "a=b; token=xyz")]), Some("Bearer xyz".into()));
        assert_eq!(token(&[("Authorization", "secret")]), None);
    }

    #[test]
    fn texts_both_ways() {
        let mut client = (WebSocketContext::new(Role::Client, None), Pipe::default());
        client.0.send_all(&mut client.1, ["{\"a\":1}", "x"]);
        let mut socket = Socket::new(100, &Budget::new(usize::MAX));
        let bytes = std::mem::take(&mut client.1.sent);
        assert!(socket.receive(&bytes[..5]).texts.is_empty());
        let received = socket.receive(&bytes[5..]);
        assert_eq!(received.texts, ["{\"a\":1}", "x"]);
        assert!(!received.closed);
        socket.send(b"one\n");
        socket.send(b"two");
        socket.begin_frame(5);
        socket.send(b"thr");
        socket.send(b"ee\n");
        client.1.received.extend_from_slice(&socket.output());
        for text in ["one", "two", "three"] {
            assert_eq!(client.0.read(&mut client.1).unwrap(), Message::text(text));
        }
        let long = "x".repeat(101);
        client.0.send_all(&mut client.1, [long.as_str()]);
        assert!(socket.receive(&std::mem::take(&mut client.1.sent)).closed, "too long");
    }

    #[test]
    fn few_replies_wait_for_the_end_of_a_frame() {
        let mut client = (WebSocketContext::new(Role::Client, None), Pipe::default());
        let mut socket = Socket::new(100, &Budget::new(usize::MAX));
        socket.begin_frame(3);
        socket.send(b"o");
        let pings = (0..=1000).map(|n| Message::Ping(format!("{n:50}").into()));
        for message in pings.chain([Message::Close(None)]) {
            client.0.write(&mut client.1, message).unwrap();
            client.0.flush(&mut client.1).unwrap();
            socket.receive(&std::mem::take(&mut client.1.sent));
        }
        socket.send(b"ne\n");
        socket.send(b"two\n");

        let output = socket.output();
        assert!(output.starts_with(b"\x81\x03one\x8a"));
        assert!(output.ends_with(b" 1000\x88\x00"));
        assert!(output.len() < 2 * WAITING_REPLY_BYTES_MAX);
    }

    /// An incomplete message stays charged until it completes; pings leave no charge behind.
    #[test]
    fn an_incomplete_message_is_charged() {
        const LENGTH: usize = 100_000;
        let budget = Budget::new(LENGTH);
        let mut client = (WebSocketContext::new(Role::Client, None), Pipe::default());
        client.0.send_all(&mut client.1, [&*"x".repeat(LENGTH)]);
        let text = std::mem::take(&mut client.1.sent);
        let mut socket = Socket::new(LENGTH, &budget);
        assert!(!socket.receive(&text[..LENGTH / 2]).closed);
        assert_eq!(budget.used(), LENGTH / 2);
        assert_eq!(socket.receive(&text[LENGTH / 2..]).texts.len(), 1);
        for _ in 0..3 {
            client.0.write(&mut client.1, Message::Ping("there?".into())).unwrap();
            client.0.flush(&mut client.1).unwrap();
            socket.receive(&std::mem::take(&mut client.1.sent));
        }
        assert_eq!(budget.used(), 0);
        let _others = budget.charge(LENGTH);
        assert!(socket.receive(&text[..LENGTH - 1]).closed, "there is no room");
    }

    trait SendAll {
        fn send_all<'a>(&mut self, pipe: &mut Pipe, texts: impl IntoIterator<Item = &'a str>);
    }

    impl SendAll for WebSocketContext {
        fn send_all<'a>(&mut self, pipe: &mut Pipe, texts: impl IntoIterator<Item = &'a str>) {
            for text in texts {
                self.write(pipe, Message::text(text)).unwrap();
            }
            self.flush(pipe).unwrap();
        }
    }
}
