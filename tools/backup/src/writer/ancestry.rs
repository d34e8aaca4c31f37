//! Finds out which older chains this host's cluster continues, and records that as [`Note`]s in its own chain.
//! Retention and restores treat chains without such a link as those of unrelated clusters.
//!
//! | evidence | shows |
//! |---|---|
//! | the member's log holds one of a chain's last entries | the same timeline |
//! | the member has kept its data directory since that chain, and its revision has not fallen | the same timeline, also after a purged log |
//! | another member has kept running since that chain, and neither revision nor index has fallen | the same timeline, also on a new disk |
//! | the member was recovered from a data directory of that timeline, which had all of the timeline's entries | the same timeline |
//! | the base has the [`Label`] of a restore, and the restored cluster has ended soon after it | the same history |

use follow::{Base, Probe, Tail, Witness};
use jiff::{SignedDuration, Timestamp};
use units::Index;

use super::{
    comparison::check_source,
    context::{Context, Recovery},
};
use crate::{
    catalog::{Chain, LogBranch, Relation, Timeline, histories, timelines},
    error::Error,
    format::name::{ChainName, End, Note, token},
    label::Label,
};

/// The branches of a timeline whose ends are looked for in the log. Each search reads a segment.
const BRANCHES_SOUGHT: usize = 3;
/// The log objects of a branch that are tried, counted from its end. A forced start may have dropped the last entries.
const ANCHORS_SOUGHT: [usize; 4] = [0, 1, 4, 16];

/// All that a shipper needs to start a chain.
pub struct NewChain {
    pub base: Base,
    pub tail: Tail,
    /// See [`ChainName::started`].
    pub started: Timestamp,
    pub notes: Vec<Note>,
}

/// The tokens by which a later writer recognizes this cluster. Each is stored as a [`Note::Directory`].
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterTokens {
    directory: Option<u64>,
    witnesses: Vec<u64>,
}

impl ClusterTokens {
    pub fn of_host(cx: &Context) -> ClusterTokens {
        ClusterTokens { directory: cx.host.directory(), witnesses: Vec::new() }
    }

    /// Asks the other members too.
    pub fn of_cluster(cx: &Context) -> ClusterTokens {
        let identify = |Witness { cluster_id, member_id, started_ms }| {
            token(&format!("process {cluster_id:x} {member_id:x} {started_ms}"))
        };
        let witnesses = cx.member.witnesses().into_iter().map(identify).collect();
        ClusterTokens { witnesses, ..ClusterTokens::of_host(cx) }
    }

    fn tokens(&self) -> impl Iterator<Item = u64> {
        self.directory.iter().chain(&self.witnesses).copied()
    }

    fn missing_in(&self, chain: &Chain) -> ClusterTokens {
        let is_missing = |token: &u64| !chain.has(Note::Directory(*token));
        ClusterTokens {
            directory: self.directory.filter(is_missing),
            witnesses: self.witnesses.iter().copied().filter(is_missing).collect(),
        }
    }
}

/// A chain begins at or after this state.
#[derive(Clone, Copy)]
struct Start {
    index: Index,
    revision: i64,
}

