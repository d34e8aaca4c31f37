//! Translates the API's responses to JSON. Streams take turns, and each gets only a little more than its client has read.

use super::{Announced, Gateway, Unsent};
use crate::{
    json::{Escape, Printer},
    lines::OpenMessage,
    response,
};
use call::{Batch, CallId, Event, ResponsePart, SENT_REPORT_BYTES, SharedBytes, Status, code};

/// Limit on a stream's unsent JSON in bytes. It covers the round trip through the main loop and a connection worker.
const UNSENT_BYTES_MAX: usize = 256 << 10;

/// That limit while memory is short. Below [`SENT_REPORT_BYTES`], no report would end a stream's pause.
const UNSENT_BYTES_MIN: usize = 2 * SENT_REPORT_BYTES;

/// The bytes of JSON after which the gateway hands over its output and looks for new input.
const SLICE_BYTES: usize = 512 << 10;

impl Gateway {
    /// Takes the API's responses to the gateway's calls.
    pub fn deliver(&mut self, batch: &mut Batch) {
        batch.drain(|id, part, message| self.translate(id, part, message));
    }

    /// True if [`Gateway::take`] would print more without new input.
    pub fn has_work(&self) -> bool {
        !self.printable.is_empty()
    }

    /// Handles the report that `bytes` of JSON were sent to the client. The API counts protobuf bytes, so it is told
    /// the proportional number of those.
    pub(super) fn on_sent(&mut self, client: CallId, bytes: usize) {
        let Some(&id) = self.clients.get(&client) else { return };
        let Some(call) = self.calls.get_mut(&id) else { return };

        let Unsent { json_bytes, protobuf_bytes } = call.unsent;
        let bytes = bytes.min(json_bytes);
        let sent_bytes =
            if bytes == json_bytes { protobuf_bytes } else { protobuf_bytes * bytes / json_bytes };
        call.unsent.json_bytes -= bytes;
        call.unsent.protobuf_bytes -= sent_bytes;
        self.turn.events.push(Event::Sent { id, bytes: sent_bytes });

        if !call.lines.is_empty() {
            self.schedule(id);
        }
    }

    fn translate(&mut self, id: CallId, part: ResponsePart, message: &[u8]) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        let Some(Announced { method, .. }) = call.announced else { return };
        let mut begin_line = |remaining, json_len| {
            self.counts.sent(method, message.len() + remaining);
            let head = SharedBytes::new(message.to_vec(), &self.limits.budget);
            call.lines.begin_message(head, remaining, json_len);
        };

        match part {
            ResponsePart::Reply { .. } => {
                self.counts.sent(method, message.len());
                let response = response::reply(&call.route.response, message);
                self.end(id, code::OK, ResponsePart::Http(Box::new(response)));
                return;
            }
            ResponsePart::Chunk { remaining, json_len, .. } => {
                self.translate_chunk(id, message, remaining, json_len);
                return;
            }
            ResponsePart::Message { .. } => begin_line(0, 0),
            ResponsePart::Head { remaining, json_len, .. } => begin_line(remaining, json_len),
            ResponsePart::Shared(bytes) => call.lines.continue_message(bytes),
            ResponsePart::Finish => call.outcome = Some(Ok(())),
            ResponsePart::Fail(status) => call.outcome = Some(Err(*status)),
            ResponsePart::Http(_)
            | ResponsePart::HttpOpen(_)
            | ResponsePart::HttpPart(_)
            | ResponsePart::HttpChunk { .. }
            | ResponsePart::HttpFinish
            | ResponsePart::HttpAbort
            | ResponsePart::HttpUpgrade(_) => unreachable!("the API sends no HTTP responses to calls"),
        }

        if call.lines.is_empty() { self.end_if_due(id) } else { self.schedule(id) }
    }

    fn translate_chunk(&mut self, id: CallId, message: &[u8], remaining: usize, json_len: usize) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        let length = message.len() + remaining;
        let is_first = call.long_reply.is_none();
        // The metrics count the whole message with its first chunk.
        if is_first && let Some(Announced { method, .. }) = call.announced {
            self.counts.sent(method, length);
        }

        let mut text = Vec::with_capacity(message.len() / 2 * 3);
        let reply = call.long_reply.get_or_insert_with(|| OpenMessage {
            printer: Printer::new(&call.route.response, length, Escape::Needed, &mut text),
            left: json_len,
        });
        reply.printer.push(message, &mut text);
        if !reply.count(&text, remaining == 0) {
            self.give_up(id, &malformed_row());
            return;
        }

        call.unsent.json_bytes += text.len();
        call.unsent.protobuf_bytes += message.len();
        if is_first {
            self.begin_chunk(id, json_len);
        }
        self.send(id, text);
        if remaining == 0 {
            self.end(id, code::OK, ResponsePart::HttpFinish);
        }
    }

    /// Announces that the next `len` bytes of the response are one chunk, or one frame.
    fn begin_chunk(&mut self, id: CallId, len: usize) {
        self.send(id, Vec::new());
        let Some(call) = self.calls.get(&id) else { return };
        match self.sockets.get_mut(&call.client) {
            // A frame lacks the newline that ends a line of a stream.
            Some(socket) => socket.begin_frame(len - usize::from(call.route.server_stream)),
            None => self.turn.responses.push((call.client, ResponsePart::HttpChunk { len })),
        }
    }

    fn schedule(&mut self, id: CallId) {
        if let Some(call) = self.calls.get_mut(&id)
            && !std::mem::replace(&mut call.is_printable, true)
        {
            self.printable.push_back(id);
        }
    }

    pub(super) fn print_slice(&mut self) {
        let unsent_max = if self.limits.budget.is_short() { UNSENT_BYTES_MIN } else { UNSENT_BYTES_MAX };
        let mut printed = 0;
        while printed < SLICE_BYTES
            && let Some(id) = self.printable.pop_front()
        {
            while let Some(call) = self.calls.get_mut(&id) {
                call.is_printable = false;
                if call.lines.is_empty() || call.unsent.json_bytes >= unsent_max {
                    break;
                }

                let bytes_max = (unsent_max - call.unsent.json_bytes).max(SENT_REPORT_BYTES);
                let Some(piece) = call.lines.print(&call.route.response, bytes_max) else {
                    self.give_up(id, &malformed_row());
                    break;
                };
                call.unsent.json_bytes += piece.text.len();
                call.unsent.protobuf_bytes += piece.protobuf_bytes;
                printed += piece.text.len();

                if let Some(len) = piece.line_len {
                    self.begin_chunk(id, len);
                }
                self.send(id, piece.text);
                self.end_if_due(id);
            }
        }
    }

    /// Ends an interrupted response after its current message. Ends one that the API has ended after all its lines.
    pub(super) fn end_if_due(&mut self, id: CallId) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        if !call.is_in_message()
            && let Some(status) = call.interruption.take()
        {
            self.give_up(id, &status);
            return;
        }
        if !call.lines.is_empty() {
            return;
        }

        match call.outcome.take() {
            None => {}
            Some(Err(status)) => self.fail(id, &status),
            Some(Ok(())) => {
                if !call.opened {
                    let client = call.client;
                    self.respond(client, ResponsePart::HttpOpen(Box::new(response::empty_opening())));
                }
                self.end(id, code::OK, ResponsePart::HttpFinish);
            }
        }
    }
}

fn malformed_row() -> Status {
    Status { code: code::INTERNAL, message: "a stored row is malformed".into() }
}
