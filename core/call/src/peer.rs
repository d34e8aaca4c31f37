//! Types for the non-raft HTTP requests between members, shared by the peer transport and the API.

use crate::HttpResponse;
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize};
use std::time::Duration;
use units::MemberId;

/// Identifies a pending request on the peer port. A transport never reuses an ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// A response to a request of another member.
pub type Response = (RequestId, HttpResponse);

/// An HTTP request to another member.
#[derive(Clone, Debug)]
pub struct Request {
    /// An ID that the caller chooses. It comes back with the response, so that the caller can match the two.
    pub token: u64,
    /// Base URLs (`http://host:port`), tried in turn until one gives a response, whatever its status.
    pub urls: Vec<String>,
    pub method: &'static str,
    pub path: String,
    pub headers: Vec<(&'static str, String)>,
    pub body: Bytes,
    /// The total time allowed for trying all URLs.
    pub timeout: Duration,
    /// Largest body of a response, in bytes.
    pub response_bytes_max: usize,
}

/// A response from another member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReceivedResponse {
    pub status: u16,
    pub headers: Vec<(String, String)>,
    pub body: Bytes,
}

impl ReceivedResponse {
    /// A header's value; names are compared without regard to case.
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(other, _)| other.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str())
    }
}

/// Why a request has no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestError {
    TimedOut,
    /// The error message for the last URL tried.
    Failed(String),
    /// The response exceeds [`Request::response_bytes_max`].
    TooLarge,
    /// Too many requests are in flight.
    TooMany,
}

/// An entry of the JSON member list. Field names and order match etcd's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    #[serde(default)]
    pub id: MemberId,
    #[serde(default, rename = "peerURLs", deserialize_with = "null_is_empty")]
    pub peer_urls: Vec<String>,
    #[serde(default, rename = "isLearner", skip_serializing_if = "std::ops::Not::not")]
    pub is_learner: bool,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    #[serde(
        default,
        rename = "clientURLs",
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "null_is_empty"
    )]
    pub client_urls: Vec<String>,
}

/// A running cluster, as one of its members reports it at `GET /members`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    pub id: u64,
    /// The members in the order of the response. Never empty.
    pub members: Vec<Member>,
}

/// The body of `GET /version`. A field that the member omits is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    #[serde(default, rename = "etcdserver")]
    pub server: String,
    /// The cluster version, or `not_decided` until the cluster has agreed on it.
    #[serde(default, rename = "etcdcluster")]
    pub cluster: String,
    /// The storage version. etcd reports it since 3.6.
    #[serde(default)]
    pub storage: String,
}

/// The body of `GET /members/hashkv`. Members omit the fields that are zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct HashKvResponse {
    #[serde(default)]
    pub header: HashHeader,
    #[serde(default)]
    pub hash: u32,
    #[serde(default)]
    pub compact_revision: i64,
    #[serde(default)]
    pub hash_revision: i64,
}

/// The header of a [`HashKvResponse`], with the member's current revision at the time of the response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct HashHeader {
    #[serde(default)]
    pub revision: i64,
}

fn null_is_empty<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

/// The HTTP status with which a member refuses a raft snapshot that it will never install. The peer transport then
/// deletes the received database file.
pub const SNAPSHOT_UNWANTED: u16 = 409;

#[cfg(test)]
mod tests;
