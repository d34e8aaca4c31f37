//! The server side of HTTP/1.1, without I/O. It handles one request at a time; pipelined requests wait.
//!
//! Request bodies are normally buffered whole, up to a size limit. A body is instead passed on as it arrives if two
//! conditions hold: the path is in `streaming_paths`, and the request is chunked or has `Connection: close`. A
//! connection can be upgraded to a raw tunnel, for WebSocket.

use crate::{HttpRequest, HttpResponse, request_body::RequestBody, sent_bytes::SentBytes};
use bytes::{Bytes, BytesMut};
use call::BodyState;
use link::http1::{
    Body, Framing, ParseError, RequestHead, ResponseMode, put_response, put_response_head, request_head,
    status_response,
};

/// The result of parsing the buffered input.
#[derive(Debug)]
pub(crate) enum Progress {
    /// Parsing needs more input, or the response to the current request.
    Wait,
    Request(HttpRequest, BodyState),
    /// More of a streaming request body, or bytes on an upgraded connection.
    Bytes {
        bytes: Bytes,
        end: bool,
    },
    /// Close the connection after writing the output, which may hold an error response.
    Close,
}

#[derive(Debug)]
enum State {
    Idle,
    Body {
        head: RequestHead,
        body: Body,
        content: RequestBody,
    },
    AwaitingResponse(ResponseMode),
    /// A streaming response has started.
    Streaming(ResponseMode),
    /// The connection is upgraded: raw bytes pass in both directions.
    Tunnel,
    Closed,
}

#[derive(Debug)]
pub(crate) struct Exchange {
    state: State,
    body_bytes_max: usize,
    streaming_paths: &'static [&'static str],
    /// The decoder for the rest of a streaming request body.
    open_body: Option<Body>,
    sent_bytes: SentBytes,
    /// The bytes that the open chunk of the response still lacks.
    chunk_left: usize,
}

