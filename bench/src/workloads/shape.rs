//! Draws the shape of a workload from a seed.
//!
//! A workload creates *objects*, which mostly stay, among *heartbeats*, which overwrite a few hot keys. A compaction then
//! leaves holes between the objects, as under Kubernetes.

use seeded::Rng;
use std::fmt;

/// These bounds keep a seed at a few seconds.
const OBJECTS_MAX: u64 = 60_000;
const HEARTBEATS_MAX: u64 = 40_000;
const HEARTBEAT_BYTES_MAX: u64 = 24 << 20;
const CALLS_MAX: u64 = 4000;

/// A distribution of the sizes of values, in bytes.
#[derive(Clone, Copy, Debug)]
pub enum Sizes {
    Fixed(u64),
    Between(u64, u64),
    Mixed { small: u64, large: u64, large_percent: u64 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compaction {
    Never,
    /// After each round, up to its end.
    AtHead,
    /// After each round, up to its start.
    Trailing,
    AtEnd,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read {
    List,
    Pages(i64),
    Stream,
    Gets,
    Keys,
    Count,
    ByRevision,
    ByValue,
}

impl Read {
    pub const LISTS: [Read; 4] = [Read::List, Read::Pages(500), Read::Pages(10_000), Read::Stream];
    pub const OTHERS: [Read; 5] = [Read::Gets, Read::Keys, Read::Count, Read::ByRevision, Read::ByValue];
}

#[derive(Debug)]
pub struct Shape {
    pub seed: u64,
    pub key_bytes: usize,
    /// Whether the objects are created in the order of their names.
    pub is_ordered: bool,
    pub objects: u64,
    pub object_sizes: Sizes,
    pub hot_keys: u64,
    pub heartbeats: u64,
    pub heartbeat_sizes: Sizes,
    /// These count for every hundred objects that are created.
    pub updates_percent: u64,
    pub deletions_percent: u64,
    pub leased_percent: u64,
    pub ops_per_call: usize,
    pub rounds: u64,
    /// Go etcd serves this many rounds, before the measured server takes its data over.
    pub go_rounds: u64,
    pub compaction: Compaction,
    pub reads: [Read; 2],
}

/// Each order of magnitude is equally likely.
fn scale(rng: &mut Rng, low: u64, high: u64) -> u64 {
    let share = rng.below(1000) as f64 / 1000.0;
    (low as f64 * (high as f64 / low as f64).powf(share)) as u64
}

impl Sizes {
    fn draw(rng: &mut Rng, low: u64, high: u64) -> Sizes {
        let size = scale(rng, low, high);
        match rng.below(5) {
            0 => Sizes::Fixed(size),
            // A row just above a part or a multiple of a page is the hardest to pack.
            1 => Sizes::Fixed(high.min(*rng.pick(&[1024, 1365, 2048, 4096, 8192, 16_384]) + rng.below(100))),
            2 | 3 => Sizes::Between(size / rng.between(2, 8), size),
            _ => {
                Sizes::Mixed { small: scale(rng, 8, 1000), large: 4 * size, large_percent: scale(rng, 2, 60) }
            }
        }
    }

    pub fn pick(self, rng: &mut Rng) -> usize {
        let size = match self {
            Sizes::Fixed(size) => size,
            Sizes::Between(low, high) => rng.between(low, high),
            Sizes::Mixed { large, large_percent, .. } if rng.percent(large_percent) => large,
            Sizes::Mixed { small, .. } => small,
        };
        size as usize
    }

    fn mean(self) -> u64 {
        match self {
            Sizes::Fixed(size) => size,
            Sizes::Between(low, high) => low.midpoint(high),
            Sizes::Mixed { small, large, large_percent } => {
                (large * large_percent + small * (100 - large_percent)) / 100
            }
        }
    }
}

impl Shape {
    pub fn draw(seed: u64) -> Shape {
        let rng = &mut Rng::new(seed);
        let key_bytes = scale(rng, 20, 250);
        let exceeds_cache = rng.one_in(6);
        let object_sizes = Sizes::draw(rng, if exceeds_cache { 800 } else { 30 }, 60_000);
        let bytes = if exceeds_cache { rng.between(50, 100) << 20 } else { scale(rng, 3 << 20, 24 << 20) };
        let objects_max = if exceeds_cache { OBJECTS_MAX } else { OBJECTS_MAX / 3 };
        let objects = (bytes / (key_bytes + object_sizes.mean())).min(objects_max);

        let heartbeat_sizes = Sizes::draw(rng, 16, 4200);
        let heartbeats_max = HEARTBEATS_MAX.min(HEARTBEAT_BYTES_MAX / (key_bytes + heartbeat_sizes.mean()));
        let heartbeats = (objects * rng.pick(&[0, 1, 2, 4, 8])).min(heartbeats_max);
        let ops_per_call = (objects + heartbeats).div_ceil(CALLS_MAX).max(*rng.pick(&[1, 1, 10, 100]));

        let rounds = rng.between(3, 12);
        let rhythms = [
            (1, Compaction::Never),
            (4, Compaction::AtHead),
            (3, Compaction::Trailing),
            (1, Compaction::AtEnd),
        ];
        Shape {
            seed,
            key_bytes: key_bytes as usize,
            is_ordered: rng.one_in(4),
            objects,
            object_sizes,
            hot_keys: scale(rng, 5, 2000),
            heartbeats,
            heartbeat_sizes,
            updates_percent: *rng.pick(&[0, 0, 20, 100]),
            deletions_percent: *rng.pick(&[0, 0, 10, 50]),
            leased_percent: *rng.pick(&[0, 0, 10, 60]),
            ops_per_call: ops_per_call as usize,
            rounds,
            go_rounds: if rng.one_in(4) { rng.between(rounds / 2, rounds - 1) } else { 0 },
            compaction: *rng.weighted(&rhythms),
            reads: [*rng.pick(&Read::LISTS), *rng.pick(&Read::OTHERS)],
        }
    }
}

impl fmt::Display for Read {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(match self {
            Read::Pages(limit) => return write!(f, "pages of {limit}"),
            Read::List => "a list",
            Read::Stream => "a RangeStream",
            Read::Gets => "gets",
            Read::Keys => "a list of keys",
            Read::Count => "a count",
            Read::ByRevision => "a list by revision",
            Read::ByValue => "a list by value",
        })
    }
}

impl fmt::Display for Sizes {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Sizes::Fixed(size) => write!(f, "{size} B"),
            Sizes::Between(low, high) => write!(f, "{low} to {high} B"),
            Sizes::Mixed { small, large, large_percent } => {
                write!(f, "{small} B ({large_percent} %: {large} B)")
            }
        }
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let order = if self.is_ordered { "ordered" } else { "random" };
        write!(
            f,
            "{} objects of {}, {order} keys of {} B; ",
            self.objects, self.object_sizes, self.key_bytes
        )?;
        writeln!(f, "{} heartbeats of {} to {} keys;", self.heartbeats, self.heartbeat_sizes, self.hot_keys)?;

        write!(f, "  {} % updated, {} % deleted, ", self.updates_percent, self.deletions_percent)?;
        write!(f, "{} % leased; up to {} in a call; ", self.leased_percent, self.ops_per_call)?;
        write!(f, "{} rounds, {} by Go; compaction {:?}", self.rounds, self.go_rounds, self.compaction)
    }
}