/// Takes a base. `foreign_chain` is a chain that this host has seen another cluster write while its own was running.
/// `is_suspect` says that this host's present chain is unsound.
pub fn prepare_chain(
    cx: &Context,
    foreign_chain: Option<ChainName>,
    is_suspect: bool,
) -> Result<NewChain, Error> {
    let chains = if cx.settings.is_write_only { Vec::new() } else { Chain::load_all(&cx.archive)? };
    check_source(&*cx.member, is_suspect || chains.iter().any(Chain::differs))?;

    let timelines = timelines(&chains);
    let mut end = cx.log.end()?;
    let probe = cx.member.probe()?;
    let cluster = ClusterTokens::of_cluster(cx);
    let recoveries = cx.host.recoveries();
    let start = Start { index: probe.commit, revision: probe.revision };
    let followed = followed(cx, &timelines, &probe, &cluster, start);

    // Fails if a restore has replaced the log meanwhile. The evidence above would then be about another cluster than
    // the base.
    end.advance()?;
    let (base, tail) = Base::take(&*cx.member, &cx.log, &cx.settings.work_dir)?;

    let mut notes: Vec<Note> =
        followed.iter().filter_map(|timeline| timeline.note_for(Relation::Same)).collect();
    let label = base.label.as_deref().and_then(Label::decode);
    if cx.settings.is_write_only {
        notes.extend(cluster.tokens().map(Note::Follows));
        notes.extend(recoveries.iter().map(|recovery| recovered_write_only(recovery, base.time)));
        notes.extend(label.iter().flat_map(|label| replaced_write_only(label, base.time)));
    } else {
        notes.extend(recovered(&timelines, &recoveries));
        if let Some(label) = label
            && followed.iter().all(|timeline| timeline.is_unfinished())
        {
            notes.extend(replaced(cx, &chains, &label, foreign_chain));
        }
    }
    notes.extend(cluster.tokens().map(Note::Directory));
    notes.push(Note::Traced);

    let earliest = timelines
        .last()
        .and_then(|timeline| timeline.end.time.checked_add(SignedDuration::from_millis(1)).ok());
    let started = earliest.map_or(base.time, |earliest| earliest.max(base.time));
    Ok(NewChain { base, tail, started, notes })
}

/// Returns the notes that `own` lacks, or `None` if the member's log does not prove that chain to be its cluster's.
pub fn missing_notes(
    cx: &Context,
    recent: &[&Chain],
    own: &Chain,
    probe: &Probe,
    cluster: &ClusterTokens,
) -> Option<Vec<Note>> {
    let mut end = cx.log.end().ok()?;
    let branch = own.branches().into_iter().find(|branch| is_in_log(cx, branch, probe, &[0]))?;

    let cluster = cluster.missing_in(own);
    let start = Start { index: branch.first().last.index, revision: branch.first().revision };
    let mut notes: Vec<Note> = followed(cx, &timelines(recent.iter().copied()), probe, &cluster, start)
        .into_iter()
        .filter(|timeline| !timeline.holds(own.name))
        .filter_map(|timeline| timeline.note_for(Relation::Same))
        .collect();

    let recoveries = if cluster.directory.is_some() { cx.host.recoveries() } else { Vec::new() };
    if !recoveries.is_empty() {
        // Any chain may hold entries that the recovery has dropped, and not only a recent one.
        let all = Chain::load_all(&cx.archive).ok()?;
        notes.extend(recovered(&timelines(&all), &recoveries));
    }

    notes.extend(cluster.tokens().map(Note::Directory));
    // The evidence is void if the member's log was replaced meanwhile.
    end.advance().ok().map(|()| notes)
}

/// Returns the timelines that this cluster is proved to continue.
fn followed<'a>(
    cx: &Context,
    timelines: &'a [Timeline<'a>],
    probe: &Probe,
    cluster: &ClusterTokens,
    start: Start,
) -> Vec<&'a Timeline<'a>> {
    // A directory that was emptied in place keeps its token, but its revision falls.
    let previous = |token| {
        newest_with(timelines, token)
            .filter(|chain| chain.root().is_some() && chain.revision() <= start.revision)
    };
    let witnessed = cluster.witnesses.iter().copied().filter_map(previous);
    let mut known: Vec<&Chain> = witnessed.filter(|chain| chain.end().index <= start.index).collect();
    known.extend(cluster.directory.and_then(previous));

    let is_followed = |timeline: &&Timeline<'_>| {
        let mut branches = timeline.branches();
        branches.sort_by_key(|branch| branch.last().last.index);
        known.iter().any(|chain| timeline.holds(chain.name))
            || branches
                .iter()
                .rev()
                .take(BRANCHES_SOUGHT)
                .any(|branch| is_in_log(cx, branch, probe, &ANCHORS_SOUGHT))
    };
    timelines.iter().filter(is_followed).collect()
}

fn newest_with<'a>(timelines: &[Timeline<'a>], token: u64) -> Option<&'a Chain> {
    let chains = timelines.iter().flat_map(|timeline| timeline.chains.iter().copied());
    chains.filter(|chain| chain.has(Note::Directory(token))).max_by_key(|chain| chain.name)
}

