//! A member's counters of calls. Keys and prefixes are Go's string literals.

use serde::{Deserialize, Serialize};
use std::{net::IpAddr, ops::AddAssign};
use units::MemberId;

/// `GET` returns a [`Report`].
pub const PATH: &str = "/quorate/top";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub member_id: MemberId,
    /// The time that the counts cover.
    pub span_ms: u64,
    pub clients: Vec<Row<ClientName>>,
    pub prefixes: Vec<Row<String>>,
    pub methods: Vec<Row<String>>,
    pub watchers: usize,
    pub watch_streams: usize,
    pub leases: usize,
    /// The slowest calls of the last minute or two, slowest first.
    pub slowest: Vec<SlowEntry>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row<N> {
    /// `None` for the sum of all that have no row of their own.
    pub name: Option<N>,
    #[serde(flatten)]
    pub counts: Counts,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClientName {
    /// `None` for an anonymous client.
    pub user: Option<String>,
    /// `None` on a Unix socket.
    pub address: Option<IpAddr>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlowEntry {
    pub method: String,
    pub client: ClientName,
    /// The start of the request's first key.
    pub key: String,
    pub took_ms: u64,
    pub age_ms: u64,
}

/// Bytes are those of the messages, without framing and TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    pub calls: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
}

impl Counts {
    /// Rows are ranked as if a call cost a member as much as this many bytes.
    pub const BYTES_PER_CALL: u64 = 1000;

    pub fn load(&self) -> u64 {
        self.calls * Counts::BYTES_PER_CALL + self.bytes_in + self.bytes_out
    }

    pub fn times(self, weight: u64) -> Counts {
        Counts {
            calls: self.calls * weight,
            bytes_in: self.bytes_in * weight,
            bytes_out: self.bytes_out * weight,
        }
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Counts) {
        self.calls += other.calls;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
    }
}
