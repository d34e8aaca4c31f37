//! Collects the responses that the request handlers (the `api` crate) produce during one iteration (*turn*) of the member's
//! main loop. They are handed to the network threads at the end of the turn.
//!
//! Each network worker thread has its own [`Batch`], which preserves order. A batch stores its messages back to back in
//! one buffer, so a response needs no allocation. Only the large messages of range responses keep their own buffers,
//! which saves copying them. The network does the framing and ignores responses to closed calls.

use crate::{CallId, HttpResponse, SharedBytes, Status, peer};
use bytes::{Bytes, BytesMut};
use prost::Message;
use std::{collections::VecDeque, ops::Deref, sync::Arc};

/// The output of one iteration of the member's main loop: a batch of client responses for each network worker, and HTTP
/// traffic for other members.
#[derive(Debug)]
pub struct Outbox {
    batches: Vec<Batch>,
    /// Responses to the calls that the server makes to itself, such as the KV requests of the lock service. They have the
    /// worker number [`CallId::INTERNAL_WORKER`], and never reach the network.
    internal: Batch,
    /// Responses to requests on the peer port.
    pub responses: Vec<peer::Response>,
    /// HTTP requests to other members. Each response comes back with the `token` (an ID) of its request.
    pub requests: Vec<peer::Request>,
}

/// The responses that one iteration of the main loop has produced for the connections of one network thread.
#[derive(Debug, Default)]
pub struct Batch {
    entries: Vec<BatchEntry>,
    /// The encoded messages of this batch's responses, back to back and in order. Large messages that have buffers of their
    /// own are in `owned` instead.
    bytes: BytesMut,
    /// The large messages that keep their own buffers, which saves copying them. Each is paired with its index in `entries`.
    owned: VecDeque<(usize, Bytes)>,
    /// Total bytes of the messages in `owned`.
    owned_bytes: usize,
    /// Total bytes of the HTTP response bodies in this batch.
    body_bytes: usize,
}

/// The encoded bytes of a response message. They are borrowed from the buffer that the messages of a [`Batch`] share, or,
/// for a large message, have a buffer of their own.
#[derive(Debug)]
pub enum Payload<'a> {
    Borrowed(&'a [u8]),
    Owned(Bytes),
}

impl Deref for Payload<'_> {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Payload::Borrowed(bytes) => bytes,
            Payload::Owned(bytes) => bytes,
        }
    }
}

/// A response part and the call it belongs to.
#[derive(Debug)]
pub struct BatchEntry {
    pub id: CallId,
    pub part: ResponsePart,
}

#[derive(Debug)]
pub enum ResponsePart {
    /// The complete response of a unary call; `len` is its size in bytes.
    Reply { len: usize },
    /// A chunk of a unary response: `len` bytes, with `remaining` bytes to follow. The last chunk ends the call. The
    /// network reports the sent bytes with [`crate::Event::Sent`]. For a call through the JSON gateway, the first chunk's
    /// `json_len` is the length that the whole response has as JSON.
    Chunk { len: usize, remaining: usize, json_len: usize },
    /// A message of `len` bytes in a streaming response. The first one also sends the response headers.
    Message { len: usize },
    /// The first `len` bytes of a message in a streaming response. The `remaining` bytes follow as
    /// [`ResponsePart::Shared`], perhaps in later iterations of the main loop. For a call through the JSON gateway,
    /// `json_len` is the length that the whole message has as JSON.
    Head { len: usize, remaining: usize, json_len: usize },
    /// The next bytes of a streamed message that began with a [`ResponsePart::Head`]. They are encoded watch events, which
    /// several streams can send from the same buffer.
    Shared(Arc<SharedBytes>),
    /// The end of a streaming response, with OK.
    Finish,
    /// The end of a call with an error.
    Fail(Box<Status>),
    /// A complete HTTP response. The transport adds `Content-Length` and `Connection`.
    Http(Box<HttpResponse>),
    /// Starts a streaming HTTP response. A non-empty body is its first chunk.
    HttpOpen(Box<HttpResponse>),
    /// Starts a chunk of `len` bytes in a streaming HTTP response. Its bytes follow in one or more [`ResponsePart::HttpPart`]s.
    HttpChunk { len: usize },
    /// The next bytes of a streaming HTTP response. They are sent as one HTTP chunk, unless they belong to a longer chunk
    /// that a [`ResponsePart::HttpChunk`] has started.
    HttpPart(Bytes),
    /// Ends a streaming HTTP response.
    HttpFinish,
    /// Breaks off a streaming HTTP response, so that its client cannot take it for complete.
    HttpAbort,
    /// Upgrades an HTTP/1.1 connection: raw bytes pass in both directions until [`ResponsePart::HttpFinish`].
    HttpUpgrade(Box<HttpResponse>),
}

impl ResponsePart {
    /// The bytes of HTTP body that this part carries; 0 for the parts of a gRPC response.
    pub fn body_bytes(&self) -> usize {
        match self {
            ResponsePart::Http(response) | ResponsePart::HttpOpen(response) => response.body.len(),
            ResponsePart::HttpPart(bytes) => bytes.len(),
            _ => 0,
        }
    }

