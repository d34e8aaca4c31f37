//! Decides whether one source contains another, and so which one is restored.
//!
//! Sources are compared by their keys, as far as compaction has left them. Beyond that, and for a running member, they
//! are compared by their last log entries, but only within one cluster. In any other case the operator must choose.
//!
//! Without a member, a longer log is only a *guess*: after a rollback by `etcdutl`, the abandoned past has the longer one.

use std::cmp::Reverse;

use member::{
    comparison::Likeness,
    restart::recover::{Fate, RecoveryPoint, Remains},
};
use messages::log::EntryId;
use units::{Index, MemberId, Term};

use super::source::{Candidate, Data, Kind, Source, candidates};

/// The last entry of the point with which a point-in-time restore gives up all later entries of the old cluster.
pub(super) const ANY_END: EntryId = EntryId { term: Term::MAX, index: Index::MAX };

/// Why the operator must name a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChoiceError {
    NothingIntact,
    /// No source supersedes all others.
    Unrelated,
    /// The choice would be a guess; see [`is_guess`].
    Guess,
    /// An earlier restore, whose result has had no write yet, used newer data than any that this command names.
    NewerAlreadyRestored,
    /// A source may have wrong keys, and then so may one that contains it.
    Suspect,
    /// A damaged source may have more than the newest intact one, which has this position among the sources.
    Damaged(usize),
}

/// The loss that one source suffers if another is restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    Nothing,
    /// Some writes, unless later ones have replaced them. The logs say so, but compaction has removed the proof.
    /// The fields are those of [`Likeness::Hidden`].
    Unproven {
        missing: u64,
        is_related: bool,
    },
    /// Entries that its member never saw committed, and that a later leader has replaced.
    Overruled,
    /// The writes with which it continues the restored data.
    Later,
    Other,
}

/// The sources that may be chosen, according to the operator's flags.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Eligible {
    All,
    /// The sources in `--from`. The data of the last rehearsal must not win against them.
    Given,
    /// The continuous backups, since only they allow a point-in-time restore.
    Backups,
}

/// Decides between sources that each supersede all others. The greatest rank wins; the fields count in this order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// Sources with the same keys may still differ in leases and members, so the more up-to-date log counts first.
    last_entry: EntryId,
    /// A damaged source was read only in part.
    is_intact: bool,
    /// Only breaks a tie, since it says nothing about the data.
    kind: Kind,
}

impl Rank {
    fn of(candidate: &Candidate<'_>) -> Rank {
        Rank {
            last_entry: candidate.data.point.last,
            is_intact: candidate.source.damage.is_none(),
            kind: candidate.source.kind,
        }
    }
}

/// Returns the position of the source that contains all others.
pub fn newest(sources: &[Source], eligible: Eligible) -> Result<usize, ChoiceError> {
    let is_eligible = |kind: Kind| match eligible {
        Eligible::All => true,
        Eligible::Given => !kind.is_in_data_dir(),
        Eligible::Backups => kind == Kind::Backup,
    };
    let mut all: Vec<_> = candidates(sources).filter(|it| is_eligible(it.source.kind)).collect();
    if all.is_empty() {
        return Err(ChoiceError::NothingIntact);
    }
    if all.iter().any(|it| is_suspect(it.data, sources)) {
        return Err(ChoiceError::Suspect);
    }

    all.sort_by_key(|it| Reverse(Rank::of(it)));
    let best = all.iter().find(|it| all.iter().all(|other| supersedes(it.data, other.data)));
    let &Candidate { at, data, .. } = best.ok_or(ChoiceError::Unrelated)?;

    // If the result of an earlier restore wins, the operator may have changed `--from` to older data on purpose. But
    // that result may also be the last copy of its source, so neither is dropped without asking.
    let mut originals =
        all.iter().filter(|it| !it.source.kind.is_in_data_dir() || !it.data.is_just_restored());
    let has_given = all.iter().any(|it| it.source.kind.is_given());
    if has_given && data.is_just_restored() && !originals.any(|it| contains(it.data, data).is_some()) {
        return Err(ChoiceError::NewerAlreadyRestored);
    }

    let may_lack_writes =
        eligible != Eligible::Backups && sources.iter().any(|other| may_have_had_more(other, data));
    if may_lack_writes { Err(ChoiceError::Damaged(at)) } else { Ok(at) }
}

