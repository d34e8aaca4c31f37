//! The contents of a store, as far as the names tell them.

mod branch;
mod choice;
mod history;

use std::{
    collections::{BTreeMap, HashSet},
    thread,
};

use jiff::{SignedDuration, Timestamp};
use units::Index;

pub use branch::{Flaw, LogBranch, MARK_GAP_MAX, Span, spans};
pub use choice::{Target, choose, is_only_newest};
pub use history::{Relation, Timeline, histories, timelines};

use crate::{
    archive::Archive,
    error::Error,
    format::name::{ChainName, Digest, End, Kind, Note, Object},
    moment::show,
};

/// The chain that a cluster writes is among this many of the newest finished ones, since hosts that start at once begin one each.
/// Any number of unfinished ones may be newer: a writer that dies during a new base leaves one each time.
/// This only saves listings. Nothing that leads to a deletion may rest on it.
pub const CHAINS_RECENT: usize = 8;
/// A listing of a chain's end begins this early, to find the objects of a writer whose clock is behind.
const LOOK_BACK: SignedDuration = SignedDuration::from_mins(2);
/// Chains that are listed at a time; the default retention keeps no more.
const LISTERS: usize = 10;

#[derive(Clone, Debug)]
pub struct Chain {
    pub name: ChainName,
    objects: BTreeMap<Digest, Object>,
}

impl Chain {
    pub fn empty(name: ChainName) -> Chain {
        Chain { name, objects: BTreeMap::new() }
    }

    pub fn load(archive: &Archive, name: ChainName) -> Result<Chain, Error> {
        let mut chain = Chain::empty(name);
        chain.add(archive.objects(name, "", None)?);
        Ok(chain)
    }

    /// Lists the notes, and the log objects from a little before `time` on.
    pub fn list_end(&mut self, archive: &Archive, time: Timestamp) -> Result<(), Error> {
        let since = time.saturating_sub(LOOK_BACK).unwrap_or(time);
        let found = archive.objects(self.name, &Kind::before_logs(since), None)?;
        self.objects.retain(|_, object| !matches!(object.kind, Kind::Note(_)));
        self.add(found);
        Ok(())
    }

    /// Lists the base anew. A store that loses objects, as by a lifecycle rule, loses these first.
    pub fn list_base(&mut self, archive: &Archive) -> Result<(), Error> {
        // In most stores, a listing begins with the base. But only a whole listing proves that a part is missing.
        let mut listed = Chain::empty(self.name);
        if self.base().is_ok() {
            listed.add(archive.objects(self.name, "", Some(Kind::BEFORE_LOGS))?);
        }
        if listed.base().is_err() {
            listed = Chain::load(archive, self.name)?;
        }

        self.objects.retain(|_, object| !matches!(object.kind, Kind::Base { .. }));
        listed.objects.retain(|_, object| matches!(object.kind, Kind::Base { .. } | Kind::Hash { .. }));
        self.objects.extend(listed.objects);
        Ok(())
    }

    /// Loads all chains, oldest first.
    pub fn load_all(archive: &Archive) -> Result<Vec<Chain>, Error> {
        Chain::load_each(archive, archive.chains()?)
    }

    /// Loads the chains with these names, and leaves out the empty folders.
    pub fn load_each(archive: &Archive, names: Vec<ChainName>) -> Result<Vec<Chain>, Error> {
        let chains = names.into_iter().map(|name| Chain::load(archive, name));
        chains.filter(|loaded| !loaded.as_ref().is_ok_and(Chain::is_empty)).collect()
    }

    /// Like [`Chain::load_all`], for a caller that waits. The writer starts no threads itself, so that a seed can replay it.
    pub fn load_concurrently(archive: &Archive) -> Result<Vec<Chain>, Error> {
        let mut chains = Vec::new();
        for names in archive.chains()?.chunks(LISTERS) {
            let loaded: Result<Vec<Chain>, Error> = thread::scope(|scope| {
                let listers: Vec<_> =
                    names.iter().map(|name| scope.spawn(|| Chain::load(archive, *name))).collect();
                listers.into_iter().map(|lister| lister.join().expect("a listing does not panic")).collect()
            });
            chains.extend(loaded?.into_iter().filter(|chain| !chain.is_empty()));
        }
        Ok(chains)
    }

    pub fn add(&mut self, objects: Vec<Object>) {
        self.objects.extend(objects.into_iter().map(|object| (object.digest, object)));
    }

    /// True for a folder without objects, which is no chain.
    pub fn is_empty(&self) -> bool {
        self.objects.is_empty()
    }

    pub fn objects(&self) -> impl Iterator<Item = &Object> {
        self.objects.values()
    }

    /// The latest time that a log object covers.
    pub fn until(&self) -> Timestamp {
        self.logs().map(|log| log.range().until).max().unwrap_or(self.name.started)
    }

