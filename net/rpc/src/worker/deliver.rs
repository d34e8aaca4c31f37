//! Encodes the API's responses into the connections' output buffers. [`ConnectionWorker::flush`] writes them out.

use crate::{
    CallId, connection::Protocol, grpc::Session, http1::Exchange, sent_bytes::push_report,
    worker::ConnectionWorker,
};
use bytes::BytesMut;
use call::{Batch, Payload, ResponsePart};
use std::time::SystemTime;

impl ConnectionWorker {
    /// Encodes the batch in order, ignoring responses to unknown or closed calls.
    pub(crate) fn deliver(&mut self, batch: &mut Batch) {
        batch.drain_payloads(|id, part, message| self.deliver_part(id, part, message));
    }

    #[inline]
    fn deliver_part(&mut self, id: CallId, part: ResponsePart, message: Payload<'_>) {
        match part {
            ResponsePart::Reply { .. } => {
                self.with_session(id, |session, out| session.reply(id.stream, message, out))
            }
            ResponsePart::Chunk { remaining, .. } => {
                self.stream(id, |session, out| session.chunk(id.stream, message, remaining, out));
            }
            ResponsePart::Message { .. } => {
                self.stream(id, |session, out| session.send(id.stream, message, out))
            }
            ResponsePart::Head { remaining, .. } => {
                self.with_session(id, |session, out| session.begin(id.stream, &message, remaining, out))
            }
            ResponsePart::Shared(bytes) => {
                self.with_session(id, |session, _| session.send_shared(id.stream, bytes))
            }
            ResponsePart::Finish => self.with_session(id, |session, out| session.finish(id.stream, out)),
            ResponsePart::Fail(status) => {
                self.with_session(id, |session, out| session.fail(id.stream, &status, out))
            }
            http => self.deliver_http(id, http),
        }
    }

    #[inline(never)]
    fn deliver_http(&mut self, id: CallId, mut part: ResponsePart) {
        if let ResponsePart::Http(response) | ResponsePart::HttpOpen(response) = &mut part {
            response.headers.push(("Date", httpdate::fmt_http_date(SystemTime::now())));
        }

        // An HTTP/1.1 exchange has stream 0. Any other stream belongs to an HTTP/2 session.
        match part {
            ResponsePart::HttpOpen(response) if id.stream > 0 => {
                self.stream(id, |session, out| session.open(id.stream, &response, out));
            }
            ResponsePart::HttpPart(bytes) if id.stream > 0 => {
                self.stream(id, |session, out| session.part(id.stream, &bytes, out));
            }
            _ if id.stream > 0 => self.with_session(id, |session, out| match &part {
                ResponsePart::Http(response) => session.respond(id.stream, response, out),
                // HTTP/2 has no chunks.
                ResponsePart::HttpChunk { .. } => {}
                ResponsePart::HttpAbort => session.abort_parts(id.stream, out),
                _ => session.finish_parts(id.stream, out),
            }),
            ResponsePart::HttpUpgrade(response) => {
                self.with_exchange(id, |exchange, out| exchange.upgrade(&response, out));
                // Handle the bytes that followed the request, and read again to notice an earlier EOF.
                if let Some(slot) = self.slot(id) {
                    self.connections[slot].flags.readable = true;
                    self.enqueue(slot);
                }
            }
            ResponsePart::Http(response) => {
                self.with_exchange(id, |exchange, out| exchange.reply(&response, out))
            }
            ResponsePart::HttpOpen(response) => {
                self.with_exchange(id, |exchange, out| exchange.open(&response, out))
            }
            ResponsePart::HttpPart(bytes) => {
                self.with_exchange(id, |exchange, out| exchange.send(&bytes, out))
            }
            ResponsePart::HttpFinish => self.with_exchange(id, |exchange, out| exchange.finish(out)),
            ResponsePart::HttpChunk { len } => {
                self.with_exchange(id, |exchange, out| exchange.begin_chunk(len, out))
            }
            ResponsePart::HttpAbort => self.with_exchange(id, |exchange, _| exchange.abort()),
            grpc => unreachable!("{grpc:?} is not HTTP"),
        }
    }

    /// Sends part of a streaming response, and emits [`crate::Event::Sent`] if a report is due.
    fn stream(&mut self, id: CallId, send: impl FnOnce(&mut Session, &mut BytesMut) -> Option<usize>) {
        let mut sent = None;
        self.with_session(id, |session, out| sent = send(session, out));
        if let Some(bytes) = sent {
            push_report(&mut self.events, id, bytes);
        }
    }

    fn with_session(&mut self, id: CallId, act: impl FnOnce(&mut Session, &mut BytesMut)) {
        let Some(slot) = self.slot(id) else { return };
        let connection = &mut self.connections[slot];
        if connection.out.capacity() == 0 {
            connection.out = self.spare.pop().unwrap_or_default();
        }

        if let Protocol::Grpc(session) = &mut connection.protocol {
            session.is_socket_full = connection.flags.blocked;
            act(session, &mut connection.out);
            if connection.flags.blocked {
                // A blocked connection is not flushed, so its new output must be charged here.
                connection.update_holdings(&mut self.events);
            } else if !connection.flags.dirty {
                connection.flags.dirty = true;
                self.dirty.push(slot);
            }
        }
    }

    fn with_exchange(&mut self, id: CallId, act: impl FnOnce(&mut Exchange, &mut BytesMut)) {
        let Some(slot) = self.slot(id) else { return };
        let connection = &mut self.connections[slot];
        if let Protocol::Http(exchange) = &mut connection.protocol {
            act(exchange, &mut connection.out);
            if !exchange.has_request() {
                // A pipelined request may wait in the input buffer.
                self.enqueue(slot);
            }
            self.schedule(slot);
        }
    }
}
