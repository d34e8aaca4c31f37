//! Asks running members for the ends of their logs, and finds out what listens at the members' peer URLs.
//!
//! All requests are plain HTTP, because a member without a leader cannot authenticate a user.

use client::http::{self, Page};
use client::metrics::{self, Metrics};
use client::{Client, Config, Login, probe};
use cobra::complain;
use member::restart::recover::EMPTY_HOST;
use messages::log::{Peer, Survivor};
use tokio::task::JoinSet;

use super::plan::{Listener, Occupant, Source, has_leader};
use crate::program;
use crate::session::Session;

/// # Errors
/// Nothing answers at `url`.
pub async fn anonymous_page(session: &Session, url: &str, path: &str) -> Result<Page, client::Error> {
    let client = Client::connect(Config { login: Login::Anonymous, ..session.config_for(url) }).await?;
    http::request(&client, "GET", url, path, session.call()).await
}

/// Returns the reports of the endpoints that respond. A silent endpoint only causes a warning: the plan requires that its
/// member is accounted for in another way.
pub async fn running(session: &Session) -> Result<Vec<(Source, Survivor)>, String> {
    let request = |endpoint: &String| {
        let session = session.clone();
        let endpoint = endpoint.clone();
        tokio::spawn(async move { anonymous_page(&session, &endpoint, messages::log::PATH).await })
    };
    let requests: Vec<_> = session.config.endpoints.iter().map(request).collect();
    let mut survivors = Vec::new();
    for (endpoint, request) in session.config.endpoints.iter().zip(requests) {
        match request.await.map_err(|error| error.to_string())? {
            Ok(page) => match serde_json::from_str(&page.body) {
                Ok(survivor) => survivors.push((Source::Endpoint(endpoint.clone()), survivor)),
                Err(_) => return Err(explain_missing_report(session, endpoint).await),
            },
            Err(error) => complain!("Warning: {endpoint} does not answer: {error}"),
        }
    }
    Ok(survivors)
}

async fn explain_missing_report(session: &Session, endpoint: &str) -> String {
    let page =
        anonymous_page(session, endpoint, metrics::PATH).await.map(|page| page.body).unwrap_or_default();
    let metrics = Metrics::parse(&page);
    if metrics.member_id().is_none() {
        return format!(
            "{endpoint} does not answer like a member.\nGive the members' own client URLs in --endpoints."
        );
    }
    if metrics.value("quorate_member_repairing").is_some() {
        return format!(
            "{endpoint} is damaged and waits for a repair, so it is no survivor.\nLeave it out of --endpoints, and name \
             it in --lost. Its database may still be newer than the survivors'; see docs/restore.md."
        );
    }
    if metrics.has_leader() == Some(true) && metrics.value("etcd_server_is_learner") != Some(1.0) {
        return has_leader(endpoint);
    }
    format!(
        "{endpoint} runs Go etcd or an older Quorate, which cannot report its last log entry. The raft index and term \
         of `endpoint status` do not identify that entry.\nStop that member, and run on its host:\n  \
         {} cluster recover --dry-run --data-dir DATA_DIR",
        program::name()
    )
}

/// Returns the peer URLs of `members` that accept a connection, except those where a host without data waits.
pub async fn listeners(session: &Session, members: &[Peer]) -> Vec<Listener> {
    let urls = members.iter().flat_map(|peer| peer.peer_urls.iter().map(|url| (peer.id, url.clone())));
    let probes: JoinSet<_> = urls.map(|(id, url)| listener(session.clone(), id, url)).collect();
    let mut found: Vec<Listener> = probes.join_all().await.into_iter().flatten().collect();
    found.sort_by(|a, b| a.url.cmp(&b.url));
    found
}

async fn listener(session: Session, id: u64, url: String) -> Option<Listener> {
    // A zero timeout would make every member look dead.
    let timeout = session.config.dial_timeout.max(std::time::Duration::from_secs(1));
    tokio::time::timeout(timeout, probe::is_listening(&url)).await.ok().filter(|listening| *listening)?;
    let page = anonymous_page(&session, &url, "/members").await.ok();
    if page.as_ref().is_some_and(|page| page.body.trim_end() == EMPTY_HOST) {
        return None;
    }
    let members: Vec<serde_json::Value> =
        page.and_then(|page| serde_json::from_str(&page.body).ok()).unwrap_or_default();
    let occupant = if members.iter().any(|member| member["id"] == id) {
        Occupant::Member
    } else if members.is_empty() {
        Occupant::Unidentified
    } else {
        Occupant::Stranger
    };
    Some(Listener { id, url, occupant })
}
