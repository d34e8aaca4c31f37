//! Decides whether one source contains another, and so which one is restored.
//!
//! The keys decide wherever compaction has left them. Where it has not, and for a running member, the ends of the logs
//! do, but only within one cluster. Everything else is a doubt for the operator.

use std::cmp::Reverse;

use member::restart::recover::{Fate, Likeness, RecoveryPoint, Remains};
use messages::log::EntryId;

use super::source::{Data, Kind, Source, usable};

/// Marks the point with which a restore to an earlier moment lists all later entries.
pub(super) const ANY_END: EntryId = EntryId { term: u64::MAX, index: u64::MAX };

/// Why the operator must name a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    NothingIntact,
    Unrelated,
    /// The unused result of an earlier command is newer than all that this one names.
    Corrected,
    /// A source may have wrong keys, and then so may one that contains it.
    Suspect,
    /// A damaged source may have more than the newest intact one, which has this position among the sources.
    Damaged(usize),
}

/// The loss that one source suffers if another is restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    Nothing,
    /// This many writes, unless later ones have replaced them. The logs say so, but compaction has removed the proof.
    Unproven(u64),
    /// Entries that its member never saw committed, and that a later leader has replaced.
    Overruled,
    /// The writes with which it continues the restored data.
    Later,
    Other,
}

/// The sources that the operator's flags leave in question.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Among {
    All,
    /// The sources in `--from`. The data of the last rehearsal must not win against them.
    Given,
    /// Only a backup has an earlier moment.
    Backups,
}

/// Returns the position of the source that contains all others.
pub fn newest(sources: &[Source], among: Among) -> Result<usize, Doubt> {
    let is_in_question = |kind| match among {
        Among::All => true,
        Among::Given => kind < Kind::Replaced,
        Among::Backups => kind == Kind::Backup,
    };
    let mut all: Vec<_> = usable(sources).filter(|(_, source, _)| is_in_question(source.kind)).collect();
    if all.is_empty() {
        return Err(Doubt::NothingIntact);
    }
    if all.iter().any(|(.., data)| is_suspect(data, sources)) {
        return Err(Doubt::Suspect);
    }

    // Sources with the same keys may still differ in leases and members, so the end of the log counts first.
    all.sort_by_key(|(_, source, data)| Reverse((data.point.last, source.damage.is_none(), source.kind)));
    let best = all.iter().find(|(.., data)| all.iter().all(|(.., other)| supersedes(data, other)));
    let &(at, _, data) = best.ok_or(Doubt::Unrelated)?;

    // The operator may have corrected `--from`. But that result may also be the last copy of its source.
    let mut originals =
        all.iter().filter(|(_, it, data)| it.kind < Kind::Replaced || !data.is_just_restored());
    let has_given = all.iter().any(|(_, it, _)| it.kind.is_given());
    if has_given && data.is_just_restored() && !originals.any(|(.., it)| contains(it, data).is_some()) {
        return Err(Doubt::Corrected);
    }

    let is_short = among != Among::Backups && sources.iter().any(|other| may_have_had_more(other, data));
    if is_short { Err(Doubt::Damaged(at)) } else { Ok(at) }
}

/// True if a majority has contradicted this source, or the alarm CORRUPT may mean it.
pub fn is_suspect(Data { facts, .. }: &Data, sources: &[Source]) -> bool {
    match facts.member_id {
        // A database does not tell whose it is.
        0 => !facts.suspects.is_empty(),
        id => facts.suspects.contains(&0) || usable(sources).any(|(.., it)| it.facts.suspects.contains(&id)),
    }
}

fn may_have_had_more(source: &Source, chosen: &Data) -> bool {
    // Damage to this host's own data is the usual reason for a restore.
    let Some(damage) = source.damage.as_ref().filter(|_| source.kind < Kind::Replaced) else { return false };
    let is_same_log = source.data.as_ref().is_none_or(|data| is_of(&data.point, &chosen.point));
    !is_same_log || damage.end.is_none_or(|end| end > chosen.point.last.index)
}

/// True if `newer` may be preferred without a question.
fn supersedes(newer: &Data, older: &Data) -> bool {
    // The operator is sent to that member's host, where the keys are compared.
    if newer.remains.is_none() && !older.is_member() && newer.revision() > older.revision() {
        return true;
    }

    // A cluster that was taken back is contained in the past that it has abandoned, until its first write.
    let is_descendant = newer.kept_points().any(|point| is_of(&older.point, point));
    let may_be_taken_back = match older.unchanged_origin() {
        _ if older.is_reset && !newer.is_member() => true,
        Some(origin) => !is_descendant && !origin.is_newest,
        None => !is_descendant && older.is_member(),
    };

    match loss(newer, older) {
        // A snapshot or a backup may be of any past, so it needs proof against a member.
        Loss::Unproven(_) | Loss::Overruled if older.is_member() && !newer.is_member() => false,
        Loss::Later | Loss::Other => false,
        _ => !may_be_taken_back || older.is_blank() || contains(older, newer).is_some(),
    }
}

