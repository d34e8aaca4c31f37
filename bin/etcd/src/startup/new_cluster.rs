//! The checks of a cluster that is to be founded: this member is in it, under the URLs it advertises, no two members
//! share a URL, and no member that can be reached knows this one already. Runs only for a member without a log.

use super::{discovery, lost};
use crate::config::Config;
use initial_cluster::{InitialMembers, check, resolver};
use member::restart::NewCluster;
use peer::Dialer;
use std::time::Duration;

/// How long each of the others is asked whether it knows this member.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The cluster that the flags describe. The errors are those of etcd's start.
pub(super) fn bootstrap(
    config: &Config,
    dialer: &Dialer,
    members: &InitialMembers,
) -> Result<NewCluster, String> {
    check(members, &config.member.name, &config.advertise.peer_urls, resolver())?;
    let cluster = NewCluster {
        token: config.cluster.token.clone(),
        name: config.member.name.clone(),
        members: members.to_vec(),
    };
    let id = cluster.local_id().map_err(|e| e.to_string())?;
    let others = members.urls_without(&config.member.name);
    if let Ok(running) = peer::bootstrap::members(&others, dialer, PROBE_TIMEOUT, false)
        && lost::has_published(&running, id)
    {
        lost::log_replace_command(&running, id);
        return Err(format!("member {id:x} has already been bootstrapped"));
    }
    let Some(found) = discovery::register(config, id)? else { return Ok(cluster) };
    Ok(NewCluster { members: found.to_vec(), ..cluster })
}
