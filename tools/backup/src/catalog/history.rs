//! Groups the chains of a store by whose data they hold.
//!
//! As in PostgreSQL, each restore begins a new *timeline*: the chains of one cluster until the next restore. A
//! *history* is a timeline together with those from which it was restored. Cluster IDs cannot tell them apart, since an
//! emptied cluster has the old ID and a restored one a new ID. So writers leave notes.
//!
//! A timeline that goes on after another has replaced it is a history of its own again: the restore has made a second
//! cluster.
//!
//! Without a note that joins two chains, neither is deleted for the other, and the operator chooses between them. Notes
//! only add names, so they need no new version of the format. Chains of builds without notes are joined on weaker
//! evidence: their cluster IDs, times, indexes and revisions must fit.

use std::collections::BTreeSet;

use super::{Chain, LogBranch, MARK_GAP_MAX};
use crate::format::name::{ChainName, End, Kind, LogRange, Note};

/// The chains of one cluster between two restores.
#[derive(Clone, Debug)]
pub struct Timeline<'a> {
    /// Oldest first; never empty.
    pub chains: Vec<&'a Chain>,
    pub end: End,
    /// Its chains, and those that they follow, which may have been deleted.
    tokens: BTreeSet<u64>,
    notes: BTreeSet<Note>,
}

/// How a timeline relates to an older one, from the weakest link to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Relation {
    Unknown,
    /// The other timeline had ended when an operator restored this one from another history.
    Passes,
    /// This timeline was restored from the other's history.
    Restores,
    Same,
}

impl<'a> Timeline<'a> {
    pub fn newest(&self) -> &'a Chain {
        self.chains[self.chains.len() - 1]
    }

    pub fn holds(&self, chain: ChainName) -> bool {
        self.tokens.contains(&chain.token())
    }

    pub fn branches(&self) -> Vec<LogBranch> {
        self.chains.iter().flat_map(|chain| chain.branches()).collect()
    }

    pub fn is_unfinished(&self) -> bool {
        self.chains.iter().all(|chain| chain.is_unfinished())
    }

    pub fn relation(&self, other: &Timeline<'_>) -> Relation {
        if self.holds(other.newest().name) {
            return Relation::Same;
        }

        let relation = |note: &Note| match *note {
            Note::Replaces { token, end, is_source }
                if other.tokens.contains(&token)
                    && other.end.time <= end.time
                    && other.end.index <= end.index =>
            {
                if is_source {
                    Relation::Restores
                } else {
                    Relation::Passes
                }
            }
            _ => Relation::Unknown,
        };
        self.notes.iter().map(relation).max().unwrap_or(Relation::Unknown)
    }

    /// The note that gives another timeline this relation to this one.
    pub fn note_for(&self, relation: Relation) -> Option<Note> {
        let token = self.newest().name.token();
        match relation {
            Relation::Unknown => None,
            Relation::Same => Some(Note::Follows(token)),
            _ => Some(Note::Replaces { token, end: self.end, is_source: relation == Relation::Restores }),
        }
    }

    /// Leaves the chains unsorted. The smaller timeline is the one that is copied, since a timeline may have thousands
    /// of chains.
    fn absorb(&mut self, mut other: Timeline<'a>) {
        if self.chains.len() < other.chains.len() {
            std::mem::swap(self, &mut other);
        }

        self.chains.extend(other.chains);
        self.end =
            End { time: self.end.time.max(other.end.time), index: self.end.index.max(other.end.index) };
        self.tokens.extend(other.tokens);
        self.notes.extend(other.notes);
    }
}

/// Returns the timelines in the order of their ends.
pub fn timelines<'a>(chains: impl IntoIterator<Item = &'a Chain>) -> Vec<Timeline<'a>> {
    let chains: Vec<(&Chain, End)> = chains.into_iter().map(|chain| (chain, chain.end())).collect();
    let mut timelines: Vec<Timeline<'a>> = Vec::new();
    for (chain, end) in chains.iter().copied() {
        let notes: BTreeSet<Note> = chain.notes().collect();
        let followed =
            notes.iter().filter_map(|note| if let Note::Follows(token) = note { Some(*token) } else { None });
        let mut tokens: BTreeSet<u64> = followed.chain([chain.name.token()]).collect();

        if let Some(root) = chain.root()
            && is_untraced(chain)
        {
            let base = root.range();
            let is_parent = |(other, end): &&(&Chain, End)| {
                other.name < chain.name
                    && other.name.cluster_id == chain.name.cluster_id
                    && base.from.duration_since(end.time) <= MARK_GAP_MAX
                    && passes_through(other, base)
            };
            tokens.extend(chains.iter().filter(is_parent).map(|(other, _)| other.name.token()));
        }

        let mut timeline = Timeline { chains: vec![chain], end, tokens, notes };
        let joined: Vec<Timeline<'a>> =
            timelines.extract_if(.., |other| !other.tokens.is_disjoint(&timeline.tokens)).collect();
        for other in joined {
            timeline.absorb(other);
        }
        timelines.push(timeline);
    }

    for timeline in &mut timelines {
        timeline.chains.sort_by_key(|chain| chain.name);
    }
    timelines.sort_by_key(|timeline| timeline.end);
    timelines
}

/// True for a chain that was stored without notes. A chain may get log objects before its notes, but nothing else.
fn is_untraced(chain: &Chain) -> bool {
    !chain.has(Note::Traced)
        && chain.objects().any(|object| matches!(object.kind, Kind::Base { .. } | Kind::Hash { .. }))
}

/// True if `chain` had the index, term and revision of `base` at about the time of `base`. An untraced chain with that
/// base then counts as its successor.
fn passes_through(chain: &Chain, base: LogRange) -> bool {
    let is_before = |one: LogRange, other: LogRange| {
        one.last.index <= other.last.index
            && one.last.term <= other.last.term
            && one.revision <= other.revision
    };

    let ranges = || chain.logs().map(|log| log.range());
    let earlier = ranges().filter(|log| log.until <= base.from).max_by_key(|log| (log.until, log.last));
    let later =
        ranges().filter(|log| log.until.duration_since(base.from) > MARK_GAP_MAX).min_by_key(|log| log.until);

    earlier.is_some_and(|log| base.from.duration_since(log.until) <= MARK_GAP_MAX && is_before(log, base))
        && later.is_none_or(|log| is_before(base, log))
}

/// Returns the histories, and the timelines within each, with the newest first.
pub fn histories<'a>(chains: impl IntoIterator<Item = &'a Chain>) -> Vec<Vec<Timeline<'a>>> {
    let mut histories: Vec<Vec<Timeline<'a>>> = Vec::new();
    for timeline in timelines(chains).into_iter().rev() {
        match histories
            .iter_mut()
            .find(|history| history.iter().any(|newer| newer.relation(&timeline) == Relation::Restores))
        {
            Some(history) => history.push(timeline),
            None => histories.push(vec![timeline]),
        }
    }
    histories
}
