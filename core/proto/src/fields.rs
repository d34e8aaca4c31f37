//! Looks into an encoded message without decoding it.
//!
//! A field that occurs twice is seen twice, while a decoder merges it. So no decision about a client's request may rest
//! on these functions.

use prost::encoding::{WireType, decode_key, decode_varint};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Yields each field with its number, up to the first of another wire type. A field that is cut short yields its start.
pub fn all(mut message: &[u8]) -> impl Iterator<Item = (u32, Value<'_>)> {
    std::iter::from_fn(move || {
        if message.is_empty() {
            return None;
        }

        // Both wire types go on with a varint: the number itself, or the length of the bytes.
        let (number, wire_type) = decode_key(&mut message).ok()?;
        let first = decode_varint(&mut message).ok()?;
        match wire_type {
            WireType::Varint => Some((number, Value::Number(first))),
            WireType::LengthDelimited => {
                let (bytes, rest) = message.split_at(first.min(message.len() as u64) as usize);
                message = rest;
                Some((number, Value::Bytes(bytes)))
            }
            _ => None,
        }
    })
}

/// Follows a path of field numbers through nested messages, taking the first field of each number.
pub fn bytes<'a>(message: &'a [u8], path: &[u32]) -> Option<&'a [u8]> {
    path.iter().try_fold(message, |message, wanted| match find(message, *wanted)? {
        Value::Bytes(bytes) => Some(bytes),
        Value::Number(_) => None,
    })
}

pub fn number(message: &[u8], wanted: u32) -> Option<u64> {
    match find(message, wanted)? {
        Value::Number(number) => Some(number),
        Value::Bytes(_) => None,
    }
}

/// Gives up after a few fields, since a client can send a million.
fn find(message: &[u8], wanted: u32) -> Option<Value<'_>> {
    const FIELDS_MAX: usize = 16;
    all(message).take(FIELDS_MAX).find(|(number, _)| *number == wanted).map(|(_, value)| value)
}
