//! A backup as other tools read it: what it can restore, and the state at one of its moments.

mod rebuilt;

pub use rebuilt::{REVISION_MARGIN, Rebuilt, ReplayOptions, Wanted};

use cobra::{
    exit::{self, Failure},
    flag::Flags,
};
use follow::{Interrupt, Scratch};
use jiff::{Timestamp, ZonedDateTime};

use crate::{
    archive::Archive,
    catalog::{Chain, LogBranch, Target, choose},
    error::Error,
    flags::{TO_REVISION, TO_TIME},
    inventory::Inventory,
    location::{Location, StoreAccess},
    moment,
    prospect::Prospect,
    replay::{Replay, Replayed},
};

/// Its functions block. Call them on a thread of [`follow::run_blocking`], or of another running Tokio runtime.
pub struct Source {
    pub(crate) archive: Archive,
}

impl Source {
    /// The command must have the flags of [`StoreAccess::parse`].
    pub fn open(url: &str, flags: &Flags) -> Result<Source, Failure> {
        Source::open_with(url, &StoreAccess::parse(flags))
    }

    pub fn open_with(url: &str, access: &StoreAccess) -> Result<Source, Failure> {
        Ok(Source {
            archive: Archive { keys: access.read_keys()?, store: Location::parse(url)?.open(access)? },
        })
    }

    /// Call this before a URL is printed. It refuses one with credentials.
    pub fn check_url(url: &str) -> Result<(), Failure> {
        Location::parse(url).map(drop)
    }

    /// Lists all chains. It reads only names, so it needs no key.
    pub fn inventory(&self) -> Result<Inventory, Error> {
        Inventory::of(&self.archive, &Chain::load_concurrently(&self.archive)?)
    }

    /// Makes one request, to learn whether the store responds.
    pub fn ping(&self) -> Result<(), Error> {
        self.archive.chains().map(drop)
    }

    /// Lists the whole store, as a restore does.
    pub fn prospect(&self) -> Result<Prospect, Error> {
        let begun = Timestamp::now();
        let chains = Chain::load_concurrently(&self.archive)?;
        Prospect::of(&self.archive, &chains, &(begun..=Timestamp::now()))
    }

    /// Returns [`Source::inventory`] and [`Source::prospect`] from one listing.
    pub fn overview(&self) -> Result<(Inventory, Result<Prospect, Error>), Error> {
        let begun = Timestamp::now();
        let chains = Chain::load_concurrently(&self.archive)?;
        let prospect = Prospect::of(&self.archive, &chains, &(begun..=Timestamp::now()));
        Ok((Inventory::of(&self.archive, &chains)?, prospect))
    }

    /// Rebuilds the state at `target` in `scratch`. `selector` is the value of [`crate::flags::CHAIN`].
    pub fn replay(
        &self,
        target: Target,
        selector: &str,
        checks_hash: bool,
        scratch: Scratch,
        interrupt: &Interrupt,
    ) -> Result<Replayed, Error> {
        self.replay_among(&Chain::load_all(&self.archive)?, target, selector, checks_hash, scratch, interrupt)
    }

    pub(crate) fn replay_among(
        &self,
        chains: &[Chain],
        target: Target,
        selector: &str,
        checks_hash: bool,
        scratch: Scratch,
        interrupt: &Interrupt,
    ) -> Result<Replayed, Error> {
        let branch = choose(&self.archive, chains, target, selector)?;
        self.replay_branch(&branch, target, checks_hash, scratch, interrupt)
    }

    pub(crate) fn replay_branch(
        &self,
        branch: &LogBranch,
        target: Target,
        checks_hash: bool,
        scratch: Scratch,
        interrupt: &Interrupt,
    ) -> Result<Replayed, Error> {
        let hashes = if checks_hash { branch.hashes() } else { Vec::new() };
        // The last one may lie just beyond the target.
        let hashes = &hashes[hashes.len().saturating_sub(2)..];
        Replay { archive: &self.archive, branch, target, hashes, checks_revisions: checks_hash, interrupt }
            .run(scratch)
    }
}

/// Reads [`crate::flags::TO_TIME`] and [`crate::flags::TO_REVISION`].
pub fn target(flags: &Flags) -> Result<Target, Failure> {
    TargetOptions::parse(flags).resolve()
}

/// A target as the operator has written it. It is validated when it is needed.
pub struct TargetOptions {
    time: Option<String>,
    revision: Option<i64>,
    /// A relative time counts from here, so that it means one moment for all sources, however long each takes to read.
    given_at: ZonedDateTime,
}

impl TargetOptions {
    fn parse(flags: &Flags) -> TargetOptions {
        TargetOptions {
            time: flags.changed(TO_TIME.name).then(|| flags.string(TO_TIME.name).to_owned()),
            revision: flags.changed(TO_REVISION.name).then(|| flags.int(TO_REVISION.name)),
            given_at: ZonedDateTime::now(),
        }
    }

    pub fn resolve(&self) -> Result<Target, Failure> {
        let target = match (&self.time, self.revision) {
            (Some(_), Some(_)) => Err("give --to-time or --to-revision, not both".into()),
            (Some(time), None) => moment::parse(time, &self.given_at).map(Target::Time),
            (None, Some(..1)) => Err("--to-revision must be at least 1".into()),
            (None, Some(revision)) => Ok(Target::Revision(revision)),
            (None, None) => Ok(Target::Latest),
        };
        target.map_err(exit::with(exit::BAD_ARGS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relative_time_counts_from_the_start_of_the_command() {
        let at = |second| jiff::Timestamp::from_second(second).unwrap();
        let given_at = at(1000).to_zoned_datetime(jiff::tz::TimeZone::UTC);
        let options = TargetOptions { time: Some("10m ago".into()), revision: None, given_at };
        assert_eq!(options.resolve(), Ok(Target::Time(at(400))));
    }
}
