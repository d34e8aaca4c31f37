//! Finds the members that still run. They are sources too, and a restore beside their quorum would make a second cluster.
//!
//! No request logs in, because a member without a leader cannot authenticate a user.
//!
//! A name lookup without an answer does not show that a member is down. Only `--force` accepts it.

use client::{
    Client, Config, Login, LookupError,
    http::{self, Page, PageError},
    metrics::{self, Metrics},
    probe,
};
use cobra::{
    complain,
    exit::{self, Failure, Outcome},
};
use member::restart::recover::EMPTY_HOST;
use messages::log::{self, EntryId, Peer, Survivor};
use terminal::name;
use tokio::task::JoinSet;
use units::{Index, MemberId, Term};

use super::source::{Candidate, Data, Kind, Source, candidates};
use cobra::exit::refused;
use membership::scheme;
use session::Session;

const STOP_AND_COMPARE: &str = "Stop that member, and run this command again. If its data may be newer, first run this \
    command on its host with --dry-run, and compare.";

const ADD_TLS: &str = "To let this command query that member, add --secret-file, or --cacert, --cert and \
                       --key. Otherwise stop that process.";

fn lacks_tls(session: &Session, url: &str) -> bool {
    session.config.tls.is_none() && url.starts_with(scheme::TLS)
}

/// Explains that the name in `url` could not be resolved, and what to do.
pub fn unresolved(url: &str, cause: &str) -> String {
    format!(
        "cannot tell whether a member runs at {}, because the name lookup has failed: {}.\n\
         Repair DNS, and run this command again. If you know that no member runs there, add --force.",
        name(url),
        terminal::line(cause)
    )
}

/// A member's peer URL that accepts connections, or may do so.
pub struct Listener {
    pub url: String,
    pub occupant: Occupant,
}

/// The process that listens at a member's peer URL.
#[derive(Clone, PartialEq, Eq)]
pub enum Occupant {
    Member,
    /// It belongs to a cluster that does not list the member.
    OtherCluster,
    /// It lists no members, for example because it requires a peer certificate.
    Unidentified,
    /// There may be one, because the name lookup has got no answer. The text is the cause.
    Unresolved(String),
}

pub async fn anonymous_page(session: &Session, url: &str, path: &str) -> Result<Page, PageError> {
    let client = Client::connect(Config { login: Login::Anonymous, ..session.config_for(url) }).await?;
    http::get_after_lookup(&client, url, path, session.command_timeout()).await
}

/// Returns the peer URLs of `members` that accept a connection or may do so, except those where a host without data waits.
pub async fn listeners(session: &Session, members: &[Peer]) -> Vec<Listener> {
    let urls = members.iter().flat_map(|peer| peer.peer_urls.iter().map(|url| (peer.id, url.clone())));
    let probes: JoinSet<_> = urls.map(|(id, url)| listener(session.for_peer_port(), id, url)).collect();
    let mut found: Vec<Listener> = probes.join_all().await.into_iter().flatten().collect();
    found.sort_by(|a, b| a.url.cmp(&b.url));
    found
}

/// Like [`listeners`], for URLs of unknown members. Returns the first, and prefers one that is known to listen.
pub async fn find_occupied(session: &Session, peer_urls: Vec<String>) -> Option<Listener> {
    let unknown = Peer { id: MemberId::NONE, name: String::new(), peer_urls, is_voter: false };
    listeners(session, &[unknown])
        .await
        .into_iter()
        .min_by_key(|it| matches!(it.occupant, Occupant::Unresolved(_)))
}

async fn listener(session: Session, id: MemberId, url: String) -> Option<Listener> {
    // A zero timeout would make every member look dead.
    let timeout = session.config.dial_timeout.max(std::time::Duration::from_secs(1));
    match probe::is_listening(&url, timeout).await {
        Ok(true) => {}
        Ok(false) => return None,
        Err(cause) => return Some(Listener { url, occupant: Occupant::Unresolved(cause) }),
    }

    let page = anonymous_page(&session, &url, "/members").await.ok();
    if page.as_ref().is_some_and(|page| page.body.trim_end() == EMPTY_HOST) {
        return None;
    }

    let members: Vec<serde_json::Value> =
        page.and_then(|page| serde_json::from_str(&page.body).ok()).unwrap_or_default();
    let occupant = if members.iter().any(|member| member["id"] == id.0) {
        Occupant::Member
    } else if members.is_empty() {
        Occupant::Unidentified
    } else {
        Occupant::OtherCluster
    };
    Some(Listener { url, occupant })
}

