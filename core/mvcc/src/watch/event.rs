//! A watch event, which shares the stored rows with all watchers that receive it.
//!
//! It encodes as one of the `events` of a `WatchResponse`: the type (field 1, absent for PUT), the stored `KeyValue`
//! (field 2), and for some watchers the previous `KeyValue` (field 3). Rows are already encoded.

use crate::{Change, Length, Revision, json_len};
use bytes::{BufMut, Bytes};
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};

/// Events of at least this many bytes are encoded once and shared by all streams. For smaller events, a copy per stream
/// is cheaper than the bookkeeping.
pub const SHARED_BYTES_MIN: usize = 4 << 10;

/// The field number of `events` in a `WatchResponse`.
const FIELD_EVENTS: u32 = 11;

const FIELD_TYPE: u32 = 1;
const FIELD_KV: u32 = 2;
const FIELD_PREV_KV: u32 = 3;
const TYPE_DELETE: u64 = 1;

/// Field number of a tombstone's mod revision inside its `KeyValue`.
const KV_FIELD_MOD_REVISION: u32 = 3;

/// A watch event: a put or a delete, optionally with the previous `KeyValue`. Clones share the encoded rows.
#[derive(Clone, Debug)]
pub struct Event {
    at: Revision,
    is_delete: bool,
    kv: Bytes,
    prev: Option<Bytes>,
    /// Bytes of the encoded `mvccpb.Event`, without its tag and length prefix.
    body_len: usize,
}

/// Identifies an event across watchers. Events with the same ID have the same encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EventId {
    at: Revision,
    has_prev: bool,
}

impl Event {
    pub(super) fn revision(&self) -> i64 {
        self.at.main
    }

    /// Builds the event for a change. `prev` is the key's previous `KeyValue`, encoded, if the event is to include it.
    #[inline]
    pub(super) fn new(change: &Change, prev: Option<Bytes>) -> Event {
        let body_len = body_len(change, prev.as_ref().map(Bytes::len));
        Event { at: change.revision, is_delete: change.tombstone, kv: change.kv.clone(), prev, body_len }
    }

    /// The encoded length of the event for `change`, without building it. `prev` is the length of its `prev_kv`, if it has one.
    pub(super) fn measure(change: &Change, prev: Option<Length>) -> Length {
        Length {
            protobuf: field_len(body_len(change, prev.map(|row| row.protobuf))),
            json: event_json_len(
                &change.kv,
                change.tombstone.then_some(change.revision.main),
                prev.map(|row| row.json),
            ),
        }
    }

    pub fn json_len(&self) -> usize {
        event_json_len(
            &self.kv,
            self.is_delete.then_some(self.at.main),
            self.prev.as_deref().map(json_len::row),
        )
    }

    pub fn id(&self) -> EventId {
        EventId { at: self.at, has_prev: self.prev.is_some() }
    }

    #[inline]
    pub fn encoded_len(&self) -> usize {
        field_len(self.body_len)
    }

    pub fn encode(&self, out: &mut impl BufMut) {
        begin_field(FIELD_EVENTS, self.body_len, out);

        if self.is_delete {
            encode_key(FIELD_TYPE, WireType::Varint, out);
            encode_varint(TYPE_DELETE, out);
            begin_field(FIELD_KV, tombstone_len(&self.kv, self.at), out);
            out.put_slice(&self.kv);
            encode_key(KV_FIELD_MOD_REVISION, WireType::Varint, out);
            encode_varint(self.at.main as u64, out);
        } else {
            begin_field(FIELD_KV, self.kv.len(), out);
            out.put_slice(&self.kv);
        }

        if let Some(prev) = &self.prev {
            begin_field(FIELD_PREV_KV, prev.len(), out);
            out.put_slice(prev);
        }
    }
}

#[inline]
fn body_len(change: &Change, prev_len: Option<usize>) -> usize {
    let type_and_kv = if change.tombstone {
        // The type's tag and its value take one byte each.
        2 + field_len(tombstone_len(&change.kv, change.revision))
    } else {
        field_len(change.kv.len())
    };
    type_and_kv + prev_len.map_or(0, field_len)
}

/// The JSON length of an event. `deleted_at` is the revision of the deletion, or `None` for a put. `prev_len` is the
/// JSON length of `prev_kv`.
fn event_json_len(row: &[u8], deleted_at: Option<i64>, prev_len: Option<usize>) -> usize {
    let kind = deleted_at.map_or(0, |_| json_len::quoted("type", "DELETE".len()));
    let kv = json_len::row(row) + json_len::number("mod_revision", deleted_at.unwrap_or(0));
    json_len::object(kind + json_len::field("kv", kv) + json_len::field("prev_kv", prev_len.unwrap_or(0)))
}

/// The encoded length of a delete event's `KeyValue`. The stored tombstone has only the key, and the event adds `mod_revision`.
fn tombstone_len(row: &[u8], at: Revision) -> usize {
    row.len() + 1 + encoded_len_varint(at.main as u64)
}

#[inline]
fn field_len(content_len: usize) -> usize {
    1 + encoded_len_varint(content_len as u64) + content_len
}

fn begin_field(field: u32, content_len: usize, out: &mut impl BufMut) {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint(content_len as u64, out);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Revision;
    use prost::Message;
    use proto::{etcdserverpb::WatchResponse, mvccpb};

    fn check(tombstone: bool, kv: mvccpb::KeyValue, expected: mvccpb::Event) {
        let change = Change {
            revision: Revision { main: 300, sub: 0 },
            tombstone,
            kv: kv.encode_to_vec().into(),
            created: false,
            value_bytes: kv.value.len() as u32,
        };
        let prev = mvccpb::KeyValue { key: kv.key.clone(), version: 9, ..Default::default() };
        let event = Event::new(&change, Some(prev.encode_to_vec().into()));
        let mut bytes = Vec::new();
        event.encode(&mut bytes);
        assert_eq!(bytes.len(), event.encoded_len());
        let expected = mvccpb::Event { prev_kv: Some(prev), ..expected };
        assert_eq!(WatchResponse::decode(&bytes[..]).unwrap().events, [expected]);
    }

    #[test]
    fn puts_and_deletes_decode_as_etcd_sends_them() {
        let kv =
            mvccpb::KeyValue { key: "k".into(), mod_revision: 300, value: "v".into(), ..Default::default() };
        check(false, kv.clone(), mvccpb::Event { r#type: 0, kv: Some(kv), prev_kv: None });
        let stored = mvccpb::KeyValue { key: "k".into(), ..Default::default() };
        let seen = mvccpb::KeyValue { mod_revision: 300, ..stored.clone() };
        check(true, stored, mvccpb::Event { r#type: 1, kv: Some(seen), prev_kv: None });
    }
}
