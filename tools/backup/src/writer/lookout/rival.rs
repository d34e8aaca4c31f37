//! Another cluster that adds objects to this host's store.

use std::time::Duration;

use super::watched::STALE;
use crate::{format::name::ChainName, writer::context::Context};

/// A rival that is seen for this long runs beside this cluster. A replaced cluster's last objects arrive sooner.
const LASTING: Duration = Duration::from_secs(60);
/// A lasting rival keeps the store through a pause of this length, such as a reboot.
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
        let known = known.filter(|rival| rival.directory == cx.host.directory());
        let (Some(chain), now) = (chain, cx.host.uptime()) else { return known };
        let since = known
            .filter(|rival| now < rival.seen + if rival.is_lasting() { PAUSE } else { LASTING })
            .map_or(now, |rival| rival.since);
        Some(Rival { chain, since, seen: now, directory: cx.host.directory() })
    }

    pub fn is_lasting(&self) -> bool {
        self.seen >= self.since + LASTING
    }

    /// True if two surveys have found new objects, the last of them just now.
    pub fn is_writing(&self, now: Duration) -> bool {
        self.seen > self.since && now < self.seen + STALE
    }

    pub fn keeps_store(&self, now: Duration) -> bool {
        self.is_writing(now) || self.is_lasting() && now < self.seen + PAUSE
    }
}
