//! A member's request counts by client, key prefix and method, for `quorate top`. Keys and prefixes are quoted as Go
//! string literals.

use serde::{Deserialize, Serialize};
use std::{net::IpAddr, ops::AddAssign};
use units::MemberId;

/// `GET` returns a [`Report`].
pub const PATH: &str = "/quorate/top";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub member_id: MemberId,
    /// The length of the recent period over which the requests in this report were counted.
    pub span_ms: u64,
    pub clients: Vec<Row<ClientName>>,
    pub prefixes: Vec<Row<String>>,
    pub methods: Vec<Row<String>>,
    pub watchers: usize,
    pub watch_streams: usize,
    pub leases: usize,
    /// The slowest requests of the last minute or two, slowest first.
    pub slowest: Vec<SlowEntry>,
    /// The clients that hold the most.
    pub holders: Vec<Holder>,
    /// The most recent compaction request that the member refused because the client lacked permission.
    pub refused_compaction: Option<RefusedCompaction>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    pub client: ClientName,
    #[serde(flatten)]
    pub held: Held,
}

/// What one client makes a member keep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Held {
    pub watchers: usize,
    /// The calls that stay open: watch and keep-alive streams, and waits for a lock or an election.
    pub streams: usize,
    /// The leases without keys that the client has asked this member for.
    pub leases: usize,
    /// Every member has the same simple tokens.
    pub tokens: usize,
    /// A connection counts for the user who made the most recent request on it.
    pub connections: usize,
}

impl Held {
    /// The approximate memory, in units of a watcher's.
    pub fn weight(&self) -> usize {
        self.watchers + 2 * self.streams + (self.leases + self.tokens) / 2 + 20 * self.connections
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedCompaction {
    pub client: ClientName,
    pub age_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row<N> {
    /// The client, prefix or method whose requests this row counts. `None` in the catch-all row, which sums up those that
    /// have no row of their own.
    pub name: Option<N>,
    #[serde(flatten)]
    pub counts: Counts,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClientName {
    /// `None` for an anonymous client.
    pub user: Option<String>,
    /// The client's IP address; `None` on a Unix socket, and for a user's leases and tokens.
    pub address: Option<IpAddr>,
}

impl ClientName {
    /// User names are truncated to this length, because a name may be 32 kB long.
    const CHARACTERS_MAX: usize = 128;

    pub fn new(user: Option<&str>, address: Option<IpAddr>) -> ClientName {
        ClientName { user: user.map(|name| name.chars().take(ClientName::CHARACTERS_MAX).collect()), address }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlowEntry {
    pub method: String,
    pub client: ClientName,
    /// The first key in the request, truncated if it is long.
    pub key: String,
    pub took_ms: u64,
    pub age_ms: u64,
}

/// A number of requests, and the bytes received and sent for them. Only the messages count, without framing and TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    pub calls: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// The number of requests that were refused for lack of storage space or memory, or because the client was not logged
    /// in or lacked a permission.
    pub refused: u64,
}

impl Counts {
    /// One request weighs as much as this many bytes of traffic when clients, prefixes and methods are ranked by
    /// [`Counts::load`].
    pub const BYTES_PER_CALL: u64 = 1000;

    pub fn load(&self) -> u64 {
        self.calls * Counts::BYTES_PER_CALL + self.bytes_in + self.bytes_out
    }

    pub fn times(self, weight: u64) -> Counts {
        Counts {
            calls: self.calls * weight,
            bytes_in: self.bytes_in * weight,
            bytes_out: self.bytes_out * weight,
            refused: self.refused * weight,
        }
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Counts) {
        self.calls += other.calls;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.refused += other.refused;
    }
}
