//! The requests to one endpoint.

use std::{cell::RefCell, collections::BTreeMap, time::Duration};

use client::{
    CallOptions, Client, Config, Error, EtcdError, Login, http, method,
    metrics::{self, Metrics},
    probe::is_listening,
};
use messages::{
    log::{Peer, Survivor},
    members::MemberNote,
};
use proto::etcdserverpb as pb;
use serde::{Deserialize, de::DeserializeOwned};

use crate::{
    arguments::Arguments,
    survey::{CallError, Hash, Member, Reading, Silence, Variables},
};

/// How long a port that has not answered gets to accept one more connection: a round trip between continents.
const ACCEPT_TIMEOUT: Duration = Duration::from_millis(300);
/// A list that takes longer is worth a second connection, which shows whether the port is closed.
const LIST_PATIENCE: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub struct Probe {
    pub endpoint: String,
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
    commit: u64,
    progress: BTreeMap<String, Progress>,
}

#[derive(Deserialize)]
struct Progress {
    #[serde(rename = "match")]
    matched: u64,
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
                probes.push(probe);
            } else if let Ok(client) =
                Client::connect(Config { endpoints: vec![endpoint.clone()], ..self.config.clone() }).await
            {
                let probe = Probe { endpoint: endpoint.clone(), client };
                self.open.borrow_mut().push(probe.clone());
                probes.push(probe);
            }
        }
        probes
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
                (member.client_urls, member.silence) = (known.client_urls.clone(), None);
            }
        }
        self
    }
}

impl Probe {
    pub async fn status(&self, call: CallOptions) -> Result<pb::StatusResponse, Error> {
        self.client.call(&method::STATUS, call, pb::StatusRequest {}).await
    }

    async fn page(&self, path: &str, call: CallOptions) -> Result<http::Page, Error> {
        http::request(&self.client, "GET", &self.endpoint, path, call).await
    }

    async fn json<T: DeserializeOwned>(&self, path: &str, call: CallOptions) -> Result<T, String> {
        let page = self.page(path, call).await.map_err(reason)?;
        serde_json::from_str(&page.body).map_err(|_| format!("{path} is not etcd's (status {})", page.status))
    }

    async fn accepts(&self) -> Option<bool> {
        tokio::time::timeout(ACCEPT_TIMEOUT, is_listening(&self.endpoint)).await.ok()
    }

    /// Runs a call. A call waits for a connection until its deadline, so `failed`, an HTTP request beside it, ends the
    /// wait at a closed port.
    async fn unless_closed<T>(
        &self,
        call: impl Future<Output = Result<T, Error>>,
        has_failed: impl Future<Output = bool>,
    ) -> Result<T, CallError> {
        let closed = async {
            if !has_failed.await || self.accepts().await != Some(false) {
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
                let page = self.page(metrics::PATH, call).await;
                let _finished = failed.send(page.is_err());
                page
            },
            self.variables(call),
        );
        let is_late = matches!(page, Err(Error::DeadlineExceeded));
        let metrics = page.map_err(reason).and_then(|page| match Metrics::parse(&page.body) {
            metrics if metrics.value("etcd_server_id").is_some() => Ok(metrics),
            _ => Err(format!("/metrics is not an etcd member's (status {})", page.status)),
        });
        let mut reading = Reading { status, metrics, variables };
        let Some(id) = reading.id() else {
            let mut reason = reading.metrics.err().unwrap_or_default();
            let lacks_tls =
                tokio::time::timeout(ACCEPT_TIMEOUT, client::probe::lacks_tls(&self.client, &self.endpoint));
            if !is_late && lacks_tls.await == Ok(true) {
                reason = "the port speaks TLS; use https://, and --cacert".into();
            }
            return Err(Silence { reason, is_hanging: is_late && self.accepts().await == Some(true) });
        };
        let is_other =
            |metrics: &Metrics| metrics.raised("etcd_server_id").all(|it| it.id("server_id") != Some(id));
        if reading.metrics.as_ref().is_ok_and(is_other) {
            let reason = "the endpoint leads to several members";
            (reading.metrics, reading.variables) = (Err(reason.into()), Err(reason.into()));
        }
        Ok(reading)
    }

    async fn variables(&self, call: CallOptions) -> Result<Variables, String> {
        let page: VariablesPage = self.json("/debug/vars", call).await?;
        let backlogs = page.raft.iter().flat_map(|raft| {
            raft.progress.iter().filter_map(|(id, progress)| {
                Some((u64::from_str_radix(id, 16).ok()?, raft.commit.saturating_sub(progress.matched)))
            })
        });
        Ok(Variables {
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
            id: it.id,
            name: it.name,
            peer_urls: it.peer_urls,
            is_learner: !it.is_voter,
            silence: Some(Silence {
                reason: "its client URL is unknown without a login".into(),
                is_hanging: false,
            }),
            ..Member::default()
        };
        Ok(Listing { cluster_id: page.cluster_id, members: page.members.into_iter().map(member).collect() })
    }

    pub async fn notes(&self, call: CallOptions) -> Option<Vec<MemberNote>> {
        self.json(messages::members::PATH, call).await.ok()
    }

    /// Counts one key without a token. A serializable read needs no leader.
    pub async fn needs_user(&self, config: &Config, call: CallOptions) -> Option<bool> {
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

    pub async fn hash(&self, revision: i64, call: CallOptions) -> Result<Hash, String> {
        let ask = |revision| self.client.call(&method::HASH_KV, call, pb::HashKvRequest { revision });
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
