//! Finds the members that still run. They are sources too, and a restore beside their quorum would make a second cluster.

use client::metrics::{self, Metrics};
use cobra::{
    complain,
    exit::{Failure, Outcome},
};
use ctl::{Listener, Occupant, Session, anonymous_page};
use messages::log::{self, Peer, Survivor};
use terminal::name;
use tokio::runtime::Handle;

use crate::{
    dialogue::refused,
    source::{Kind, Source},
};

/// Adds the member at `endpoint` to the sources, if it tells the end of its log. Fails if it has a leader.
pub fn ask(endpoint: &str, sources: &mut Vec<Source>, session: &Session) -> Outcome {
    let get =
        |path| Handle::current().block_on(anonymous_page(session, endpoint, path)).map(|page| page.body);
    let page = match get(log::PATH) {
        Ok(page) => page,
        Err(error) => {
            complain!("Warning: {} does not answer: {error}", name(endpoint));
            return Ok(());
        }
    };
    // A learner never campaigns, so it remembers a dead leader.
    let Ok(survivor) = serde_json::from_str::<Survivor>(&page) else {
        let metrics = Metrics::parse(&get(metrics::PATH).unwrap_or_default());
        if metrics.has_leader() == Some(true) && metrics.value("etcd_server_is_learner") != Some(1.0) {
            return Err(has_quorum(endpoint));
        }
        return Err(refused(format!(
            "{} does not tell the end of its log. {STOP_AND_COMPARE}",
            name(endpoint)
        )));
    };
    if has_leader(&survivor) {
        return Err(has_quorum(endpoint));
    }
    if !runs(survivor.member_id, sources) {
        sources.push(Source::running(endpoint, survivor));
    }
    Ok(())
}

const STOP_AND_COMPARE: &str = "Stop that member, and run this command again. If its data may be newer, first compare a --dry-run on its host.";

fn has_quorum(endpoint: &str) -> Failure {
    refused(format!(
        "the cluster still has a quorum, since {} has a leader.\nTo bring one member back, see docs/recovery.md. To replace \
         the cluster's data, stop all members first. If members have only just failed, try again in a few seconds.",
        name(endpoint)
    ))
}

pub fn has_leader(survivor: &Survivor) -> bool {
    survivor.leader != 0 && is_voter(survivor, survivor.member_id)
}

fn is_voter(facts: &Survivor, id: u64) -> bool {
    facts.peer(id).is_some_and(|peer| peer.is_voter)
}

fn runs(id: u64, sources: &[Source]) -> bool {
    sources
        .iter()
        .filter(|source| source.kind == Kind::Running)
        .flat_map(|source| &source.facts)
        .any(|facts| facts.member_id == id)
}

/// The members of all sources, each once. The newest source knows a member best.
pub fn known_members(sources: &[Source]) -> Vec<Peer> {
    let mut all: Vec<&Survivor> = sources.iter().flat_map(|source| &source.facts).collect();
    all.sort_by_key(|facts| std::cmp::Reverse(facts.last));
    let mut members: Vec<Peer> = Vec::new();
    for peer in all.into_iter().flat_map(|facts| &facts.members) {
        if members.iter().all(|known| known.id != peer.id) {
            members.push(peer.clone());
        }
    }
    members.sort_by(|a, b| a.name.cmp(&b.name));
    members
}

/// The client URLs that a member has published.
pub fn client_urls(id: u64, sources: &[Source]) -> Vec<String> {
    let listed =
        sources.iter().flat_map(|source| &source.remains).filter_map(|it| it.state.members().get(id));
    listed
        .map(|member| member.attributes.client_urls.clone())
        .find(|urls| !urls.is_empty())
        .unwrap_or_default()
}

/// Looks at the peer URLs of all known members, and asks those that run. Fails unless each process there is accounted for.
pub fn find(sources: &mut Vec<Source>, is_forced: bool, session: &Session) -> Outcome {
    let members = known_members(sources);
    let mut listeners = Handle::current().block_on(ctl::listeners(session, &members));
    for Listener { id, occupant, .. } in &listeners {
        if let Some(endpoint) = client_urls(*id, sources).first()
            && *occupant != Occupant::Stranger
            && !runs(*id, sources)
        {
            ask(endpoint, sources, session)?;
        }
    }
    // Former members may have had the address of one that runs.
    listeners
        .retain(|it| !members.iter().any(|peer| peer.peer_urls.contains(&it.url) && runs(peer.id, sources)));
    listeners.retain(|it| it.occupant == Occupant::Member || !is_forced);
    let Some(Listener { url, occupant, .. }) = listeners.first() else { return Ok(()) };
    let url = name(url);
    Err(refused(match occupant {
        Occupant::Member => {
            format!("a member runs at {url}, and does not tell the end of its log.\n{STOP_AND_COMPARE}")
        }
        Occupant::Unidentified => format!(
            "a member may run at {url}.\n{STOP_AND_COMPARE}\nIf that process has no data, add --force."
        ),
        Occupant::Stranger => format!(
            "another cluster runs at {url}.\nIf that is the restored one, use --join on this host. If its hosts have come back \
             empty, stop them. If it has nothing to do with this cluster, add --force."
        ),
    }))
}

/// The members that run, or need only a start. This host's own counts if `is_own_enough`.
pub fn in_place(sources: &[Source], is_own_enough: bool) -> impl Iterator<Item = &Survivor> {
    let is_in_place = move |source: &&Source| match source.kind {
        Kind::Running => true,
        Kind::Own => is_own_enough && source.damage.is_none() && !source.is_unstarted && !source.is_blank(),
        _ => false,
    };
    sources.iter().filter(is_in_place).flat_map(|source| &source.facts)
}

/// Fails if the members that are [`in_place`] form a majority.
pub fn check_minority(sources: &[Source], cluster: &Survivor, is_own_enough: bool) -> Outcome {
    let count = in_place(sources, is_own_enough).filter(|facts| is_voter(cluster, facts.member_id)).count();
    let voters = cluster.members.iter().filter(|peer| peer.is_voter).count();
    if 2 * count <= voters {
        return Ok(());
    }
    Err(refused(format!(
        "the survivors are a majority ({count} of {voters} voters), so the cluster needs no restore.\nStart them as usual. If \
         they elect no leader, run `quorate doctor`. To restore all the same, stop them, and name the source with --use."
    )))
}