    /// The bytes of encoded gRPC message that the [`Batch`] stores for this part; 0 for a part that has none stored there.
    #[inline]
    fn len(&self) -> usize {
        match self {
            ResponsePart::Reply { len }
            | ResponsePart::Chunk { len, .. }
            | ResponsePart::Message { len }
            | ResponsePart::Head { len, .. } => *len,
            _ => 0,
        }
    }
}

/// The buffer for a batch of responses is reused in the next iteration of the main loop, unless its capacity exceeds this
/// many bytes.
const KEPT_BYTES_MAX: usize = 1 << 20;

impl Outbox {
    /// Creates an outbox with one batch of responses for each of `workers` network threads, and at least one batch.
    pub fn new(workers: usize) -> Outbox {
        Outbox {
            batches: (0..workers.max(1)).map(|_| Batch::default()).collect(),
            internal: Batch::default(),
            responses: Vec::new(),
            requests: Vec::new(),
        }
    }

    /// Whether the call's response may be sent in chunks. False for the calls that the server makes to itself, which need
    /// the response in one piece.
    pub fn accepts_chunks(&self, id: CallId) -> bool {
        id.worker() < self.batches.len()
    }

    /// Sends a chunk of a unary response, with `remaining` bytes to follow. Returns the chunk's size.
    pub fn chunk(&mut self, id: CallId, remaining: usize, json_len: usize, chunk: Bytes) -> usize {
        self.batch(id).owned_message(id, ResponsePart::Chunk { len: chunk.len(), remaining, json_len }, chunk)
    }

    /// Responds to a unary call; `encode` appends the message.
    pub fn reply(&mut self, id: CallId, encode: impl FnOnce(&mut BytesMut)) {
        self.batch(id).message(id, encode, |len| ResponsePart::Reply { len });
    }

    /// Like [`Outbox::reply`], but takes over the message's buffer, so that a large message is not copied.
    pub fn reply_owned(&mut self, id: CallId, message: Bytes) {
        self.batch(id).owned_message(id, ResponsePart::Reply { len: message.len() }, message);
    }

    pub fn reply_message(&mut self, id: CallId, response: &impl Message) {
        self.reply(id, |out| response.encode(out).expect("BytesMut grows"));
    }

    /// Sends one message of a streaming response. Returns its size in bytes, which is the amount that
    /// [`crate::Event::Sent`] events will report for it.
    pub fn send(&mut self, id: CallId, encode: impl FnOnce(&mut BytesMut)) -> usize {
        self.batch(id).message(id, encode, |len| ResponsePart::Message { len })
    }

    /// Like [`Outbox::send`], but takes over the message's buffer, so that a large message is not copied.
    pub fn send_owned(&mut self, id: CallId, message: Bytes) -> usize {
        self.batch(id).owned_message(id, ResponsePart::Message { len: message.len() }, message)
    }

    /// Starts a message of a streaming response. `encode` appends the first bytes of the message, and their number is
    /// returned. The caller must then push the `remaining` bytes, if any, as [`ResponsePart::Shared`].
    pub fn begin(
        &mut self,
        id: CallId,
        remaining: usize,
        json_len: usize,
        encode: impl FnOnce(&mut BytesMut),
    ) -> usize {
        self.batch(id).message(id, encode, |len| match remaining {
            0 => ResponsePart::Message { len },
            _ => ResponsePart::Head { len, remaining, json_len },
        })
    }

    pub fn send_message(&mut self, id: CallId, message: &impl Message) -> usize {
        self.send(id, |out| message.encode(out).expect("BytesMut grows"))
    }

    /// Ends a streaming response with OK.
    pub fn finish(&mut self, id: CallId) {
        self.push(id, ResponsePart::Finish);
    }

    pub fn fail(&mut self, id: CallId, status: &Status) {
        self.push(id, ResponsePart::Fail(Box::new(status.clone())));
    }

    /// Responds to a plain HTTP request.
    pub fn http(&mut self, id: CallId, response: HttpResponse) {
        self.push(id, ResponsePart::Http(Box::new(response)));
    }

    /// Responds to another member's request.
    pub fn respond(&mut self, id: peer::RequestId, response: HttpResponse) {
        self.responses.push((id, response));
    }

    pub fn push(&mut self, id: CallId, part: ResponsePart) {
        let batch = self.batch(id);
        batch.body_bytes += part.body_bytes();
        batch.entries.push(BatchEntry { id, part });
    }

    fn batch(&mut self, id: CallId) -> &mut Batch {
        // A call that the server makes to itself has the worker number `CallId::INTERNAL_WORKER`, which is beyond the end
        // of `batches`. So its responses go to the `internal` batch.
        self.batches.get_mut(id.worker()).unwrap_or(&mut self.internal)
    }

    /// Takes the pending responses to the calls that the server has made to itself, such as the KV requests of the lock service.
    pub fn take_internal(&mut self) -> Batch {
        std::mem::take(&mut self.internal)
    }

    /// Total size of the messages queued for the network.
    pub fn bytes(&self) -> usize {
        self.batches.iter().map(Batch::bytes).sum()
    }

