//! Chooses the branch that holds a target, or says why there is none.
//!
//! A restored cluster repeats the revisions of its source, and two clusters may write to one store. So several branches
//! that hold the target must agree on an entry, which by raft's rules makes all entries before it equal. The latest state
//! is that of the newest timeline, if that is known to continue or replace all others.

use follow::Position;
use jiff::{SignedDuration, Timestamp};

use super::{Chain, Flaw, LogBranch, MARK_GAP_MAX, Relation, Timeline, histories, spans, timelines};
use crate::{archive::Archive, candidate::Candidate, error::Error, format::name::ChainName, moment::show};

/// Branches that end within this time of the newest may all be the latest. A writer takes less to stand down.
const CONCURRENT_WINDOW: SignedDuration = SignedDuration::from_secs(60);
/// An error lists this many of the newest spans.
const SPANS_SHOWN: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Latest,
    Time(Timestamp),
    Revision(i64),
}

/// Returns a restorable branch that ends with the object that holds `target`. `selector` is empty, `CHAIN` or
/// `CHAIN/DIGEST`, with the first digits of a log object's digest.
pub fn choose(
    archive: &Archive,
    chains: &[Chain],
    target: Target,
    selector: &str,
) -> Result<LogBranch, Error> {
    if let Some(later) = archive.later_format()?
        && selector.is_empty()
    {
        return Err(Error::Target(format!(
            "{later:?} has a newer format; use a newer quorate, or name a --chain"
        )));
    }

    let mut branches = select(chains, selector)?;
    let timelines = timelines(chains);
    if target == Target::Latest && selector.is_empty() {
        let present =
            present_timelines(archive, &timelines).ok_or_else(|| offer_histories(archive, chains))?;
        branches.retain(|branch| present.iter().any(|timeline| timeline.holds(branch.chain())));
    }

    let sound = branches.iter().filter(|branch| branch.flaw.is_none());
    let mut holders: Vec<LogBranch> = match target {
        Target::Latest => latest(archive, &branches)?,
        Target::Time(time) => sound.filter_map(|branch| branch.up_to(time)).collect(),
        Target::Revision(revision) => {
            let holders =
                sound.filter(|branch| (branch.first().revision..=branch.last().revision).contains(&revision));
            holders.map(|branch| branch.clone().cut(|range| range.revision >= revision)).collect()
        }
    };

    let merit = |branch: &LogBranch| match target {
        Target::Latest => branch.last().last.index.0,
        Target::Time(_) => 0,
        // A base at the revision itself may hold later changes to leases and users.
        Target::Revision(revision) if branch.first().revision == revision => {
            u64::MAX - 1 - branch.first().last.index.0
        }
        Target::Revision(_) => u64::MAX,
    };

    // The newest base leaves the least to replay.
    holders.sort_by_key(|branch| {
        (
            target == Target::Latest || !branch.is_unsound,
            merit(branch),
            !branch.is_unsound,
            branch.chain().started,
            branch.reach(),
        )
    });

    let Some(best) = holders.pop() else { return Err(outside(&branches, target)) };
    for other in &holders {
        let is_one_timeline =
            timelines.iter().any(|timeline| timeline.holds(best.chain()) && timeline.holds(other.chain()));
        if !is_one_history(archive, [&best, other], is_one_timeline)? {
            return Err(ambiguous([other, &best]));
        }
    }
    Ok(best)
}

/// True if `chain` is of the newest history, and that is not known to continue the others. It may then be an emptied cluster's.
pub fn is_only_newest(archive: &Archive, chains: &[Chain], chain: ChainName) -> bool {
    let newest = histories(chains).into_iter().find(|history| !history.iter().all(Timeline::is_unfinished));
    newest.iter().flatten().any(|timeline| timeline.holds(chain))
        && present_timelines(archive, &timelines(chains)).is_none()
}

