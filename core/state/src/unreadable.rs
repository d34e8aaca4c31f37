//! The reasons why a log entry, a row or a v2 store is not one that etcd writes, or not one that this server can use.
//!
//! The caller adds where the data was found, by wrapping the reason in [`Error::Entry`](crate::Error::Entry) or
//! [`Error::Row`](crate::Error::Row).

use crate::version;
use prost::{DecodeError, encoding::WireType};
use proto::txn;
use units::MemberId;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    #[error(transparent)]
    Protobuf(#[from] DecodeError),
    #[error("{}", txn::Error::TooDeep)]
    TooDeep,
    #[error("field of {len} bytes in {available} bytes")]
    FieldLength { len: u64, available: usize },
    #[error("field {tag} of a put has wire type {wire_type:?}")]
    PutField { tag: u32, wire_type: WireType },
    #[error("unknown request (field {0})")]
    UnknownRequest(u32),
    #[error("a request without content")]
    EmptyRequest,
    /// The entry is neither an `InternalRaftRequest` nor a v2 request.
    #[error("{v3}; as a v2 request: {v2}")]
    Request { v3: Box<Unreadable>, v2: Box<Unreadable> },
    #[error("v2 user data ({method} {path:?})")]
    V2UserRequest { method: Box<str>, path: Box<str> },
    #[error("attributes of member {0:x}, which is unknown")]
    UnknownMember(MemberId),

    #[error("configuration change of version 2")]
    ChangeV2,
    #[error("configuration change of type {0}")]
    ChangeType(i32),
    #[error("context of a configuration change: {0}")]
    ChangeContext(JsonError),
    #[error("configuration change of member {id:x} with context of {context_id:x}")]
    ChangeOfOther { id: MemberId, context_id: MemberId },

    #[error(transparent)]
    Json(#[from] JsonError),
    #[error(transparent)]
    Version(#[from] version::Error),
    #[error("text is not UTF-8")]
    NotText,
    #[error("{0:?} is no member ID")]
    MemberId(String),
    #[error("no revision")]
    AuthRevision,

    #[error("v2 store: {0}")]
    V2Syntax(JsonError),
    #[error("v2 store: user data under /{0}")]
    V2UserData(String),
    #[error("v2 store: no raftAttributes of {0}")]
    V2NoPeerUrls(String),
    #[error("v2 store: {0:?} is no member ID")]
    V2MemberId(String),
}

impl From<txn::Error> for Unreadable {
    fn from(error: txn::Error) -> Unreadable {
        match error {
            txn::Error::Malformed(error) => Unreadable::Protobuf(error),
            txn::Error::TooDeep => Unreadable::TooDeep,
        }
    }
}

/// Why a JSON text does not describe a member or a downgrade.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JsonError {
    /// The text is not valid JSON. Only the parser's message is kept, because `serde_json::Error` can be neither cloned
    /// nor compared.
    #[error("{0}")]
    Syntax(String),
    #[error("object expected, found {0}")]
    NoObject(Box<serde_json::Value>),
    #[error("field {name:?} is {value}")]
    FieldType { name: &'static str, value: Box<serde_json::Value> },
}

impl From<serde_json::Error> for JsonError {
    fn from(error: serde_json::Error) -> JsonError {
        JsonError::Syntax(error.to_string())
    }
}
