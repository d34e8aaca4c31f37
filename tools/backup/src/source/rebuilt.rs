//! The state that a restore takes from a backup, with what a new cluster needs to know about the store.

use std::path::Path;

use cobra::{complain, exit::Failure, flag::Flags};
use follow::{Interrupt, Scratch};
use units::Index;

use crate::{
    catalog::{Chain, LogBranch, Target, is_only_newest, timelines},
    error::Error,
    label::Label,
    replay::Replayed,
    source::{Source, TargetOptions},
};

/// A restored revision is this far above the highest that is known, for the writes that were never shipped.
pub const REVISION_MARGIN: i64 = 1_000_000_000;
/// The keys of only this many candidates are counted, since each takes a restore.
const CANDIDATES_COUNTED: usize = 4;
/// The search for the part that works gives up after this many damaged objects. Each takes a restore.
const DAMAGES_MAX: usize = 8;

/// The state that a restore asks of a backup, and where to build it.
#[derive(Clone, Copy)]
pub struct Wanted<'a> {
    pub target: Target,
    /// The value of [`crate::flags::CHAIN`].
    pub selector: &'a str,
    pub checks_hash: bool,
    /// The directory for the working copy.
    pub dir: &'a Path,
    pub interrupt: &'a Interrupt,
}

/// The flags that choose the state to restore.
pub struct ReplayOptions {
    pub target: TargetOptions,
    selector: String,
    checks_hash: bool,
}

impl ReplayOptions {
    pub fn parse(flags: &Flags) -> ReplayOptions {
        ReplayOptions {
            target: TargetOptions::parse(flags),
            selector: flags.string(crate::flags::CHAIN.name).to_owned(),
            checks_hash: !flags.bool("skip-hash-check"),
        }
    }

    pub fn wanted<'a>(&'a self, dir: &'a Path, interrupt: &'a Interrupt) -> Result<Wanted<'a>, Failure> {
        Ok(Wanted {
            target: self.target.resolve()?,
            selector: &self.selector,
            checks_hash: self.checks_hash,
            dir,
            interrupt,
        })
    }
}

pub struct Rebuilt {
    pub replayed: Replayed,
    /// The encoded [`Label`] of a cluster that continues this state.
    pub label: Vec<u8>,
    /// The highest revision in the store.
    pub revision_max: i64,
    /// True if the store has older data that this state does not continue, and the operator may not know that.
    pub hides_history: bool,
}

impl Source {
    pub fn rebuild(&self, wanted: Wanted<'_>) -> Result<Rebuilt, Error> {
        let Wanted { target, selector, checks_hash, dir, interrupt } = wanted;
        let scratch = Scratch::new(dir)?;
        let chains = Chain::load_all(&self.archive)?;
        let mut outcome = self.replay_among(&chains, target, selector, checks_hash, scratch, interrupt);

        if let Err(Error::Choice(candidates)) = &mut outcome {
            complain!(
                "The backup location holds several timelines. Counting their keys; press Ctrl-C to skip that."
            );
            for candidate in candidates.iter_mut().take(CANDIDATES_COUNTED) {
                let replay = |scratch| {
                    self.replay_among(&chains, target, &candidate.selector(), false, scratch, interrupt).ok()
                };
                let found = Scratch::new(dir).ok().and_then(replay);
                candidate.keys = found.map(|found| found.replica.state().mvcc().keys_of_clients() as u64);
            }
        }

        Ok(self.describe(outcome?, &chains, selector))
    }

    /// For a backup that [`Source::rebuild`] has found damaged. Returns the latest state that still works, and the index of
    /// the last entry that the backup should have.
    pub fn rebuild_intact_part(&self, wanted: Wanted<'_>) -> Result<(Option<Rebuilt>, Index), Error> {
        let all = Chain::load_all(&self.archive)?;
        let named = |chain: &&Chain| wanted.selector.split('/').next() == Some(&chain.name.to_string());
        let mut chains: Vec<Chain> = match timelines(&all)
            .into_iter()
            .rfind(|timeline| !timeline.is_unfinished())
        {
            Some(timeline) if wanted.selector.is_empty() => timeline.chains.into_iter().cloned().collect(),
            _ => all.iter().filter(named).cloned().collect(),
        };
        let unfinished = all.iter().filter(|chain| wanted.selector.is_empty() && chain.is_unfinished());
        let end = chains.iter().chain(unfinished).map(|chain| chain.end().index).max().unwrap_or(Index::MAX);

        for _ in 0..DAMAGES_MAX {
            let Some(branch) = chains.iter().filter_map(Chain::best_branch).max_by_key(LogBranch::reach)
            else {
                break;
            };
            let scratch = Scratch::new(wanted.dir)?;
            match self.replay_branch(&branch, Target::Latest, wanted.checks_hash, scratch, wanted.interrupt) {
                Ok(replayed) => return Ok((Some(self.describe(replayed, &all, wanted.selector)), end)),
                Err(Error::Damaged { object, .. }) => {
                    chains = chains.iter().map(|chain| without(chain, &object)).collect()
                }
                Err(error) if error.is_damage() => chains.retain(|chain| chain.name != branch.chain()),
                Err(error @ Error::Unencrypted(_)) => {
                    complain!("An earlier part of the backup is left out: {error}");
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        Ok((None, end))
    }

    fn describe(&self, replayed: Replayed, chains: &[Chain], selector: &str) -> Rebuilt {
        let hides_history = selector.is_empty() && is_only_newest(&self.archive, chains, replayed.chain);
        Rebuilt {
            label: Label::new(replayed.chain, chains, !hides_history).encode(),
            revision_max: chains.iter().map(Chain::revision).fold(replayed.replica.revision(), i64::max),
            hides_history,
            replayed,
        }
    }
}

fn without(chain: &Chain, object: &str) -> Chain {
    let mut rest = Chain::empty(chain.name);
    rest.add(chain.objects().filter(|other| other.to_string() != object).copied().collect());
    rest
}