fn select(chains: &[Chain], selector: &str) -> Result<Vec<LogBranch>, Error> {
    let (name, digest) = selector.split_once('/').unwrap_or((selector, ""));
    let chosen = chains.iter().filter(|chain| name.is_empty() || chain.name.to_string() == name);
    let mut branches: Vec<LogBranch> = chosen.flat_map(Chain::branches).collect();
    branches.retain(|branch| {
        branch.logs.iter().any(|log| digest.is_empty() || log.digest.to_string().starts_with(digest))
    });
    match (branches.is_empty(), selector) {
        (false, _) => Ok(branches),
        (true, "") => Err(Error::Target("the backup location holds no backup".into())),
        (true, _) => Err(Error::Target(format!(
            "the backup location holds no chain {selector:?}; see `quorate backup list`"
        ))),
    }
}

/// Returns the newest timeline, those that share an entry with it, and the unfinished ones. Returns `None` if another
/// remains that no restore has replaced.
fn present_timelines<'a>(archive: &Archive, timelines: &'a [Timeline<'a>]) -> Option<Vec<&'a Timeline<'a>>> {
    let (unfinished, mut others): (Vec<_>, Vec<_>) =
        timelines.iter().partition(|timeline| timeline.is_unfinished());
    let mut present: Vec<&Timeline<'_>> = others.pop().into_iter().collect();

    // Hosts that begin at once, or that may not list the store, have no notes of each other.
    let overlaps = |one: &Timeline<'_>, other: &Timeline<'_>| {
        let branches = other.branches();
        one.branches()
            .iter()
            .any(|a| branches.iter().any(|b| extends(archive, a, b) || extends(archive, b, a)))
    };

    let mut next = 0;
    while let Some(timeline) = present.get(next).copied() {
        others.retain(|other| timeline.relation(other) == Relation::Unknown);
        present.extend(others.extract_if(.., |other| overlaps(timeline, other)));
        next += 1;
    }

    others.is_empty().then(|| [present, unfinished].concat())
}

fn offer_histories(archive: &Archive, chains: &[Chain]) -> Error {
    let mut candidates = Vec::new();
    for history in histories(chains) {
        let Some(branches) =
            history.iter().find(|timeline| !timeline.is_unfinished()).map(Timeline::branches)
        else {
            continue;
        };
        match latest(archive, &branches) {
            Err(Error::Choice(several)) => candidates.extend(several),
            _ => {
                let branch =
                    furthest(archive, &branches).or(branches.iter().max_by_key(|branch| branch.reach()));
                candidates.extend(branch.map(|branch| Candidate::new(branch.tip())));
            }
        }
    }
    Error::Choice(candidates)
}

/// Returns the newest restorable branch, or one that goes beyond it with earlier times, because one of the clocks was
/// wrong.
fn furthest<'a>(archive: &Archive, branches: &'a [LogBranch]) -> Option<&'a LogBranch> {
    let sound = || branches.iter().filter(|branch| branch.flaw.is_none());
    let further = |short: &&'a LogBranch| {
        sound().find(|long| long.last().last.index > short.last().last.index && extends(archive, short, long))
    };
    std::iter::successors(sound().max_by_key(|branch| branch.reach()), further).last()
}

/// Returns the branches that were being written at the end. Refuses to pass over a newer branch that is damaged.
fn latest(archive: &Archive, branches: &[LogBranch]) -> Result<Vec<LogBranch>, Error> {
    let Some(newest) = furthest(archive, branches) else { return Ok(Vec::new()) };
    let until = newest.last().until;
    let end = newest.last().last;

    // A forced start goes back by some entries, and writes others in their place.
    let is_further = |branch: &LogBranch| {
        branch.chain().cluster_id == newest.chain().cluster_id
            && branch.last().last.index > end.index
            && !matches!(has_entry(archive, branch, end), Ok(Some(false)))
    };

    let is_newer = |(branch, flaw): &(&LogBranch, Flaw)| match flaw {
        // The previous chain goes on while a base is written, but its last object may be a moment older.
        Flaw::NoPart { was_complete: false, .. } => {
            branch.last().until.duration_since(newest.reach().time) > MARK_GAP_MAX
        }
        _ => branch.reach() > newest.reach() || is_further(branch),
    };
    let mut newer = branches.iter().filter_map(|branch| Some((branch, branch.flaw?))).filter(is_newer);
    if let Some((branch, flaw)) = newer.next() {
        return Err(Error::Missing(format!(
            "{}. The backup reaches {}, but can be restored only up to --to-time {}",
            branch.describe(flaw),
            show(newer.map(|(branch, _)| branch.last().until).fold(branch.last().until, Ord::max)),
            show(until)
        )));
    }

    let sound = || branches.iter().filter(|branch| branch.flaw.is_none());
    if let Some(other) = sound().find(|branch| is_further(branch)) {
        return Err(ambiguous([other, newest]));
    }

    let is_recent = |branch: &LogBranch| {
        branch.last().until >= newest.chain().started
            && until.duration_since(branch.last().until).abs() <= CONCURRENT_WINDOW
    };
    Ok(sound().filter(|branch| branch.tip() == newest.tip() || is_recent(branch)).cloned().collect())
}

