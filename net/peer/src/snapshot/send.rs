//! Sends one snapshot: connects, posts the message and the image, and waits for the response.

use super::{CHUNK_BYTES, size_text, socket::CancellableSocket};
use crate::{
    Dialer, Image, ReceivedResponse, blocking,
    endpoint::Endpoint,
    identity::{Identity, hex},
    post_error::PostError,
    wire::encode_message,
};
use bytes::BytesMut;
use link::http1::{Framing, put_request, response_head};
use proto::raftpb::Message;
use std::{
    io::{self, Read},
    sync::{Arc, atomic::AtomicBool},
    time::{Duration, Instant},
};
use units::{Index, MemberId};

/// Time limit for one blocked write. It is long because the receiver may be flushing to a slow disk. etcd allows the
/// same time for the whole request.
const WRITE_TIMEOUT: Duration = Duration::from_secs(300);
/// Time limit for the response head. It is long because the receiver responds only after it has saved the image and
/// passed the message to raft.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(300);
/// The receiver also verifies the image first. The limit grows by a second for this many bytes, as on a slow disk.
const VERIFIED_BYTES_PER_SECOND: u64 = 20 << 20;
/// Time limit for each read of the response body.
const BODY_TIMEOUT: Duration = Duration::from_secs(5);
/// The room for the line that begins a chunk. It is a whole cache line, which keeps the copy behind it fast.
const SIZE_ROOM_BYTES: usize = 64;
const PATH: &str = "/raft/snapshot";
const RESPONSE_BYTES_MAX: usize = 64 << 10;
/// The number of bytes of a receiver's error text that are logged. They suffice for a path and a cause.
const REASON_BYTES_MAX: usize = 1024;

pub(crate) struct Sender {
    /// The caller's ID for this transfer, returned in [`Sent`].
    pub(crate) thread: u64,
    pub(crate) stop: Arc<AtomicBool>,
    pub(crate) endpoint: Endpoint,
    pub(crate) dialer: Dialer,
    pub(crate) message: Message,
    pub(crate) image: Image,
    pub(crate) identity: Arc<Identity>,
    pub(crate) dial_timeout: Duration,
}

/// The result of sending a snapshot.
pub(crate) struct Sent {
    pub(crate) thread: u64,
    pub(crate) to: MemberId,
    pub(crate) endpoint: Endpoint,
    /// The combined size of the message and the image.
    pub(crate) bytes: u64,
    pub(crate) took: Duration,
    pub(crate) result: Result<(), PostError>,
}

/// The reason why the request could not be written completely.
enum WriteError {
    Image(String),
    Socket(String),
}

impl Sender {
    pub(crate) fn run(mut self) -> Sent {
        let start = Instant::now();
        let to = self.message.receiver();
        let index = index_of(&self.message);
        let mut head = BytesMut::new();
        encode_message(&self.message, &mut head);
        let bytes = head.len() as u64 + self.image.bytes;
        let size = size_text(bytes);

        log::info!(
            "snapshot-index" = index, "remote-peer-id":% = hex(to), bytes = bytes, size = size.as_str();
            "sending database snapshot"
        );
        let result = self.post(&head);
        match &result {
            Ok(()) => log::info!(
                "snapshot-index" = index, "remote-peer-id":% = hex(to), bytes = bytes, size = size.as_str();
                "sent database snapshot"
            ),
            Err(error) => log::warn!(
                "snapshot-index" = index, "remote-peer-id":% = hex(to), bytes = bytes, size = size.as_str(),
                error:% = error; "failed to send database snapshot"
            ),
        }

        Sent { thread: self.thread, to, endpoint: self.endpoint, bytes, took: start.elapsed(), result }
    }