/// True if a majority has contradicted this source, or the alarm CORRUPT may mean it.
pub fn is_suspect(Data { facts, .. }: &Data, sources: &[Source]) -> bool {
    match facts.member_id {
        // A database file does not record its member's ID, so any alarm may apply to it.
        MemberId::NONE => !facts.suspects.is_empty(),
        // An alarm for the ID 0 applies to all members.
        id => {
            facts.suspects.contains(&MemberId::NONE)
                || candidates(sources).any(|it| it.data.facts.suspects.contains(&id))
        }
    }
}

/// True if `source` is damaged, and its unreadable part may have writes that `chosen` lacks.
fn may_have_had_more(source: &Source, chosen: &Data) -> bool {
    let Some(damage) = &source.damage else { return false };
    // Damage to this host's own data is the usual reason for a restore.
    if source.kind.is_in_data_dir() {
        return false;
    }

    let is_same_log = source.data.as_ref().is_none_or(|data| is_same_cluster(&data.point, &chosen.point));
    !is_same_log || damage.end.is_none_or(|end| end > chosen.point.last.index)
}

/// True if `newer` may be preferred to `older` without asking the operator.
fn supersedes(newer: &Data, older: &Data) -> bool {
    // Choosing a running member only sends the operator to its host, where the keys are compared.
    if newer.is_running() && !older.is_member() && newer.revision() > older.revision() {
        return true;
    }

    // A cluster that was rolled back on purpose is a prefix of the history that it has abandoned, until its first
    // write. Preferring the longer history would undo the rollback.
    let is_descendant = newer.kept_points().any(|point| is_same_cluster(&older.point, point));
    let may_be_rolled_back = match older.unchanged_origin() {
        _ if older.is_from_etcdutl && !newer.is_member() => true,
        Some(origin) => !is_descendant && !origin.is_newest,
        None => !is_descendant && older.is_member(),
    };

    match loss(newer, older) {
        // A snapshot or a backup may come from a diverged history, so only its keys can prove that it contains a member.
        Loss::Unproven { .. } | Loss::Overruled if older.is_member() && !newer.is_member() => false,
        Loss::Later | Loss::Other => false,
        _ => !may_be_rolled_back || older.is_blank() || contains(older, newer).is_some(),
    }
}

/// Returns the loss of `other` if `chosen` is restored.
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

/// The members that have served the past of `chosen`. A running one shows no keys, so it must end at the same revision.
pub(super) fn witnesses<'a>(chosen: &Data, sources: &'a [Source]) -> impl Iterator<Item = &'a Data> {
    candidates(sources)
        .map(|it| it.data)
        .filter(|it| it.is_member() && (!it.is_running() || it.revision() == chosen.revision()))
        .filter(|it| !it.is_blank() && !it.is_just_restored())
        .filter(|it| matches!(loss(chosen, it), Loss::Nothing | Loss::Overruled | Loss::Later))
}

/// For a source whose loss is [`Loss::Unproven`]: true unless a member shows that `chosen` continues it.
pub(super) fn is_guess(chosen: &Data, other: &Data, sources: &[Source]) -> bool {
    !witnesses(chosen, sources)
        .any(|member| std::ptr::eq(member, chosen) || contains(member, other).is_some())
}

/// The first revision at which two sources are known to differ.
pub fn divergence(one: &Data, other: &Data) -> Option<i64> {
    one.remains
        .as_ref()?
        .keys()
        .first_conflict(other.remains.as_ref()?.keys(), one.revision().min(other.revision()))
        .ok()?
}

/// True if nothing shows that `old` has another past than the data that was restored when `listed` was given up.
fn shares_restored_past(cluster: &Data, old: &Data, listed: &RecoveryPoint) -> bool {
    let Some((new_keys, old_keys)) = cluster.remains.as_ref().zip(old.remains.as_ref()) else { return true };
    let kept = cluster.kept_points().filter(|kept| kept.revision == listed.revision);
    match kept.map(|kept| kept.old_revision).max() {
        Some(restored) if restored < old.revision() => {
            matches!(new_keys.keys().first_conflict(old_keys.keys(), restored), Ok(None))
        }
        _ => new_keys
            .keys()
            .compare(&old_keys.writes, old.revision())
            .is_ok_and(|likeness| likeness != Likeness::Differs),
    }
}