pub fn loss(chosen: &Data, other: &Data) -> Loss {
    if let Some(loss) = contains(chosen, other) {
        loss
    } else if overrules(chosen, other) {
        Loss::Overruled
    } else if contains(other, chosen).is_some() {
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
    cluster.points().any(|listed| match listed.fate {
        Fate::Kept => false,
        _ if listed.digest == old.point.digest => true,
        // The member was running, and has shown only its log.
        _ if listed.digest.is_none()
            && (listed.member_id, listed.last) == (old.point.member_id, old.point.last) =>
        {
            true
        }
        Fate::Later => {
            is_of(&old.point, listed)
                && listed.first_revision == old.point.first_revision
                && (listed.last == ANY_END || listed.spans(old.revision()) && fork(cluster, old).is_none())
        }
        Fate::Other => false,
    })
}

/// True if both points are of one cluster. A file does not name its cluster, but lists the members.
pub(super) fn is_of(end: &RecoveryPoint, later: &RecoveryPoint) -> bool {
    let ids = [end.cluster_id, later.cluster_id];
    // All members may have been replaced since a snapshot was saved.
    let is_outlived = end.member_id == 0 && end.member_ids.iter().any(|id| later.removed_ids.contains(id));
    (ids.contains(&0) || ids[0] == ids[1]) && (later.knows(&end.member_ids) || is_outlived)
}

fn is_in_log_of(end: &RecoveryPoint, later: &RecoveryPoint) -> bool {
    let EntryId { term, index } = end.last;
    // A database of etcd 3.4 has no term.
    is_of(end, later) && index <= later.last.index && (term <= later.last.term || later.last.term == 0)
}

/// Returns `None` unless `newer` holds the history of `older`.
fn contains(newer: &Data, older: &Data) -> Option<Loss> {
    if std::ptr::eq(newer, older) || older.is_blank() {
        return Some(Loss::Nothing);
    }

    // The result of a restore is as good as its source, although its revision and its IDs are new.
    let source = older.unchanged_origin().map(|origin| &origin.point);
    source.into_iter().chain([&older.point]).find_map(|end| reaches(newer, older, end))
}

fn overrules(newer: &Data, older: &Data) -> bool {
    let committed = RecoveryPoint {
        last: EntryId { index: older.facts.commit, ..older.point.last },
        old_revision: older.facts.revision,
        digest: None,
        ..older.point.clone()
    };

    let has_later_leader =
        |it: &RecoveryPoint| is_in_log_of(&committed, it) && it.last.term > committed.last.term;
    committed.last < older.point.last
        && newer.kept_points().any(has_later_leader)
        && reaches(newer, older, &committed).is_some()
}

/// Like [`contains`], for the history up to `end`.
fn reaches(newer: &Data, older: &Data, end: &RecoveryPoint) -> Option<Loss> {
    let revision = end.old_revision;
    let is_in_log = newer.kept_points().any(|kept| is_in_log_of(end, kept) && kept.spans(revision));
    let (Some(new), Some(old)) = (&newer.remains, &older.remains) else {
        // A running member tells no revision for the entries that it has not applied.
        let is_unapplied = newer.remains.is_none() && newer.facts.commit < end.last.index;
        return (is_in_log || is_unapplied && is_in_log_of(end, &newer.point)).then_some(Loss::Nothing);
    };

    let at_revision =
        || newer.kept_points().filter(|kept| kept.old_revision == revision && kept.digest.is_some());
    if at_revision().any(|kept| kept.digest == end.digest) {
        return Some(Loss::Nothing);
    }

    // Users and leases change without a revision.
    let auth = |it: &Remains| (it.state.auth().revision(), it.state.auth().is_enabled());
    let has_later_entries = !is_in_log && at_revision().any(|kept| is_of(end, kept));
    if newer.revision() < revision || newer.is_blank() || auth(new) < auth(old) || has_later_entries {
        return None;
    }

    // A salvaged snapshot lists no members, and may lack any write before its last.
    let has_holes =
        newer.kept_points().any(|kept| kept.member_ids.is_empty() && kept.old_revision >= revision);
    match new.compare(old, revision).ok()? {
        Likeness::SameState => Some(Loss::Nothing),
        Likeness::SameWrite if !has_holes => Some(Loss::Nothing),
        Likeness::SameWrite | Likeness::Hidden(0) => is_in_log.then_some(Loss::Nothing),
        Likeness::Hidden(missing) => is_in_log.then_some(Loss::Unproven(missing)),
        Likeness::Differs(_) => None,
    }
}
