//! Identifies the processes of the other members by their `/metrics`, which Go etcd serves too. No password or token is sent.

use std::time::Duration;

use client::{CallOptions, Client, Config, Login, metrics};
use futures_util::future::join_all;
use proto::etcdserverpb as pb;
use tokio::time::{sleep, timeout};
use units::{Index, MemberId};

use crate::{Probe, Witness};

/// The longest wait for all peers. One that is down delays a base by this much.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The pause before a peer that is behind is asked again; longer than the default heartbeat, which carries the commit index.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(250);

pub struct Sighting {
    pub witness: Witness,
    pub commit: Index,
    pub url: String,
    pub is_outvoted: bool,
}

/// Returns the peers that have a leader, are connected to the local member, and have reached its commit index.
pub async fn sight_all(config: &Config, members: &[pb::Member], local: &Probe) -> Vec<Sighting> {
    let mut attempts = Vec::new();
    for member in members.iter().filter(|member| MemberId(member.id) != local.member_id) {
        for url in &member.client_ur_ls {
            attempts.push(timeout(TIMEOUT, sight(config, url, MemberId(member.id), local)));
        }
    }

    let mut sightings: Vec<Sighting> = join_all(attempts).await.into_iter().flatten().flatten().collect();
    sightings.dedup_by_key(|sighting| sighting.witness);
    sightings
}

async fn sight(config: &Config, url: &str, member_id: MemberId, local: &Probe) -> Option<Sighting> {
    let config = Config {
        endpoints: vec![url.to_owned()],
        login: Login::Anonymous,
        logger: session::logging::SILENT,
        ..config.clone()
    };
    let client = Client::connect(config).await.ok()?;

    loop {
        let page = metrics::fetch(&client, url, CallOptions::with_timeout(TIMEOUT)).await.ok()?;
        if MemberId(page.member_id()?) != member_id
            || !page.has_leader()?
            || !page.is_connected_to(local.member_id.0)
        {
            return None;
        }

        let commit = Index(page.value("etcd_server_proposals_committed_total")? as u64);
        if commit >= local.commit {
            let started = page.value("process_start_time_seconds").filter(|seconds| *seconds > 0.0)?;
            let started_ms = (started * 1000.0).round() as u64;
            let witness = Witness { cluster_id: local.cluster_id, member_id, started_ms };
            return Some(Sighting { witness, commit, url: url.to_owned(), is_outvoted: is_outvoted(&page) });
        }
        sleep(CATCH_UP_PAUSE).await;
    }
}

/// Go etcd has no such metric.
pub fn is_outvoted(page: &metrics::Metrics) -> bool {
    page.raised("quorate_unfit_to_lead").any(|sample| sample.label("reason") == "data-differs")
}
