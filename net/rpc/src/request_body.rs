//! Collects the body of a plain HTTP request, and drops one that is too large.

use bytes::{Bytes, BytesMut};
use call::BodyState;

/// The limit on a body is this many times the gRPC message limit, because a message is larger as JSON with base64 than as protobuf.
pub(crate) const BODY_FACTOR: usize = 2;

#[derive(Debug, Default)]
pub(crate) struct RequestBody {
    pub(crate) bytes: BytesMut,
    dropped: usize,
}

impl RequestBody {
    /// Call this after each addition to `bytes`.
    pub(crate) fn drop_above(&mut self, bytes_max: usize) {
        if self.dropped + self.bytes.len() > bytes_max {
            self.dropped += std::mem::take(&mut self.bytes).len();
        }
    }

    pub(crate) fn finish(self, is_open: bool) -> (Bytes, BodyState) {
        let state = match self.dropped {
            0 if is_open => BodyState::Open,
            0 => BodyState::Whole,
            bytes => BodyState::Dropped(bytes),
        };
        (self.bytes.freeze(), state)
    }
}
