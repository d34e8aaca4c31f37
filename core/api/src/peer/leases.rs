//! The bodies of the lease requests that followers forward to the leader, and of its responses. They are etcd's
//! messages, extended with field numbers from 1000 on, which Go etcd skips.

use prost::Message;
use proto::etcdserverpb as pb;

/// Maximum number of additional leases in one forwarded renewal request ([`Renewals::further`]). It keeps the HTTP body
/// below etcd's limit of 64 KiB.
pub const FURTHER_MAX: usize = 4096;

/// The TTL in [`Renewed`] for a lease whose keys have moved to another cluster. A Go follower passes it on, and its
/// client takes the lease for expired.
pub const TTL_MOVED: i64 = -1;

/// The member that forwards a request, and its term at that moment.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Follower {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(uint64, tag = "2")]
    pub term: u64,
}

/// The lease renewals that a follower forwards: etcd's `LeaseKeepAliveRequest`, with additional fields.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Renewals {
    #[prost(int64, tag = "1")]
    pub lease: i64,
    #[prost(message, optional, tag = "1000")]
    pub follower: Option<Follower>,
    /// More leases to renew: those queued behind `lease` on the client's keep-alive stream.
    #[prost(sfixed64, repeated, tag = "1001")]
    pub further: Vec<i64>,
}

/// The leader's response to [`Renewals`]: etcd's `LeaseKeepAliveResponse`, with an additional field. A TTL of 0 means
/// that the lease does not exist.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Renewed {
    #[prost(int64, tag = "2")]
    pub lease: i64,
    #[prost(int64, tag = "3")]
    pub ttl: i64,
    /// The TTLs of the leases in [`Renewals::further`], in order. The list may stop early, and the follower then
    /// forwards the remaining leases again.
    #[prost(int64, repeated, tag = "1001")]
    pub further: Vec<i64>,
}

/// A `LeaseTimeToLive` request that a follower forwards: etcd's `LeaseInternalRequest`, with an additional field.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct TimeToLive {
    #[prost(message, optional, tag = "1")]
    pub request: Option<pb::LeaseTimeToLiveRequest>,
    #[prost(message, optional, tag = "1000")]
    pub follower: Option<Follower>,
}