    /// The batches of responses, one for each network thread, indexed by [`CallId::worker`].
    pub fn batches_mut(&mut self) -> &mut [Batch] {
        &mut self.batches
    }
}

impl Batch {
    fn message(
        &mut self,
        id: CallId,
        encode: impl FnOnce(&mut BytesMut),
        part: impl FnOnce(usize) -> ResponsePart,
    ) -> usize {
        let before = self.bytes.len();
        encode(&mut self.bytes);
        let len = self.bytes.len() - before;
        self.entries.push(BatchEntry { id, part: part(len) });
        len
    }

    fn owned_message(&mut self, id: CallId, part: ResponsePart, message: Bytes) -> usize {
        let len = message.len();
        self.owned_bytes += len;
        self.owned.push_back((self.entries.len(), message));
        self.entries.push(BatchEntry { id, part });
        len
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Total size of the batch's messages.
    pub fn bytes(&self) -> usize {
        self.bytes.len() + self.owned_bytes
    }

    /// The bytes that the batch holds: its messages, its HTTP bodies and its entries.
    pub fn memory_bytes(&self) -> usize {
        self.bytes() + self.body_bytes + self.entries.len() * size_of::<BatchEntry>()
    }

    /// Visits every response part in order, with its message (empty if it has none).
    pub fn each(&self, mut each: impl FnMut(CallId, &ResponsePart, &[u8])) {
        let mut rest = &self.bytes[..];
        let mut owned = self.owned.iter().peekable();
        for (index, BatchEntry { id, part }) in self.entries.iter().enumerate() {
            let message = match owned.next_if(|(entry, _)| *entry == index) {
                Some((_, message)) => message,
                None => rest.split_off(..part.len()).expect("the buffer has each message"),
            };
            each(*id, part, message);
        }
    }

    /// Visits every response part in order, with its message (empty if it has none), and empties the batch.
    #[inline]
    pub fn drain(&mut self, mut each: impl FnMut(CallId, ResponsePart, &[u8])) {
        self.drain_payloads(|id, part, message| each(id, part, &message));
    }

    /// Like [`Batch::drain`], but passes ownership of a message that has a buffer of its own, so that the caller need not
    /// copy it.
    #[inline]
    pub fn drain_payloads(&mut self, mut each: impl FnMut(CallId, ResponsePart, Payload<'_>)) {
        let mut rest = &self.bytes[..];
        for (index, BatchEntry { id, part }) in self.entries.drain(..).enumerate() {
            let is_owned = self.owned.front().is_some_and(|(entry, _)| *entry == index);
            let message = match is_owned.then(|| self.owned.pop_front()).flatten() {
                Some((_, message)) => Payload::Owned(message),
                None => Payload::Borrowed(rest.split_off(..part.len()).expect("the buffer has each message")),
            };
            each(id, part, message);
        }

        if self.bytes.capacity() > KEPT_BYTES_MAX {
            self.bytes = BytesMut::new();
        }
        self.bytes.clear();
        self.body_bytes = 0;
        self.owned_bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_worker_gets_its_responses_in_order() {
        let call = |worker: u64, stream| CallId { connection: worker << CallId::WORKER_SHIFT | 7, stream };
        let mut outbox = Outbox::new(2);
        outbox.reply(call(0, 1), |out| out.extend_from_slice(b"one"));
        assert_eq!(outbox.send(call(1, 1), |out| out.extend_from_slice(b"other")), 5);
        outbox.send(call(0, 3), |out| out.extend_from_slice(b"two"));
        outbox.send_owned(call(0, 3), Bytes::from_static(b"three"));
        outbox.send(call(0, 3), |out| out.extend_from_slice(b"four"));
        outbox.finish(call(0, 3));
        outbox.reply(call(0, 5), |_| {});
        outbox.reply(call(CallId::INTERNAL_WORKER, 1), |out| out.extend_from_slice(b"own"));
        let mut seen = Vec::new();
        outbox.batches_mut()[0].each(|_, _, message| seen.extend_from_slice(message));
        assert_eq!(seen, b"onetwothreefour");
        assert_eq!(outbox.batches_mut()[0].bytes(), seen.len());
        let mut drained = Vec::new();
        outbox.batches_mut()[0].drain(|id, part, message| {
            drained.push((id.stream, format!("{part:?}"), message.to_vec()));
        });
        let expected = [
            (1, "Reply { len: 3 }", &b"one"[..]),
            (3, "Message { len: 3 }", b"two"),
            (3, "Message { len: 5 }", b"three"),
            (3, "Message { len: 4 }", b"four"),
            (3, "Finish", b""),
            (5, "Reply { len: 0 }", b""),
        ];
        assert_eq!(
            drained,
            expected.map(|(stream, part, message)| (stream, part.to_owned(), message.to_vec()))
        );
        assert!(outbox.batches_mut()[0].is_empty() && !outbox.batches_mut()[1].is_empty());
        outbox.take_internal().drain(|_, _, message| assert_eq!(message, b"own"));
        assert!(outbox.take_internal().is_empty());
    }
}
