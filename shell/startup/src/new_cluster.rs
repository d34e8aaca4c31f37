//! Checks three conditions before a new cluster is bootstrapped. `--initial-cluster` must list this member with its
//! advertised URLs. No two members may share a URL. No other member that is reachable may show
//! that this member has run before, or already serve a cluster that lacks this member.

use super::{discovery, lost, refusal::Refusal};
use config::Config;
use initial_cluster::{InitialMembers, check, resolver};
use member::restart::{self, NewCluster};
use peer::{
    Dialer,
    bootstrap::{Cluster, Member},
};
use std::{thread, time::Duration};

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
    let own_urls: Vec<String> = config.advertise.peer_urls.iter().map(ToString::to_string).collect();
    // A restore changes the IDs, so the peer URLs count too.
    let is_own = |it: &&Member| it.id == id || it.peer_urls.iter().any(|url| own_urls.contains(url));
    let clusters = ask_all(&others, dialer);
    for running in &clusters {
        if let Some(earlier) =
            running.members.iter().filter(is_own).find(|it| lost::has_published(running, it.id))
        {
            lost::log_replace_command(running, earlier.id);
            return Err(restart::Error::Bootstrapped(earlier.id).into());
        }
    }

    // After a restore, the surviving member lists only itself.
    for running in clusters.iter().filter(|running| !running.members.iter().any(|it| is_own(&it))) {
        let started = running.members.iter().filter(|it| lost::has_published(running, it.id));
        if let Some(url) = started.flat_map(|it| &it.peer_urls).find(|url| others.contains(url)) {
            return Err(restart::Error::PeerServes(url.clone()).into());
        }
    }

    let Some(found) = discovery::register(config, id)? else { return Ok(cluster) };
    Ok(NewCluster { members: found.to_vec(), ..cluster })
}

/// Returns the member list of each peer that answers. The first would not do, because that peer may be empty too.
fn ask_all(urls: &[String], dialer: &Dialer) -> Vec<Cluster> {
    thread::scope(|scope| {
        let ask = |url| scope.spawn(move || peer::bootstrap::members(url, dialer, PROBE_TIMEOUT, false));
        let requests: Vec<_> = urls.chunks(1).map(ask).collect();
        requests.into_iter().filter_map(|request| request.join().ok()?.ok()).collect()
    })
}
