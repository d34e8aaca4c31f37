//! The HTTP routes through which a member describes its process and its data to its peers and to joining members.

use crate::apply_checks::Choice;
use serde::{Deserialize, Serialize};
use units::{Index, MemberId};

/// `GET` on the peer port returns a [`Status`].
pub const PATH: &str = "/quorate/process";
/// `GET` on the peer port, with a member ID ([`Sighting`]) as its body. The receiver requests the process [`Status`] from
/// that member's registered peer URLs, and returns it. A member sends its own ID, to learn whether its peers reach this
/// process or another one that runs with the same ID.
pub const SIGHTING_PATH: &str = "/quorate/sighting";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sighting {
    pub member_id: MemberId,
}

/// The identity of a member's process, and a summary of its data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    pub cluster_id: u64,
    pub member_id: MemberId,
    pub process: u64,
    pub build: String,
    /// A digest of `--initial-cluster-token`. It is present only with automatic membership (`auto`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_digest: Option<u64>,
    pub has_corruption_checks: bool,
    /// The applied index at which `revision` and `counts` were read.
    pub index: Index,
    pub revision: i64,
    pub compact_revision: i64,
    pub counts: Counts,
    /// True while a compaction has rows left to delete.
    pub is_compacting: bool,
    /// True if no key exists at `revision`. Quorate 0.6.0 does not send it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_no_keys: bool,
    /// True while the member repairs its data. The other fields may then describe a temporary database instead of the real one.
    pub is_repairing: bool,
    /// True if the member disarms its NOSPACE alarm automatically.
    pub disarms: bool,
    /// The size of the database file.
    pub database_bytes: u64,
    pub quota_bytes: Option<u64>,
    pub apply_checks: Choice,
    /// For how many more milliseconds the member cancels watches that start at a future revision. It does so for a while after an
    /// `etcdutl snapshot restore`, because the restore has turned the revision back and such watches would miss writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checks_watches_ms: Option<u64>,
}

/// A summary of the leases and the auth state, for corruption checks, because `HashKV` covers neither. All members must
/// have equal values at the same applied index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Counts {
    pub leases: usize,
    pub auth_revision: u64,
    pub is_auth_enabled: bool,
}
