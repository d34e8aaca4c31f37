//! The questions that a follower asks a member's client port.

use jiff::Timestamp;
use messages::log::EntryId;
use serde::{Deserialize, Serialize};
use state::ApplyChecks;
use units::{Index, MemberId};

use crate::Error;

/// Takes a piece of a snapshot, and the number of bytes that are still to come.
pub type Sink<'a> = dyn FnMut(&[u8], u64) -> Result<(), Error> + 'a;

/// A member's client port. All methods block.
pub trait Member: Send + Sync {
    /// Asks how far the member is. Fails unless the member is in touch with a quorum.
    fn probe(&self) -> Result<Probe, Error>;

    /// Passes a snapshot to `sink`. Returns a time after the snapshot's last write.
    fn snapshot(&self, sink: &mut Sink<'_>) -> Result<Timestamp, Error>;

    /// Calls `HashKV`, at the current revision if `revision` is 0. For the revision of a compaction, a member may return the
    /// hash from before that compaction. Returns `None` if the revision is compacted, or does not exist yet.
    fn hash(&self, revision: i64) -> Result<Option<Hash>, Error>;

    /// Calls `HashKV` on each other voter. Has `None` for one that is no [`Witness`], gives no hash, or says that it is outvoted.
    fn peer_hashes(&self, revision: i64) -> Result<Vec<Option<Hash>>, Error>;

    /// True if the member says that a majority has other data, or if the alarm CORRUPT names it.
    fn is_outvoted(&self) -> Result<bool, Error>;

    /// Returns the other members that are seen to share this member's log. A member that does not respond is left out.
    fn witnesses(&self) -> Vec<Witness>;
}

/// The running process of another member. A cluster cannot be restored or emptied while one of its members keeps running in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Witness {
    pub cluster_id: u64,
    pub member_id: MemberId,
    /// The start of the process, in milliseconds since 1970. It only identifies the process, so its clock may be wrong.
    pub started_ms: u64,
}

/// A member's progress after a linearizable read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probe {
    pub cluster_id: u64,
    pub member_id: MemberId,
    /// All entries up to `commit` were committed before this time.
    pub time: Timestamp,
    /// At least the index of any entry that was committed before the probe began.
    pub commit: Index,
    /// At most the revision at `commit`.
    pub revision: i64,
    /// The index and the term of the last applied entry, if the member applied none during the probe. Otherwise the two
    /// numbers could belong to different entries.
    pub applied: Option<EntryId>,
    /// A replica must apply the member's entries with these.
    pub apply_checks: ApplyChecks,
}

/// A result of `HashKV`. Two hashes are comparable if both revisions are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hash {
    pub revision: i64,
    /// 0 before the first compaction.
    pub compact_revision: i64,
    pub hash: u32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keys_are_stable() {
        let json = serde_json::json!({
            "revision": 2, "compact_revision": 1, "hash": 3
        });
        let value: Hash = serde_json::from_value(json.clone()).unwrap();
        assert_eq!(serde_json::to_value(value).unwrap(), json);
    }
}
