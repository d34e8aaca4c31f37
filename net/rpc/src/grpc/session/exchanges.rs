//! Plain HTTP exchanges on an HTTP/2 session: collects request bodies and writes responses.

use super::{Context, Session, Stream};
use crate::{Event, HttpResponse, grpc::status, http2::Key, request_body::BODY_FACTOR};
use bytes::{Bytes, BytesMut};

impl Session {
    /// Handles a DATA frame of a request body.
    pub(super) fn web_data(
        &mut self,
        key: Key,
        payload: &Bytes,
        end: bool,
        cx: &mut Context,
        out: &mut BytesMut,
    ) {
        let Some(Stream::Web(exchange)) = self.http2.state(key) else { return };
        if exchange.announced() {
            let id = cx.id(self.http2.stream_id(key));
            cx.events.push(Event::HttpBody { id, bytes: payload.clone(), end });
            return;
        }

        self.partial_bytes -= exchange.buffered_bytes();
        exchange.body.bytes.extend_from_slice(payload);
        exchange.body.drop_above(cx.limits.message_bytes_max * BODY_FACTOR);
        self.partial_bytes += exchange.buffered_bytes();

        if self.exceeds_partial_limit(&cx.limits.budget) {
            let text = Bytes::from_static(b"413 Request Entity Too Large\n");
            self.respond_at(key, &HttpResponse { status: 413, headers: Vec::new(), body: text }, out);
        } else if end {
            self.hand_over(key, false, cx);
        }
    }

    /// Handles a request's headers. `end` means that it has no body.
    pub(super) fn begin_web(&mut self, key: Key, end: bool, cx: &mut Context) {
        let Some(Stream::Web(exchange)) = self.http2.state(key) else { return };
        let streams = exchange
            .request
            .as_ref()
            .is_some_and(|request| cx.limits.streaming_paths.contains(&&*request.path));
        if end || streams {
            self.hand_over(key, !end, cx);
        }
    }

    /// Emits the request with the body received so far. `open` means that more follows.
    fn hand_over(&mut self, key: Key, open: bool, cx: &mut Context) {
        let id = cx.id(self.http2.stream_id(key));
        let origin = self.origin.clone();
        let Some(Stream::Web(exchange)) = self.http2.state(key) else { return };
        let Some(mut request) = exchange.request.take() else { return };
        self.partial_bytes -= exchange.buffered_bytes();

        let (bytes, body) = std::mem::take(&mut exchange.body).finish(open);
        request.body = bytes;
        cx.events.push(Event::Http { id, origin, request, body });
    }

    /// Sends a complete response.
    pub(crate) fn respond(&mut self, stream: u32, response: &HttpResponse, out: &mut BytesMut) {
        if let Some(key) = self.http2.find(stream) {
            self.respond_at(key, response, out);
        }
    }

    fn respond_at(&mut self, key: Key, response: &HttpResponse, out: &mut BytesMut) {
        let Some(Stream::Web(exchange)) = self.http2.state(key) else { return };
        let bodiless = exchange.head_only || matches!(response.status, 204 | 304) || response.body.is_empty();
        let mut block = status::web(response);
        if !matches!(response.status, 204 | 304) {
            status::put_field(&mut block, b"content-length", response.body.len().to_string().as_bytes());
        }

        if bodiless {
            self.end_web(key, &block, out);
            return;
        }
        self.http2.headers(key, &block, out);
        self.http2.data(key, out, |out| out.extend_from_slice(&response.body));
        self.end_web(key, &[], out);
    }

    /// Starts a streaming response.
    pub(crate) fn open(&mut self, stream: u32, response: &HttpResponse, out: &mut BytesMut) -> Option<usize> {
        let key = self.http2.find(stream)?;
        let Stream::Web(_) = self.http2.state(key)? else { return None };
        self.http2.headers(key, &status::web(response), out);
        self.part(stream, &response.body, out)
    }

    /// Sends a chunk of a streaming response. Returns the byte count to report in an [`Event::Sent`], if a report is
    /// due.
    pub(crate) fn part(&mut self, stream: u32, part: &[u8], out: &mut BytesMut) -> Option<usize> {
        let key = self.http2.find(stream)?;
        match self.http2.state(key)? {
            Stream::Web(exchange) if !exchange.head_only && !part.is_empty() => {
                exchange.sent_bytes.sent(part.len())
            }
            _ => return None,
        }

        self.payload(key, self.is_socket_full, out, |out| out.extend_from_slice(part));
        let queued = self.http2.queued(key);
        self.http2.state(key)?.sent_bytes().report(queued)
    }

    pub(crate) fn finish_parts(&mut self, stream: u32, out: &mut BytesMut) {
        if let Some(key) = self.http2.find(stream)
            && let Some(Stream::Web(_)) = self.http2.state(key)
        {
            self.end_web(key, &[], out);
        }
    }

    pub(crate) fn abort_parts(&mut self, stream: u32, out: &mut BytesMut) {
        if let Some(key) = self.http2.find(stream) {
            self.http2.abort(key, out);
        }
    }

    fn end_web(&mut self, key: Key, block: &[u8], out: &mut BytesMut) {
        if let Some(Stream::Web(exchange)) = self.http2.finish(key, block, out) {
            self.partial_bytes -= exchange.buffered_bytes();
        }
    }
}