/// Returns the link to the timeline from which the cluster was last recovered. There is none if the surviving member
/// lacked some of its entries, so that retention never deletes the only copy of those.
fn recovered(timelines: &[Timeline<'_>], recoveries: &[Recovery]) -> Option<Note> {
    let (recovery, chain) =
        recoveries.iter().rev().find_map(|it| Some((it, newest_with(timelines, it.directory)?)))?;
    let timeline = timelines.iter().find(|timeline| timeline.holds(chain.name))?;

    let mut ranges = timeline.chains.iter().flat_map(|chain| chain.logs()).map(|log| log.range());
    // A log holds every committed entry whose term and index are at most those of its last.
    let has_all = ranges.all(|shipped| {
        shipped.last.term <= recovery.last.term
            && shipped.last.index <= recovery.last.index
            && shipped.revision <= recovery.revision
    });
    if has_all { timeline.note_for(Relation::Same) } else { None }
}

/// Like [`recovered`], for a writer that may not list the store. The note is void if the timeline goes beyond the
/// survivor's log.
fn recovered_write_only(recovery: &Recovery, time: Timestamp) -> Note {
    let end = End { time, index: recovery.last.index };
    Note::Replaces { token: recovery.directory, end, is_source: true }
}

/// True if the member's log holds one of the branch's [`LogBranch::anchors`]. `anchors` says which to try, 0 being the
/// newest.
fn is_in_log(cx: &Context, branch: &LogBranch, probe: &Probe, anchors: &[usize]) -> bool {
    let mut entries: Vec<_> = branch.anchors().map(|anchor| anchor.range().last).collect();
    entries.dedup();
    let mut sought =
        anchors.iter().filter_map(|at| entries.get(*at)).filter(|entry| entry.index <= probe.commit);
    branch.chain().cluster_id == probe.cluster_id && sought.any(|entry| Tail::after(&cx.log, *entry).is_ok())
}

/// Returns the notes for the timelines that a restored cluster replaces: those that have ended soon after the restore.
fn replaced(cx: &Context, chains: &[Chain], label: &Label, foreign_chain: Option<ChainName>) -> Vec<Note> {
    let holds =
        |timeline: &Timeline<'_>, chain: Option<ChainName>| chain.is_some_and(|chain| timeline.holds(chain));
    let has_ended = |timeline: &&Timeline<'_>| {
        label.logs_since(timeline) <= cx.settings.switch_logs_max && !holds(timeline, foreign_chain)
    };
    let (source, others): (Vec<_>, Vec<_>) = histories(chains)
        .into_iter()
        .partition(|history| history.iter().any(|timeline| holds(timeline, label.source())));

    // The label stays in the database for good, but says nothing about a timeline that has begun after the restore.
    let is_later = |timeline: &Timeline<'_>| {
        let logs: usize = timeline.chains.iter().map(|chain| chain.logs().count()).sum();
        !timeline.is_unfinished() && !holds(timeline, label.source()) && label.logs_since(timeline) == logs
    };
    if source.is_empty()
        || source.iter().flatten().any(|timeline| !has_ended(&timeline) || is_later(timeline))
    {
        return Vec::new();
    }

    let passed = others
        .iter()
        .flatten()
        .filter(|timeline| label.is_choice && has_ended(timeline))
        .map(|timeline| timeline.note_for(Relation::Passes));
    source
        .iter()
        .flatten()
        .map(|timeline| timeline.note_for(Relation::Restores))
        .chain(passed)
        .flatten()
        .collect()
}

/// Like [`replaced`], for a writer that may not list the store.
fn replaced_write_only(label: &Label, time: Timestamp) -> Vec<Note> {
    let note = |chain: ChainName| Note::Replaces {
        token: chain.token(),
        end: End { time, index: Index::MAX },
        is_source: Some(chain) == label.source(),
    };

    label
        .newest_chains()
        .filter(|chain| label.is_choice && Some(*chain) != label.source())
        .chain(label.source())
        .map(note)
        .collect()
}
