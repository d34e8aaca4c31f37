//! The writer of another cluster that uses this host's store.

use std::time::Duration;

use super::watched::STALE;
use crate::{format::name::ChainName, writer::context::Context};

/// A cluster that is seen writing for this long runs beside this one. The last uploads of a cluster that a restore has
/// replaced end sooner.
const LASTING: Duration = Duration::from_secs(60);
/// Such a cluster keeps its claim to the store through a pause of this length, such as a reboot.
const PAUSE: Duration = Duration::from_secs(600);

pub struct Rival {
    pub chain: ChainName,
    /// The first and the last survey that has found a new object of it.
    since: Duration,
    seen: Duration,
    /// The data directory that this host's member had then.
    directory: Option<u64>,
}

impl Rival {
    /// Takes the result of a survey: the foreign chain that has got a new object, if any.
    pub fn observe(known: Option<Rival>, chain: Option<ChainName>, cx: &Context) -> Option<Rival> {
        // With a new data directory, the member may be in another cluster, so earlier observations no longer count.
        let known = known.filter(|rival| rival.directory == cx.host.directory());
        let now = cx.host.uptime();
        let Some(chain) = chain else { return known };

        let since = match known {
            Some(known) if now < known.seen + known.pause_max() => known.since,
            _ => now,
        };
        Some(Rival { chain, since, seen: now, directory: cx.host.directory() })
    }

    /// After a longer silence, the observation starts over.
    fn pause_max(&self) -> Duration {
        if self.is_lasting() { PAUSE } else { LASTING }
    }

    pub fn is_lasting(&self) -> bool {
        self.seen >= self.since + LASTING
    }

    /// True if two surveys have found new objects, the last of them just now.
    pub fn is_writing(&self, now: Duration) -> bool {
        self.seen > self.since && now < self.seen + STALE
    }

    /// True while a standby must not take over.
    pub fn keeps_store(&self, now: Duration) -> bool {
        self.is_writing(now) || self.is_lasting() && now < self.seen + PAUSE
    }
}
