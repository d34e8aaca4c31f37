//! Tracks the streams of a session that are in the middle of a request message, and fails them on demand.

use super::{Context, Session, Stream};
use crate::{Status, http2::Key};
use bytes::BytesMut;
use call::{INCOMPLETE_MESSAGE_TIMEOUT, http::text_error};
use std::time::Instant;

impl Session {
    /// Notes that a stream has received data.
    #[inline]
    pub(super) fn note_progress(&mut self, stream: u32, now: Instant) {
        if self.partial_bytes > 0 && self.incomplete_key(stream).is_some() {
            self.progress.insert(stream, now);
        } else if !self.progress.is_empty() {
            self.progress.remove(&stream);
        }
    }

    fn incomplete_key(&mut self, stream: u32) -> Option<Key> {
        let key = self.http2.find(stream)?;
        (self.http2.state(key)?.buffered_bytes() > 0).then_some(key)
    }

    /// The streams that may have an incomplete message, each with the time of its last bytes.
    pub(crate) fn incomplete(&self) -> impl Iterator<Item = (u32, Instant)> {
        self.progress.iter().map(|(stream, at)| (*stream, *at))
    }

    pub(crate) fn fail_incomplete(
        &mut self,
        stream: u32,
        status: &Status,
        cx: &mut Context,
        out: &mut BytesMut,
    ) {
        self.progress.remove(&stream);
        let Some(key) = self.incomplete_key(stream) else { return };

        match self.http2.state(key) {
            Some(Stream::Web(_)) => self.respond(stream, &text_error(503, &status.message), out),
            _ => self.reject(key, status, cx, out),
        }
    }

    pub(crate) fn time_out_incomplete(&mut self, cx: &mut Context, out: &mut BytesMut) {
        for (stream, at) in Vec::from_iter(self.incomplete()) {
            if cx.now.saturating_duration_since(at) >= INCOMPLETE_MESSAGE_TIMEOUT {
                self.fail_incomplete(stream, &Status::incomplete_message(), cx, out);
            }
        }
    }
}
