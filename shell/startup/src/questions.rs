//! Answers the questions of the start, by asking the peers and looking around the host. The crate `start` judges the answers.
//!
//! Each function blocks, and none changes a file.

mod joining;
mod meant_dir;
mod partner;

use crate::{Error, discovery};
use config::Config;
use data_dir::Ids;
use initial_cluster::{check, resolver};
use member::{Fault, restart::NewCluster};
use peer::{
    Dialer,
    bootstrap::{self, Cluster, Member},
};
use start::{Answers, Identity, Peers, Question};
use std::{slice, thread, time::Duration};
use units::MemberId;

/// The longest wait for each peer, as in etcd. A member that is down must not keep this one from starting.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Rounds of asking which member this is, after which the member looks at its own files again.
const IDENTITY_ROUNDS: usize = 10;

/// Stores the answer to `question`. Fails if the flags are too wrong to ask it.
pub fn answer(
    question: Question,
    answers: &mut Answers,
    config: &Config,
    dialer: &Dialer,
) -> Result<(), Error> {
    match question {
        Question::OtherData => answers.other_data = Some(meant_dir::other_data(&config.member)),
        Question::Partner(partner) => answers.partner = Some(partner::is_gone(&partner, config, dialer)),
        Question::GoVersions(members) => answers.go_versions = Some(go_versions(&members, dialer)),
        // A host without data has answered this before it opened its client port. So this host had a WAL a moment ago.
        Question::Assembly => return Err(Error::WalGone),
        Question::Peers { needs_leader } => answers.peers = Some(peers(needs_leader, config, dialer)?),
        Question::Founders => answers.founders = Some(founders(config)?),
        Question::Listing => answers.listing = Some(joining::listing(config, dialer)?),
        Question::Fit(others) => answers.fit = Some(joining::fit(&others, config, dialer)),
        Question::Lists(others) => answers.lists = Some(lists(&others, dialer)),
        Question::Identity(urls) => answers.identity = Some(identity(&urls, config, dialer)),
    }
    Ok(())
}

fn name_or_id(member: &Member) -> String {
    if member.name.is_empty() { notation::hex(member.id) } else { member.name.clone() }
}

fn go_versions(members: &[Member], dialer: &Dialer) -> Vec<(String, String)> {
    let ask = |member: &Member| {
        let version = member.peer_urls.iter().find_map(|url| bootstrap::go_version(url, dialer, TIMEOUT))?;
        Some((name_or_id(member), version))
    };
    members.iter().filter_map(ask).collect()
}

/// The cluster that the flags describe, and this member's ID in it.
fn listed_cluster(config: &Config) -> Result<(NewCluster, MemberId), Error> {
    let members = config.cluster.initial_members()?.to_vec();
    let cluster =
        NewCluster { token: config.cluster.token.clone(), name: config.member.name.clone(), members };
    let own_id = cluster.local_id().map_err(Fault::from)?;
    Ok((cluster, own_id))
}

fn founders(config: &Config) -> Result<NewCluster, Error> {
    let (cluster, own_id) = listed_cluster(config)?;
    Ok(match discovery::register(config, own_id)? {
        Some(found) => NewCluster { members: found.to_vec(), ..cluster },
        None => cluster,
    })
}

/// Asks all other members of `--initial-cluster` at once. That flag must list this member with its advertised URLs.
fn peers(needs_leader: bool, config: &Config, dialer: &Dialer) -> Result<Peers, Error> {
    let members = config.cluster.initial_members()?;
    check(&members, &config.member.name, &config.advertise.peer_urls, resolver())?;

    // Quorate, and Go etcd since 3.5, tell the status of a downgrade only after a linearizable read.
    let ask = |url: &String| {
        let has_leader = needs_leader && bootstrap::downgrade_enabled(url, dialer, TIMEOUT).is_ok();
        Some((has_leader, bootstrap::members(slice::from_ref(url), dialer, TIMEOUT, false).ok()?))
    };
    let urls = members.urls_without(&config.member.name);
    let lists = at_once(&urls, ask);

    Ok(Peers {
        own_id: listed_cluster(config)?.1,
        led: lists.iter().find(|(has_leader, _)| *has_leader).map(|(_, cluster)| cluster.clone()),
        clusters: lists.into_iter().map(|(_, cluster)| cluster).collect(),
    })
}

fn lists(members: &[Member], dialer: &Dialer) -> Vec<Cluster> {
    at_once(members, |member| bootstrap::members(&member.peer_urls, dialer, TIMEOUT, false).ok())
}

/// Asks each peer on a thread of its own, and returns the answers that have come.
fn at_once<P: Sync, A: Send>(peers: &[P], ask: impl Fn(&P) -> Option<A> + Sync) -> Vec<A> {
    thread::scope(|scope| {
        let requests: Vec<_> = peers.iter().map(|peer| scope.spawn(|| ask(peer))).collect();
        requests.into_iter().filter_map(|request| request.join().ok()?).collect()
    })
}

/// Asks which member has the advertised peer URLs. Blocks for several seconds if no member answers.
fn identity(urls: &[String], config: &Config, dialer: &Dialer) -> Identity {
    let ask_once = |round| {
        let cluster = bootstrap::members(urls, dialer, TIMEOUT, false);
        if let Err(error) = &cluster {
            if round == 0 {
                log::error!(
                    "peer-urls":serde = urls, error = error.as_str(),
                    see = "docs/recovery.md#if-the-repair-does-not-finish";
                    "the repair of this member waits: its WAL does not say which member it is, and no intact member \
                     answers. It reads its files again by itself. Only if a majority is corrupted or lost for good, run \
                     `quorate restore`"
                );
            }
            thread::sleep(TIMEOUT);
        }
        cluster.ok()
    };
    let Some(cluster) = (0..IDENTITY_ROUNDS).find_map(ask_once) else { return Identity::Silent };

    match joining::member_at(&cluster, &config.advertise.peer_urls) {
        Some(member) => Identity::Known(Ids { member_id: member.id, cluster_id: cluster.id }),
        None => Identity::Unlisted { cluster_id: cluster.id },
    }
}