/// Adds the member at `endpoint` to the sources, if it reports its last log entry. Fails if it has a leader.
pub async fn ask(endpoint: &str, sources: &mut Vec<Source>, is_forced: bool, session: &Session) -> Outcome {
    let page = match anonymous_page(session, endpoint, log::PATH).await {
        Ok(page) => page.body,
        Err(PageError::Lookup(LookupError::Failed(cause))) if !is_forced => {
            return Err(refused(unresolved(endpoint, &cause)));
        }
        Err(error) => {
            complain!("Warning: {} does not answer: {error}", name(endpoint));
            return Ok(());
        }
    };

    // Go etcd and a damaged member have only their metrics.
    let Ok(survivor) = serde_json::from_str::<Survivor>(&page) else {
        let page = anonymous_page(session, endpoint, metrics::PATH).await;
        let metrics = Metrics::parse(&page.map(|page| page.body).unwrap_or_default());
        if metrics.has_leader() == Some(true) && metrics.value("etcd_server_is_learner") != Some(1.0) {
            let revision =
                metrics.value("etcd_debugging_mvcc_current_revision").map_or(i64::MAX, |it| it as i64);
            return Err(has_quorum(endpoint, MemberId(metrics.member_id().unwrap_or(0)), revision, sources));
        }
        return Err(refused(format!(
            "{} does not report its last log entry. {STOP_AND_COMPARE}",
            name(endpoint)
        )));
    };

    if has_leader(&survivor) {
        return Err(has_quorum(endpoint, survivor.member_id, survivor.revision, sources));
    }
    if running_members(sources).all(|peer| peer.id != survivor.member_id) {
        sources.push(Source::running(endpoint, survivor));
    }
    Ok(())
}

/// Hosts that have lost their disks bootstrap a cluster with the old IDs, so a quorum need not have the data.
fn has_quorum(endpoint: &str, id: MemberId, revision: i64, sources: &[Source]) -> Failure {
    let is_ahead = |facts: &Survivor| facts.peer(id).is_some() && facts.revision > revision;
    if let Some(Candidate { source, data, .. }) = candidates(sources).find(|it| is_ahead(&it.data.facts)) {
        return refused(format!(
            "the cluster at {} still has a quorum, but lacks data of {}: the cluster is at revision \
             {revision}, and that source is at {}.\n\
             If the member at that endpoint is only catching up, try again in a few seconds.\n\
             Otherwise, empty or rolled-back hosts have formed that cluster. Keep the source's data, stop \
             the members on those hosts, and run this command again.\n\
             {COPY}",
            name(endpoint),
            terminal::argument(&source.name),
            data.facts.revision
        ));
    }

    refused(format!(
        "the cluster still has a quorum, since {} has a leader. If members have only just failed, try again in a few seconds.\n\
         If empty hosts have formed that cluster, stop them. To bring one member back, use `quorate member replace`.\n\
         To replace the cluster's data, stop all members first.\n{COPY}",
        name(endpoint)
    ))
}

const COPY: &str = "For a rehearsal or a copy, leave the cluster running:\n  \
                    quorate restore --copy --data-dir DIR --from SOURCE --name NAME --peer-urls URL";

/// True if the survivor is a voter with a leader. A learner never campaigns, so it remembers a dead leader.
pub fn has_leader(survivor: &Survivor) -> bool {
    survivor.leader != MemberId::NONE && survivor.peer(survivor.member_id).is_some_and(|own| own.is_voter)
}

fn running_members(sources: &[Source]) -> impl Iterator<Item = &Peer> {
    let running = candidates(sources).filter(|it| it.source.kind == Kind::Running);
    running.filter_map(|it| it.data.facts.peer(it.data.facts.member_id))
}

/// The members of all sources, each once. This host's intact data takes precedence, and then the newest source.
pub fn known_members(sources: &[Source]) -> Vec<Peer> {
    let mut all: Vec<_> = candidates(sources).collect();
    all.sort_by_key(|it| {
        let is_own_and_intact = it.source.kind == Kind::Own && it.source.damage.is_none();
        (is_own_and_intact, it.data.facts.last)
    });

    let mut members: Vec<Peer> = Vec::new();
    for peer in all.into_iter().rev().flat_map(|it| it.data.facts.members.iter().chain(it.data.hosts())) {
        if members.iter().all(|known| known.id != peer.id) {
            members.push(peer.clone());
        }
    }
    members.sort_by(|a, b| a.name.cmp(&b.name));
    members
}

/// The client URLs that any member at this peer URL has published.
pub(super) fn client_urls(peer_url: &String, sources: &[Source]) -> Vec<String> {
    let members =
        candidates(sources).flat_map(|it| &it.data.remains).flat_map(|it| it.state.members().iter());
    members
        .filter(|it| it.peer_urls.contains(peer_url))
        .flat_map(|it| it.attributes.client_urls.clone())
        .collect()
}

