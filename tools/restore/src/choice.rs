//! Decides which source is restored. It does no I/O of its own.
//!
//! Sources are ordered by their last log entries, as raft orders logs. Revisions would miss changes of users and leases. That
//! order means something only within one history, and an emptied cluster has the old IDs. So the newest source must also
//! hold what each other one has committed.

use messages::log::{EntryId, Survivor};

use crate::source::{Kind, Source};

/// Why the operator must name a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    NothingIntact,
    Unrelated,
    /// A majority has contradicted the newest source.
    Outvoted,
    /// A damaged source may have more than the newest intact one, which has this position among the sources.
    Damaged(usize),
}

/// Returns the position of the newest source. With `is_earlier`, only a backup has the wanted moment.
pub fn newest(sources: &[Source], is_earlier: bool) -> Result<usize, Doubt> {
    let usable =
        || sources.iter().enumerate().filter_map(|(at, source)| Some((at, source, source.facts.as_ref()?)));
    // A database of etcd 3.4 has no term.
    let has_terms = usable().all(|(_, source, facts)| facts.last.term > 0 || source.is_blank());
    let rank = |(_, source, facts): &(usize, &Source, &Survivor)| {
        let last = if has_terms { facts.last } else { EntryId { term: 0, ..facts.last } };
        (!source.is_blank(), last, source.damage.is_none(), source.kind)
    };
    let candidates = usable().filter(|(_, source, _)| !is_earlier || source.kind == Kind::Backup);
    let (at, best, facts) = candidates.max_by_key(rank).ok_or(Doubt::NothingIntact)?;
    let fits = |other: &Source| continues(best, other) || is_earlier && continues(other, best);
    if best.is_outvoted {
        return Err(Doubt::Outvoted);
    }
    if !sources.iter().all(fits) {
        return Err(Doubt::Unrelated);
    }
    // Damage to this host's own data is the usual reason for a restore.
    let mut damages =
        sources.iter().filter(|source| source.kind != Kind::Own).flat_map(|source| &source.damage);
    if !is_earlier && damages.any(|damage| damage.end > facts.last.index) {
        Err(Doubt::Damaged(at))
    } else {
        Ok(at)
    }
}

/// True if `newer` is of the same cluster as `older`, and has its committed entries as far as one can tell.
pub fn continues(newer: &Source, older: &Source) -> bool {
    let Some((new, old)) = newer.facts.as_ref().zip(older.facts.as_ref()).filter(|_| !older.is_blank())
    else {
        return true;
    };
    let write = |source: &Source| source.remains.as_ref()?.write_at(old.revision);
    // A running member tells no revision for the entries that it has not applied.
    let is_revision_known = newer.kind != Kind::Running || new.commit >= old.commit;
    is_one_cluster(newer, older)
        && new.last.index >= old.commit
        && (newer.revision >= old.revision || !is_revision_known)
        && write(newer).zip(write(older)).is_none_or(|(new, old)| new == old)
}

/// A file does not name its cluster, but lists the present and the removed members. A salvaged one may list none.
pub fn is_one_cluster(one: &Source, other: &Source) -> bool {
    let Some((a, b)) = one.facts.as_ref().zip(other.facts.as_ref()) else { return false };
    if a.cluster_id != 0 && b.cluster_id != 0 {
        return a.cluster_id == b.cluster_id;
    }
    let has_had =
        |source: &Source, id| source.remains.as_ref().is_some_and(|it| it.state.members().is_removed(id));
    std::ptr::eq(one, other)
        || a.members.iter().any(|peer| b.peer(peer.id).is_some() || has_had(other, peer.id))
        || b.members.iter().any(|peer| has_had(one, peer.id))
}
