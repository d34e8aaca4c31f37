//! How many keys and bytes a member stores under each key prefix, for `quorate usage`. Prefixes are quoted as Go string literals.

use serde::{Deserialize, Serialize};
use std::ops::AddAssign;

/// `GET` with the parameters `prefix`, `depth` and `limit` starts a scan of the keys, and `GET` with `walk=ID` polls that
/// scan. Both return [`Running`] with the status 202, or [`Done`] with 200.
pub const PATH: &str = "/quorate/usage";

/// Maximum length of the query parameter `prefix`. It is limited because every row of the response repeats the prefix. A
/// member refuses a longer one with the status 400.
pub const PREFIX_BYTES_MAX: usize = 1024;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Running {
    pub bytes_in_use: u64,
    pub read_bytes: u64,
    /// The ID of the running scan. The client passes it as the query parameter `walk` to poll for the result.
    pub walk: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Done {
    /// False if the scan found more distinct prefixes than it could track. `groups` may then lack some prefixes, and show
    /// sums that are too small for others.
    pub exact: bool,
    /// The prefixes (or single keys) that take the most space, each with its counts of keys and bytes.
    pub groups: Vec<(String, Sums)>,
    pub revision: i64,
    pub total: Sums,
}

/// The live keys and their history under one prefix. The byte counts cover only keys and values, without storage overhead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sums {
    pub history_bytes: u64,
    /// The number of superseded key versions and tombstones, which a compaction would remove.
    pub history_versions: u64,
    pub keys: u64,
    pub live_bytes: u64,
}

impl Sums {
    /// Returns the counts for a single version of a key that takes `bytes`: a live key if `is_live`, otherwise history.
    pub fn of(bytes: usize, is_live: bool) -> Sums {
        let bytes = bytes as u64;
        let none = Sums::default();
        if is_live {
            Sums { keys: 1, live_bytes: bytes, ..none }
        } else {
            Sums { history_versions: 1, history_bytes: bytes, ..none }
        }
    }

    pub fn bytes(&self) -> u64 {
        self.live_bytes + self.history_bytes
    }
}

impl AddAssign for Sums {
    fn add_assign(&mut self, other: Sums) {
        self.keys += other.keys;
        self.live_bytes += other.live_bytes;
        self.history_versions += other.history_versions;
        self.history_bytes += other.history_bytes;
    }
}
