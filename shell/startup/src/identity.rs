//! Asks the cluster which member this is, when the log has lost that. Blocks for several seconds if no member answers.

use super::joining::member_at;
use config::Config;
use member::restart::damaged::Ids;
use peer::{Dialer, bootstrap};
use std::{thread, time::Duration};
use upkeep::repair::Obstacle;

/// Timeout for fetching the member list from each peer, and the pause between two rounds.
const INTERVAL: Duration = Duration::from_secs(1);
/// Rounds after which the member looks at its own files again. They may only have been unreadable for a while.
const ROUNDS: usize = 10;

/// Returns the IDs of the member at the advertised peer URLs, and of its cluster.
pub(super) fn ask(urls: &[String], config: &Config, dialer: &Dialer) -> Result<Ids, Obstacle> {
    let ask_once = |round| {
        let cluster = bootstrap::members(urls, dialer, INTERVAL, false);
        if let Err(error) = &cluster {
            if round == 0 {
                log::error!(
                    "peer-urls":serde = urls, error = error.as_str(), see = "docs/recovery.md";
                    "the repair of this member waits: its log does not say which member it is, and no intact member \
                     answers. It reads its files again by itself. Only if a majority is damaged or lost for good, run \
                     `quorate restore`"
                );
            }
            thread::sleep(INTERVAL);
        }
        cluster.ok()
    };
    let cluster = (0..ROUNDS).find_map(ask_once).ok_or(Obstacle::NoAnswer)?;

    member_at(&cluster, &config.advertise.peer_urls)
        .map(|member| Ids { member_id: member.id, cluster_id: cluster.id })
        .ok_or(Obstacle::Unidentified { cluster_id: cluster.id })
}
