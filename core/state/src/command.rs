//! Decodes the request in a normal log entry.
//!
//! `InternalRaftRequest` is decoded field by field, so that a put can borrow its key and value from the entry without a
//! copy or reference count. Field numbers come from `raft_internal.proto` and etcd's v2 `Request`.
//!
//! Members of 3.4 and 3.5 also propose v2 requests, which are not wrapped in an `InternalRaftRequest`. An entry is
//! decoded as v2 only if decoding it as an `InternalRaftRequest` fails. That fails on the v2 request's path: the path
//! is read as a nested message, and its leading `/` is not a valid field tag.

use crate::{
    Op, Unreadable,
    auth::request::{self, Caller},
    member::Attributes,
};
use bytes::Bytes;
use prost::encoding::{DecodeContext, WireType, skip_field};
use proto::{Message, etcdserverpb as pb, membershippb, txn};
use units::MemberId;

/// A command, with its caller and the request ID that its proposer waits for.
#[derive(Clone, Debug, PartialEq)]
pub struct Request<'a> {
    /// The request ID, or 0 if the proposer set none.
    pub id: u64,
    pub caller: Caller,
    pub command: Command<'a>,
}

/// A [`pb::PutRequest`] that borrows its key and value from the entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Put<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub lease: i64,
    pub prev_kv: bool,
    pub ignore_value: bool,
    pub ignore_lease: bool,
}

impl<'a> From<&'a pb::PutRequest> for Put<'a> {
    fn from(request: &'a pb::PutRequest) -> Put<'a> {
        let pb::PutRequest { key, value, lease, prev_kv, ignore_value, ignore_lease } = request;
        Put {
            key,
            value,
            lease: *lease,
            prev_kv: *prev_kv,
            ignore_value: *ignore_value,
            ignore_lease: *ignore_lease,
        }
    }
}

impl<'a> Put<'a> {
    /// Reads an encoded [`pb::PutRequest`].
    #[inline]
    pub fn read(mut rest: &'a [u8]) -> Result<Put<'a>, Unreadable> {
        let mut put = Put::default();
        while !rest.is_empty() {
            let (tag, wire_type) = decode_key(&mut rest)?;
            match (tag, wire_type) {
                (1, WireType::LengthDelimited) => put.key = take(&mut rest)?,
                (2, WireType::LengthDelimited) => put.value = take(&mut rest)?,
                (3, WireType::Varint) => put.lease = decode_varint(&mut rest)? as i64,
                (4, WireType::Varint) => put.prev_kv = decode_varint(&mut rest)? != 0,
                (5, WireType::Varint) => put.ignore_value = decode_varint(&mut rest)? != 0,
                (6, WireType::Varint) => put.ignore_lease = decode_varint(&mut rest)? != 0,
                (1..=6, _) => return Err(Unreadable::PutField { tag, wire_type }),
                _ => skip_field(wire_type, tag, &mut rest, DecodeContext::default())?,
            }
        }
        Ok(put)
    }
}

/// All commands that a normal entry can contain.
#[derive(Clone, Debug, PartialEq)]
pub enum Command<'a> {
    Put(Put<'a>),
    DeleteRange(pb::DeleteRangeRequest),
    Txn(pb::TxnRequest),
    Compaction(pb::CompactionRequest),
    LeaseGrant(pb::LeaseGrantRequest),
    LeaseRevoke(pb::LeaseRevokeRequest),
    LeaseCheckpoint(pb::LeaseCheckpointRequest),
    Alarm(pb::AlarmRequest),
    ClusterVersion(String),
    MemberAttributes {
        member: MemberId,
        attributes: Attributes,
    },
    Downgrade(membershippb::DowngradeInfoSetRequest),
    /// A request of the Auth service.
    Auth(request::Request),
    /// An auth request that cannot be decoded, because it has a name that is not UTF-8. Go etcd up to 3.6 proposes such
    /// requests for any client. Such a name matches no existing user or role. So the request changes Go etcd's state only if
    /// root has sent it and it is of a kind that stores its strings (`stores_text`), such as `UserAdd`.
    UndecodableAuth {
        error: prost::DecodeError,
        stores_text: bool,
    },
    /// A command without effect: a range, a `DowngradeVersionTestRequest`, or a v2 `SYNC` or `QGET`.
    Nothing,
}

impl Command<'_> {
    /// The command's label for metrics; `None` if it has no effect.
    pub fn op(&self) -> Option<Op> {
        Some(match self {
            Command::Put(_) => Op::Put,
            Command::DeleteRange(_) => Op::DeleteRange,
            Command::Txn(_) => Op::Txn,
            Command::Compaction(_) => Op::Compaction,
            Command::LeaseGrant(_) => Op::LeaseGrant,
            Command::LeaseRevoke(_) => Op::LeaseRevoke,
            Command::LeaseCheckpoint(_) => Op::LeaseCheckpoint,
            Command::Alarm(_) => Op::Alarm,
            Command::ClusterVersion(_) => Op::ClusterVersionSet,
            Command::MemberAttributes { .. } => Op::ClusterMemberAttrSet,
            Command::Downgrade(_) => Op::DowngradeInfoSet,
            Command::Auth(request) => request.op(),
            Command::UndecodableAuth { .. } | Command::Nothing => return None,
        })
    }
}

