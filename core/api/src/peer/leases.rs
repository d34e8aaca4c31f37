//! The bodies of forwarded lease requests. They are etcd's, with fields from 1000 on that Go and earlier builds skip.

use prost::Message;
use proto::etcdserverpb as pb;

/// Maximum length of [`Renewals::further`]. The body then stays below etcd's limit of 64 KiB.
pub const FURTHER_MAX: usize = 4096;

/// The member that forwards a request, and its term at that moment.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Follower {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(uint64, tag = "2")]
    pub term: u64,
}

/// Extends `LeaseKeepAliveRequest`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Renewals {
    #[prost(int64, tag = "1")]
    pub lease: i64,
    #[prost(message, optional, tag = "1000")]
    pub follower: Option<Follower>,
    /// The leases that wait behind `lease` on the client's stream.
    #[prost(sfixed64, repeated, tag = "1001")]
    pub further: Vec<i64>,
}

/// Extends `LeaseKeepAliveResponse`. A TTL of 0 means that the lease does not exist.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Renewed {
    #[prost(int64, tag = "2")]
    pub lease: i64,
    #[prost(int64, tag = "3")]
    pub ttl: i64,
    /// The TTLs of the first of [`Renewals::further`]. The follower asks again for the others.
    #[prost(int64, repeated, tag = "1001")]
    pub further: Vec<i64>,
}

/// Extends `LeaseInternalRequest`.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct TimeToLive {
    #[prost(message, optional, tag = "1")]
    pub request: Option<pb::LeaseTimeToLiveRequest>,
    #[prost(message, optional, tag = "1000")]
    pub follower: Option<Follower>,
}
