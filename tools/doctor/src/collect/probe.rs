//! The requests to one endpoint.
//!
//! A balancer chooses a member for each connection, and a proxy for each call. So a request is repeated until the member
//! that is meant has answered.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    time::Duration,
};

use client::{
    CallOptions, Client, Config, Error, EtcdError, Login, http, method,
    metrics::{self, Metrics},
    probe::is_listening,
};
use jiff::Timestamp;
use messages::{
    log::{Peer, Survivor},
    members::MemberNote,
    settings::Settings,
};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use proto::{authpb::Permission, etcdserverpb as pb};
use serde::{Deserialize, de::DeserializeOwned};

use crate::{
    arguments::Arguments,
    survey::{CallError, Hash, Member, PortState, Position, Reading, Silence, Variables},
};

/// How long a port that has not answered gets to accept one more connection: a round trip between continents.
const ACCEPT_TIMEOUT: Duration = Duration::from_millis(300);
/// A list that takes longer is worth a second connection, which shows whether the port is closed.
const LIST_PATIENCE: Duration = Duration::from_millis(100);
/// A balancer that chooses among five members at random misses one this often in a row in 0.5 % of the cases.
const TRIES_MAX: u32 = 24;
/// An endpoint that chooses one wrong member this often in a row always does, as a proxy does for its pages.
const REPEATS_MAX: u32 = 6;

#[derive(Clone)]
pub struct Probe {
    pub endpoint: String,
    /// The endpoint of the HTTP pages, which differs for a member with `--listen-client-http-urls`.
    pub pages: String,
    /// The member that is meant, once one has answered.
    pub member: Option<u64>,
    /// True once the endpoint has led to two members.
    pub is_shared: Cell<bool>,
    client: Client,
}

pub struct Listing {
    pub cluster_id: u64,
    pub members: Vec<Member>,
}

#[derive(Deserialize)]
struct VariablesPage {
    cmdline: Vec<String>,
    #[serde(rename = "raft.status")]
    raft: Option<RaftStatus>,
}

#[derive(Deserialize)]
struct RaftStatus {
    id: String,
    commit: u64,
    progress: BTreeMap<String, Progress>,
}

#[derive(Deserialize)]
struct Progress {
    #[serde(rename = "match")]
    matched: u64,
}

fn parse<T: DeserializeOwned>(path: &str, page: &http::Page) -> Result<T, Error> {
    serde_json::from_str(&page.body)
        .map_err(|_| Error::Plain(format!("{path} is not etcd's (status {})", page.status)))
}

/// The seconds by which a page's date lies after the present, or before `asked`, the time of its request.
fn clock_lead(page: &http::Page, asked: Timestamp) -> Option<i64> {
    let date = Timestamp::try_from(page.date?).ok()?;
    Some(date.as_second() - date.max(asked).min(Timestamp::now()).as_second())
}

fn reason(error: Error) -> String {
    CallError(error).to_string()
}

/// Keeps one probe for each endpoint, and so its connection.
pub struct Probes {
    pub config: Config,
    open: RefCell<Vec<Probe>>,
}

impl Probes {
    pub fn new(config: Config) -> Probes {
        Probes { config, open: RefCell::default() }
    }

    /// Returns one probe for each distinct endpoint. It opens no connection yet.
    pub async fn to(&self, endpoints: &[String]) -> Vec<Probe> {
        let mut probes: Vec<Probe> = Vec::new();
        for endpoint in endpoints {
            if probes.iter().any(|probe| probe.endpoint == *endpoint) {
                continue;
            }

            let open = self.open.borrow().iter().find(|probe| probe.endpoint == *endpoint).cloned();
            if let Some(probe) = open {
                probes.push(Probe { member: None, pages: endpoint.clone(), ..probe });
            } else if let Some(probe) = self.fresh(endpoint).await {
                self.open.borrow_mut().push(probe.clone());
                probes.push(probe);
            }
        }
        probes
    }

    /// Returns a probe that will open a connection of its own.
    pub async fn fresh(&self, endpoint: &str) -> Option<Probe> {
        let client =
            Client::connect(Config { endpoints: vec![endpoint.into()], ..self.config.clone() }).await.ok()?;
        Some(Probe {
            endpoint: endpoint.into(),
            pages: endpoint.into(),
            member: None,
            is_shared: false.into(),
            client,
        })
    }

    /// Closes all others. A client that has failed to connect would wait ever longer between its attempts.
    pub fn keep_only(&mut self, probes: Vec<Probe>) {
        self.open = probes.into();
    }
}

