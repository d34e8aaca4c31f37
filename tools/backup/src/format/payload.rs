//! The content of a log object: a line of JSON, and then raft entries, each after its length as a varint.

use bytes::Bytes;
use follow::{ApplyChecks, Probe};
use jiff::Timestamp;
use proto::{Message as _, raftpb::Entry};
use serde::{Deserialize, Serialize};
use units::Index;

/// Ties a log index to the clock: all entries up to `index` were committed before `time_ms`. Raft entries have no time
/// of their own, so a restore to a time stops at a mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeMark {
    /// Milliseconds since 1970, by the writer's clock.
    pub time_ms: i64,
    pub index: Index,
    /// At most the revision at `index`.
    pub revision: i64,
    /// True if it is exactly that revision.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exact: bool,
}

impl TimeMark {
    pub fn new(time: Timestamp, index: Index, revision: i64) -> TimeMark {
        TimeMark { time_ms: time.as_millisecond(), index, revision, exact: false }
    }

    pub fn of(probe: &Probe) -> TimeMark {
        let exact = probe.applied.is_some_and(|applied| applied.index == probe.commit);
        TimeMark { exact, ..TimeMark::new(probe.time, probe.commit, probe.revision) }
    }

    pub fn time(self) -> Timestamp {
        Timestamp::from_millisecond(self.time_ms).unwrap_or(Timestamp::MAX)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// Oldest first. The branch up to this object holds all their entries.
    pub marks: Vec<TimeMark>,
    /// In a chain's first log object: the checksum at the end of the base snapshot, in hex.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base_sha256: Option<String>,
    /// The checks with which the member has applied the entries.
    #[serde(default, skip_serializing_if = "ApplyChecks::is_all")]
    pub apply_checks: ApplyChecks,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Payload {
    pub header: Header,
    pub entries: Vec<Entry>,
}

impl Payload {
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = serde_json::to_vec(&self.header).expect("the header has only numbers and text");
        bytes.push(b'\n');

        bytes.reserve_exact(self.entries.iter().map(|entry| entry.encoded_len() + size_of::<u32>()).sum());
        for entry in &self.entries {
            entry.encode_length_delimited(&mut bytes).expect("a vector grows");
        }
        bytes
    }

    pub fn decode(mut bytes: Bytes) -> Result<Payload, String> {
        let end = bytes.iter().position(|byte| *byte == b'\n').ok_or("it has no header")?;
        let header = serde_json::from_slice(&bytes.split_to(end + 1)).map_err(|error| error.to_string())?;

        let mut entries = Vec::new();
        while !bytes.is_empty() {
            entries.push(Entry::decode_length_delimited(&mut bytes).map_err(|error| error.to_string())?);
        }
        Ok(Payload { header, entries })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keys_are_stable() {
        let json = serde_json::json!({
            "marks": [{"time_ms": 1, "index": 2, "revision": 3, "exact": true}],
            "base_sha256": "ab", "apply_checks": "outer"
        });
        let value: Header = serde_json::from_value(json.clone()).unwrap();
        assert_eq!(serde_json::to_value(value).unwrap(), json);
    }
}