/// True if a restore of `cluster` has shown this data to the operator, who has given it up.
pub fn was_given_up(cluster: &Data, old: &Data) -> bool {
    // A member that was running during that restore has reported its last entry, but no digest.
    let is_same_running_member = |listed: &RecoveryPoint| {
        listed.digest.is_none() && listed.member_id == old.point.member_id && listed.last == old.point.last
    };

    cluster.points().any(|listed| match listed.fate {
        Fate::Kept => false,
        _ if listed.digest == old.point.digest || is_same_running_member(listed) => true,
        Fate::Later => {
            if !is_same_cluster(&old.point, listed) || listed.first_revision != old.point.first_revision {
                return false;
            }
            listed.last == ANY_END
                || (listed.spans(old.revision()) && shares_restored_past(cluster, old, listed))
        }
        Fate::Other => false,
    })
}

/// True if both points belong to one cluster. A database file has no cluster ID, but lists the members.
pub(super) fn is_same_cluster(end: &RecoveryPoint, later: &RecoveryPoint) -> bool {
    let ids_agree = end.cluster_id == 0 || later.cluster_id == 0 || end.cluster_id == later.cluster_id;
    // All members may have been replaced since a snapshot was saved.
    let has_removed_member =
        end.member_id == MemberId::NONE && end.member_ids.iter().any(|id| later.removed_ids.contains(id));
    ids_agree && (later.knows(&end.member_ids) || has_removed_member)
}

/// True if the log that ends at `later` can include the last entry of `end`, judged by cluster, term and index.
fn is_in_log_of(end: &RecoveryPoint, later: &RecoveryPoint) -> bool {
    let EntryId { term, index } = end.last;
    // A database of etcd 3.4 has no term.
    is_same_cluster(end, later)
        && index <= later.last.index
        && (term <= later.last.term || later.last.term == Term::ZERO)
}

/// Returns `None` unless `newer` holds the history of `older`.
fn contains(newer: &Data, older: &Data) -> Option<Loss> {
    if std::ptr::eq(newer, older) || older.is_blank() {
        return Some(Loss::Nothing);
    }

    // The result of a restore is as good as its source, although its revision and its IDs are new.
    let source = older.unchanged_origin().map(|origin| &origin.point);
    source.into_iter().chain([&older.point]).find_map(|end| contains_up_to(newer, older, end))
}

/// True if `newer` has all committed entries of `older`, and a leader of a later term has replaced the rest.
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
        && contains_up_to(newer, older, &committed).is_some()
}

/// Like [`contains`], for the history up to `end`.
fn contains_up_to(newer: &Data, older: &Data, end: &RecoveryPoint) -> Option<Loss> {
    let revision = end.old_revision;
    let is_in_log = newer.kept_points().any(|kept| is_in_log_of(end, kept) && kept.spans(revision));
    let (Some(new), Some(old)) = (&newer.remains, &older.remains) else {
        // A running member reports no revision for the entries that it has not applied.
        let is_unapplied = newer.is_running() && newer.facts.commit < end.last.index;
        let has_entry = is_in_log || (is_unapplied && is_in_log_of(end, &newer.point));
        return has_entry.then_some(Loss::Nothing);
    };

    let at_revision =
        || newer.kept_points().filter(|kept| kept.old_revision == revision && kept.digest.is_some());
    if at_revision().any(|kept| kept.digest == end.digest) {
        return Some(Loss::Nothing);
    }

    // Users and leases change without a revision.
    let auth = |it: &Remains| (it.state.auth().revision(), it.state.auth().is_enabled());
    let has_later_entries = !is_in_log && at_revision().any(|kept| is_same_cluster(end, kept));
    let lacks_writes = newer.revision() < revision || newer.is_blank();
    let lacks_auth_changes = auth(new) < auth(old);
    if lacks_writes || lacks_auth_changes || has_later_entries {
        return None;
    }

    // A salvaged snapshot lists no members, and may lack any write before its last.
    let has_holes =
        newer.kept_points().any(|kept| kept.member_ids.is_empty() && kept.old_revision >= revision);
    match new.keys().compare(&old.writes, revision).ok()? {
        Likeness::SameState => Some(Loss::Nothing),
        Likeness::SameWrite if !has_holes => Some(Loss::Nothing),
        Likeness::SameWrite | Likeness::Hidden { missing: 0, .. } => is_in_log.then_some(Loss::Nothing),
        Likeness::Hidden { missing, is_related } => {
            is_in_log.then_some(Loss::Unproven { missing, is_related })
        }
        Likeness::Differs => None,
    }
}

#[cfg(test)]
mod examples;
#[cfg(test)]
mod tests;
