//! A backup as other tools read it: how current it is, and the state at one of its moments.

use cobra::{
    exit::{self, Failure},
    flag::Flags,
};
use follow::{Interrupt, Scratch};
use jiff::{Timestamp, Zoned};

use crate::{
    archive::Archive,
    catalog::{Chain, Target, choose},
    error::Error,
    flags::{TO_REVISION, TO_TIME},
    location::{self, Location},
    moment,
    replay::{Replay, Replayed},
};

/// Its functions block. Call them on a thread of [`follow::run_blocking`], or of another running Tokio runtime.
pub struct Source {
    pub(crate) archive: Archive,
}

/// How current the chains of one cluster are.
#[derive(Clone, Copy, Debug, Default)]
pub struct Freshness {
    /// The newest moment that can be restored.
    pub newest: Option<Timestamp>,
    pub verified: Option<Timestamp>,
    /// True if the store has a chain of another cluster.
    pub has_others: bool,
}

impl Source {
    /// The command must have the flag [`crate::flags::INSTANCE`], and may have [`crate::flags::IDENTITY`].
    pub fn open(url: &str, flags: &Flags) -> Result<Source, Failure> {
        Ok(Source {
            archive: Archive { keys: location::keys(flags)?, store: Location::parse(url)?.open(flags)? },
        })
    }

    /// Reads only names, so it needs no key.
    pub fn freshness(&self, cluster_id: u64) -> Result<Freshness, Error> {
        let (own, others): (Vec<_>, Vec<_>) =
            self.archive.chains()?.into_iter().partition(|name| name.cluster_id == cluster_id);
        let mut found = Freshness { has_others: !others.is_empty(), ..Freshness::default() };
        for name in own {
            let chain = Chain::load(&self.archive, name)?;
            found.newest = found.newest.max(chain.best_line().map(|line| line.last().until));
            found.verified = found.verified.max(chain.verified());
        }
        Ok(found)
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
        let line = choose(&self.archive, &Chain::load_all(&self.archive)?, target, selector)?;
        let hashes = if checks_hash { line.hashes() } else { Vec::new() };
        let last_hash = &hashes[hashes.len().saturating_sub(1)..];
        Replay { archive: &self.archive, line: &line, target, hashes: last_hash, interrupt }.run(scratch)
    }
}

/// Reads [`crate::flags::TO_TIME`] and [`crate::flags::TO_REVISION`].
pub fn target(flags: &Flags) -> Result<Target, Failure> {
    let target = match (flags.changed(TO_TIME.name), flags.changed(TO_REVISION.name)) {
        (true, true) => Err("give --to-time or --to-revision, not both".into()),
        (true, false) => moment::parse(flags.string(TO_TIME.name), &Zoned::now()).map(Target::Time),
        (false, true) if flags.int(TO_REVISION.name) < 1 => Err("--to-revision must be at least 1".into()),
        (false, true) => Ok(Target::Revision(flags.int(TO_REVISION.name))),
        (false, false) => Ok(Target::Latest),
    };
    target.map_err(exit::with(exit::BAD_ARGS))
}
