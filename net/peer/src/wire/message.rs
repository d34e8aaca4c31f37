//! `message` framing: each frame is `[u64 big-endian length][raftpb.Message]`.

use super::{FrameError, protobuf};
use bytes::{Buf, BufMut, BytesMut};
use proto::raftpb::Message;

const LENGTH_BYTES: usize = 8;

pub(crate) fn encode(message: &Message, out: &mut BytesMut) {
    put_framed(out, |out| protobuf::put_message(message, out));
}

/// Appends a length prefix, and then the bytes that `fill` writes.
pub(super) fn put_framed(out: &mut BytesMut, fill: impl FnOnce(&mut BytesMut)) {
    out.put_u64(0);
    let start = out.len();
    fill(out);
    let length = (out.len() - start) as u64;
    out[start - LENGTH_BYTES..start].copy_from_slice(&length.to_be_bytes());
}

/// Decodes and consumes one message. Returns `None` if it is incomplete.
pub(crate) fn decode(input: &mut BytesMut, bytes_max: u64) -> Result<Option<Message>, FrameError> {
    let Some(prefix) = input.first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
    let length = u64::from_be_bytes(*prefix);
    if length > bytes_max {
        return Err(FrameError::TooLarge);
    }

    let length = usize::try_from(length).map_err(|_| FrameError::TooLarge)?;
    if input.len() - LENGTH_BYTES < length {
        return Ok(None);
    }
    input.advance(LENGTH_BYTES);
    protobuf::message(&input.split_to(length).freeze()).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{Decoder, Encoder, FRAME_BYTES_MAX, Frame, StreamKind};
    use bytes::Bytes;
    use proto::raftpb::{Entry, EntryType, MessageType};
    use units::{Index, MemberId, Term};

    fn sample() -> Message {
        Message {
            r#type: Some(MessageType::MsgHeartbeat as i32),
            to: Some(2),
            from: Some(1),
            term: Some(7),
            entries: vec![Entry::new(EntryType::EntryNormal, Term(7), Index(8), Bytes::from_static(b"data"))],
            context: Some(Bytes::from_static(b"ctx")),
            ..Message::default()
        }
    }

    #[test]
    fn frames_are_reassembled_from_chunks() {
        let mut encoder = Encoder::new(StreamKind::Message);
        let mut out = BytesMut::new();
        encoder.heartbeat(&mut out);
        assert_eq!(out[..], [0, 0, 0, 0, 0, 0, 0, 2, 8, 8]);
        encoder.encode(&sample(), &mut out);
        for chunk in [1, 7, out.len()] {
            let mut decoder = Decoder::new(StreamKind::Message, MemberId(2), MemberId(1));
            let mut input = BytesMut::new();
            let mut frames = Vec::new();
            for bytes in out.chunks(chunk) {
                input.extend_from_slice(bytes);
                while let Some(frame) = decoder.decode(&mut input).unwrap() {
                    frames.push(frame);
                }
            }
            assert_eq!(frames, [Frame::Heartbeat, Frame::Message(Box::new(sample()))]);
            assert!(input.is_empty());
        }
    }

    /// A link heartbeat from an older etcd must be recognized too. Versions built with gogo/protobuf encode every
    /// scalar field even if it is zero, and 3.4 also encodes an empty snapshot.
    #[test]
    fn a_heartbeat_with_explicit_zeros_is_recognized() {
        let text =
            [8, 8, 16, 0, 24, 0, 32, 0, 40, 0, 48, 0, 64, 0, 74, 8, 18, 6, 10, 0, 16, 0, 24, 0, 80, 0, 88, 0];
        let mut input = BytesMut::new();
        input.put_u64(text.len() as u64);
        input.extend_from_slice(&text);
        assert_eq!(
            Decoder::new(StreamKind::Message, MemberId(1), MemberId(2)).decode(&mut input),
            Ok(Some(Frame::Heartbeat))
        );
    }

    #[test]
    fn hostile_frames_are_errors() {
        let mut long = BytesMut::from(&(FRAME_BYTES_MAX + 1).to_be_bytes()[..]);
        assert_eq!(decode(&mut long, FRAME_BYTES_MAX), Err(FrameError::TooLarge));
        let mut announced = BytesMut::from(&FRAME_BYTES_MAX.to_be_bytes()[..]);
        assert_eq!(decode(&mut announced, FRAME_BYTES_MAX), Ok(None));
        assert!(announced.capacity() < 1024, "nothing is allocated for what has not come");
        let mut wrong = BytesMut::from(&[0, 0, 0, 0, 0, 0, 0, 1, 0xff][..]);
        assert!(matches!(decode(&mut wrong, FRAME_BYTES_MAX), Err(FrameError::Protobuf(_))));
    }
}
