//! The description of a member's process and data, for its peers and for a member that joins.

use crate::apply_checks::Choice;
use serde::{Deserialize, Serialize};
use units::{Index, MemberId};

/// `GET` on the peer port returns a [`Status`].
pub const PATH: &str = "/quorate/process";
/// `GET` on the peer port, with a [`Sighting`] as its body, returns the [`Status`] that the receiver gets at that
/// member's registered peer URLs.
pub const SIGHTING_PATH: &str = "/quorate/sighting";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sighting {
    pub member_id: MemberId,
}

/// Many fields: a plain report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    pub cluster_id: u64,
    pub member_id: MemberId,
    pub process: u64,
    pub build: String,
    /// A digest of `--initial-cluster-token`, under `auto`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_digest: Option<u64>,
    pub has_corruption_checks: bool,
    /// The last entry that `revision` and `counts` include.
    pub index: Index,
    pub revision: i64,
    /// `None` in the status of an earlier build.
    pub compact_revision: Option<i64>,
    pub counts: Counts,
    /// Always 0, for a source that is unknown. Earlier builds replace their database if a majority of originals has
    /// another hash, and this keeps them from counting the member as one.
    pub copied_from: Option<MemberId>,
    /// True while a compaction has rows left to delete.
    pub is_compacting: bool,
    /// True while the member repairs itself. Its numbers may then be those of a scratch database.
    pub is_repairing: bool,
    /// True if the member ends its NOSPACE alarm by itself.
    pub disarms: bool,
    /// The size of the database file; 0 if the member does not say.
    pub database_bytes: u64,
    pub quota_bytes: Option<u64>,
    /// `None` in the status of an earlier build, which always applies all checks.
    pub apply_checks: Option<Choice>,
}

/// Describes the leases and users, which the hash of the keys does not cover. It is equal on all members at one index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Counts {
    pub leases: usize,
    pub auth_revision: u64,
    pub is_auth_enabled: bool,
}
