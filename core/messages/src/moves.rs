//! Moves of a key prefix to another cluster: the format of the rules that record their stages, and a member's report.
//!
//! A rule is an ordinary etcd key. The source's is `quorate/moves/out/` followed by the prefix, and the target's is
//! `quorate/moves/in/` followed by the prefix. The value is a [`Rule`] as JSON. Rules are stored data, so their format stays.

use serde::{Deserialize, Serialize};
use units::MemberId;

/// `GET` returns a [`Report`], and needs the role `root`. The parameter `prefix` is a Go string literal.
pub const PATH: &str = "/quorate/moves";

/// The reserved prefix of the rules. A transaction whose first compare names a key under it belongs to `quorate move`, and
/// is served where a rule refuses other calls.
pub const RULES: &[u8] = b"quorate/moves/";

/// The reserved prefix of the limits of prefixes, which no move may cover.
pub(crate) const LIMIT_RULES: &[u8] = b"quorate/limits/";

/// A transaction of `quorate move` that only puts a rule, and whose last compare names this key, is applied even if the
/// database is full. A move is how such a cluster gets room.
pub const BEYOND_QUOTA: &[u8] = b"quorate/moves/beyond-quota";

/// The ID of the watcher of `quorate move`, which no rule ends.
pub const WATCH_ID: i64 = i64::MAX;

/// Maximum bytes of a prefix. It bounds the lookups for one key, and the length of an error.
pub const PREFIX_BYTES_MAX: usize = 512;

/// No move raises a revision to this number. Clients in JavaScript, and `jq`, round larger ones.
pub const REVISION_END: i64 = 1 << 53;

/// A cluster's part in a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Side {
    Source,
    Target,
}

impl Side {
    pub const BOTH: [Side; 2] = [Side::Source, Side::Target];

    fn folder(self) -> &'static [u8] {
        match self {
            Side::Source => b"out/",
            Side::Target => b"in/",
        }
    }

    /// The key of this side's rule for `prefix`.
    pub fn key(self, prefix: &[u8]) -> Vec<u8> {
        [RULES, self.folder(), prefix].concat()
    }

    /// Returns the side and the prefix of a rule's key.
    pub fn of_key(key: &[u8]) -> Option<(Side, &[u8])> {
        let rest = key.strip_prefix(RULES)?;
        let found = Side::BOTH.into_iter().find_map(|side| Some((side, rest.strip_prefix(side.folder())?)));
        found.filter(|(_, prefix)| is_movable(prefix))
    }
}

/// True if `prefix` has a valid length, and covers none of the keys that hold Quorate's own rules.
pub fn is_movable(prefix: &[u8]) -> bool {
    let is_reserved = |rules: &[u8]| rules.starts_with(prefix) || prefix.starts_with(rules);
    prefix.len() <= PREFIX_BYTES_MAX && ![RULES, LIMIT_RULES].into_iter().any(is_reserved)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// The source serves the prefix while it is copied.
    Copying,
    /// The source has stopped serving the prefix. The target may or may not serve it yet.
    Fenced,
    /// The target serves the prefix, and the source still has its keys.
    Moved,
    /// The source's keys are being deleted.
    Deleting,
    /// The source has no keys left, and only tells clients where they are.
    Finished,
    /// The target receives the prefix, and does not serve it.
    Arriving,
    /// The target serves the prefix.
    Arrived,
    /// The move was given up, on either side. The rule has no effect.
    Aborted,
}

impl Stage {
    pub fn name(self) -> &'static str {
        match self {
            Stage::Copying => "copying",
            Stage::Fenced => "fenced",
            Stage::Moved => "moved",
            Stage::Deleting => "deleting",
            Stage::Finished => "finished",
            Stage::Arriving => "arriving",
            Stage::Arrived => "arrived",
            Stage::Aborted => "aborted",
        }
    }

    /// True if the cluster refuses the calls of the prefix's clients.
    pub fn is_closed(self) -> bool {
        !matches!(self, Stage::Copying | Stage::Arrived | Stage::Aborted)
    }

    /// True if only `quorate move` can change the prefix's keys. Even a committed write has no effect, and no lease expires.
    pub fn is_frozen(self) -> bool {
        matches!(self, Stage::Fenced | Stage::Arriving)
    }

    /// True if the operator has another command to run.
    pub fn is_unfinished(self) -> bool {
        !matches!(self, Stage::Finished | Stage::Arrived | Stage::Aborted)
    }
}

/// The value of a rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// A random number that both rules of one move share.
    pub id: u64,
    pub stage: Stage,
    /// The other cluster's endpoints, separated by commas.
    pub endpoints: String,
    /// The target's revisions of the prefix are above this one. It is 0 in the source's rule.
    pub base: i64,
    /// The create revision of the rule's key. A rule with another has no effect, so a mirror of all keys does not obey it.
    pub created: i64,
}

impl Rule {
    pub fn of_value(value: &[u8]) -> Option<Rule> {
        serde_json::from_slice(value).ok()
    }

    pub fn value(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a rule has only numbers and strings")
    }
}

/// A move that needs another command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unfinished {
    /// A Go string literal.
    pub prefix: String,
    pub stage: Stage,
    /// The other cluster's endpoints, separated by commas.
    pub endpoints: String,
}

/// What `quorate move` must know about one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub member_id: MemberId,
    pub revision: i64,
    /// True if the member has taken a raft snapshot since the last change of a rule.
    pub has_snapshot: bool,
    pub compacts_by_revision: bool,
    pub txn_ops_max: usize,
    pub request_bytes_max: usize,
    /// The database's bytes in use.
    pub database_bytes: u64,
    pub quota_bytes: Option<u64>,
    /// A lease that has keys both under the prefix and outside it.
    pub shared_lease: Option<i64>,
}
