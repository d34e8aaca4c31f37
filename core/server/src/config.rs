//! The settings of a server.

use crate::root_password::RootPassword;
use call::Budget;
use member::{Settings, auto_compaction::Policy, raft::NodeConfig};
use units::MemberId;

#[derive(Debug)]
pub struct Config {
    pub member: Settings,
    pub api: api::Config,
    pub autopilot: auto::Config,
    pub upkeep: upkeep::Config,
    pub raft: NodeConfig,
    pub auto_compaction: Option<Policy>,
    /// If true, the first election timeout after the start is shortened (`--initial-election-tick-advance`).
    pub advance_first_election: bool,
    /// Time between two deletions of old WAL segments and snapshot files ([`crate::Output::Purge`]).
    pub purge_interval_ms: u64,
    /// The memory budget for clients' requests and responses.
    pub budget: Budget,
    /// The number of batches into which the server sorts its outgoing responses: one for each thread that owns client
    /// connections.
    pub outbox_batches: usize,
    /// A random number that clients cannot learn. It seeds hash tables so that clients cannot force collisions, and
    /// affects no output.
    pub hash_secret: u64,
    pub root_password: Option<RootPassword>,
}

impl Config {
    /// Settings close to etcd's defaults, for tests and benchmarks, which have no flags.
    pub fn for_tests(member_id: MemberId, cluster_id: u64) -> Config {
        let member = Settings {
            member_id,
            cluster_id,
            name: "default".into(),
            client_urls: vec!["http://127.0.0.1:2379".into()],
            election_ms: 1000,
            request_timeout_ms: 7000,
            snapshot_entries: 10_000,
            catchup_entries: 5000,
            trim_entries: 1000,
            log_bytes_max: 64 << 20,
            queued_bytes_max: 64 << 20,
            sends_from_wal: true,
            keeps_wal_for_absent: true,
            batch_bytes_max: 16 << 20,
            quota_bytes: Some(8 << 30),
            request_bytes_max: 2 << 20,
            compaction_pause_ms: 10,
            is_compaction_pause_given: false,
            batch_interval_ms: 100,
            batch_changes_max: backend::BATCH_CHANGES_MAX,
            downgrade_check_ms: Some(5000),
            entry_keys_max: 5000,
            revokes_go_first: false,
            release: state::Options::default().release,
            lease_timing: state::lease::Timing::default(),
            free_bytes_min: Some(u64::MAX),
        };

        let api = api::Config {
            txn_ops_max: 128,
            request_bytes_max: member.request_bytes_max,
            heartbeat_ms: 100,
            slow_read_ms: 100,
            slow_request_ms: 300,
            strict_reconfig_check: true,
            needs_peer_tls: false,
            verifies_peers: false,
            healthy_after_ms: 5000,
            backlog_bytes_max: 8 << 20,
            progress_interval_ms: 600_000,
            renews_before_apply: true,
            serves_while_defragmenting: true,
            tokens: api::auth::tokens::Kind::None,
            reported_quota: 0,
            version: member.release.to_string(),
            unix_origin_ms: 0,
        };

        Config {
            member,
            api,
            autopilot: auto::Config::default(),
            upkeep: upkeep::Config::default(),
            raft: NodeConfig { id: member_id, election_ticks: 10, pre_vote: true, seed: member_id.0 },
            auto_compaction: None,
            advance_first_election: true,
            purge_interval_ms: 30_000,
            budget: Budget::new(1 << 30),
            outbox_batches: 1,
            hash_secret: member_id.0,
            root_password: None,
        }
    }
}
