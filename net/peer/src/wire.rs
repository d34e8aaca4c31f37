//! The two stream codecs, without I/O: `message` for all message types, and `msgappv2` for appends.
//!
//! A declared length causes no allocation: the decoder waits until the frame has arrived, up to [`FRAME_BYTES_MAX`].
//! Encoding copies each entry once. Decoded entries are slices of the input buffer.

mod append;
mod message;
mod protobuf;

use append::{AppendDecoder, AppendEncoder};
use bytes::BytesMut;
use proto::raftpb::{self, MessageType};
use std::fmt;
use units::MemberId;

/// Largest frame, in bytes; etcd's bound for `message` frames.
pub(crate) const FRAME_BYTES_MAX: u64 = 512 << 20;

/// The type of a stream. Two members have one stream of each type in each direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StreamKind {
    Append,
    Message,
}

impl StreamKind {
    pub(crate) const ALL: [StreamKind; 2] = [StreamKind::Append, StreamKind::Message];

    /// Returns the request path, to which the requesting member appends its ID.
    pub(crate) fn path(self) -> &'static str {
        match self {
            StreamKind::Append => "/raft/stream/msgapp",
            StreamKind::Message => "/raft/stream/message",
        }
    }

    /// Returns etcd's name for the stream type, for log lines.
    pub(crate) fn name(self) -> &'static str {
        match self {
            StreamKind::Append => "stream MsgApp v2",
            StreamKind::Message => "stream Message",
        }
    }
}

/// A decoded stream frame.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Frame {
    /// A link heartbeat, which only keeps the connection alive.
    Heartbeat,
    Message(Box<raftpb::Message>),
}

/// The reason why a frame cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FrameError {
    TooLarge,
    UnknownType(u8),
    Protobuf(String),
}

impl From<prost::DecodeError> for FrameError {
    fn from(error: prost::DecodeError) -> FrameError {
        FrameError::Protobuf(error.to_string())
    }
}

impl fmt::Display for FrameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FrameError::TooLarge => f.write_str("rafthttp: error limit exceeded"),
            FrameError::UnknownType(kind) => write!(f, "failed to parse type {kind} in msgappv2 stream"),
            FrameError::Protobuf(error) => f.write_str(error),
        }
    }
}

/// The encoding state of one stream.
#[derive(Debug)]
pub(crate) enum Encoder {
    Append(AppendEncoder),
    Message,
}

impl Encoder {
    pub(crate) fn new(kind: StreamKind) -> Encoder {
        match kind {
            StreamKind::Append => Encoder::Append(AppendEncoder::default()),
            StreamKind::Message => Encoder::Message,
        }
    }

    pub(crate) fn encode(&mut self, message: &raftpb::Message, out: &mut BytesMut) {
        match self {
            Encoder::Append(encoder) => encoder.encode(message, out),
            Encoder::Message => message::encode(message, out),
        }
    }

    pub(crate) fn heartbeat(&self, out: &mut BytesMut) {
        match self {
            Encoder::Append(_) => append::heartbeat(out),
            Encoder::Message => message::encode(&link_heartbeat(), out),
        }
    }
}

/// The decoding state of one stream.
#[derive(Debug)]
pub(crate) enum Decoder {
    Append(AppendDecoder),
    Message,
}

impl Decoder {
    /// `local` and `remote` are the member IDs for `to` and `from`, which consecutive appends omit.
    pub(crate) fn new(kind: StreamKind, local: MemberId, remote: MemberId) -> Decoder {
        match kind {
            StreamKind::Append => Decoder::Append(AppendDecoder::new(local, remote)),
            StreamKind::Message => Decoder::Message,
        }
    }

    /// Decodes and consumes the next frame. Returns `None` if it is incomplete. After an error, the stream must be
    /// closed.
    pub(crate) fn decode(&mut self, input: &mut BytesMut) -> Result<Option<Frame>, FrameError> {
        match self {
            Decoder::Append(decoder) => decoder.decode(input),
            Decoder::Message => {
                let message = message::decode(input, FRAME_BYTES_MAX)?;
                Ok(message.map(|m| {
                    if is_link_heartbeat(&m) { Frame::Heartbeat } else { Frame::Message(Box::new(m)) }
                }))
            }
        }
    }
}

pub(crate) use message::{decode as decode_message, encode as encode_message};

fn link_heartbeat() -> raftpb::Message {
    raftpb::Message { r#type: Some(MessageType::MsgHeartbeat as i32), ..raftpb::Message::default() }
}

fn is_link_heartbeat(message: &raftpb::Message) -> bool {
    message.r#type() == MessageType::MsgHeartbeat && message.from() == 0 && message.to() == 0
}

#[cfg(test)]
mod tests {
    use crate::fuzz::stream;
    use proptest::{collection::vec, prelude::*};

    /// Generates bytes that resemble frames, with small numbers as likely lengths and types.
    fn frame_like() -> impl Strategy<Value = Vec<u8>> {
        let number = prop_oneof![0u64..6, any::<u64>()].prop_map(|number| number.to_be_bytes().to_vec());
        let chunk = prop_oneof![vec(0u8..4, 1..2), number, vec(any::<u8>(), 0..6)];
        vec(chunk, 0..12).prop_map(|chunks| chunks.concat())
    }

    proptest! {
        /// Arbitrary input causes no panic, and the result does not depend on how the input is split.
        #[test]
        fn decoding_does_not_depend_on_read_boundaries(
            bytes in frame_like(),
            chunk in 1..20usize,
        ) {
            for appends in [false, true] {
                prop_assert_eq!(stream(appends, bytes.chunks(chunk)), stream(appends, [&bytes[..]]));
            }
        }
    }
}
