//! Decides whether one source contains another, and so which one is restored.
//!
//! The keys decide wherever compaction has left them. Where it has not, and for a running member, the ends of the logs
//! do, but only within one cluster. Everything else is a doubt for the operator.

use std::cmp::Reverse;

use member::restart::recover::{Fate, Likeness, RecoveryPoint, Remains};
use messages::log::EntryId;

use super::source::{Data, Kind, Source, usable};

/// Why the operator must name a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    NothingIntact,
    Unrelated,
    /// The newest source may have wrong keys.
    Suspect,
    /// A damaged source may have more than the newest intact one, which has this position among the sources.
    Damaged(usize),
}

/// The loss that one source suffers if another is restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    Nothing,
    /// Entries that its member never saw committed, and that a later leader has replaced.
    Overruled,
    /// The writes with which it continues the restored data.
    Later,
    Other,
}

/// Returns the position of the source that contains all others. With `is_earlier`, only a backup has the wanted moment.
pub fn newest(sources: &[Source], is_earlier: bool) -> Result<usize, Doubt> {
    let mut all: Vec<_> =
        usable(sources).filter(|(_, it, _)| !is_earlier || it.kind == Kind::Backup).collect();
    // Sources with the same keys may still differ in leases and members, so the end of the log counts first.
    all.sort_by_key(|(_, source, data)| Reverse((data.point.last, source.damage.is_none(), source.kind)));

    let mut doubt = if all.is_empty() { Doubt::NothingIntact } else { Doubt::Unrelated };
    for &(at, source, data) in &all {
        if !all.iter().all(|(_, other, theirs)| supersedes(data, other.kind, theirs)) {
            continue;
        }
        if is_suspect(source, sources) {
            doubt = Doubt::Suspect;
            continue;
        }
        let is_short = !is_earlier && sources.iter().any(|other| may_have_had_more(other, data));
        return if is_short { Err(Doubt::Damaged(at)) } else { Ok(at) };
    }
    Err(doubt)
}

/// True if a majority has contradicted this source, or the alarm CORRUPT may mean it.
pub fn is_suspect(source: &Source, sources: &[Source]) -> bool {
    // A backup's writer compares its base with the other members itself.
    let Some(Data { facts, .. }) = source.data.as_ref().filter(|_| source.kind != Kind::Backup) else {
        return false;
    };
    match facts.member_id {
        // A database does not tell whose it is.
        0 => !facts.suspects.is_empty(),
        id => facts.suspects.contains(&0) || usable(sources).any(|(.., it)| it.facts.suspects.contains(&id)),
    }
}

fn may_have_had_more(source: &Source, chosen: &Data) -> bool {
    // Damage to this host's own data is the usual reason for a restore.
    let Some(damage) = source.damage.as_ref().filter(|_| source.kind < Kind::Replaced) else { return false };
    let is_same_log = source.data.as_ref().is_none_or(|data| End::of(data).is_of(&chosen.point));
    !is_same_log || damage.end.is_none_or(|end| end > chosen.point.last.index)
}

/// True if `newer` may be preferred without a question.
fn supersedes(newer: &Data, kind: Kind, older: &Data) -> bool {
    // A cluster that was taken back is contained in the past that it has abandoned, until its first write.
    let may_be_taken_back = match older.unchanged_origin() {
        Some(origin) => !origin.is_newest,
        None => !matches!(kind, Kind::File | Kind::Backup),
    };
    let is_descendant = newer.kept_points().any(|point| End::of(older).is_of(point));

    loss(newer, older) <= Loss::Overruled
        && (is_descendant || !may_be_taken_back || older.is_blank() || contains(older, newer))
}

pub fn loss(chosen: &Data, other: &Data) -> Loss {
    if contains(chosen, other) {
        Loss::Nothing
    } else if overrules(chosen, other) {
        Loss::Overruled
    } else if contains(other, chosen) {
        Loss::Later
    } else {
        Loss::Other
    }
}

/// The first revision at which two sources are known to differ.
pub fn fork(one: &Data, other: &Data) -> Option<i64> {
    let (newer, older) = if one.revision() < other.revision() { (other, one) } else { (one, other) };
    match newer.remains.as_ref()?.compare(older.remains.as_ref()?, older.revision()) {
        Ok(Likeness::Differs(revision)) => Some(revision),
        _ => None,
    }
}