/// Returns `None` if the entry's index is outside the branch.
fn has_entry(archive: &Archive, branch: &LogBranch, entry: Position) -> Result<Option<bool>, Error> {
    let holder = branch.logs.iter().find(|log| log.range().last.index >= entry.index);
    let Some(holder) = holder else { return Ok(None) };
    if entry.index < branch.first().last.index {
        return Ok(None);
    }

    // An object's name has its last entry, which saves reading it and needs no key.
    if holder.range().last.index == entry.index {
        return Ok(Some(holder.range().last.agrees(entry)));
    }
    Ok(Some(archive.read_log(holder)?.entries.iter().any(|found| Position::of(found).agrees(entry))))
}

/// True if `long` is proved to hold the last entry of `short`.
fn extends(archive: &Archive, short: &LogBranch, long: &LogBranch) -> bool {
    let has = |entry| matches!(has_entry(archive, long, entry), Ok(Some(true)));
    let is_anchored =
        || short.anchors().next().map_or(short.chain() == long.chain(), |anchor| has(anchor.range().last));
    short.chain().cluster_id == long.chain().cluster_id && has(short.last().last) && is_anchored()
}

fn is_one_history(
    archive: &Archive,
    mut branches: [&LogBranch; 2],
    is_one_timeline: bool,
) -> Result<bool, Error> {
    branches.sort_by_key(|branch| branch.last().last.index);
    let [short, long] = branches;
    let end = short.last();
    let start = long.first();
    if short.chain().cluster_id != long.chain().cluster_id {
        return Ok(false);
    }

    // Without a common entry, one must have begun where the other has ended.
    let is_adjacent = is_one_timeline
        && end.revision <= start.revision
        && end.until.duration_since(start.from) <= MARK_GAP_MAX;
    Ok(has_entry(archive, long, end.last)?.unwrap_or(is_adjacent))
}

fn ambiguous(branches: [&LogBranch; 2]) -> Error {
    Error::Choice(branches.map(|branch| Candidate::new(branch.tip())).into())
}

/// The error for a target that no restorable branch holds.
fn outside(branches: &[LogBranch], target: Target) -> Error {
    let reaches = |branch: &&LogBranch| match target {
        Target::Latest => true,
        Target::Time(time) => (branch.chain().started..=branch.last().until).contains(&time),
        Target::Revision(revision) => {
            revision <= branch.last().revision
                && (branch.flaw == Some(Flaw::NoPredecessor) || revision >= branch.first().revision)
        }
    };
    let flawed = branches
        .iter()
        .filter(reaches)
        .filter_map(|branch| Some((branch, branch.flaw?)))
        .min_by_key(|(branch, _)| branch.reach());

    let mut text = match (flawed, target) {
        (Some((branch, flaw)), _) => branch.describe(flaw),
        (None, Target::Time(time)) => format!("the backup does not hold the time {}", show(time)),
        (None, Target::Revision(revision)) => format!("the backup does not hold revision {revision}"),
        (None, Target::Latest) => "the backup location holds no backup".into(),
    };

    let spans = spans(branches);
    text += if spans.is_empty() { ". Nothing can be restored." } else { ". These periods can be restored:" };
    if spans.len() > SPANS_SHOWN {
        text += "\n  (`quorate backup list` shows the earlier ones)";
    }
    for span in &spans[spans.len().saturating_sub(SPANS_SHOWN)..] {
        let from = show(span.from);
        let until = show(span.until);
        text +=
            &format!("\n  {from} to {until}, revisions {} to {}", span.first_revision, span.last_revision);
    }

    if flawed.is_some() { Error::Missing(text) } else { Error::Target(text) }
}