/// Decodes the data of a normal entry. The caller must skip entries with empty data, which are a leader's no-ops.
pub fn read(data: &Bytes) -> Result<Request<'_>, Unreadable> {
    match read_internal(data) {
        Ok(request) => Ok(request),
        Err(v3) => read_v2(data.clone()).map_err(|v2| Unreadable::Request { v3: v3.into(), v2: v2.into() }),
    }
}

/// Extracts an entry's request ID without decoding its command; `None` if it has none.
pub fn request_id(mut data: &[u8]) -> Option<u64> {
    let mut id = 0;
    while !data.is_empty() {
        let (tag, wire_type) = decode_key(&mut data).ok()?;
        match (tag, wire_type) {
            (1, WireType::Varint) => id = decode_varint(&mut data).ok()?,
            (100, WireType::LengthDelimited) if id == 0 => id = header_id(take(&mut data).ok()?)?,
            _ => skip_field(wire_type, tag, &mut data, DecodeContext::default()).ok()?,
        }
    }

    Some(id).filter(|id| *id != 0)
}

/// Reads the ID of a `RequestHeader`. Decoding the whole header would allocate the user's name.
fn header_id(mut header: &[u8]) -> Option<u64> {
    let mut id = 0;
    while !header.is_empty() {
        match decode_key(&mut header).ok()? {
            (1, WireType::Varint) => id = decode_varint(&mut header).ok()?,
            (tag, wire_type) => skip_field(wire_type, tag, &mut header, DecodeContext::default()).ok()?,
        }
    }
    Some(id)
}

fn read_internal(data: &Bytes) -> Result<Request<'_>, Unreadable> {
    let mut rest = &data[..];
    let mut id = 0;
    let mut caller = Caller::default();
    let mut command = None;
    let mut unknown = None;

    while !rest.is_empty() {
        let (tag, wire_type) = decode_key(&mut rest)?;
        match (tag, wire_type) {
            // Field 1 is the request ID. Unless it is 0, it takes precedence over the ID in the request's header (field
            // 100).
            (1, WireType::Varint) => {
                let own_id = decode_varint(&mut rest)?;
                if own_id != 0 {
                    id = own_id;
                }
            }
            (_, WireType::LengthDelimited) => {
                let body = take(&mut rest)?;
                if tag == 100 {
                    let header = pb::RequestHeader::decode(body)?;
                    if id == 0 {
                        id = header.id;
                    }
                    caller = Caller { name: header.username, revision: header.auth_revision };
                } else if let Some(found) = payload(tag, body, data)? {
                    command = Some(found);
                } else {
                    unknown = Some(tag);
                }
            }
            _ => skip_field(wire_type, tag, &mut rest, DecodeContext::default())?,
        }
    }

    match (command, unknown) {
        (Some(command), _) => Ok(Request { id, caller, command }),
        (None, Some(tag)) => Err(Unreadable::UnknownRequest(tag)),
        (None, None) => Err(Unreadable::EmptyRequest),
    }
}

