//! A watch event, which shares the stored rows with all watchers that receive it.
//!
//! It encodes as an `mvccpb.Event`: the type (field 1, absent for PUT), the stored `KeyValue` (field 2), and for some
//! watchers the previous `KeyValue` (field 3). Rows are already encoded, and are copied only into the response.

use crate::{Change, Revision, store::scan::missing};
use backend::View;
use bytes::{BufMut, Bytes, BytesMut};
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use std::sync::{Arc, OnceLock};

const FIELD_TYPE: u32 = 1;
const FIELD_KV: u32 = 2;
const FIELD_PREV_KV: u32 = 3;
const TYPE_DELETE: u64 = 1;

/// Field number of a tombstone's mod revision inside its `KeyValue`.
const KV_FIELD_MOD_REVISION: u32 = 3;

/// An encoded event. Cloning shares the bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    is_delete: bool,
    kv: Bytes,
    prev: Previous,
}

#[derive(Clone, Debug)]
enum Previous {
    None,
    Row(Bytes),
    Cold(Arc<ColdRow>),
}

impl Previous {
    fn row(&self) -> Option<&Bytes> {
        match self {
            Previous::None => None,
            Previous::Row(row) => Some(row),
            Previous::Cold(cold) => cold.row.get(),
        }
    }
}

impl PartialEq for Previous {
    fn eq(&self, other: &Previous) -> bool {
        self.row() == other.row()
    }
}

impl Eq for Previous {}

/// A previous value that has to be read from the file. Its view protects it from compaction.
#[derive(Debug)]
pub struct ColdRow {
    view: View,
    at: Revision,
    row: OnceLock<Bytes>,
}

impl ColdRow {
    pub(super) fn new(view: View, at: Revision) -> ColdRow {
        ColdRow { view, at, row: OnceLock::new() }
    }

    /// Reads the row for all events that share it. Runs on any thread.
    pub fn load(&self) -> backend::Result<()> {
        if self.row.get().is_none() {
            let row = self.view.row(self.at.into())?.ok_or_else(|| missing(self.at))?;
            self.row.get_or_init(|| row);
        }
        Ok(())
    }
}

impl Event {
    /// The event of a change. A tombstone's row stores only the key, so the mod revision is added here.
    pub fn new(change: &Change) -> Event {
        let kv = if change.tombstone {
            let revision = change.revision.main as u64;
            let mut kv = Vec::with_capacity(change.kv.len() + 1 + encoded_len_varint(revision));
            kv.put_slice(&change.kv);
            encode_key(KV_FIELD_MOD_REVISION, WireType::Varint, &mut kv);
            encode_varint(revision, &mut kv);
            kv.into()
        } else {
            change.kv.clone()
        };
        Event { is_delete: change.tombstone, kv, prev: Previous::None }
    }

    /// A copy of the event with the key's previous `KeyValue`, which is already encoded.
    pub fn with_prev(&self, prev: Option<Bytes>) -> Event {
        Event {
            is_delete: self.is_delete,
            kv: self.kv.clone(),
            prev: prev.map_or(Previous::None, Previous::Row),
        }
    }

    pub(super) fn with_cold_prev(&self, row: Arc<ColdRow>) -> Event {
        Event { is_delete: self.is_delete, kv: self.kv.clone(), prev: Previous::Cold(row) }
    }

    pub(super) fn has_cold_prev(&self) -> bool {
        matches!(self.prev, Previous::Cold(_))
    }

    /// The previous value, if it must still be loaded before the event is encoded.
    pub(super) fn unloaded_row(&self) -> Option<&ColdRow> {
        match &self.prev {
            Previous::Cold(cold) if cold.row.get().is_none() => Some(cold),
            _ => None,
        }
    }

    pub fn encoded_len(&self) -> usize {
        let field_len = |row: &Bytes| 1 + encoded_len_varint(row.len() as u64) + row.len();
        2 * usize::from(self.is_delete) + field_len(&self.kv) + self.prev.row().map_or(0, field_len)
    }

    /// Appends the body of the `mvccpb.Event`.
    pub fn encode(&self, out: &mut BytesMut) {
        debug_assert!(self.unloaded_row().is_none(), "the hub holds an event back until it is loaded");
        if self.is_delete {
            encode_key(FIELD_TYPE, WireType::Varint, out);
            encode_varint(TYPE_DELETE, out);
        }
        put_row(FIELD_KV, &self.kv, out);
        if let Some(prev) = self.prev.row() {
            put_row(FIELD_PREV_KV, prev, out);
        }
    }
}

fn put_row(field: u32, row: &[u8], out: &mut BytesMut) {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint(row.len() as u64, out);
    out.put_slice(row);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Revision;
    use prost::Message;
    use proto::mvccpb;

    fn check(tombstone: bool, kv: mvccpb::KeyValue, expected: mvccpb::Event) {
        let change = Change {
            revision: Revision { main: 300, sub: 0 },
            tombstone,
            kv: kv.encode_to_vec().into(),
            created: false,
        };
        let prev = mvccpb::KeyValue { key: kv.key.clone(), version: 9, ..Default::default() };
        let event = Event::new(&change).with_prev(Some(prev.encode_to_vec().into()));
        let mut bytes = BytesMut::new();
        event.encode(&mut bytes);
        assert_eq!(bytes.len(), event.encoded_len());
        let expected = mvccpb::Event { prev_kv: Some(prev), ..expected };
        assert_eq!(mvccpb::Event::decode(bytes.freeze()).unwrap(), expected);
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
