//! Wraps a request in the envelope that etcd stores in a raft entry.
//!
//! A client's request body is copied without re-encoding, as one field of an `InternalRaftRequest`. The header (field
//! 100) follows with the request ID and, if authentication is enabled, the user.

use bytes::{BufMut, Bytes};
use prost::encoding::{WireType, encode_key, encoded_len_varint, key_len};
use proto::{Message, SharedWriter, etcdserverpb as pb, membershippb, put_varint};
use state::auth::{self, Caller};
use std::borrow::Cow;

/// Why a proposal is not made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    #[error("etcdserver: too many requests")]
    TooManyRequests,
    #[error("etcdserver: request is too large")]
    TooLarge,
}

/// The request to propose. A byte slice holds an encoded request, which the caller has already decoded successfully.
#[derive(Clone, Copy, Debug)]
pub enum Payload<'a> {
    Put(&'a [u8]),
    DeleteRange(&'a [u8]),
    Txn(&'a [u8]),
    Compaction(&'a pb::CompactionRequest),
    LeaseGrant(&'a pb::LeaseGrantRequest),
    LeaseRevoke(&'a pb::LeaseRevokeRequest),
    LeaseCheckpoint(&'a pb::LeaseCheckpointRequest),
    Alarm(&'a pb::AlarmRequest),
    ClusterVersion(&'a membershippb::ClusterVersionSetRequest),
    MemberAttributes(&'a membershippb::ClusterMemberAttrSetRequest),
    Downgrade(&'a membershippb::DowngradeInfoSetRequest),
    Auth(&'a auth::Request),
    /// A field number of `InternalRaftRequest` and its encoded value, as returned by [`Payload::field`].
    Field(u32, &'a [u8]),
}

/// The field number of `header` in `InternalRaftRequest`.
const HEADER: u32 = 100;
/// The field number of the request ID in `RequestHeader`.
const HEADER_ID: u32 = 1;
/// The field number of the user name in `RequestHeader`.
const HEADER_USER: u32 = 2;
/// The field number of the auth revision in `RequestHeader`.
const HEADER_AUTH_REVISION: u32 = 3;

impl<'a> Payload<'a> {
    /// Returns the field number in `InternalRaftRequest` and the encoded value.
    pub fn field(self) -> (u32, Cow<'a, [u8]>) {
        match self {
            Payload::Put(body) => (4, body.into()),
            Payload::DeleteRange(body) => (5, body.into()),
            Payload::Txn(body) => (6, body.into()),
            Payload::Compaction(request) => (7, request.encode_to_vec().into()),
            Payload::LeaseGrant(request) => (8, request.encode_to_vec().into()),
            Payload::LeaseRevoke(request) => (9, request.encode_to_vec().into()),
            Payload::Alarm(request) => (10, request.encode_to_vec().into()),
            Payload::LeaseCheckpoint(request) => (11, request.encode_to_vec().into()),
            Payload::ClusterVersion(request) => (1300, request.encode_to_vec().into()),
            Payload::MemberAttributes(request) => (1301, request.encode_to_vec().into()),
            Payload::Downgrade(request) => (1302, request.encode_to_vec().into()),
            Payload::Auth(request) => {
                let (field, body) = request.write();
                (field, body.into())
            }
            Payload::Field(field, body) => (field, body.into()),
        }
    }
}

/// Encodes the data of a raft entry.
pub fn encode(request_id: u64, caller: &Caller, payload: Payload<'_>, writer: &mut SharedWriter) -> Bytes {
    let (field, body) = payload.field();
    let field_len = |field, len| key_len(field) + encoded_len_varint(len as u64) + len;

    let mut header_len = key_len(HEADER_ID) + encoded_len_varint(request_id);
    if !caller.name.is_empty() {
        header_len += field_len(HEADER_USER, caller.name.len());
    }
    if caller.revision != 0 {
        header_len += key_len(HEADER_AUTH_REVISION) + encoded_len_varint(caller.revision);
    }

    writer.write(field_len(field, body.len()) + field_len(HEADER, header_len), |out| {
        encode_key(field, WireType::LengthDelimited, out);
        put_varint(body.len() as u64, out);
        out.put_slice(&body);

        encode_key(HEADER, WireType::LengthDelimited, out);
        put_varint(header_len as u64, out);
        encode_key(HEADER_ID, WireType::Varint, out);
        put_varint(request_id, out);
        if !caller.name.is_empty() {
            encode_key(HEADER_USER, WireType::LengthDelimited, out);
            put_varint(caller.name.len() as u64, out);
            out.put_slice(caller.name.as_bytes());
        }
        if caller.revision != 0 {
            encode_key(HEADER_AUTH_REVISION, WireType::Varint, out);
            put_varint(caller.revision, out);
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(request_id: u64, payload: Payload<'_>) -> Bytes {
        super::encode(request_id, &Caller::default(), payload, &mut SharedWriter::default())
    }

    fn header(id: u64) -> Option<pb::RequestHeader> {
        Some(pb::RequestHeader { id, ..Default::default() })
    }

    #[test]
    fn raw_bodies_decode_as_the_request_they_are() {
        let put = pb::PutRequest { key: "k".into(), value: "v".into(), lease: 7, ..Default::default() };
        let data = encode(u64::MAX, Payload::Put(&put.encode_to_vec()));
        let expected =
            pb::InternalRaftRequest { header: header(u64::MAX), put: Some(put), ..Default::default() };
        assert_eq!(pb::InternalRaftRequest::decode(data.clone()).unwrap(), expected);
        assert_eq!(data, expected.encode_to_vec(), "byte for byte what etcd writes");
    }

    #[test]
    fn the_header_says_who_asks() {
        let caller = Caller { name: "alice".into(), revision: 300 };
        let request = auth::Request::UserGet(pb::AuthUserGetRequest { name: "bob".into() });
        let data = super::encode(7, &caller, Payload::Auth(&request), &mut SharedWriter::default());
        let expected = pb::InternalRaftRequest {
            header: Some(pb::RequestHeader { id: 7, username: "alice".into(), auth_revision: 300 }),
            auth_user_get: Some(pb::AuthUserGetRequest { name: "bob".into() }),
            ..Default::default()
        };
        assert_eq!(pb::InternalRaftRequest::decode(data).unwrap(), expected);
    }

    #[test]
    fn an_empty_body_is_still_a_request() {
        let data = encode(1, Payload::Txn(&[]));
        let expected = pb::InternalRaftRequest {
            header: header(1),
            txn: Some(pb::TxnRequest::default()),
            ..Default::default()
        };
        assert_eq!(pb::InternalRaftRequest::decode(data).unwrap(), expected);
    }

    #[test]
    fn messages_land_in_their_fields() {
        let version = membershippb::ClusterVersionSetRequest { ver: "3.7.0".into() };
        let expected = pb::InternalRaftRequest {
            header: header(5),
            cluster_version_set: Some(version.clone()),
            ..Default::default()
        };
        let data = encode(5, Payload::ClusterVersion(&version));
        assert_eq!(pb::InternalRaftRequest::decode(data).unwrap(), expected);
    }
}