/// Decodes the command in field `tag`. `body` is the field's content, a slice of `data`. Returns `None` for a field
/// that no release of etcd defines.
fn payload<'a>(tag: u32, body: &'a [u8], data: &'a Bytes) -> Result<Option<Command<'a>>, Unreadable> {
    // Field 4 is a put. It borrows from the entry, which avoids the reference counting of `slice_ref` below.
    if tag == 4 {
        return Ok(Some(Command::Put(Put::read(body)?)));
    }

    let body = data.slice_ref(body);
    Ok(Some(match tag {
        2 => v2_command(RequestV2::decode(body)?)?,
        3 => {
            // A range has no effect at apply, but must be decoded: field 3 is also the path of a v2 request, and the
            // decoding error is how a v2 request is recognized.
            pb::RangeRequest::decode(body)?;
            Command::Nothing
        }
        5 => Command::DeleteRange(pb::DeleteRangeRequest::decode(body)?),
        6 => Command::Txn(txn::decode(body)?),
        7 => Command::Compaction(pb::CompactionRequest::decode(body)?),
        8 => Command::LeaseGrant(pb::LeaseGrantRequest::decode(body)?),
        9 => Command::LeaseRevoke(pb::LeaseRevokeRequest::decode(body)?),
        10 => Command::Alarm(pb::AlarmRequest::decode(body)?),
        11 => Command::LeaseCheckpoint(pb::LeaseCheckpointRequest::decode(body)?),
        1300 => Command::ClusterVersion(membershippb::ClusterVersionSetRequest::decode(body)?.ver),
        1301 => {
            let request = membershippb::ClusterMemberAttrSetRequest::decode(body)?;
            let attributes = request.member_attributes.unwrap_or_default();
            Command::MemberAttributes {
                member: MemberId(request.member_id),
                attributes: Attributes {
                    name: attributes.name,
                    client_urls: attributes.client_urls,
                    is_auto: attributes.quorate_auto,
                    stop_reservation: attributes.quorate_stop_reservation,
                },
            }
        }
        1302 => Command::Downgrade(membershippb::DowngradeInfoSetRequest::decode(body)?),
        // Field 9900 is `DowngradeVersionTestRequest`, which has no effect.
        9900 => Command::Nothing,
        _ => match request::Request::read(tag, &body) {
            Ok(request) => return Ok(request.map(Command::Auth)),
            // Fields 1100, 1103 and 1200 are `UserAdd`, `UserChangePassword` and `RoleAdd`, which store strings from the request.
            Err(error) => Command::UndecodableAuth { error, stores_text: matches!(tag, 1100 | 1103 | 1200) },
        },
    }))
}

/// Decodes a protobuf field tag like `prost::encoding::decode_key`, with an inlined fast path for length-delimited
/// fields numbered below 16.
#[inline(always)]
fn decode_key(data: &mut &[u8]) -> Result<(u32, WireType), prost::DecodeError> {
    match **data {
        [tag @ 8..0x80, ref rest @ ..] if tag & 7 == WireType::LengthDelimited as u8 => {
            *data = rest;
            Ok((u32::from(tag >> 3), WireType::LengthDelimited))
        }
        _ => prost::encoding::decode_key(data),
    }
}

/// Decodes a varint like `prost::encoding::decode_varint`, with an inlined fast path for varints of one or two bytes.
#[inline(always)]
fn decode_varint(data: &mut &[u8]) -> Result<u64, prost::DecodeError> {
    let (number, rest) = match **data {
        [low @ ..0x80, ref rest @ ..] => (u64::from(low), rest),
        [low, high @ ..0x80, ref rest @ ..] => (u64::from(low & 0x7f) | u64::from(high) << 7, rest),
        _ => return prost::encoding::decode_varint(data),
    };
    *data = rest;
    Ok(number)
}

/// Splits a length-delimited field off the front.
#[inline(always)]
fn take<'a>(data: &mut &'a [u8]) -> Result<&'a [u8], Unreadable> {
    let len = decode_varint(data)?;
    let (field, rest) = usize::try_from(len)
        .ok()
        .and_then(|len| data.split_at_checked(len))
        .ok_or_else(|| too_long(len, data))?;
    *data = rest;
    Ok(field)
}