impl Listing {
    /// Takes the client URLs that this list lacks from an earlier one.
    pub fn with_urls_of(mut self, known: &[Member]) -> Listing {
        for member in self.members.iter_mut().filter(|member| member.client_urls.is_empty()) {
            if let Some(known) =
                known.iter().find(|known| known.id == member.id && !known.client_urls.is_empty())
            {
                member.client_urls = known.client_urls.clone();
                member.silence = None;
            }
        }
        self
    }
}

/// `None` if the host or its name lookup does not respond in time.
async fn accepts(url: &str) -> Option<bool> {
    tokio::time::timeout(ACCEPT_TIMEOUT, is_listening(url, Duration::MAX)).await.ok()?.ok()
}

/// Returns whether any of `urls` accepts a connection. `None` if none does, and a name lookup is slow or has failed.
pub async fn any_accepts(urls: &[String]) -> Option<bool> {
    let probe = async |url: &String| {
        tokio::time::timeout(2 * ACCEPT_TIMEOUT, is_listening(url, ACCEPT_TIMEOUT)).await.ok()?.ok()
    };
    let verdicts = futures_util::future::join_all(urls.iter().map(probe)).await;
    verdicts.into_iter().max_by_key(|verdict| (*verdict == Some(true), verdict.is_none())).flatten()
}

async fn stays_open(url: &str) -> bool {
    tokio::time::timeout(2 * ACCEPT_TIMEOUT, client::probe::until_closed(url)).await.is_err()
}

impl Probe {
    pub fn meaning(self, member: Option<u64>) -> Probe {
        Probe { member, ..self }
    }

    /// Returns `answer`, unless its sender is another than `wanted`. It then asks again.
    async fn insist<T, F: Future<Output = Result<T, Error>>>(
        &self,
        wanted: Option<u64>,
        mut answer: Result<T, Error>,
        sender: impl Fn(&T) -> Option<u64>,
        ask: impl Fn() -> F,
    ) -> Result<T, Error> {
        let Some(wanted) = wanted else { return answer };

        let mut last = None;
        let mut repeats = 0;
        for attempt in 0..TRIES_MAX {
            match &answer {
                Ok(answer) if sender(answer).is_some_and(|id| id != wanted) => self.is_shared.set(true),
                // The balancer may have chosen a member that is down.
                Err(Error::Plain(_)) if self.is_shared.get() => {}
                _ => return answer,
            }

            let found = answer.as_ref().ok().and_then(&sender);
            repeats = if found == last { repeats + 1 } else { 1 };
            last = found;
            if repeats == REPEATS_MAX {
                break;
            }

            // Probes that asked in step could each keep missing their member's turn.
            tokio::time::sleep(Duration::from_millis(wanted.rotate_right(2 * attempt) % 4)).await;
            answer = ask().await;
        }

        answer.and(Err(Error::Plain("the endpoint leads to several members".into())))
    }

    pub async fn status(&self, call: CallOptions) -> Result<pb::StatusResponse, Error> {
        let ask = || self.client.call(&method::STATUS, call, pb::StatusRequest {});
        self.insist(self.member, ask().await, |it| Some(it.header.as_ref()?.member_id), ask).await
    }

    /// Lists the alarms. That changes nothing, but a majority logs the request, and the member applies it.
    pub async fn pass_log(&self, call: CallOptions) -> Result<Duration, CallError> {
        let begun = tokio::time::Instant::now();
        let call = CallOptions { require_leader: true, ..call };
        self.client.call(&method::ALARM, call, pb::AlarmRequest::default()).await.map_err(CallError)?;
        Ok(begun.elapsed())
    }

    /// Reads the revision after the applied index, and before the committed one.
    pub async fn position(&self, call: CallOptions) -> Option<Position> {
        let applied = self.status(call).await.ok()?.raft_applied_index;
        let revision = self.status(call).await.ok()?.header?.revision;
        let last = self.status(call).await.ok()?;
        Some(Position { revision, indexes: applied..=last.raft_index.max(last.raft_applied_index) })
    }

    async fn metrics(&self, call: CallOptions) -> Result<Metrics, Error> {
        let page = self.page(metrics::PATH, call).await?;
        match Metrics::parse(&page.body) {
            metrics if metrics.value("etcd_server_id").is_some() => Ok(metrics),
            _ => Err(Error::Plain(format!("/metrics is not an etcd member's (status {})", page.status))),
        }
    }

    async fn page(&self, path: &str, call: CallOptions) -> Result<http::Page, Error> {
        http::request(&self.client, "GET", &self.pages, path, call).await
    }

    async fn json<T: DeserializeOwned>(&self, path: &str, call: CallOptions) -> Result<T, Error> {
        parse(path, &self.page(path, call).await?)
    }

