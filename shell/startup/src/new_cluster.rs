//! Checks three conditions before a new cluster is bootstrapped. `--initial-cluster` must list this member with its
//! advertised URLs. No two members may share a URL. If the other members are reachable, their member list must not show
//! that this member has run before.

use super::{discovery, lost, refusal::Refusal};
use config::Config;
use initial_cluster::{InitialMembers, check, resolver};
use member::restart::NewCluster;
use peer::Dialer;
use std::time::Duration;

/// Timeout for fetching the member list from each peer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the cluster described by the flags or by discovery. Error texts match etcd's.
pub(super) fn bootstrap(
    config: &Config,
    dialer: &Dialer,
    members: &InitialMembers,
) -> Result<NewCluster, Refusal> {
    check(members, &config.member.name, &config.advertise.peer_urls, resolver())?;

    let cluster = NewCluster {
        token: config.cluster.token.clone(),
        name: config.member.name.clone(),
        members: members.to_vec(),
    };
    let id = cluster.local_id()?;

    let others = members.urls_without(&config.member.name);
    if let Ok(running) = peer::bootstrap::members(&others, dialer, PROBE_TIMEOUT, false)
        && lost::has_published(&running, id)
    {
        lost::log_replace_command(&running, id);
        return Err(Refusal::Bootstrapped(id));
    }

    let Some(found) = discovery::register(config, id)? else { return Ok(cluster) };
    Ok(NewCluster { members: found.to_vec(), ..cluster })
}
