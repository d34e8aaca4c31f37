//! Compares the member's hash with the other voters'. A verification only shows that a chain equals the member.
//!
//! The comparison follows the base, so that silent or slow peers never delay a backup. Once a base has differed, it also
//! precedes the next ones. Otherwise a member that does not know of its fault, as Go etcd may not, would give one after another.

use follow::{Hash, Member};

use crate::error::Error;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum HashVerdict {
    /// A majority of the voters has the member's hash.
    Agreed,
    /// No peer has given another hash, but too few have given this one.
    Unknown,
    /// A peer has another hash, and neither side is a majority.
    Disputed,
    Outvoted,
}

/// Like [`Member::hash`], with a verdict. Without `asks_peers`, that rests only on the member's own knowledge.
pub fn compared_hash(
    member: &dyn Member,
    revision: i64,
    asks_peers: bool,
) -> Result<Option<(Hash, HashVerdict)>, Error> {
    let Some(own) = member.hash(revision)? else { return Ok(None) };
    let verdict = if asks_peers { compare(member, own)? } else { HashVerdict::Unknown };
    let is_open = matches!(verdict, HashVerdict::Unknown | HashVerdict::Disputed);
    Ok(Some((own, if is_open && member.is_outvoted()? { HashVerdict::Outvoted } else { verdict })))
}

/// Fails if the member must give no base.
pub fn check_source(member: &dyn Member, asks_peers: bool) -> Result<(), Error> {
    let is_outvoted = member.is_outvoted()?
        || asks_peers && matches!(compared_hash(member, 0, true)?, Some((_, HashVerdict::Outvoted)));
    if is_outvoted { Err(Error::Contradicted) } else { Ok(()) }
}

fn compare(member: &dyn Member, own: Hash) -> Result<HashVerdict, Error> {
    // Only 0 avoids the hash that a compaction at the current revision has stored.
    let revision = if own.revision == own.compact_revision { 0 } else { own.revision };
    let peers = member.peer_hashes(revision)?;
    let verdict = count_votes(own, &peers);
    if matches!(verdict, HashVerdict::Agreed | HashVerdict::Unknown) {
        return Ok(verdict);
    }

    // A running compaction can change a sound member's hash. So the difference counts only if no hash changes.
    let mut repeated = member.peer_hashes(revision)?;
    repeated.push(member.hash(revision)?);
    let mut pairs = peers.into_iter().chain([Some(own)]).zip(repeated);
    let is_changing =
        pairs.any(|pair| matches!(pair, (Some(first), Some(second)) if conflicts(first, second)));
    Ok(if is_changing { HashVerdict::Unknown } else { verdict })
}

fn count_votes(own: Hash, peers: &[Option<Hash>]) -> HashVerdict {
    let voters = peers.len() + 1;
    let hashes = || peers.iter().flatten().copied().chain([own]);
    let has_majority = |hash| hashes().filter(|other| *other == hash).count() >= units::quorum(voters);
    let conflicting = || hashes().filter(|other| conflicts(own, *other));

    if has_majority(own) {
        HashVerdict::Agreed
    } else if conflicting().any(has_majority) {
        HashVerdict::Outvoted
    } else if conflicting().next().is_some() {
        HashVerdict::Disputed
    } else {
        HashVerdict::Unknown
    }
}

fn conflicts(a: Hash, b: Hash) -> bool {
    (a.revision, a.compact_revision) == (b.revision, b.compact_revision) && a.hash != b.hash
}