    /// Runs a call. A call waits for a connection until its deadline, so `has_failed`, an HTTP request beside it, ends the
    /// wait at a closed port.
    async fn unless_closed<T>(
        &self,
        call: impl Future<Output = Result<T, Error>>,
        has_failed: impl Future<Output = bool>,
    ) -> Result<T, CallError> {
        let closed = async {
            if !has_failed.await || accepts(&self.endpoint).await != Some(false) {
                std::future::pending::<()>().await;
            }
        };

        tokio::select! {
            response = call => response.map_err(CallError),
            () = closed => Err(CallError(Error::Plain("the port is closed".into()))),
        }
    }

    /// Reads the status, the metrics and the variables. Either of the first two identifies a member.
    pub async fn read(&self, call: CallOptions) -> Result<Reading, Silence> {
        let (failed, has_failed) = tokio::sync::oneshot::channel();
        let (status, page, variables) = tokio::join!(
            self.unless_closed(self.status(call), async { has_failed.await == Ok(true) }),
            async {
                let page = self.metrics(call).await;
                let _finished = failed.send(page.is_err());
                page
            },
            self.variables(call),
        );

        let is_late = matches!(page, Err(Error::DeadlineExceeded));
        // Behind a balancer, the three responses may be from different members.
        let sender = status.as_ref().ok().and_then(|it| Some(it.header.as_ref()?.member_id));
        let id = sender.or(self.member).or(page.as_ref().ok().and_then(Metrics::member_id));
        let metrics = self.insist(id, page, Metrics::member_id, || self.metrics(call)).await.map_err(reason);
        let variables =
            self.insist(id, variables, |it| it.member_id, || self.variables(call)).await.map_err(reason);
        let reading = Reading { status, metrics, variables };

        if reading.id().is_none() {
            let mut reason = reading.metrics.err().unwrap_or_default();
            let lacks_tls =
                tokio::time::timeout(ACCEPT_TIMEOUT, client::probe::lacks_tls(&self.client, &self.endpoint));
            if !is_late && lacks_tls.await == Ok(true) {
                reason = "the port speaks TLS; use https://, and --cacert or --secret-file".into();
            }
            let port = match accepts(&self.endpoint).await {
                Some(true) if is_late => PortState::Hanging,
                Some(true) if stays_open(&self.endpoint).await => PortState::Rejecting,
                _ => PortState::Unreached,
            };
            return Err(Silence { reason, port });
        }
        Ok(reading)
    }

    async fn variables(&self, call: CallOptions) -> Result<Variables, Error> {
        let path = "/debug/vars";
        let asked = Timestamp::now();
        let page = self.page(path, call).await?;
        let clock_lead = clock_lead(&page, asked).unwrap_or(0);
        let page: VariablesPage = parse(path, &page)?;

        let backlogs = page.raft.iter().flat_map(|raft| {
            raft.progress.iter().filter_map(|(id, progress)| {
                Some((u64::from_str_radix(id, 16).ok()?, raft.commit.saturating_sub(progress.matched)))
            })
        });
        Ok(Variables {
            member_id: page.raft.as_ref().and_then(|raft| u64::from_str_radix(&raft.id, 16).ok()),
            clock_lead,
            backlogs: backlogs.collect(),
            arguments: Arguments(page.cmdline.into_iter().skip(1).collect()),
        })
    }

    /// Reads the member list. If no leader is required, Quorate's `/quorate/log` stands in: it needs no login, but lacks
    /// the client URLs.
    pub async fn list(&self, call: CallOptions) -> Result<Listing, CallError> {
        let listed =
            self.client.call(&method::MEMBER_LIST, call, pb::MemberListRequest { linearizable: false });
        let has_failed = async {
            tokio::time::sleep(LIST_PATIENCE).await;
            self.page("/version", call).await.is_err()
        };

        let error = match self.unless_closed(listed, has_failed).await {
            Ok(response) if response.members.iter().all(|member| member.id == 0) => {
                return Err(CallError(Error::Plain(
                    "the endpoint is a proxy, which lists only itself".into(),
                )));
            }
            Ok(response) => {
                let member = |it: pb::Member| Member {
                    id: it.id,
                    name: it.name,
                    client_urls: it.client_ur_ls,
                    peer_urls: it.peer_ur_ls,
                    is_learner: it.is_learner,
                    ..Member::default()
                };
                let cluster_id = response.header.map_or(0, |header| header.cluster_id);
                return Ok(Listing {
                    cluster_id,
                    members: response.members.into_iter().map(member).collect(),
                });
            }
            Err(error) if call.require_leader => return Err(error),
            Err(error) => error,
        };

        let page: Survivor = self.json(messages::log::PATH, call).await.map_err(|_| error)?;
        let member = |it: Peer| Member {
            id: it.id.0,
            name: it.name,
            peer_urls: it.peer_urls,
            is_learner: !it.is_voter,
            silence: Some(Silence {
                reason: "its client URL is unknown without the member list".into(),
                port: PortState::Unreached,
            }),
            ..Member::default()
        };
        Ok(Listing { cluster_id: page.cluster_id, members: page.members.into_iter().map(member).collect() })
    }