    fn post(&mut self, envelope: &[u8]) -> Result<(), PostError> {
        let url = format!("{}{PATH}", self.endpoint.url);
        let failed = |error: String| PostError::Failed(format!("Post {url:?}: {error}"));
        let (stream, _) =
            blocking::connect(&self.endpoint, &self.dialer, self.dial_timeout).map_err(failed)?;
        let mut socket = CancellableSocket::new(stream, self.stop.clone()).map_err(failed)?;

        let timeout = RESPONSE_TIMEOUT + Duration::from_secs(self.image.bytes / VERIFIED_BYTES_PER_SECOND);
        let response = match self.write(&mut socket, envelope) {
            Ok(()) => read_response(&mut socket, timeout).map_err(failed)?,
            Err(WriteError::Image(error)) => return Err(PostError::Failed(error)),
            // A receiver that rejects the snapshot may respond and close before it has read the whole request.
            Err(WriteError::Socket(error)) => match read_response(&mut socket, BODY_TIMEOUT) {
                Ok(response) if response.status != 204 => response,
                Ok(_) | Err(_) => return Err(failed(error)),
            },
        };

        // The receiver has responded, so this is a refusal and not a failed connection. The body names the cause.
        match PostError::check(&response, &self.endpoint, PATH, self.message.receiver(), &self.identity) {
            Err(PostError::Failed(error)) => {
                let reason =
                    String::from_utf8_lossy(&response.body[..response.body.len().min(REASON_BYTES_MAX)]);
                Err(PostError::Refused(format!("{error}: {}", reason.trim())))
            }
            result => result,
        }
    }

    fn write(&mut self, socket: &mut CancellableSocket, envelope: &[u8]) -> Result<(), WriteError> {
        let mut out = BytesMut::new();
        let headers =
            ["Content-Type: application/octet-stream\r\n", &self.identity.headers, "Connection: close\r\n"];
        put_request(&mut out, "POST", PATH, self.endpoint.authority(), &headers, Framing::Chunked);
        put_chunk(&mut out, envelope);
        socket.write_all(&out, WRITE_TIMEOUT).map_err(WriteError::Socket)?;

        // The image is read between the size of a chunk and its end, which saves a copy.
        let mut chunk = vec![0; SIZE_ROOM_BYTES + CHUNK_BYTES + 2];
        let mut left = self.image.bytes;
        while left > 0 {
            let wanted = usize::try_from(left).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
            let read = match self.image.reader.read(&mut chunk[SIZE_ROOM_BYTES..][..wanted]) {
                Ok(0) => {
                    return Err(WriteError::Image(format!(
                        "the image is {left} bytes shorter than announced"
                    )));
                }
                Ok(read) => read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(WriteError::Image(blocking::error_text(&error))),
            };

            left -= read as u64;
            let size = format!("{read:x}\r\n");
            let framed = &mut chunk[SIZE_ROOM_BYTES - size.len()..SIZE_ROOM_BYTES + read + 2];
            framed[..size.len()].copy_from_slice(size.as_bytes());
            framed[size.len() + read..].copy_from_slice(b"\r\n");
            socket.write_all(framed, WRITE_TIMEOUT).map_err(WriteError::Socket)?;
        }

        socket.write_all(b"0\r\n\r\n", WRITE_TIMEOUT).map_err(WriteError::Socket)
    }
}

pub(super) fn index_of(message: &Message) -> Index {
    let metadata = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref());
    metadata.map_or(Index::ZERO, |metadata| metadata.raft_index())
}

fn put_chunk(out: &mut BytesMut, bytes: &[u8]) {
    out.extend_from_slice(format!("{:x}\r\n", bytes.len()).as_bytes());
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

fn read_response(socket: &mut CancellableSocket, timeout: Duration) -> Result<ReceivedResponse, String> {
    let mut input = BytesMut::new();
    let mut chunk = [0; 4096];
    let head = loop {
        if let Some(head) = response_head(&mut input).map_err(|error| error.to_string())? {
            break head;
        }
        match socket.read(&mut chunk, timeout)? {
            0 => return Err("EOF".into()),
            read => input.extend_from_slice(&chunk[..read]),
        }
    };

    let mut body = head.body();
    let mut bytes = BytesMut::new();
    loop {
        body.advance(&mut input, &mut bytes).map_err(|error| error.to_string())?;
        if body.is_done() || bytes.len() > RESPONSE_BYTES_MAX {
            break;
        }
        match socket.read(&mut chunk, BODY_TIMEOUT)? {
            0 => break,
            read => input.extend_from_slice(&chunk[..read]),
        }
    }

    Ok(ReceivedResponse { status: head.status, headers: head.headers, body: bytes.freeze() })
}
