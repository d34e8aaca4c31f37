//! A protobuf message that is forwarded without being decoded.

use bytes::{Buf, BufMut, Bytes};
use prost::{
    DecodeError, Message,
    encoding::{DecodeContext, WireType, skip_field},
};

/// The bytes of one message of any type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Raw(pub Bytes);

impl Raw {
    pub fn of(message: &impl Message) -> Raw {
        Raw(message.encode_to_vec().into())
    }
}

impl Message for Raw {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        buf.put_slice(&self.0);
    }

    /// Takes the whole buffer, without copying if it is `Bytes`.
    fn merge(&mut self, mut buf: impl Buf) -> Result<(), DecodeError> {
        self.0 = buf.copy_to_bytes(buf.remaining());
        Ok(())
    }

    /// Called only if a `Raw` is nested in another message; skips the field.
    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        skip_field(wire_type, tag, buf, context)
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_round_trip_unchanged() {
        let bytes = Bytes::from_static(b"\x0a\x01a\xff not a message at all");
        let raw = Raw::decode(bytes.clone()).unwrap();
        assert_eq!(raw, Raw(bytes.clone()));
        assert_eq!(raw.encode_to_vec(), bytes);
    }
}
