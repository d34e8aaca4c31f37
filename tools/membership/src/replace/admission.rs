//! Foresees whether the cluster will take a new member, so that no command finds that out after it has changed something.

use client::{Client, http, method};
use cobra::complain;
use messages::settings::{self, PeerTls, Settings};
use proto::etcdserverpb as pb;
use state::Version;
use tokio::task::JoinSet;

use super::liveness;
use crate::scheme;
use session::Session;

/// The statuses with which a member refuses a caller that lacks the role root.
const NOT_ROOT: [u16; 2] = [401, 403];

/// The rules of the member that will get the request.
pub struct Admission<'a> {
    session: &'a Session,
    client: &'a Client,
    /// `None` for Go etcd.
    settings: Option<Settings>,
    is_forced: bool,
}

impl<'a> Admission<'a> {
    pub async fn ask(
        session: &'a Session,
        client: &'a Client,
        is_forced: bool,
    ) -> Result<Admission<'a>, String> {
        let mut pages = JoinSet::new();
        for endpoint in session.config.endpoints.clone() {
            let client = client.clone();
            let call = session.call();
            pages.spawn(async move { http::request(&client, "GET", &endpoint, settings::PATH, call).await });
        }

        let mut admission = Admission { session, client, settings: None, is_forced };
        let mut refusal = None;
        while admission.settings.is_none()
            && let Some(joined) = pages.join_next().await
        {
            let Ok(Ok(page)) = joined else { continue };
            admission.settings = serde_json::from_str(&page.body).ok();
            if NOT_ROOT.contains(&page.status) {
                refusal = Some(page.body);
            }
        }

        if let Some(cause) = refusal
            && admission.settings.is_none()
            && !is_forced
        {
            return Err(format!(
                "{}; a change of members needs a login with the role root",
                cause.trim_end()
            ));
        }
        Ok(admission)
    }

    fn flag(&self, name: &str) -> Option<&str> {
        self.settings.as_ref()?.flag(name)
    }

    /// True if the member runs with `--initial-cluster-state=auto`.
    pub fn is_auto(&self) -> bool {
        self.flag("initial-cluster-state") == Some("auto")
    }

    /// Refuses a URL that cannot work, and warns of a scheme that no other member has.
    pub fn check_urls(&self, urls: &[String], members: &[pb::Member]) -> Result<(), String> {
        for url in urls {
            let lacks_port = url.starts_with("http")
                && url.rsplit(':').next().is_some_and(|port| port.parse::<u16>().is_err());
            if lacks_port || members.iter().any(|member| member.client_ur_ls.contains(url)) {
                return Err(format!("no new member can listen for peers at {url}; check --peer-urls"));
            }
        }

        let voters = members.iter().filter(|member| !member.is_learner);
        let others: Vec<String> = voters.flat_map(|member| member.peer_ur_ls.clone()).collect();
        let is_alone_with = |own, other| scheme::is_alone_with(own, other, urls, &others);

        match self.settings.as_ref().map(|settings| settings.peer_tls) {
            Some(PeerTls::Required) if urls.iter().any(|url| url.starts_with(scheme::PLAIN)) => {
                return Err(scheme::NEEDS_TLS.into());
            }
            Some(PeerTls::Unset) if is_alone_with(scheme::TLS, scheme::PLAIN) && !self.is_forced => {
                return Err("the members have no TLS settings for peers; write http:// in --peer-urls, or \
                            add --force if the system CAs on their hosts trust the new member's certificate"
                    .into());
            }
            None if !self.is_forced => scheme::check_secret(self.session, urls, &others)?,
            _ => {}
        }

        if is_alone_with(scheme::PLAIN, scheme::TLS) {
            complain!(
                "Warning: the other members use https://, but the host at this http:// URL gets all data without a \
                 certificate. If that is a mistake, interrupt this command and correct it."
            );
        } else if is_alone_with(scheme::TLS, scheme::PLAIN) {
            complain!(
                "Warning: the other members use http://. If https:// is a mistake, interrupt this command and correct it."
            );
        }
        Ok(())
    }

    /// `members` are those that the cluster has at the time of the addition.
    pub fn check_learners(&self, members: &[pb::Member]) -> Result<(), String> {
        let learners = members.iter().filter(|member| member.is_learner).count();
        match self.flag("max-learners").and_then(|text| text.parse::<usize>().ok()) {
            Some(max) if learners >= max => {
                Err(format!("--max-learners={max} allows no further learner; remove or promote one first"))
            }
            _ => Ok(()),
        }
    }

    /// Applies `--strict-reconfig-check` to the `members` that the cluster has at the time of the addition.
    pub async fn check_voters(&self, members: &[pb::Member]) -> Result<(), String> {
        let is_strict = self.flag("strict-reconfig-check").map_or(!self.is_forced, |value| value == "true");
        let voters: Vec<&pb::Member> = members.iter().filter(|member| !member.is_learner).collect();
        if !is_strict || voters.len() == 1 {
            return Ok(());
        }

        let pages = liveness::scrape(self.client, members).await;
        let down = voters.iter().filter(|voter| liveness::is_seen(&pages, voter.id, members) == Some(false));
        let down: Vec<String> = down.map(|voter| format!("{} (ID {:x})", voter.name, voter.id)).collect();
        let keeps_quorum = voters.len() - down.len() >= units::quorum(voters.len() + 1);
        if down.is_empty() || keeps_quorum && !self.needs_all_voters().await {
            return Ok(());
        }
        Err(format!(
            "the cluster accepts no new member while these voters are down: {}; start or remove them first",
            down.join(", ")
        ))
    }

    /// True for Go etcd before 3.6. Quorate may announce such a release too, but tells its settings.
    async fn needs_all_voters(&self) -> bool {
        let status = self.client.call(&method::STATUS, self.session.call(), pb::StatusRequest {}).await;
        let version = status.map(|status| status.version).unwrap_or_default();
        self.settings.is_none() && Version::parse(&version).is_ok_and(|version| version < Version::new(3, 6))
    }
}
