//! Looks into an encoded message without decoding it.
//!
//! If a field occurs twice, these functions see two separate fields, whereas a protobuf decoder merges them into one. So
//! the values found here may differ from the decoded ones, and no decision about a client's request may depend on them.

use bytes::Buf;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// A protobuf field's value. `B` represents a length-delimited value (a string, bytes or a message): either its content,
/// or only its length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Value<B> {
    Number(u64),
    Fixed64(u64),
    Fixed32(u32),
    Bytes(B),
}

/// Reads the number and the value of the next protobuf field. For a length-delimited field, reads only the length, because
/// the content may not have arrived yet. Returns `None` if the input is incomplete or malformed.
#[inline]
pub fn next_head(message: &mut &[u8]) -> Option<(u32, Value<usize>)> {
    let (number, wire_type) = decode_key(message).ok()?;
    let value = match wire_type {
        WireType::Varint => Value::Number(decode_varint(message).ok()?),
        WireType::SixtyFourBit => Value::Fixed64(message.try_get_u64_le().ok()?),
        WireType::ThirtyTwoBit => Value::Fixed32(message.try_get_u32_le().ok()?),
        WireType::LengthDelimited => Value::Bytes(usize::try_from(decode_varint(message).ok()?).ok()?),
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    Some((number, value))
}

/// Reads the next field with its content. `take` splits the content of a length-delimited field off the message, given
/// its length.
fn next<'a>(
    message: &mut &'a [u8],
    take: impl Fn(&mut &'a [u8], usize) -> Option<&'a [u8]>,
) -> Option<(u32, Value<&'a [u8]>)> {
    if message.is_empty() {
        return None;
    }

    let (number, head) = next_head(message)?;
    let value = match head {
        Value::Number(number) => Value::Number(number),
        Value::Fixed64(bits) => Value::Fixed64(bits),
        Value::Fixed32(bits) => Value::Fixed32(bits),
        Value::Bytes(length) => Value::Bytes(take(message, length)?),
    };
    Some((number, value))
}

/// A field's number and value.
pub type Field<'a> = (u32, Value<&'a [u8]>);

/// Yields each field with its number, up to the first malformed one. A truncated length-delimited field yields the bytes
/// that are present.
pub fn all(mut message: &[u8]) -> impl Iterator<Item = Field<'_>> {
    std::iter::from_fn(move || next(&mut message, |rest, length| rest.split_off(..length.min(rest.len()))))
}

/// Returns all fields with their numbers, or `None` unless the bytes are one whole message.
pub fn split(mut message: &[u8]) -> Option<Vec<Field<'_>>> {
    let mut fields = Vec::new();
    while !message.is_empty() {
        fields.push(next(&mut message, |rest, length| rest.split_off(..length))?);
    }
    Some(fields)
}

/// Follows a path of field numbers through nested messages, taking the first field of each number.
pub fn bytes<'a>(message: &'a [u8], path: &[u32]) -> Option<&'a [u8]> {
    path.iter().try_fold(message, |message, wanted| match find(message, *wanted)? {
        Value::Bytes(bytes) => Some(bytes),
        _ => None,
    })
}

pub fn number(message: &[u8], wanted: u32) -> Option<u64> {
    match find(message, wanted)? {
        Value::Number(number) => Some(number),
        _ => None,
    }
}

/// Counts a message's fields of all wire types, up to the first malformed one. Each element of a repeated field counts,
/// unless the field is packed.
pub fn count(mut message: &[u8]) -> usize {
    let skip = || {
        let (number, wire_type) = decode_key(&mut message).ok()?;
        skip_field(wire_type, number, &mut message, DecodeContext::default()).ok()
    };
    std::iter::from_fn(skip).count()
}

/// Returns the first field with the number `wanted`. It searches only the first few fields, since a client can send a million.
fn find(message: &[u8], wanted: u32) -> Option<Value<&[u8]>> {
    const FIELDS_MAX: usize = 16;
    all(message).take(FIELDS_MAX).find(|(number, _)| *number == wanted).map(|(_, value)| value)
}
