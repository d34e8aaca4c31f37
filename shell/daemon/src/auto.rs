//! The I/O of `--initial-cluster-state=auto`. `core/auto` makes the decisions.

pub mod newcomer;
pub mod rejoin;

use auto::{Autopilot, Lineage, Step, StepKind, WaitKind};
use config::{Auto, Config};
use data_dir::DataDir;
use disk::RealDisk;
use logging::fault;
use notation::{Url, hex};
use startup::settings;
use std::sync::Arc;
use telemetry::metrics::Metrics;

pub fn data_dir(config: &Config) -> DataDir {
    DataDir { disk: Arc::new(RealDisk), layout: config.member.layout() }
}

fn host_settings(config: &Config, auto: &Auto) -> auto::Auto {
    let mut peer_urls: Vec<String> = config.advertise.peer_urls.iter().map(Url::to_string).collect();
    peer_urls.dedup();
    auto::Auto {
        name: config.member.name.clone(),
        peer_urls,
        cluster_token: config.cluster.token.clone(),
        verifies_peers: settings::verifies_peers(config),
        size: auto.size,
        replace_after_ms: auto.replace_after.map(|after| after.as_millis() as u64),
        election_ms: config.timing.election_timeout().as_millis() as u64,
        release: config.cluster.release,
        quota_bytes: config.storage.quota_bytes,
    }
}

/// Builds the autopilot's settings, also for a member without `auto`. Call this after the data directory is opened.
pub fn autopilot_settings(config: &Config, cluster_id: u64) -> auto::Config {
    auto::Config {
        auto: config.cluster.auto().map(|auto| host_settings(config, auto)),
        stop_reservation_ms: config.cluster.stop_reservation.as_millis() as u64,
        stop_wait_ms: config.cluster.stop_wait.as_millis() as u64,
        lineage: read_lineage(config, cluster_id),
    }
}

/// The member itself works without this record, and adopts that of its peers.
fn read_lineage(config: &Config, cluster_id: u64) -> Lineage {
    Lineage::read(&data_dir(config), cluster_id).unwrap_or_else(|error| {
        log::warn!(
            error:%,
            action = "delete the file that `error` names; the member gets its content from its peers";
            "failed to read member/recovered-from, recovered-at or lineage.json; members from before a recovery may not rejoin by themselves"
        );
        Lineage::default()
    })
}

pub fn write_lineage(config: &Config, cluster_id: u64, lineage: Lineage) {
    lineage.write(&data_dir(config), cluster_id).unwrap_or_else(|error| fault::die(&error));
}

pub fn record_step(step: &Step, metrics: &Metrics) {
    let (label, message) = step.kind.texts();
    let id = hex(step.member_id);
    metrics.auto_steps.with([label]).increment();

    match step.successor {
        Some(successor) => log::info!(
            "member-id" = id, name = step.name, "peer-urls":serde = step.peer_urls, "successor-id" = hex(successor);
            "{message}"
        ),
        None => {
            log::info!("member-id" = id, name = step.name, "peer-urls":serde = step.peer_urls; "{message}")
        }
    }
}

/// Updates the gauge before a scrape, and creates the counters, so that a rate includes their first increment.
pub fn observe(autopilot: &Autopilot, metrics: &Metrics) {
    metrics.rival_clusters.with([]).set(autopilot.dispute_count() as i64);
    if autopilot.is_auto() {
        metrics.auto_newcomers.with([]).set(autopilot.applicant_count() as i64);
        observe_waiting(None, metrics);
        for kind in StepKind::ALL {
            let (label, _) = kind.texts();
            metrics.auto_steps.with([label]);
        }
    }
}

pub fn observe_waiting(current: Option<WaitKind>, metrics: &Metrics) {
    for kind in WaitKind::ALL {
        metrics.auto_waiting.with([kind.label()]).set(i64::from(Some(kind) == current));
    }
}