/// True if a restore of `cluster` has shown this data to the operator, who has given it up.
pub fn is_listed(cluster: &Data, old: &Data) -> bool {
    let end = End::of(old);
    cluster.points().any(|listed| match listed.fate {
        Fate::Kept => false,
        _ if listed.digest == old.point.digest => true,
        // The member was running, and has shown only its log.
        _ if listed.digest.is_none()
            && (listed.member_id, listed.last) == (old.point.member_id, old.point.last) =>
        {
            true
        }
        Fate::Later => end.is_of(listed) && listed.spans(old.revision()) && fork(cluster, old).is_none(),
        Fate::Other => false,
    })
}

/// A place in a source's history.
pub(super) struct End {
    point: RecoveryPoint,
    /// The members at that time, without the removed ones.
    member_ids: Vec<u64>,
}

impl End {
    pub fn of(data: &Data) -> End {
        End { point: data.point.clone(), member_ids: data.facts.members.iter().map(|peer| peer.id).collect() }
    }

    /// True if `later` is of the same cluster. A file does not name its cluster, but lists the members.
    pub fn is_of(&self, later: &RecoveryPoint) -> bool {
        let ids = [self.point.cluster_id, later.cluster_id];
        (ids.contains(&0) || ids[0] == ids[1]) && later.knows(&self.member_ids)
    }

    fn is_in_log_of(&self, later: &RecoveryPoint) -> bool {
        let EntryId { term, index } = self.point.last;
        // A database of etcd 3.4 has no term.
        self.is_of(later) && index <= later.last.index && (term <= later.last.term || later.last.term == 0)
    }
}

fn contains(newer: &Data, older: &Data) -> bool {
    // The result of a restore is as good as its source, although its revision and its IDs are new.
    let source = older.unchanged_origin().map(|origin| End {
        point: origin.point.clone(),
        member_ids: origin.members.iter().map(|peer| peer.id).collect(),
    });
    std::ptr::eq(newer, older)
        || older.is_blank()
        || source.into_iter().chain([End::of(older)]).any(|end| reaches(newer, older, &end))
}

fn overrules(newer: &Data, older: &Data) -> bool {
    let mut committed = End::of(older);
    committed.point.last.index = older.facts.commit;
    committed.point.old_revision = older.facts.revision;
    committed.point.digest = None;

    let has_later_leader =
        |it: &RecoveryPoint| committed.is_in_log_of(it) && it.last.term > older.point.last.term;
    older.facts.commit < older.point.last.index
        && newer.kept_points().any(has_later_leader)
        && reaches(newer, older, &committed)
}

/// True if `newer` holds the history of `older` up to `end`.
fn reaches(newer: &Data, older: &Data, end: &End) -> bool {
    let revision = end.point.old_revision;
    let is_in_log = newer.kept_points().any(|kept| end.is_in_log_of(kept) && kept.spans(revision));
    let (Some(new), Some(old)) = (&newer.remains, &older.remains) else {
        // A running member tells no revision for the entries that it has not applied.
        let is_unapplied = newer.remains.is_none() && newer.facts.commit < end.point.last.index;
        return is_in_log || is_unapplied && end.is_in_log_of(&newer.point);
    };

    let at_revision =
        || newer.kept_points().filter(|kept| kept.old_revision == revision && kept.digest.is_some());
    if at_revision().any(|kept| kept.digest == end.point.digest) {
        return true;
    }

    // Users and leases change without a revision.
    let auth = |it: &Remains| (it.state.auth().revision(), it.state.auth().is_enabled());
    let has_later_entries = !is_in_log && at_revision().any(|kept| end.is_of(kept));
    if newer.revision() < revision || newer.is_blank() || auth(new) < auth(old) || has_later_entries {
        return false;
    }

    // A salvaged snapshot lists no members, and may lack any write before its last.
    let has_holes =
        newer.kept_points().any(|kept| kept.member_ids.is_empty() && kept.old_revision >= revision);
    match new.compare(old, revision) {
        Ok(Likeness::SameState) => true,
        Ok(Likeness::SameWrite) => is_in_log || !has_holes,
        Ok(Likeness::Hidden) => is_in_log,
        Ok(Likeness::Differs(_)) | Err(_) => false,
    }
}
