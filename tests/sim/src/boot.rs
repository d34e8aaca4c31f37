//! The configuration of a simulated member. Its limits are low, so that even a small workload exceeds them and tests
//! what the server does then.

use crate::{plan::Limits, users};
use api::auth::tokens::Kind;
use data_dir::Layout;
use member::auto_compaction::Policy;
use server::Config;
use start::{Answers, Flags, InitialState};
use std::sync::Arc;
use units::MemberId;
use upkeep::Intervals;

/// Limit on the bytes that a stream's client has not read yet. A few watch events reach it.
pub const BACKLOG_BYTES_MAX: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tokens {
    Simple,
    Signed,
}

/// The settings that only liveness runs change.
#[derive(Clone, Copy, Debug, Default)]
pub struct Features {
    /// The kind of token, if authentication is on.
    pub tokens: Option<Tokens>,
    pub auto_compaction: Option<Policy>,
    pub quota_bytes: Option<u64>,
    pub space: upkeep::SpaceConfig,
    /// The changes at which a batch is full. With a few, the backlog of a hung database fills within seconds.
    pub batch_changes_max: Option<usize>,
    /// True if about half of the members have `--quorate-avoid-leading`.
    pub some_avoid_leading: bool,
}

/// The settings that differ between seeds and machines.
#[derive(Clone, Debug)]
pub struct Boot {
    pub name: String,
    pub state: InitialState,
    pub forces_new_cluster: bool,
    /// What the peers would answer at this moment, if the start asked them.
    pub answers: Answers,
    /// The advertised peer URLs without `auto`.
    pub peer_urls: Vec<String>,
    /// The peer URLs of the other members of `--initial-cluster`.
    pub seeds: Vec<Vec<String>>,
    pub autopilot: auto::Config,
    pub limits: Limits,
    pub corruption_checks: Intervals,
    pub features: Features,
}

impl Boot {
    pub fn new(name: String, state: InitialState, limits: Limits) -> Boot {
        let (answers, peer_urls, seeds, autopilot, corruption_checks, features) = Default::default();
        let forces_new_cluster = false;
        Boot {
            name,
            state,
            forces_new_cluster,
            answers,
            peer_urls,
            seeds,
            autopilot,
            limits,
            corruption_checks,
            features,
        }
    }

    pub fn flags(&self) -> Flags {
        Flags {
            layout: layout(),
            state: self.state,
            forces_new_cluster: self.forces_new_cluster,
            repairs_max: usize::MAX,
            learners_max: i64::MAX,
            peer_urls: self.peer_urls.clone(),
            seeds: self.seeds.clone(),
        }
    }

    pub fn config(&self, member_id: MemberId, cluster_id: u64, seed: u64) -> Config {
        let defaults = Config::for_tests(member_id, cluster_id);
        Config {
            member: member::Settings {
                name: self.name.clone(),
                client_urls: vec![format!("http://{}:2379", self.name)],
                snapshot_entries: self.limits.snapshot_entries,
                catchup_entries: self.limits.catchup_entries,
                trim_entries: self.limits.trim_entries,
                log_bytes_max: self.limits.log_bytes_max,
                queued_bytes_max: self.limits.log_bytes_max,
                sends_from_wal: self.limits.sends_from_wal,
                entry_keys_max: 2,
                free_bytes_min: Some(16 << 10),
                quota_bytes: self.features.quota_bytes.or(defaults.member.quota_bytes),
                batch_changes_max: self
                    .features
                    .batch_changes_max
                    .unwrap_or(defaults.member.batch_changes_max),
                ..defaults.member
            },
            api: api::Config {
                request_bytes_max: 256,
                healthy_after_ms: 500,
                backlog_bytes_max: BACKLOG_BYTES_MAX,
                progress_interval_ms: 700,
                // Test both values of this setting, on different members. Neither value may let a lease expire early.
                renews_before_apply: member_id.0.is_multiple_of(2),
                tokens: self.features.tokens.map_or(Kind::None, |tokens| match tokens {
                    Tokens::Simple => Kind::Simple { ttl_ms: 1000 * users::TOKEN_TTL_S },
                    Tokens::Signed => {
                        Kind::Signed(Arc::new(users::PlainTokens { is_slow: !member_id.0.is_multiple_of(3) }))
                    }
                }),
                ..defaults.api
            },
            upkeep: upkeep::Config {
                hash_check_ms: Some(3000),
                scrub: Some(upkeep::ScrubConfig { interval_ms: 3000, slice_bytes: 16 << 10 }),
                process: upkeep::Process {
                    number: seed,
                    peer_urls: self
                        .autopilot
                        .auto
                        .as_ref()
                        .map_or(&self.peer_urls, |auto| &auto.peer_urls)
                        .clone(),
                    is_auto: self.autopilot.auto.is_some(),
                    has_corruption_checks: self
                        .corruption_checks
                        .periodic_ms
                        .or(self.corruption_checks.compaction_ms)
                        .is_some(),
                    ..upkeep::Process::default()
                },
                corruption_checks: self.corruption_checks,
                findings: Default::default(),
                avoids_leading: self.features.some_avoid_leading && (member_id.0 >> 8).is_multiple_of(2),
                keeps_leading: false,
                space: self.features.space,
            },
            autopilot: self.autopilot.clone(),
            raft: member::raft::NodeConfig { seed, ..defaults.raft },
            auto_compaction: self.features.auto_compaction,
            purge_interval_ms: 4000,
            ..defaults
        }
    }
}

pub fn layout() -> Layout {
    Layout { segment_bytes: 32 << 10, ..Layout::new("d".as_ref(), None) }
}

pub fn bolt_options() -> bolt::Options {
    bolt::Options {
        cache_bytes: 1 << 20,
        defragment_chunk_bytes: 4 << 10,
        listed: Some(backend::LISTED),
        ..bolt::Options::default()
    }
}

pub fn state_options() -> state::Options {
    // The simulated databases lie on both sides of this size, so members compact in both ways.
    state::Options { txn_keys_max: 3, compaction_hashed_bytes_max: 32 << 10, ..state::Options::default() }
}
