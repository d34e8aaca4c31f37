//! The parameters of a liveness run: the faults that stay, the server's optional features, and how long a client of a
//! healthy member may wait. `world/lasting.rs` carries the run out.

use crate::{
    boot::{Features, Tokens},
    listed::listed,
    schedule::{MS, Micros, SECOND},
};
use member::auto_compaction::Policy;
use seeded::Rng;
use upkeep::SpaceConfig;

/// How long a client of a healthy member may need for one request, with all its retries, while the disks of a majority
/// are fast. The election timeout is one second. The bound allows for noticing a hung disk, an election with several
/// split votes, and an attempt that was lost on its way to the old leader.
const WAIT_MAX: Micros = 15 * SECOND;

/// How many syncs are added to [`WAIT_MAX`] when all disks are slow. An election and the first write of its term take
/// up to eight syncs in a row, and votes may split.
const SYNCS_MAX: u64 = 20;

/// The time that is added to [`WAIT_MAX`] when the members must make room by themselves: for history to grow old, for
/// the pauses before a compaction and a defragmentation, and for the alarm to end.
const MAKING_ROOM: Micros = 15 * SECOND;

/// The longest sync of a slow disk: two and a half election timeouts.
const SYNC_MAX: Micros = 2500 * MS;

listed! {
    /// A fault of one member that stays until the final checks.
    pub enum Ailment {
        HungLog,
        SlowLog,
        HungDatabase,
        SlowDatabase,
        /// The log and the database hang.
        HungDisk,
        CannotSend,
        CannotReceive,
        /// The link to one other member works in one direction only.
        OneWayLink,
        /// Messages and snapshots reach the member seconds late.
        FarBehind,
        /// The process is gone, and its host refuses connections.
        Killed,
        /// The host is gone, and nothing answers.
        LostHost,
    }
}

/// The faults that stay after the passing ones have ended.
#[derive(Clone, Debug)]
pub enum Trouble {
    /// Each ailment strikes another member. Together these members are a minority.
    Minority(Vec<Ailment>),
    /// Every sync of every member takes up to this long.
    SlowDisks(Micros),
}

#[derive(Clone, Debug)]
pub struct Liveness {
    pub trouble: Trouble,
    /// If true, the trouble begins in a cluster that works. Otherwise it begins as soon as the passing faults end.
    pub begins_calm: bool,
    /// The least time for which the trouble stays. It is long enough for the backlog of a hung database to fill.
    pub duration: Micros,
    /// The size of the values that the probes put, in bytes.
    pub value_bytes: usize,
    pub features: Features,
}

impl Liveness {
    pub fn draw(voters: usize, draw: &mut Rng) -> Liveness {
        let mut liveness = Liveness {
            trouble: Trouble::Minority((0..voters / 2).map(|_| *draw.pick(&Ailment::ALL)).collect()),
            begins_calm: draw.percent(60),
            duration: draw.between(8, 12) * SECOND,
            value_bytes: 0,
            features: Features {
                tokens: *draw.pick(&[None, None, Some(Tokens::Simple), Some(Tokens::Signed)]),
                auto_compaction: draw
                    .percent(30)
                    .then(|| Policy::Periodic { retention_ms: draw.between(1000, 5000) }),
                ..Features::default()
            },
        };
        if draw.percent(25) {
            let sync = if draw.percent(30) { SYNC_MAX } else { draw.between(300 * MS, SYNC_MAX) };
            liveness.trouble = Trouble::SlowDisks(sync);
            liveness.duration += 8 * sync;
            return liveness;
        }
        liveness.features.batch_changes_max = Some(draw.between(4, 12) as usize);
        if draw.percent(20) {
            liveness.value_bytes = draw.between(1000, 3000) as usize;
            liveness.features.quota_bytes = Some(draw.between(200, 400) << 10);
            let reclaim_ms = draw.percent(60).then(|| draw.between(500, 4000));
            let disarms = reclaim_ms.is_some() || draw.percent(50);
            liveness.features.space = SpaceConfig { disarm_after_ms: disarms.then_some(2000), reclaim_ms };
        }
        liveness
    }

    /// True if the members must make room by themselves when the quota refuses puts.
    pub fn makes_room(&self) -> bool {
        self.features.space.reclaim_ms.is_some()
    }

    /// The duration of a sync on a healthy member. Fast disks count as 0.
    fn sync(&self) -> Micros {
        match self.trouble {
            Trouble::Minority(_) => 0,
            Trouble::SlowDisks(sync) => sync,
        }
    }

    /// How long a probe waits for one attempt.
    pub fn timeout(&self) -> Micros {
        2 * SECOND + 4 * self.sync()
    }

    /// How long a probe of a healthy member may need for one request, with all its attempts.
    pub fn wait_max(&self) -> Micros {
        WAIT_MAX + SYNCS_MAX * self.sync() + if self.makes_room() { MAKING_ROOM } else { 0 }
    }
}
