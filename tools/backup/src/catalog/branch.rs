//! One path through a chain, and the times that it covers.

use std::collections::HashSet;

use jiff::{SignedDuration, Timestamp};

use crate::{
    format::name::{ChainName, Digest, End, Kind, LogRange, Object},
    moment::show,
};

/// Marks that are further apart than this leave a gap in time between them, unless nothing was written in it.
pub const MARK_GAP_MAX: SignedDuration = SignedDuration::from_secs(10);

/// Why a branch cannot be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    /// Without `was_complete`, the base may still be on its way, or its writer has stopped.
    NoPart { part: u32, was_complete: bool },
    /// The object before the first of `logs` is missing.
    NoPredecessor,
}

/// A chain's base, and one sequence of log objects in which each names the one before it. The last is the *tip*. A
/// chain has several branches if two hosts have continued it at once.
#[derive(Clone, Debug)]
pub struct LogBranch {
    pub base: Vec<Object>,
    /// Oldest first; never empty.
    pub logs: Vec<Object>,
    /// The hashes and verifications of all branches of the chain.
    pub(super) proofs: Vec<Object>,
    pub flaw: Option<Flaw>,
    /// True if the chain was found to be damaged. A restore to a target before the damage may still succeed.
    pub is_unsound: bool,
    /// True if the base is from a member whose data differed from its peers'. That affects every target.
    pub differs: bool,
    /// True if a majority of the voters had one of the chain's hashes.
    pub is_agreed: bool,
}

/// A time in which every second can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub from: Timestamp,
    pub until: Timestamp,
    pub first_revision: i64,
    pub last_revision: i64,
    pub cluster_id: u64,
}

impl LogBranch {
    pub fn chain(&self) -> ChainName {
        self.logs[0].chain
    }

    pub fn first(&self) -> LogRange {
        self.logs[0].range()
    }

    pub fn tip(&self) -> Object {
        self.logs[self.logs.len() - 1]
    }

    pub fn last(&self) -> LogRange {
        self.tip().range()
    }

    /// Orders branches by how recent their end is.
    pub fn reach(&self) -> End {
        End { time: self.last().until.max(self.chain().started), index: self.last().last.index }
    }

    /// The log objects that end with a request ID, newest first. Only such an entry tells two histories apart.
    pub fn anchors(&self) -> impl Iterator<Item = Object> {
        self.logs.iter().rev().filter(|log| log.range().last.request != 0).copied()
    }

    /// Returns the hashes that this branch must reproduce, oldest first.
    pub fn hashes(&self) -> Vec<Object> {
        let own: HashSet<Digest> = self.logs.iter().map(|log| log.digest).collect();
        let is_own = |note: &&Object| matches!(note.kind, Kind::Hash { at, .. } if own.contains(&at));
        let mut hashes: Vec<Object> = self.proofs.iter().filter(is_own).copied().collect();
        hashes.sort_by_key(Object::name);
        hashes
    }

    pub fn is_verified_to_end(&self) -> bool {
        self.proofs
            .iter()
            .any(|note| matches!(note.kind, Kind::Verified { at, .. } if at == self.tip().digest))
    }

    /// Shortens the branch so that it ends with the first object for which `is_enough`.
    pub fn cut(mut self, is_enough: impl Fn(LogRange) -> bool) -> LogBranch {
        if let Some(at) = self.logs.iter().position(|log| is_enough(log.range())) {
            self.logs.truncate(at + 1);
        }
        self
    }

    /// Returns the branch up to the object that holds `time`. A clock that was set makes a branch's times jump.
    pub fn up_to(&self, time: Timestamp) -> Option<LogBranch> {
        let holds = |at: &usize, is_pause_allowed: bool| {
            let before = self.logs[at.saturating_sub(1)].range();
            let own = self.logs[*at].range();
            let is_joined = is_adjacent(before, own) || is_pause_allowed && is_pause(before, own);
            let from = if is_joined { before.until.min(own.from) } else { own.from };
            (from..=own.until).contains(&time)
        };

        let find = |is_pause_allowed| (0..self.logs.len()).find(|at| holds(at, is_pause_allowed));
        let at = find(false).or_else(|| find(true))?;
        Some(LogBranch { logs: self.logs[..=at].to_vec(), ..self.clone() })
    }

    pub fn spans(&self) -> Vec<Span> {
        let mut spans = Vec::<Span>::new();
        let mut before = self.first();
        for own in self.logs.iter().map(Object::range) {
            let LogRange { from, until, revision: last_revision, .. } = own;
            match spans.last_mut() {
                Some(span) if is_adjacent(before, own) || is_pause(before, own) => {
                    span.until = span.until.max(until);
                    span.last_revision = last_revision;
                }
                _ => {
                    let first_revision = before.revision;
                    let cluster_id = self.chain().cluster_id;
                    spans.push(Span { from, until, first_revision, last_revision, cluster_id });
                }
            }
            before = own;
        }
        spans
    }

    /// Names the missing object.
    pub fn describe(&self, flaw: Flaw) -> String {
        let chain = self.chain();
        match flaw {
            Flaw::NoPart { part, was_complete: true } => format!("{chain}/base-{part:06}-… is missing"),
            Flaw::NoPart { part, .. } => format!("{chain}/base-{part:06}-… is missing, or was never written"),
            Flaw::NoPredecessor => {
                let LogRange { from, previous, .. } = self.first();
                format!("{chain}/log-…-{previous}.zst… is missing; it comes just before {}", show(from))
            }
        }
    }
}

fn is_adjacent(before: LogRange, after: LogRange) -> bool {
    after.from.duration_since(before.until).abs() <= MARK_GAP_MAX
}

/// True if time has passed between two objects, but no entry.
fn is_pause(before: LogRange, after: LogRange) -> bool {
    before.until <= after.from && before.last.index == after.last.index
}

/// Returns the spans of all restorable branches, oldest first, with those joined that continue each other.
pub fn spans<'a>(branches: impl IntoIterator<Item = &'a LogBranch>) -> Vec<Span> {
    let mut all: Vec<Span> = branches
        .into_iter()
        .filter(|branch| branch.flaw.is_none() && !branch.is_unsound)
        .flat_map(LogBranch::spans)
        .collect();
    all.sort_by_key(|span| (span.from, span.until));

    let mut joined: Vec<Span> = Vec::new();
    for span in all {
        let continues = |last: &&mut Span| {
            last.cluster_id == span.cluster_id
                && span.from <= last.until
                && (last.first_revision..=last.last_revision).contains(&span.first_revision)
        };
        match joined.last_mut().filter(continues) {
            Some(last) => {
                last.until = last.until.max(span.until);
                last.last_revision = last.last_revision.max(span.last_revision);
            }
            None => joined.push(span),
        }
    }
    joined
}