    pub fn end(&self) -> End {
        let index = self.logs().map(|log| log.range().last.index).max().unwrap_or(Index::ZERO);
        End { time: self.until().max(self.name.started), index }
    }

    /// The highest revision in any name.
    pub fn revision(&self) -> i64 {
        self.logs().map(|log| log.range().revision).max().unwrap_or(0)
    }

    /// The first log object, which describes the base.
    pub fn root(&self) -> Option<Object> {
        self.logs().find(|log| log.range().previous == Digest::NONE).copied()
    }

    pub fn notes(&self) -> impl Iterator<Item = Note> {
        self.objects().filter_map(|object| if let Kind::Note(note) = object.kind { Some(note) } else { None })
    }

    pub fn has(&self, note: Note) -> bool {
        self.notes().any(|other| other == note)
    }

    /// The time at which the chain was last found to be damaged, or to differ.
    pub fn unsound(&self) -> Option<Timestamp> {
        let time = |note| match note {
            Note::Unsound(time) | Note::Differs(time) => Some(time),
            _ => None,
        };
        self.notes().filter_map(time).max()
    }

    /// See [`Note::Differs`].
    pub fn differs(&self) -> bool {
        self.notes().any(|note| matches!(note, Note::Differs(_)))
    }

    /// Says why the chain is [`Chain::unsound`].
    pub fn describe_unsound(&self) -> Option<String> {
        let test = if self.differs() { "the comparison with the other members" } else { "a verification" };
        Some(format!("{} has failed {test} at {}", self.name, show(self.unsound()?)))
    }

    pub fn is_restorable(&self) -> bool {
        self.unsound().is_none() && self.best_branch().is_some()
    }

    /// True if the base is still on its way, or its writer has given up.
    pub fn is_unfinished(&self) -> bool {
        self.logs().next().is_none() || matches!(self.base(), Err(Flaw::NoPart { was_complete: false, .. }))
    }

    /// The time of the last verification.
    pub fn verified(&self) -> Option<Timestamp> {
        let time =
            |object: &Object| if let Kind::Verified { time, .. } = object.kind { Some(time) } else { None };
        self.objects().filter_map(time).max()
    }

    /// Returns the parts of the base, in order.
    pub fn base(&self) -> Result<Vec<Object>, Flaw> {
        let mut found = BTreeMap::new();
        let mut count = None;
        for object in self.objects() {
            if let Kind::Base { part, parts } = object.kind {
                found.insert(part, *object);
                count = count.max(Some(parts));
            }
        }

        let parts = count.unwrap_or(1).max(1);
        // The parts are written in order, and before any hash.
        let was_complete = found.contains_key(&parts)
            || self.objects().any(|object| matches!(object.kind, Kind::Hash { .. }));
        match (1..=parts).find(|part| !found.contains_key(part)) {
            None => Ok(found.into_values().collect()),
            Some(part) => Err(Flaw::NoPart { part, was_complete }),
        }
    }

    /// Returns the log objects that have no successor.
    pub fn tips(&self) -> Vec<Object> {
        let continued: HashSet<Digest> = self.logs().map(|log| log.range().previous).collect();
        self.logs().filter(|log| !continued.contains(&log.digest)).copied().collect()
    }

    /// Returns one branch for each tip.
    pub fn branches(&self) -> Vec<LogBranch> {
        self.tips().into_iter().map(|tip| self.branch(tip)).collect()
    }

    /// Returns the restorable branch that reaches furthest.
    pub fn best_branch(&self) -> Option<LogBranch> {
        self.branches().into_iter().filter(|branch| branch.flaw.is_none()).max_by_key(LogBranch::reach)
    }

    /// Follows the predecessors of `tip` as far as they exist.
    pub fn branch(&self, tip: Object) -> LogBranch {
        let before = |log: &Object| self.objects.get(&log.range().previous).copied().filter(is_log);
        // Forged names could form a circle.
        let mut logs: Vec<Object> =
            std::iter::successors(Some(tip), before).take(self.objects.len().max(1)).collect();
        logs.reverse();

        let is_rooted = logs[0].range().previous == Digest::NONE;
        let (base, flaw) = match self.base() {
            Ok(base) => (base, (!is_rooted).then_some(Flaw::NoPredecessor)),
            Err(flaw) => (Vec::new(), Some(flaw)),
        };

        let proofs =
            self.objects().filter(|object| matches!(object.kind, Kind::Hash { .. } | Kind::Verified { .. }));
        LogBranch {
            base,
            logs,
            proofs: proofs.copied().collect(),
            flaw,
            is_unsound: self.unsound().is_some(),
            differs: self.differs(),
            is_agreed: self.has(Note::Agreed),
        }
    }

    pub fn logs(&self) -> impl Iterator<Item = &Object> {
        self.objects().filter(|object| is_log(object))
    }
}

fn is_log(object: &Object) -> bool {
    matches!(object.kind, Kind::Log(_))
}