#[cold]
fn too_long(len: u64, data: &[u8]) -> Unreadable {
    Unreadable::FieldLength { len, available: data.len() }
}

/// The fields of etcd's v2 `Request` that etcd before 3.5 uses to set member attributes and the cluster version.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RequestV2 {
    #[prost(uint64, optional, tag = "1")]
    pub id: Option<u64>,
    #[prost(string, optional, tag = "2")]
    pub method: Option<String>,
    #[prost(string, optional, tag = "3")]
    pub path: Option<String>,
    #[prost(string, optional, tag = "4")]
    pub val: Option<String>,
}

impl RequestV2 {
    /// Builds the v2 request that sets the cluster version.
    pub fn cluster_version(id: u64, version: &str) -> RequestV2 {
        RequestV2::put(id, "/0/version".into(), version.into())
    }

    /// Builds the v2 request that publishes a member's name and client URLs.
    pub fn attributes(id: u64, member: MemberId, attributes: &Attributes) -> RequestV2 {
        RequestV2::put(id, format!("/0/members/{member:x}/attributes"), attributes.to_json())
    }

    fn put(id: u64, path: String, val: String) -> RequestV2 {
        RequestV2 { id: Some(id), method: Some("PUT".into()), path: Some(path), val: Some(val) }
    }
}

fn read_v2(data: Bytes) -> Result<Request<'static>, Unreadable> {
    let request = RequestV2::decode(data)?;
    Ok(Request { id: request.id(), caller: Caller::default(), command: v2_command(request)? })
}

