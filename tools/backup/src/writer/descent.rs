//! Finds the evidence that this host's cluster continues other chains, as notes for its own chain.
//!
//! | evidence | shows |
//! |---|---|
//! | the member's log holds one of a chain's last entries | the same era |
//! | the member has kept its data directory since that chain, and its revision has not fallen | the same era, also after a purged log or a recovery |
//! | the base has the [`Label`] of a restore, and the restored cluster has ended soon after it | the same history |

use follow::{Base, Probe, Tail};
use jiff::{SignedDuration, Timestamp};

use super::context::Context;
use crate::{
    catalog::{Chain, Era, Line, Relation, eras, histories},
    error::Error,
    format::name::{ChainName, End, Note},
    label::Label,
};

/// The lines of an era whose ends are looked for in the log. Each search reads a segment.
const LINES_SOUGHT: usize = 3;
/// The log objects of a line that are tried, counted from its end. A forced start may have dropped the last entries.
const ANCHORS_SOUGHT: [usize; 4] = [0, 1, 4, 16];

/// The beginning of a chain.
pub struct Founding {
    pub base: Base,
    pub tail: Tail,
    /// See [`ChainName::started`].
    pub started: Timestamp,
    pub notes: Vec<Note>,
}

/// Takes a base. `rival` is a chain that this host has seen another cluster write while its own was running.
pub fn found(cx: &Context, rival: Option<ChainName>) -> Result<Founding, Error> {
    let chains = if cx.settings.is_write_only { Vec::new() } else { Chain::load_all(&cx.archive)? };
    let eras = eras(&chains);
    let mut end = cx.log.end()?;
    let (probe, directories) = (cx.member.probe()?, cx.host.directories());
    let followed = followed(cx, &eras, &probe, &directories, probe.revision);
    // The evidence must be from the log of the base.
    end.advance()?;
    let (base, tail) = Base::take(&*cx.member, &cx.log, &cx.settings.work_dir)?;

    let mut notes: Vec<Note> = followed.iter().filter_map(|era| era.note_for(Relation::Same)).collect();
    let label = base
        .label
        .as_deref()
        .and_then(Label::decode)
        .filter(|_| followed.iter().all(|era| era.is_unfinished()));
    if cx.settings.is_write_only {
        notes.extend(directories.iter().copied().map(Note::Follows));
        notes.extend(label.iter().flat_map(|label| replaced_unseen(label, base.time)));
    } else {
        notes.extend(label.iter().flat_map(|label| replaced(cx, &chains, label, rival)));
    }
    notes.extend(directories.first().copied().map(Note::Directory).into_iter().chain([Note::Traced]));
    let earliest = eras.last().and_then(|era| era.end.time.checked_add(SignedDuration::from_millis(1)).ok());
    Ok(Founding {
        started: earliest.map_or(base.time, |earliest| earliest.max(base.time)),
        base,
        tail,
        notes,
    })
}

/// Returns the notes that `own` lacks, or `None` if the member's log does not prove that chain to be its cluster's.
pub fn missing_notes(cx: &Context, chains: &[&Chain], own: &Chain, probe: &Probe) -> Option<Vec<Note>> {
    let (mut end, mut directories) = (cx.log.end().ok()?, cx.host.directories());
    let line = own.lines().into_iter().find(|line| is_in_log(cx, line, probe, &[0]))?;
    if directories.first().is_some_and(|directory| own.has(Note::Directory(*directory))) {
        directories.clear();
    }
    let eras = eras(chains.iter().copied());
    let others = followed(cx, &eras, probe, &directories, line.first().revision)
        .into_iter()
        .filter(|era| !era.holds(own.name));
    let notes = others
        .filter_map(|era| era.note_for(Relation::Same))
        .chain(directories.first().copied().map(Note::Directory));
    end.advance().ok().map(|()| notes.collect())
}

/// The eras of this cluster, for a chain that begins at `revision`.
fn followed<'a>(
    cx: &Context,
    eras: &'a [Era<'a>],
    probe: &Probe,
    directories: &[u64],
    revision: i64,
) -> Vec<&'a Era<'a>> {
    let has_directory =
        |chain: &&&Chain| directories.iter().any(|directory| chain.has(Note::Directory(*directory)));
    // A directory may have been emptied in place.
    let previous = eras
        .iter()
        .flat_map(|era| &era.chains)
        .filter(has_directory)
        .max_by_key(|chain| chain.name)
        .filter(|chain| chain.root().is_some() && chain.revision() <= revision);
    let is_followed = |era: &&Era<'_>| {
        let mut lines = era.lines();
        lines.sort_by_key(|line| line.last().last.index);
        previous.is_some_and(|chain| era.holds(chain.name))
            || lines.iter().rev().take(LINES_SOUGHT).any(|line| is_in_log(cx, line, probe, &ANCHORS_SOUGHT))
    };
    eras.iter().filter(is_followed).collect()
}

fn is_in_log(cx: &Context, line: &Line, probe: &Probe, anchors: &[usize]) -> bool {
    let mut entries: Vec<_> = line.anchors().map(|anchor| anchor.stretch().last).collect();
    entries.dedup();
    let mut sought =
        anchors.iter().filter_map(|at| entries.get(*at)).filter(|entry| entry.index <= probe.commit);
    line.chain().cluster_id == probe.cluster_id && sought.any(|entry| Tail::after(&cx.log, *entry).is_ok())
}

/// The operator has chosen the label's source, so the restored cluster replaces every era that has ended soon after.
fn replaced(cx: &Context, chains: &[Chain], label: &Label, rival: Option<ChainName>) -> Vec<Note> {
    let holds = |era: &Era<'_>, chain: Option<ChainName>| chain.is_some_and(|chain| era.holds(chain));
    let has_ended =
        |era: &&Era<'_>| label.logs_since(era) <= cx.settings.switch_logs_max && !holds(era, rival);
    let (source, others): (Vec<_>, Vec<_>) = histories(chains)
        .into_iter()
        .partition(|history| history.iter().any(|era| holds(era, label.source())));
    if source.is_empty() || !source.iter().flatten().all(|era| has_ended(&era)) {
        return Vec::new();
    }
    let passed = others
        .iter()
        .flatten()
        .filter(|era| label.is_choice && has_ended(era))
        .map(|era| era.note_for(Relation::Passes));
    source.iter().flatten().map(|era| era.note_for(Relation::Restores)).chain(passed).flatten().collect()
}

/// Like [`replaced`], for a writer that may not list the store.
fn replaced_unseen(label: &Label, time: Timestamp) -> Vec<Note> {
    let note = |chain: ChainName| Note::Replaces {
        token: chain.token(),
        end: End { time, index: u64::MAX },
        is_source: Some(chain) == label.source(),
    };
    label
        .newest_chains()
        .filter(|chain| label.is_choice && Some(*chain) != label.source())
        .chain(label.source())
        .map(note)
        .collect()
}
