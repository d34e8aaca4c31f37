//! The parts of `bench tenants` that are the same beside every runaway: the limits, and the ordinary tenants' puts and gets.

use crate::{client::Client, request::path, subject::Subject};
use messages::limits::RULES;
use prost::Message;
use proto::etcdserverpb as pb;
use std::{io, time::Duration};

/// The calls per second of each ordinary tenant. Half are puts to ten keys, and half are linearizable gets.
pub const TENANT_RATE: u64 = 10;
const TENANT_VALUE_BYTES: usize = 256;

#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// The number of tenants. It includes the runaways that write keys, but not those that flood.
    pub tenants: u64,
    pub limit_bytes: u64,
    /// The value of `--seconds`.
    pub length: Duration,
}

impl Load {
    /// Gives each tenant's folder its limit.
    pub fn set_limits(self, subject: &Subject) -> io::Result<()> {
        let rule = pb::PutRequest {
            key: [RULES, b"/tenants/*/"].concat().into(),
            value: self.limit_bytes.to_string().into(),
            ..Default::default()
        };
        Client::connect(subject)?.ask(path::PUT, &rule.encode_to_vec()).map(drop)
    }
}

pub fn put(key: String, value_bytes: usize) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), value: vec![b'v'; value_bytes].into(), ..Default::default() }
}

/// Returns the method and the request of an ordinary tenant's call with this number.
pub fn call(tenant: u64, number: u64) -> (usize, Vec<u8>) {
    let key = format!("/tenants/{tenant}/{}", number / 2 % 10);
    if (tenant + number).is_multiple_of(2) {
        (path::PUT, put(key, TENANT_VALUE_BYTES).encode_to_vec())
    } else {
        (path::RANGE, pb::RangeRequest { key: key.into(), ..Default::default() }.encode_to_vec())
    }
}
