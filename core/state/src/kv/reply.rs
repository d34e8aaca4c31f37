//! Encodes KV responses directly, without building messages. As with prost and Go, fields are in ascending order and
//! zero values are omitted.

use super::{Chunk, backward::Tag};
use crate::Error;
use bytes::{BufMut, Bytes, BytesMut};
use mvcc::{KeyInfo, json_len};
use prost::{DecodeError, encoding::encoded_len_varint};
use proto::{Message, etcdserverpb::ResponseHeader, mvccpb::KeyValue, put_varint, varint};
use units::{MemberId, Term};

/// The header fields that the API layer supplies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HeaderFields {
    pub cluster_id: u64,
    pub member_id: MemberId,
    pub raft_term: Term,
}

impl HeaderFields {
    pub fn with_revision(self, revision: i64) -> ResponseHeader {
        let HeaderFields { cluster_id, member_id: MemberId(member_id), raft_term: Term(raft_term) } = self;
        ResponseHeader { cluster_id, member_id, revision, raft_term }
    }

    /// The length of the `header` field as JSON.
    pub fn json_len(self, revision: i64) -> usize {
        let fields = json_len::unsigned("cluster_id", self.cluster_id)
            + json_len::unsigned("member_id", self.member_id.0)
            + json_len::number("revision", revision)
            + json_len::unsigned("raft_term", self.raft_term.0);
        json_len::field("header", json_len::object(fields))
    }

    /// Appends the `header` field of a response, several times faster than prost. The other fields follow it.
    pub fn encode(self, revision: i64, out: &mut BytesMut) {
        let HeaderFields { cluster_id, member_id: MemberId(member_id), raft_term: Term(raft_term) } = self;
        // A tag and a length, and four fields of a tag and up to ten bytes.
        let mut field = [HEADER_TAG; 2 + 4 * 11];
        let mut end = 2;

        // The tags are those of the varint fields 1 to 4.
        for (tag, number) in [(8, cluster_id), (16, member_id), (24, revision as u64), (32, raft_term)] {
            if number != 0 {
                let (bytes, len) = varint(number);
                field[end] = tag;
                field[end + 1..end + 11].copy_from_slice(&bytes);
                end += 1 + len;
            }
        }

        // The length is below 128, and so a varint of one byte.
        field[1] = (end - 2) as u8;
        out.put_slice(&field[..end]);
    }
}

/// A KV response, encoded except for its header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KvReply {
    /// The store's revision when the request was executed, which may differ from the revision that it read.
    pub revision: i64,
    body: Body,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Body {
    /// The stored row of a single-key range.
    Row(Bytes),
    Pieces(Vec<Bytes>),
    Chunk(Chunk),
}

/// The response to a single-key range, borrowed from the row cache so that the row is copied only once, into the
/// output.
#[derive(Clone, Copy, Debug)]
pub struct CachedRow<'a> {
    pub(super) revision: i64,
    pub(super) row: &'a [u8],
}

impl CachedRow<'_> {
    /// Appends the encoded `RangeResponse`, including its header, to `out`.
    pub fn encode(self, header: HeaderFields, out: &mut BytesMut) {
        header.encode(self.revision, out);
        put_row(self.row, out);
        put_tail(false, 1, out);
    }
}

/// The tag byte of `header`. A tag combines the field number and the wire type (2: length-delimited, 0: varint).
const HEADER_TAG: u8 = 1 << 3 | 2;
/// The tag of the `kvs` field of a range response.
pub(super) const KVS: Tag = Tag::bytes(2);
const MORE_TAG: u8 = 3 << 3;
const COUNT_TAG: u8 = 4 << 3;
/// Encoded bytes of the `more` and `count` fields in a range response with exactly one key (`count` is 1, and `more` is
/// omitted).
const TAIL_OF_ONE: usize = 2;

impl KvReply {
    pub(super) fn new(revision: i64, pieces: Vec<Bytes>) -> KvReply {
        KvReply { revision, body: Body::Pieces(pieces) }
    }

    pub(super) fn of_chunk(revision: i64, chunk: Chunk) -> KvReply {
        KvReply { revision, body: Body::Chunk(chunk) }
    }

    /// Returns the bytes `head`, followed by the encoded response without its header. A response that is held as a
    /// [`Chunk`] is not copied.
    pub fn after(self, head: &[u8]) -> Bytes {
        if let Body::Chunk(chunk) = self.body {
            return chunk.after(head);
        }

        let mut bytes = BytesMut::with_capacity(head.len() + self.body_len());
        bytes.extend_from_slice(head);
        self.encode_body(&mut bytes);
        bytes.freeze()
    }

    /// The response to a range of one existing key.
    pub(super) fn one(revision: i64, row: Bytes) -> KvReply {
        KvReply { revision, body: Body::Row(row) }
    }