/// Looks at the peer URLs of all known members, and asks those that run. Fails unless each process there is accounted for.
///
/// The cluster may have grown since the sources were made. So this also looks at `listed_urls`, and at the peers of running members.
pub async fn find(
    sources: &mut Vec<Source>,
    listed_urls: &[String],
    is_forced: bool,
    session: &Session,
) -> Outcome {
    // Each member that answers becomes a source, and may name further members.
    let mut members: Vec<Peer> = Vec::new();
    while members.len() < known_members(sources).len() {
        members = known_members(sources);
        ask_members(&members, sources, is_forced, session).await?;
    }

    // If `listed_urls` has other URLs for the running members, the probe would take them for unknown members. They have
    // reported their peers anyway.
    let is_listed = |peer: &Peer| peer.peer_urls.iter().any(|url| listed_urls.contains(url));
    if is_forced || !running_members(sources).all(is_listed) {
        return Ok(());
    }

    let mut peer_urls = listed_urls.to_vec();
    peer_urls.retain(|url| members.iter().all(|peer| !peer.peer_urls.contains(url)));
    match find_occupied(session, peer_urls).await {
        Some(Listener { url, occupant: Occupant::Unresolved(cause) }) => {
            Err(refused(unresolved(&url, &cause)))
        }
        Some(Listener { url, .. }) if lacks_tls(session, &url) => {
            Err(refused(format!("a member may be running at {}.\n{ADD_TLS}", name(url))))
        }
        Some(Listener { url, .. }) => Err(refused(format!(
            "a member that no source lists may be running at {}, so the cluster may still have a quorum.\n\
             Name its client URL in --endpoints. If that process has nothing to do with this cluster, add \
             --force.\n\
             {COPY}",
            name(url)
        ))),
        None => Ok(()),
    }
}

async fn ask_members(
    members: &[Peer],
    sources: &mut Vec<Source>,
    is_forced: bool,
    session: &Session,
) -> Outcome {
    let mut found = listeners(session, members).await;
    // Members of several clusters may have had one address. The one that runs there gives the best refusal.
    found.sort_by_key(|it| it.occupant != Occupant::Member);

    for Listener { url, occupant } in found {
        let is_asked =
            |sources: &[Source]| running_members(sources).any(|peer| peer.peer_urls.contains(&url));
        if is_asked(sources) || is_forced && occupant == Occupant::OtherCluster {
            continue;
        }

        // Another cluster without a leader may be the rest of one that was restored after these sources were made.
        if let Some(endpoint) = client_urls(&url, sources).first()
            && let Err(refusal) = ask(endpoint, sources, is_forced, session).await
            && occupant != Occupant::OtherCluster
        {
            return Err(refusal);
        }
        if is_asked(sources)
            || is_forced && matches!(occupant, Occupant::Unidentified | Occupant::Unresolved(_))
        {
            continue;
        }

        let lacks_tls = lacks_tls(session, &url);
        let shown = name(&url);
        return Err(refused(match occupant {
            Occupant::Unresolved(cause) => unresolved(&url, &cause),
            Occupant::Member => {
                format!(
                    "a member runs at {shown}, and does not report its last log entry.\n{STOP_AND_COMPARE}\n{COPY}"
                )
            }
            Occupant::Unidentified if lacks_tls => format!("a member may be running at {shown}.\n{ADD_TLS}"),
            Occupant::Unidentified => format!(
                "an unidentified process listens at {shown}. It may be a member that is still running.\n{STOP_AND_COMPARE}\nA peer port answers only to the secret or a peer certificate. If that process has no etcd data, add --force.\n{COPY}"
            ),
            Occupant::OtherCluster => format!(
                "another cluster runs at {shown}.\n\
                 If that is the restored one, use --join on this host. If empty hosts have formed that \
                 cluster, stop them. If that cluster has nothing to do with this one, add --force.\n\
                 {COPY}"
            ),
        }));
    }
    Ok(())
}

/// The members that run, or need only a start. This host's own counts if `is_own_enough`.
pub fn in_place(sources: &[Source], is_own_enough: bool) -> impl Iterator<Item = &Data> {
    candidates(sources).filter_map(move |Candidate { source, data, .. }| {
        let is_whole = source.damage.is_none() && !data.is_just_restored() && !data.is_blank();
        let can_start = source.kind == Kind::Own && is_own_enough && is_whole;
        (source.kind == Kind::Running || can_start).then_some(data)
    })
}

/// Fails if the members with the IDs `survivors` are a majority of `cluster`.
pub fn check_minority(cluster: &Data, survivors: &[MemberId], advice: &str) -> Outcome {
    let count = cluster.voters().filter(|peer| survivors.contains(&peer.id)).count();
    let voters = cluster.voters().count();
    if count < units::quorum(voters) {
        return Ok(());
    }

    Err(refused(format!(
        "the survivors are a majority ({count} of {voters} voters), so the cluster needs no restore.\nStart them as usual. If \
         they elect no leader, run `quorate doctor`.\n{advice}"
    )))
}

/// Parses the values of `--survivor`, which describe stopped members on other hosts.
pub fn parse_survivors(values: &[String]) -> Result<Vec<(&str, EntryId)>, Failure> {
    fn parse(text: &str) -> Option<(&str, EntryId)> {
        let (name, last) = text.rsplit_once('=')?;
        let (term, index) = last.split_once(':')?;
        Some((name, EntryId { term: Term(term.parse().ok()?), index: Index(index.parse().ok()?) }))
    }

    let invalid =
        |text| format!("--survivor {text:?}: write NAME=TERM:INDEX, as a dry run on its host shows");
    values.iter().map(|text| parse(text).ok_or_else(|| Failure::new(exit::BAD_ARGS, invalid(text)))).collect()
}