impl Exchange {
    pub(crate) fn new(body_bytes_max: usize, streaming_paths: &'static [&'static str]) -> Exchange {
        Exchange {
            state: State::Idle,
            body_bytes_max,
            streaming_paths,
            open_body: None,
            sent_bytes: SentBytes::default(),
            chunk_left: 0,
        }
    }

    /// Whether a request has been emitted and its response is unfinished.
    pub(crate) fn has_request(&self) -> bool {
        matches!(self.state, State::AwaitingResponse(_) | State::Streaming(_) | State::Tunnel)
    }

    pub(crate) fn is_tunnel(&self) -> bool {
        matches!(self.state, State::Tunnel)
    }

    /// Returns the byte count to report in a [`crate::Event::Sent`], if a report is due. `waiting` is the number of
    /// output bytes that are not written yet.
    pub(crate) fn report_sent(&mut self, waiting: usize) -> Option<usize> {
        self.sent_bytes.report(waiting)
    }

    fn has_open_body(&self) -> bool {
        self.open_body.is_some()
    }

    /// Whether a request's head has arrived and its body is being buffered.
    pub(crate) fn in_body(&self) -> bool {
        matches!(self.state, State::Body { .. })
    }

    /// Bytes received of an incomplete body.
    pub(crate) fn buffered_bytes(&self) -> usize {
        if let State::Body { content, .. } = &self.state { content.bytes.len() } else { 0 }
    }

    pub(crate) fn closed(&self) -> bool {
        matches!(self.state, State::Closed)
    }

    /// Closes the connection after the current request, if any.
    pub(crate) fn close_after(&mut self) {
        match &mut self.state {
            State::Idle => self.state = State::Closed,
            State::Body { head: RequestHead { response_mode: mode, .. }, .. }
            | State::AwaitingResponse(mode)
            | State::Streaming(mode) => mode.close = true,
            State::Tunnel | State::Closed => {}
        }
    }

    /// Parses and consumes the buffered input.
    pub(crate) fn receive(&mut self, buffer: &mut BytesMut, out: &mut BytesMut) -> Progress {
        let progress = match std::mem::replace(&mut self.state, State::Closed) {
            State::Idle => self.head(buffer, out),
            State::Body { head, body, content } => self.body(head, body, content, buffer),
            State::Closed => Ok(Progress::Close),
            State::Tunnel => {
                self.state = State::Tunnel;
                Ok(if buffer.is_empty() {
                    Progress::Wait
                } else {
                    Progress::Bytes { bytes: buffer.split().freeze(), end: false }
                })
            }
            state @ (State::AwaitingResponse(_) | State::Streaming(_)) => {
                self.state = state;
                Ok(self.continue_body(buffer))
            }
        };

        progress.unwrap_or_else(|status| self.refuse(status, out))
    }

    fn continue_body(&mut self, buffer: &mut BytesMut) -> Progress {
        let Some(body) = &mut self.open_body else { return Progress::Wait };
        let mut bytes = BytesMut::new();
        if body.advance(buffer, &mut bytes).is_err() {
            self.state = State::Closed;
            return Progress::Close;
        }

        let end = self.open_body.take_if(|body| body.is_done()).is_some();
        if bytes.is_empty() && !end { Progress::Wait } else { Progress::Bytes { bytes: bytes.freeze(), end } }
    }

    /// Responds with an error status and closes the connection.
    pub(crate) fn refuse(&mut self, status: u16, out: &mut BytesMut) -> Progress {
        put_response(out, &status_response(status), ResponseMode::default().with_close());
        self.state = State::Closed;
        Progress::Close
    }

    /// Parses a request head. The error is the HTTP status to respond with.
    fn head(&mut self, buffer: &mut BytesMut, out: &mut BytesMut) -> Result<Progress, u16> {
        let Some(head) = request_head(buffer).map_err(ParseError::status)? else {
            self.state = State::Idle;
            return Ok(Progress::Wait);
        };

        if !head.has_valid_host() {
            return Err(400);
        }

        let body = Body::new(head.framing);
        if head.expects_continue && buffer.is_empty() && !body.is_done() {
            out.extend_from_slice(b"HTTP/1.1 100 Continue\r\n\r\n");
        }
        self.body(head, body, RequestBody::default(), buffer)
    }

    fn body(
        &mut self,
        head: RequestHead,
        mut body: Body,
        mut content: RequestBody,
        buffer: &mut BytesMut,
    ) -> Result<Progress, u16> {
        body.advance(buffer, &mut content.bytes).map_err(|_| 400u16)?;
        let is_too_long =
            matches!(head.framing, Framing::Length(length) if length > self.body_bytes_max as u64);

        // Pass a body on as it arrives only if it may be endless. Buffer any other body until it is complete: its
        // client expects to reuse the connection, and a response that ends before the body would close it.
        let may_be_endless = head.framing == Framing::Chunked || head.response_mode.close;
        if !body.is_done() && may_be_endless && self.streaming_paths.contains(&head.path.as_str()) {
            self.open_body = Some(body);
        } else {
            content.drop_above(if is_too_long { 0 } else { self.body_bytes_max });
            if !body.is_done() {
                self.state = State::Body { head, body, content };
                return Ok(Progress::Wait);
            }
        }

        self.state = State::AwaitingResponse(head.response_mode);
        let (bytes, state) = content.finish(self.has_open_body());
        Ok(Progress::Request(head.into_request(bytes), state))
    }

    /// Responds to the current request, if there is one.
    pub(crate) fn reply(&mut self, response: &HttpResponse, out: &mut BytesMut) {
        if let State::AwaitingResponse(mode) = self.state {
            // The unread rest of the request body would be parsed as the next request.
            let mode = if self.has_open_body() { mode.with_close() } else { mode };
            put_response(out, response, mode);
            self.state = if mode.close { State::Closed } else { State::Idle };
        }
    }

    /// Starts a streaming response with `response.body` as its first chunk.
    pub(crate) fn open(&mut self, response: &HttpResponse, out: &mut BytesMut) {
        if let State::AwaitingResponse(mode) = self.state {
            // Without chunked encoding, only the end of the connection ends an HTTP/1.0 response.
            let mode = if mode.is_http10 { mode.with_close() } else { mode };
            let framing = if mode.is_http10 { Framing::UntilClose } else { Framing::Chunked };
            put_response_head(out, response.status, &response.headers, mode, framing);
            self.state = State::Streaming(mode);
            self.sent_bytes = SentBytes::default();
            self.send(&response.body, out);
        }
    }

    /// Sends the response head and turns the connection into a raw tunnel.
    pub(crate) fn upgrade(&mut self, response: &HttpResponse, out: &mut BytesMut) {
        if let State::AwaitingResponse(_) = self.state {
            let mode = ResponseMode::default();
            put_response_head(out, response.status, &response.headers, mode, Framing::UntilClose);
            self.state = State::Tunnel;
            self.sent_bytes = SentBytes::default();
        }
    }

    /// Begins a chunk of `len` bytes, if the response has chunks. [`Exchange::send`] fills it.
    pub(crate) fn begin_chunk(&mut self, len: usize, out: &mut BytesMut) {
        if matches!(self.state, State::Streaming(mode) if !mode.is_http10 && !mode.head_only) {
            out.extend_from_slice(format!("{len:x}\r\n").as_bytes());
            self.chunk_left = len;
        }
    }

    pub(crate) fn send(&mut self, part: &[u8], out: &mut BytesMut) {
        let mode = match self.state {
            State::Streaming(mode) => Some(mode),
            State::Tunnel => None,
            _ => return,
        };
        if part.is_empty() || mode.is_some_and(|mode| mode.head_only) {
            return;
        }

        self.sent_bytes.sent(part.len());
        if mode.is_none_or(|mode| mode.is_http10) {
            out.extend_from_slice(part);
            return;
        }

        if self.chunk_left == 0 {
            self.begin_chunk(part.len(), out);
        }
        out.extend_from_slice(part);
        self.chunk_left = self.chunk_left.checked_sub(part.len()).expect("a part fits into its chunk");
        if self.chunk_left == 0 {
            out.extend_from_slice(b"\r\n");
        }
    }

    /// Closes the connection without the response's last chunk.
    pub(crate) fn abort(&mut self) {
        self.state = State::Closed;
    }

    pub(crate) fn finish(&mut self, out: &mut BytesMut) {
        if let State::Tunnel = self.state {
            self.state = State::Closed;
        }

        let State::Streaming(mode) = self.state else { return };
        if !mode.is_http10 && !mode.head_only {
            out.extend_from_slice(b"0\r\n\r\n");
        }

        self.state = if mode.close || self.has_open_body() { State::Closed } else { State::Idle };
    }
}