    /// Appends the encoded response, including its header, to `out`.
    pub fn encode(&self, header: HeaderFields, out: &mut BytesMut) {
        header.encode(self.revision, out);
        out.reserve(self.body_len());
        self.encode_body(out);
    }

    /// Appends the response without a header.
    pub fn encode_body(&self, out: &mut BytesMut) {
        match &self.body {
            Body::Row(row) => {
                put_row(row, out);
                put_tail(false, 1, out);
            }
            Body::Pieces(pieces) => pieces.iter().for_each(|piece| out.extend_from_slice(piece)),
            Body::Chunk(chunk) => out.extend_from_slice(chunk),
        }
    }

    /// Bytes [`KvReply::encode`] appends.
    pub fn encoded_len(&self, header: HeaderFields) -> usize {
        let header_len = header.with_revision(self.revision).encoded_len();
        1 + encoded_len_varint(header_len as u64) + header_len + self.body_len()
    }

    /// The number of bytes that [`KvReply::encode_body`] appends, which is also roughly this reply's memory use.
    pub fn body_len(&self) -> usize {
        match &self.body {
            Body::Row(row) => row_len(row.len()) + TAIL_OF_ONE,
            Body::Pieces(pieces) => pieces.iter().map(Bytes::len).sum(),
            Body::Chunk(chunk) => chunk.len(),
        }
    }

    /// Decodes the response as the message type `M`, which must match the request.
    pub fn message<M: Message + Default>(&self) -> Result<M, DecodeError> {
        let mut bytes = BytesMut::new();
        self.encode(HeaderFields::default(), &mut bytes);
        M::decode(bytes.freeze())
    }
}

/// Appends a stored KeyValue to a range response.
pub(super) fn put_row(row: &[u8], out: &mut impl BufMut) {
    put_field(KVS, row, out);
}

/// Appends a stored KeyValue as a length-delimited field with the given tag.
fn put_field(tag: Tag, row: &[u8], out: &mut impl BufMut) {
    out.put_u8(tag.byte());
    put_varint(row.len() as u64, out);
    out.put_slice(row);
}

/// Bytes [`put_field`] appends for a row of `len` bytes.
pub(super) fn row_len(len: usize) -> usize {
    1 + encoded_len_varint(len as u64) + len
}

/// Appends the `more` and `count` fields, which follow the KeyValues.
pub(super) fn put_tail(more: bool, count: i64, out: &mut impl BufMut) {
    if more {
        out.put_slice(&[MORE_TAG, 1]);
    }
    if count != 0 {
        out.put_u8(COUNT_TAG);
        put_varint(count as u64, out);
    }
}

/// Why a response could not be encoded.
#[derive(Debug)]
pub(super) enum EncodeError {
    /// The response would have at least this many bytes, which exceeds the caller's size limit.
    TooLarge(usize),
    /// A row is not in memory.
    Cold,
    Fault(Error),
}

impl From<Error> for EncodeError {
    fn from(fault: Error) -> EncodeError {
        EncodeError::Fault(fault)
    }
}

/// A KeyValue without a value, built from the index's metadata.
pub(super) fn key_only(info: &KeyInfo, lease: i64) -> KeyValue {
    KeyValue {
        key: info.key.clone(),
        create_revision: info.created.main,
        mod_revision: info.modified.main,
        version: info.version,
        value: Bytes::new(),
        lease,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::etcdserverpb::RangeResponse;

    /// A reply encodes to the same bytes as prost produces, whether it is built from a single row or from pre-encoded
    /// pieces.
    #[test]
    fn bytes_equal_the_message() {
        let header = HeaderFields { cluster_id: u64::MAX, member_id: MemberId(1), raft_term: Term(300) };
        for value_len in [0, 100, 300] {
            let kv = KeyValue { key: "k".into(), value: vec![7; value_len].into(), ..KeyValue::default() };
            let message = RangeResponse {
                header: Some(header.with_revision(1 << 33)),
                kvs: vec![kv.clone()],
                more: false,
                count: 1,
            };
            let one = KvReply::one(1 << 33, kv.encode_to_vec().into());
            let body = RangeResponse { header: None, ..message.clone() }.encode_to_vec();
            let (front, back) = body.split_at(body.len() / 2);
            let chunks = vec![Bytes::copy_from_slice(front), Bytes::copy_from_slice(back)];
            for reply in [one, KvReply::new(1 << 33, chunks)] {
                let mut bytes = BytesMut::new();
                reply.encode(header, &mut bytes);
                assert_eq!(bytes, message.encode_to_vec());
                assert_eq!(bytes.len(), reply.encoded_len(header));
                assert_eq!(reply.body_len(), body.len());
                assert_eq!(reply.message::<RangeResponse>().unwrap().kvs, message.kvs);
            }
        }
    }
}
