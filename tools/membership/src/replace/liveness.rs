//! Determines whether a member is running.
//!
//! A member that does not respond at its client URL may still be running, because that URL may be unreachable from this
//! host. In that case the check reads the other members' metrics, which list their connected peers.

use client::{
    CallOptions, Client,
    metrics::{self, Metrics},
};
use proto::etcdserverpb as pb;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

use session::Session;
use session::members::status_of;

/// How long a member's metrics may still show a connection to a dead peer: the 5 s read timeout of peer connections,
/// plus a margin.
const STALE_MAX: Duration = Duration::from_secs(8);
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(2);
const SCRAPE_INTERVAL: Duration = Duration::from_millis(500);

/// Returns whether `member` is running. Returns `None` if that is unknown: the member does not respond, and the other
/// members' metrics are unusable.
pub async fn is_running(
    session: &Session,
    client: &Client,
    member: &pb::Member,
    members: &[pb::Member],
) -> Option<bool> {
    let started = Instant::now();
    if status_of(session, member).await.is_some() {
        return Some(true);
    }

    let others: Vec<pb::Member> = members.iter().filter(|other| other.id != member.id).cloned().collect();
    loop {
        let connected = is_seen(&scrape(client, &others).await, member.id, members);
        if connected != Some(true) || started.elapsed() >= STALE_MAX {
            return connected;
        }
        tokio::time::sleep(SCRAPE_INTERVAL).await;
    }
}

/// Reads the metrics at the client's endpoints and at those of `members`.
pub async fn scrape(client: &Client, members: &[pb::Member]) -> Vec<Metrics> {
    let mut scrapes = JoinSet::new();
    for endpoint in client.endpoints().iter().chain(members.iter().flat_map(|member| &member.client_ur_ls)) {
        let client = client.clone();
        let endpoint = endpoint.clone();
        scrapes.spawn(async move {
            metrics::fetch(&client, &endpoint, CallOptions::with_timeout(SCRAPE_TIMEOUT)).await
        });
    }
    scrapes.join_all().await.into_iter().flatten().collect()
}

/// One member that is connected to member `id` outweighs all that are not.
pub fn is_seen(pages: &[Metrics], id: u64, members: &[pb::Member]) -> Option<bool> {
    pages.iter().filter_map(|page| is_connected(page, id, members)).max()
}

/// Returns whether `metrics` come from member `id` or show a connection to it. Only metrics from one of
/// `members` count, and only while that member has a leader. Other metrics give `None`.
fn is_connected(metrics: &Metrics, id: u64, members: &[pb::Member]) -> Option<bool> {
    let witness = metrics.member_id()?;
    let counts = members.iter().any(|member| member.id == witness) && metrics.has_leader()?;
    counts.then(|| witness == id || metrics.is_connected_to(id))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = r#"etcd_network_active_peers{Local="a",Remote="b"} 1
etcd_network_active_peers{Local="a",Remote="c"} 0
etcd_server_has_leader 1
etcd_server_id{server_id="a"} 1"#;

    #[test]
    fn only_metrics_of_a_member_with_a_leader_count() {
        let members = [0xa, 0xb, 0xc, 0xd].map(|id| pb::Member { id, ..Default::default() });
        assert_eq!(
            [0xa, 0xb, 0xc, 0xd].map(|id| is_connected(&Metrics::parse(PAGE), id, &members)),
            [true, true, false, false].map(Some)
        );
        assert_eq!(is_connected(&Metrics::parse(PAGE), 0xc, &members[1..]), None);
        assert_eq!(is_connected(&Metrics::parse(&PAGE.replace("leader 1", "leader 0")), 0xc, &members), None);
    }
}
