//! The protobuf encoding of raft's usual messages and entries, with fewer instructions than prost.
//!
//! A message with a snapshot, an unknown field or an error goes through prost, so the results are always prost's. A
//! property test compares the two.

use super::FrameError;
use bytes::{BufMut, Bytes, BytesMut};
use prost::{Message as _, encoding::decode_varint};
use proto::{
    put_varint,
    raftpb::{Entry, Message},
};

/// A tag is a field's number, followed by three bits for its wire type.
const fn number(field: u8) -> u8 {
    field << 3
}

const fn bytes(field: u8) -> u8 {
    field << 3 | 2
}

const TYPE: u8 = number(1);
const TO: u8 = number(2);
const FROM: u8 = number(3);
const TERM: u8 = number(4);
const LOG_TERM: u8 = number(5);
const INDEX: u8 = number(6);
const ENTRY: u8 = bytes(7);
const COMMIT: u8 = number(8);
const REJECT: u8 = number(10);
const REJECT_HINT: u8 = number(11);
const CONTEXT: u8 = bytes(12);
const VOTE: u8 = number(13);

const ENTRY_TERM: u8 = number(2);
const ENTRY_INDEX: u8 = number(3);
const ENTRY_DATA: u8 = bytes(4);

pub(super) fn put_message(message: &Message, out: &mut BytesMut) {
    if message.snapshot.is_some() || !message.responses.is_empty() {
        message.encode(out).expect("a BytesMut grows");
        return;
    }

    // Like prost, write the fields in the order of their numbers.
    put_number(TYPE, message.r#type.map(|kind| kind as u64), out);
    put_number(TO, message.to, out);
    put_number(FROM, message.from, out);
    put_number(TERM, message.term, out);
    put_number(LOG_TERM, message.log_term, out);
    put_number(INDEX, message.index, out);

    for entry in &message.entries {
        put_number(ENTRY, Some(entry.encoded_len() as u64), out);
        put_entry(entry, out);
    }

    put_number(COMMIT, message.commit, out);
    put_number(REJECT, message.reject.map(u64::from), out);
    put_number(REJECT_HINT, message.reject_hint, out);
    put_bytes(CONTEXT, message.context.as_deref(), out);
    put_number(VOTE, message.vote, out);
}

pub(super) fn put_entry(entry: &Entry, out: &mut BytesMut) {
    put_number(TYPE, entry.r#type.map(|kind| kind as u64), out);
    put_number(ENTRY_TERM, entry.term, out);
    put_number(ENTRY_INDEX, entry.index, out);
    put_bytes(ENTRY_DATA, entry.data.as_deref(), out);
}

#[inline]
fn put_number(tag: u8, number: Option<u64>, out: &mut BytesMut) {
    match number {
        None => {}
        Some(small @ ..0x80) => out.put_slice(&[tag, small as u8]),
        Some(number) => {
            out.put_u8(tag);
            put_varint(number, out);
        }
    }
}

fn put_bytes(tag: u8, bytes: Option<&[u8]>, out: &mut BytesMut) {
    if let Some(bytes) = bytes {
        put_number(tag, Some(bytes.len() as u64), out);
        out.put_slice(bytes);
    }
}

/// The message's byte fields share `frame`.
pub(super) fn message(frame: &Bytes) -> Result<Message, FrameError> {
    match usual_message(frame) {
        Some(message) => Ok(message),
        None => Ok(Message::decode(frame.clone())?),
    }
}

/// `text` is a part of `frame`, which the entry's data shares.
pub(super) fn entry(frame: &Bytes, text: &[u8]) -> Result<Entry, FrameError> {
    match usual_entry(frame, text) {
        Some(entry) => Ok(entry),
        None => Ok(Entry::decode(frame.slice_ref(text))?),
    }
}

fn usual_message(frame: &Bytes) -> Option<Message> {
    let mut message = Message::default();
    let mut rest = &frame[..];
    while let Some(tag) = rest.split_off_first() {
        // Each known tag is one byte, and a varint follows it: the field's value, or the length of its bytes.
        let number = decode_varint(&mut rest).ok()?;
        match *tag {
            TYPE => message.r#type = Some(number as i32),
            TO => message.to = Some(number),
            FROM => message.from = Some(number),
            TERM => message.term = Some(number),
            LOG_TERM => message.log_term = Some(number),
            INDEX => message.index = Some(number),
            ENTRY => message.entries.push(usual_entry(frame, take(&mut rest, number)?)?),
            COMMIT => message.commit = Some(number),
            REJECT => message.reject = Some(number != 0),
            REJECT_HINT => message.reject_hint = Some(number),
            CONTEXT => message.context = Some(frame.slice_ref(take(&mut rest, number)?)),
            VOTE => message.vote = Some(number),
            _ => return None,
        }
    }
    Some(message)
}

fn usual_entry(frame: &Bytes, mut rest: &[u8]) -> Option<Entry> {
    let mut entry = Entry::default();
    while let Some(tag) = rest.split_off_first() {
        let number = decode_varint(&mut rest).ok()?;
        match *tag {
            TYPE => entry.r#type = Some(number as i32),
            ENTRY_TERM => entry.term = Some(number),
            ENTRY_INDEX => entry.index = Some(number),
            ENTRY_DATA => entry.data = Some(frame.slice_ref(take(&mut rest, number)?)),
            _ => return None,
        }
    }
    Some(entry)
}

fn take<'a>(rest: &mut &'a [u8], length: u64) -> Option<&'a [u8]> {
    rest.split_off(..usize::try_from(length).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, option, prelude::*, sample::Index};

    fn any_number() -> impl Strategy<Value = Option<u64>> {
        option::of((any::<u64>(), 0..64u32).prop_map(|(number, shift)| number >> shift))
    }

    fn any_bytes() -> impl Strategy<Value = Option<Bytes>> {
        option::of(vec(any::<u8>(), 0..200).prop_map(Bytes::from))
    }

    fn any_message() -> impl Strategy<Value = Message> {
        let entry = (option::of(-1..4), any_number(), any_number(), any_bytes())
            .prop_map(|(r#type, term, index, data)| Entry { r#type, term, index, data });
        (option::of(-1..30), vec(any_number(), 9), vec(entry, 0..3), any_bytes(), 0..10).prop_map(
            |(r#type, n, entries, context, rare)| Message {
                r#type,
                to: n[0],
                from: n[1],
                term: n[2],
                log_term: n[3],
                index: n[4],
                entries,
                commit: n[5],
                snapshot: (rare == 0).then(Box::default),
                reject: n[6].map(|n| n % 2 == 0),
                reject_hint: n[7],
                context,
                vote: n[8],
                responses: vec![Message::default(); usize::from(rare == 1)],
            },
        )
    }

    proptest! {
        #[test]
        fn the_bytes_are_those_of_prost(sent in any_message()) {
            let mut out = BytesMut::new();
            put_message(&sent, &mut out);
            let frame = out.freeze();
            prop_assert_eq!(&frame, &sent.encode_to_vec());
            prop_assert_eq!(usual_message(&frame).is_some(), sent.snapshot.is_none() && sent.responses.is_empty());
            prop_assert_eq!(message(&frame), Ok(sent));
        }

        #[test]
        fn changed_bytes_are_read_as_by_prost(sent in any_message(), at: Index, byte: u8, cut: bool) {
            let mut text = [sent.encode_to_vec(), vec![0]].concat();
            let at = at.index(text.len());
            text[at] = byte;
            text.truncate(if cut { at } else { text.len() - 1 });
            let frame = Bytes::from(text);
            prop_assert_eq!(message(&frame).ok(), Message::decode(frame.clone()).ok());
            prop_assert_eq!(entry(&frame, &frame).ok(), Entry::decode(frame.clone()).ok());
        }
    }
}
