//! A client that writes its own keys, one request at a time, and knows what a member must hold afterwards.

use hosts::gateway::{call, number, revision};
use kit::http::Connection;
use seeded::Rng;
use std::collections::BTreeMap;
use std::{io, thread, time::Duration};

/// The keys of a writer: few enough that deletes and overwrites are common.
const KEYS: u64 = 100;
/// A heavy write carries up to this many bytes, so that a few hundred fill a log segment.
const BALLAST_BYTES_MAX: u64 = 600_000;
/// No lease expires during a drill.
const TTL_SECONDS: u64 = 1_000_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Contents {
    /// The value and the lease of each key.
    keys: BTreeMap<String, (String, u64)>,
    has_lease: bool,
}

pub struct Writer {
    /// The prefix of its keys, and the ID of its lease.
    id: u64,
    rng: Rng,
    acknowledged: Contents,
    /// The contents if the last request has taken effect, with or without a response.
    attempted: Contents,
    /// The highest revision in a response.
    pub revision: u64,
    pub writes: u64,
}

impl Writer {
    pub fn new(id: u64, rng: Rng) -> Writer {
        Writer {
            id,
            rng,
            acknowledged: Contents::default(),
            attempted: Contents::default(),
            revision: 0,
            writes: 0,
        }
    }

    /// Writes until a request fails.
    pub fn run(&mut self, connection: &mut Connection, is_heavy: bool) {
        loop {
            let (path, request) = self.next_request(is_heavy);
            let Ok(response) = call(connection, path, &request) else { return };
            self.acknowledged.clone_from(&self.attempted);
            self.revision = self.revision.max(revision(&response));
            self.writes += 1;
            if !is_heavy {
                thread::sleep(Duration::from_millis(self.rng.below(200)));
            }
        }
    }

    fn next_request(&mut self, is_heavy: bool) -> (&'static str, String) {
        let id = self.id;
        let rng = &mut self.rng;
        let contents = &mut self.attempted;
        let key = format!("{id:04}{:04}", rng.below(KEYS));
        if rng.percent(10) {
            contents.has_lease = !contents.has_lease;
            if contents.has_lease {
                return ("lease/grant", format!(r#"{{"ID":{id},"TTL":{TTL_SECONDS}}}"#));
            }
            contents.keys.retain(|_, (_, lease)| *lease == 0);
            return ("lease/revoke", format!(r#"{{"ID":{id}}}"#));
        }
        if rng.percent(20) {
            contents.keys.remove(&key);
            return ("kv/deleterange", format!(r#"{{"key":"{key}"}}"#));
        }
        let value = format!("{:016x}", rng.number()).repeat(rng.between(1, 200) as usize);
        let lease = if contents.has_lease && rng.percent(40) { id } else { 0 };
        let put = format!(r#"{{"key":"{key}","value":"{value}","lease":{lease}}}"#);
        contents.keys.insert(key, (value, lease));
        if !is_heavy {
            return ("kv/put", put);
        }
        // The branch that is not taken fills the log, and keeps the database small.
        let ballast = "load".repeat(rng.below(BALLAST_BYTES_MAX / 3) as usize);
        let unused = format!(r#"{{"key":"load","value":"{ballast}"}}"#);
        (
            "kv/txn",
            format!(r#"{{"success":[{{"request_put":{put}}}],"failure":[{{"request_put":{unused}}}]}}"#),
        )
    }

    /// Checks that a member holds exactly the acknowledged writes. The first member that is checked after a cut decides
    /// whether the request in flight has taken effect.
    pub fn check(&mut self, connection: &mut Connection) -> io::Result<()> {
        let id = self.id;
        let range =
            call(connection, "kv/range", &format!(r#"{{"key":"{id:04}0000","range_end":"{id:04}9999"}}"#))?;
        let leases = call(connection, "lease/leases", "{}")?;
        let has_lease =
            leases["leases"].as_array().into_iter().flatten().any(|lease| number(&lease["ID"]) == id);
        let keys = range["kvs"].as_array().into_iter().flatten().map(|row| {
            let [key, value] = ["key", "value"].map(|name| row[name].as_str().unwrap_or_default().to_owned());
            (key, (value, number(&row["lease"])))
        });
        let found = Contents { keys: keys.collect(), has_lease };
        let expected = &self.acknowledged;
        if revision(&range) < self.revision || (found != *expected && found != self.attempted) {
            let mut keys = found.keys.keys().chain(expected.keys.keys());
            let wrong = keys.find(|key| found.keys.get(*key) != expected.keys.get(*key));
            return Err(io::Error::other(format!(
                "writer {id} lost a write: revision {}, acknowledged {}; lease {has_lease}, acknowledged {}; wrong key {wrong:?}",
                revision(&range),
                self.revision,
                expected.has_lease
            )));
        }
        self.acknowledged = found.clone();
        self.attempted = found;
        Ok(())
    }
}
