//! Asks the cluster which member this is, when the log has lost that. Blocks until another member answers.

use super::joining::same;
use config::Config;
use initial_cluster::resolver;
use peer::{Dialer, bootstrap};
use std::{thread, time::Duration};
use upkeep::repair::Obstacle;

/// Timeout for fetching the member list from each peer, and the pause between two rounds.
const INTERVAL: Duration = Duration::from_secs(1);
/// The wait is logged in the first round and then once in this many.
const ROUNDS_PER_LINE: usize = 30;

/// Returns the IDs of the member at the advertised peer URLs, and of its cluster.
pub(super) fn ask(urls: &[String], config: &Config, dialer: &Dialer) -> Result<(u64, u64), Obstacle> {
    let mut round = 0;
    let cluster = loop {
        match bootstrap::members(urls, dialer, INTERVAL, false) {
            Ok(cluster) => break cluster,
            Err(error) if round % ROUNDS_PER_LINE == 0 => log::error!(
                "peer-urls":serde = urls, error, see = "docs/recovery.md";
                "the repair of this member waits: its log no longer says which member it is, and no intact member \
                 answers. If a majority is damaged or lost for good, run `etcdctl cluster recover` on an intact \
                 member, or restore a backup"
            ),
            Err(_) => {}
        }
        round += 1;
        thread::sleep(INTERVAL);
    };
    let (advertised, resolve) = (&config.advertise.peer_urls, resolver());
    let own = cluster.members.iter().find(|member| same(&member.peer_urls, advertised, &resolve).is_ok());
    own.map(|member| (member.id, cluster.id)).ok_or(Obstacle::Unidentified { cluster_id: cluster.id })
}
