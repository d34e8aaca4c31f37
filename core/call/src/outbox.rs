//! What the API says about calls, gathered during a turn and handed to the network at its end.
//!
//! It never encodes a frame and never drops a word: unknown and gone calls are the network's to ignore. Messages stand
//! one behind the other in one buffer, so a word costs no allocation of its own. Each front of the network has a
//! [`Batch`] of its own, in which words keep their order.

use crate::{CallId, HttpResponse, Status, peer};
use bytes::{Bytes, BytesMut};
use prost::Message;

/// A turn's words, by front, and those for other members.
#[derive(Debug)]
pub struct Outbox {
    batches: Vec<Batch>,
    /// For the API's own calls ([`CallId::OWN_FRONT`]); it takes them itself.
    internal: Batch,
    /// Answers to requests on the peer port.
    pub responses: Vec<peer::Response>,
    /// Questions to other members; their answers come with the token.
    pub requests: Vec<peer::Request>,
}

/// A turn's words for the calls of one front.
#[derive(Debug, Default)]
pub struct Batch {
    entries: Vec<BatchEntry>,
    /// The messages of [`Word::Reply`], [`Word::Piece`] and [`Word::Message`], in the order of the parts.
    bytes: BytesMut,
}

/// One word about one call.
#[derive(Debug)]
pub struct BatchEntry {
    pub id: CallId,
    pub part: Word,
}

#[derive(Debug)]
pub enum Word {
    /// The one message of a unary call, so long, and its end.
    Reply { len: usize },
    /// A piece of the one message of a unary call, so long, and how much of the message is still to come. The last one ends
    /// the call. What has left is told as with [`Word::Message`].
    Piece { len: usize, remaining: usize },
    /// One message of a streaming response, so long; the first one opens the response.
    Message { len: usize },
    /// The end of a streaming response, with OK.
    Finish,
    /// The end of a call with an error.
    Fail(Box<Status>),
    /// The whole answer to an HTTP/1.1 request. `Content-Length` and `Connection` are added.
    Http(Box<HttpResponse>),
    /// Begins an answer in parts, of which the body is the first if it is not empty.
    HttpOpen(Box<HttpResponse>),
    /// A further part.
    HttpPart(Bytes),
    /// Ends an answer in parts.
    HttpFinish,
    /// Leaves HTTP/1.1: from here on, bytes go both ways as they are, until [`Word::HttpFinish`].
    HttpUpgrade(Box<HttpResponse>),
}

impl Word {
    /// Of its message.
    fn len(&self) -> usize {
        match self {
            Word::Reply { len } | Word::Piece { len, .. } | Word::Message { len } => *len,
            _ => 0,
        }
    }
}

/// Buffers beyond this many bytes are not kept for the next turn.
const KEPT_BYTES_MAX: usize = 1 << 20;

impl Outbox {
    /// For a network of so many fronts; at least one.
    pub fn new(workers: usize) -> Outbox {
        Outbox {
            batches: (0..workers.max(1)).map(|_| Batch::default()).collect(),
            internal: Batch::default(),
            responses: Vec::new(),
            requests: Vec::new(),
        }
    }

    /// Whether the answer to this call may come in pieces: the API takes those to its own calls as a whole.
    pub fn takes_pieces(&self, id: CallId) -> bool {
        id.front() < self.batches.len()
    }

    /// Sends a piece of the answer to a unary call, of which `remaining` bytes are still to come, and says how long it is.
    pub fn piece(&mut self, id: CallId, remaining: usize, encode: impl FnOnce(&mut BytesMut)) -> usize {
        self.batch(id).message(id, encode, |len| Word::Piece { len, remaining })
    }

    /// Answers a unary call: `encode` appends the message.
    pub fn reply(&mut self, id: CallId, encode: impl FnOnce(&mut BytesMut)) {
        self.batch(id).message(id, encode, |len| Word::Reply { len });
    }

    pub fn reply_message(&mut self, id: CallId, response: &impl Message) {
        self.reply(id, |out| response.encode(out).expect("BytesMut grows"));
    }

    /// Sends one message of a streaming response and says how long it is: so many bytes come back, in time, by
    /// [`crate::Event::Taken`].
    pub fn send(&mut self, id: CallId, encode: impl FnOnce(&mut BytesMut)) -> usize {
        self.batch(id).message(id, encode, |len| Word::Message { len })
    }

