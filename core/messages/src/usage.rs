//! The sums of a member's keys and bytes by prefix. Prefixes are Go's string literals.

use serde::{Deserialize, Serialize};
use std::ops::AddAssign;

/// `GET` with `prefix`, `depth` and `limit` begins a walk, and `GET` with `walk` polls it. Both return [`Running`] with the
/// status 202, or [`Done`] with 200.
pub const PATH: &str = "/quorate/usage";

/// Limits the prefix, which each group of a response repeats. A member refuses a longer one with the status 400.
pub const PREFIX_BYTES_MAX: usize = 1024;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Running {
    pub bytes_in_use: u64,
    pub read_bytes: u64,
    /// The value of the parameter `walk` for the next poll.
    pub walk: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Done {
    /// False if groups may be missing, and their sums too small.
    pub exact: bool,
    /// The largest groups, each with its prefix or key.
    pub groups: Vec<(String, Sums)>,
    pub revision: i64,
    pub total: Sums,
}

/// Bytes are those of keys and values, as a client would count them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sums {
    pub history_bytes: u64,
    /// Earlier versions and deletions, which a compaction removes.
    pub history_versions: u64,
    pub keys: u64,
    pub live_bytes: u64,
}

impl Sums {
    /// The sums of one version of a key.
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
