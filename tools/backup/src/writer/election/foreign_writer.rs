//! The writer of another cluster that uses this host's store.

use std::time::Duration;

use super::watched::WRITER_TIMEOUT;
use crate::{format::name::ChainName, writer::context::Context};

/// A cluster that is seen writing for this long runs beside this one. The last uploads of a cluster that a restore has
/// replaced end sooner.
const LASTING: Duration = Duration::from_secs(60);
/// Such a cluster keeps its claim to the store through a pause of this length, such as a reboot.
const PAUSE: Duration = Duration::from_secs(600);

pub struct ForeignWriter {
    pub chain: ChainName,
    /// The first and the last round that has found a new object of it.
    since: Duration,
    seen: Duration,
    /// The data directory that this host's member had then.
    directory: Option<u64>,
}

impl ForeignWriter {
    /// Takes the result of a round: the foreign chain that has got a new object, if any.
    pub fn observe(
        known: Option<ForeignWriter>,
        chain: Option<ChainName>,
        cx: &Context,
    ) -> Option<ForeignWriter> {
        // With a new data directory, the member may be in another cluster, so earlier observations no longer count.
        let known = known.filter(|writer| writer.directory == cx.host.directory());
        let now = cx.host.uptime();
        let Some(chain) = chain else { return known };

        let since = match known {
            Some(known) if now < known.seen + known.pause_max() => known.since,
            _ => now,
        };
        Some(ForeignWriter { chain, since, seen: now, directory: cx.host.directory() })
    }

    /// After a longer silence, the observation starts over.
    fn pause_max(&self) -> Duration {
        if self.is_lasting() { PAUSE } else { LASTING }
    }

    pub fn is_lasting(&self) -> bool {
        self.seen >= self.since + LASTING
    }

    /// True if two rounds have found new objects, the last of them just now.
    pub fn is_writing(&self, now: Duration) -> bool {
        self.seen > self.since && now < self.seen + WRITER_TIMEOUT
    }

    /// True while a standby must not take over.
    pub fn keeps_store(&self, now: Duration) -> bool {
        self.is_writing(now) || self.is_lasting() && now < self.seen + PAUSE
    }
}