    pub fn send_message(&mut self, id: CallId, message: &impl Message) -> usize {
        self.send(id, |out| message.encode(out).expect("BytesMut grows"))
    }

    /// Ends a streaming response with OK.
    pub fn finish(&mut self, id: CallId) {
        self.word(id, Word::Finish);
    }

    pub fn fail(&mut self, id: CallId, status: &Status) {
        self.word(id, Word::Fail(Box::new(status.clone())));
    }

    /// Answers an HTTP/1.1 request.
    pub fn http(&mut self, id: CallId, response: HttpResponse) {
        self.word(id, Word::Http(Box::new(response)));
    }

    /// Answers another member's request.
    pub fn respond(&mut self, id: peer::RequestId, response: HttpResponse) {
        self.responses.push((id, response));
    }

    pub fn word(&mut self, id: CallId, part: Word) {
        self.batch(id).entries.push(BatchEntry { id, part });
    }

    fn batch(&mut self, id: CallId) -> &mut Batch {
        self.batches.get_mut(id.front()).unwrap_or(&mut self.internal)
    }

    /// What was said about the API's own calls since this was last asked.
    pub fn take_own(&mut self) -> Batch {
        std::mem::take(&mut self.internal)
    }

    /// Bytes of the messages that are to be handed over.
    pub fn bytes(&self) -> usize {
        self.batches.iter().map(Batch::bytes).sum()
    }

    /// What is to be handed over, by front.
    pub fn batches_mut(&mut self) -> &mut [Batch] {
        &mut self.batches
    }
}

impl Batch {
    fn message(
        &mut self,
        id: CallId,
        encode: impl FnOnce(&mut BytesMut),
        part: impl FnOnce(usize) -> Word,
    ) -> usize {
        let before = self.bytes.len();
        encode(&mut self.bytes);
        let len = self.bytes.len() - before;
        self.entries.push(BatchEntry { id, part: part(len) });
        len
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// What its messages take.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Shows every word with its message (empty where it has none), in order.
    pub fn each(&self, mut each: impl FnMut(CallId, &Word, &[u8])) {
        let mut at = 0;
        for BatchEntry { id, part } in &self.entries {
            each(*id, part, &self.bytes[at..at + part.len()]);
            at += part.len();
        }
    }

    /// Gives what [`Batch::each`] shows, and leaves the batch empty.
    pub fn drain(&mut self, mut each: impl FnMut(CallId, Word, &[u8])) {
        let mut at = 0;
        for BatchEntry { id, part } in self.entries.drain(..) {
            let len = part.len();
            each(id, part, &self.bytes[at..at + len]);
            at += len;
        }
        if self.bytes.capacity() > KEPT_BYTES_MAX {
            self.bytes = BytesMut::new();
        }
        self.bytes.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_worker_gets_its_responses_in_order() {
        let call = |worker: u64, stream| CallId { connection: worker << CallId::FRONT_SHIFT | 7, stream };
        let mut outbox = Outbox::new(2);
        outbox.reply(call(0, 1), |out| out.extend_from_slice(b"one"));
        assert_eq!(outbox.send(call(1, 1), |out| out.extend_from_slice(b"other")), 5);
        outbox.send(call(0, 3), |out| out.extend_from_slice(b"two"));
        outbox.finish(call(0, 3));
        outbox.reply(call(0, 5), |_| {});
        outbox.reply(call(CallId::OWN_FRONT, 1), |out| out.extend_from_slice(b"own"));
        let mut drained = Vec::new();
        outbox.batches_mut()[0].drain(|id, part, message| {
            drained.push((id.stream, format!("{part:?}"), message.to_vec()));
        });
        let expected = [
            (1, "Reply { len: 3 }", &b"one"[..]),
            (3, "Message { len: 3 }", b"two"),
            (3, "Finish", b""),
            (5, "Reply { len: 0 }", b""),
        ];
        assert_eq!(
            drained,
            expected.map(|(stream, part, message)| (stream, part.to_owned(), message.to_vec()))
        );
        assert!(outbox.batches_mut()[0].is_empty() && !outbox.batches_mut()[1].is_empty());
        outbox.take_own().drain(|_, _, message| assert_eq!(message, b"own"));
        assert!(outbox.take_own().is_empty());
    }
}