fn v2_command(request: RequestV2) -> Result<Command<'static>, Unreadable> {
    let user_data =
        || Unreadable::V2UserRequest { method: request.method().into(), path: request.path().into() };
    match request.method() {
        "PUT" => {}
        "SYNC" | "QGET" => return Ok(Command::Nothing),
        _ => return Err(user_data()),
    }

    if request.path() == "/0/version" {
        return Ok(Command::ClusterVersion(request.val().to_owned()));
    }

    let member = request
        .path()
        .strip_prefix("/0/members/")
        .and_then(|rest| rest.strip_suffix("/attributes"))
        .and_then(|id| u64::from_str_radix(id, 16).ok())
        .map(MemberId)
        .ok_or_else(user_data)?;
    let attributes = Attributes::from_json(request.val().as_bytes())?;
    Ok(Command::MemberAttributes { member, attributes })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn internal(build: impl FnOnce(&mut pb::InternalRaftRequest)) -> Bytes {
        let header = pb::RequestHeader { id: 7, ..pb::RequestHeader::default() };
        let mut request = pb::InternalRaftRequest { header: Some(header), ..Default::default() };
        build(&mut request);
        request.encode_to_vec().into()
    }

    fn v2(method: &str, path: &str, val: &str) -> Bytes {
        // gogoproto writes every proto2 scalar, so the fields after `Val` are present too.
        let request = RequestV2 {
            id: Some(9),
            method: Some(method.into()),
            path: Some(path.into()),
            val: Some(val.into()),
        };
        let mut bytes = request.encode_to_vec();
        bytes.extend_from_slice(&[0x28, 0, 0x32, 0, 0x38, 0, 0x48, 0, 0x50, 0]);
        bytes.into()
    }

    #[test]
    fn a_put_is_a_slice_of_the_entry() {
        let data = internal(|r| {
            r.put = Some(pb::PutRequest { key: "k".into(), value: "value".into(), ..Default::default() });
        });
        let Request { id: 7, command: Command::Put(put), .. } = read(&data).unwrap() else {
            panic!("not a put")
        };
        assert!(data.as_ptr_range().contains(&put.value.as_ptr()));
        assert_eq!((put.key, put.value), (&b"k"[..], &b"value"[..]));
    }

    /// Decoding agrees with prost, also with unknown and repeated fields.
    #[test]
    fn a_put_has_all_its_fields() {
        let mut put = pb::PutRequest { key: "k".into(), value: "v".into(), lease: -5, ..Default::default() };
        for field in 0..4 {
            put.prev_kv = field == 1;
            put.ignore_value = field == 2;
            put.ignore_lease = field == 3;
            let mut bytes = put.encode_to_vec();
            assert_eq!(Put::read(&bytes).unwrap(), Put::from(&put));
            // Append the unknown field 9, which is skipped, and a second key, which replaces the first.
            bytes.extend_from_slice(b"\x4a\x01x\x0a\x02kk");
            assert_eq!(Put::read(&bytes).unwrap(), Put { key: b"kk", ..Put::from(&put) });
        }
        for bad in [&b"\x08\x01"[..], b"\x0a\x05abc", b"\x1a\x01x"] {
            assert!(Put::read(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn the_old_id_field_wins_over_the_header() {
        let data = internal(|r| {
            r.id = 3;
            r.compaction = Some(pb::CompactionRequest { revision: 5, physical: true });
        });
        assert_eq!(read(&data).unwrap().id, 3);
        assert_eq!(request_id(&data), Some(3));
        assert_eq!(request_id(&internal(|r| r.put = Some(pb::PutRequest::default()))), Some(7));
        assert_eq!(request_id(b"\x0a\x05abc"), None);
    }

    #[test]
    fn every_field_of_the_proto_is_a_command() {
        let source = include_str!("../../proto/proto/raft_internal.proto");
        let body = source.split("message InternalRaftRequest {").nth(1).unwrap().split('}').next().unwrap();
        let mut seen = 0;
        for line in body.lines().filter(|line| line.contains('=')) {
            let tag: u32 = line.rsplit('=').next().unwrap().trim().trim_end_matches(';').parse().unwrap();
            if tag != 1 && tag != 100 {
                assert!(payload(tag, &[], &Bytes::new()).unwrap().is_some(), "{line}");
                seen += 1;
            }
        }
        assert!(seen > 25, "read {seen} fields of the proto");
        assert_eq!(payload(2000, &[], &Bytes::new()).unwrap(), None);
    }

    #[test]
    fn v2_requests_of_old_members() {
        let data = v2("PUT", "/0/version", "3.5.0");
        let request = read(&data).unwrap();
        assert_eq!((request.id, request.command), (9, Command::ClusterVersion("3.5.0".into())));
        let json = r#"{"name":"m1","clientURLs":["http://a:1"]}"#;
        let attributes =
            Attributes { name: "m1".into(), client_urls: vec!["http://a:1".into()], ..Attributes::default() };
        assert_eq!(
            read(&v2("PUT", "/0/members/1f/attributes", json)).unwrap().command,
            Command::MemberAttributes { member: MemberId(0x1f), attributes }
        );
        assert_eq!(read(&v2("SYNC", "", "")).unwrap().command, Command::Nothing);
        assert_eq!(read(&v2("QGET", "/1/a", "")).unwrap().command, Command::Nothing);
    }

    #[test]
    fn malformed_entries_are_rejected() {
        for data in [
            v2("PUT", "/1/user", "x"),
            v2("DELETE", "/0/version", ""),
            v2("PUT", "/0/members/xyz/attributes", "{}"),
            internal(|_| {}),
            Bytes::from_static(b"\xff\xff\xff"),
            // Field 4 declares more bytes than follow.
            Bytes::from_static(b"\x22\x05abc"),
            // Only the unknown field 2000.
            Bytes::from_static(b"\x82\x7d\x00"),
        ] {
            assert!(read(&data).is_err(), "{data:?}");
        }
    }

    #[test]
    fn tags_and_varints_decode_as_with_prost() {
        for [low, high] in (0..=u16::MAX).map(u16::to_le_bytes) {
            let bytes = [low, high, 1];
            let [mut a, mut b, mut c, mut d] = [&bytes[..]; 4];
            assert_eq!((decode_key(&mut a), a), (prost::encoding::decode_key(&mut b), b));
            assert_eq!((decode_varint(&mut c), c), (prost::encoding::decode_varint(&mut d), d));
        }
    }
}