    pub async fn settings(&self, call: CallOptions) -> Option<Settings> {
        let ask = || self.json::<Settings>(messages::settings::PATH, call);
        self.insist(self.member, ask().await, |it| Some(it.member_id.0), ask).await.ok()
    }

    pub async fn clients(&self, call: CallOptions) -> Option<messages::top::Report> {
        let ask = || self.json::<messages::top::Report>(messages::top::PATH, call);
        self.insist(self.member, ask().await, |it| Some(it.member_id.0), ask).await.ok()
    }

    /// True if the member reports the limits under a prefix to this user. `literal` is a Go string literal.
    pub async fn reports_limits(&self, literal: &str, call: CallOptions) -> bool {
        let path =
            format!("{}?prefix={}", messages::limits::PATH, utf8_percent_encode(literal, NON_ALPHANUMERIC));
        self.page(&path, call).await.is_ok_and(|page| page.status == 200)
    }

    pub async fn notes(&self, call: CallOptions) -> Option<Vec<MemberNote>> {
        self.json(messages::members::PATH, call).await.ok()
    }

    pub async fn rival_members(&self, call: CallOptions) -> Vec<String> {
        let sides: Vec<messages::rivals::Side> =
            self.json(messages::rivals::PATH, call).await.unwrap_or_default();
        // The first side is the member's own cluster.
        sides.into_iter().skip(1).flat_map(|side| side.names).collect()
    }

    /// Counts one key as nobody. A serializable read needs no leader.
    pub async fn needs_user(&self, config: &Config, call: CallOptions) -> Option<bool> {
        let call = CallOptions { ignores_certificate: true, ..call };
        let config =
            Config { endpoints: vec![self.endpoint.clone()], login: Login::Anonymous, ..config.clone() };
        let request = pb::RangeRequest {
            key: vec![0].into(),
            serializable: true,
            count_only: true,
            ..Default::default()
        };

        match Client::connect(config).await.ok()?.call(&method::RANGE, call, request).await {
            Ok(_) => Some(false),
            Err(error) => (error.lacks_user() || error.is_denied()).then_some(true),
        }
    }

    pub async fn roles(&self, call: CallOptions) -> Result<Vec<String>, Error> {
        Ok(self.client.call(&method::ROLE_LIST, call, pb::AuthRoleListRequest {}).await?.roles)
    }

    pub async fn permissions(&self, role: &str, call: CallOptions) -> Result<Vec<Permission>, Error> {
        let ask = || self.client.call(&method::ROLE_GET, call, pb::AuthRoleGetRequest { role: role.into() });
        Ok(self.insist(self.member, ask().await, |it| Some(it.header.as_ref()?.member_id), ask).await?.perm)
    }

    pub async fn hash(&self, revision: i64, call: CallOptions) -> Result<Hash, String> {
        let ask = async |revision| {
            let ask = || self.client.call(&method::HASH_KV, call, pb::HashKvRequest { revision });
            self.insist(self.member, ask().await, |it| Some(it.header.as_ref()?.member_id), ask).await
        };
        let (response, revision) = match ask(revision).await {
            // Before 3.6, the revision of the last compaction can be hashed only as the current one.
            Err(error) if error.is(EtcdError::Compacted) => (ask(0).await, 0),
            response => (response, revision),
        };

        let response = response.map_err(reason)?;
        let revision =
            if revision == 0 { response.header.map_or(0, |header| header.revision) } else { revision };
        // A store that was never compacted reports -1 or 0.
        Ok(Hash { revision, compact_revision: response.compact_revision.max(0), value: response.hash })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keys_are_stable() {
        let json =
            r#"{"cmdline":["etcd"], "raft.status":{"id":"a", "commit":2, "progress":{"b":{"match":1}}}}"#;
        let page: VariablesPage = serde_json::from_str(json).unwrap();
        assert_eq!(page.cmdline, ["etcd"]);

        let raft = page.raft.unwrap();
        assert_eq!((raft.id.as_str(), raft.commit, raft.progress["b"].matched), ("a", 2, 1));
    }

    #[tokio::test]
    async fn a_failed_lookup_does_not_show_a_closed_port() {
        // No query can carry a label of 64 bytes, so the lookup fails without a name server.
        let urls = ["unix:///dev/null".to_owned(), format!("http://{}.test:2380", "a".repeat(64))];
        assert_eq!(any_accepts(&urls[..1]).await, Some(false));
        assert_eq!(any_accepts(&urls).await, None);
    }
}
