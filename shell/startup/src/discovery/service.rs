//! The v3 discovery protocol. Another etcd cluster acts as a registry: under the discovery token, it stores the new
//! cluster's expected size and the members that have registered.
//!
//! If the expected size is N, the first N members to register form the cluster. Failed requests are retried
//! indefinitely.

use client::{CallOptions, Client, Error, Login, Tls, method, prefix_range_end, watch::Watcher};
use config::Service;
use initial_cluster::InitialMembers;
use proto::{
    etcdserverpb::{PutRequest, RangeRequest, RangeResponse, WatchCreateRequest},
    mvccpb::KeyValue,
};
use std::{collections::BTreeMap, time::Duration};
use units::MemberId;

const PREFIX: &str = "/_etcd/registry";
/// Limit on the exponent of the retry backoff: the pause doubles after each failure, up to 2^8 = 256 seconds.
const PAUSE_EXPONENT_MAX: u32 = 8;

/// Why the discovery service gives no cluster. The texts are etcd's.
#[derive(Debug, thiserror::Error)]
pub enum RegistryError {
    #[error("Username/Password and Token configurations are mutually exclusive")]
    TwoLogins,
    /// With the message of `net/tls`.
    #[error("{0}")]
    Tls(String),
    #[error("start the discovery client: {}", notation::os_error(.0))]
    Runtime(std::io::Error),
    #[error(transparent)]
    Connect(Box<Error>),
    #[error("discovery: size key not found")]
    NoSize,
    #[error("discovery: size key is bad")]
    BadSize,
    #[error("discovery: cluster is full")]
    Full,
    #[error("discovery: invalid peer URL")]
    PeerUrl,
}

/// Registers this member (`name=URL,…`), waits for the others, and returns all of them.
pub(super) fn join(
    service: &Service,
    id: MemberId,
    member_entry: &str,
) -> Result<InitialMembers, RegistryError> {
    let config = config(service)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(RegistryError::Runtime)?;
    let client =
        runtime.block_on(Client::connect(config)).map_err(|error| RegistryError::Connect(error.into()))?;

    let own = format!("{PREFIX}/{}/members/{id:x}", service.token);
    let joined = runtime.block_on(Registry { client, service, own }.join(member_entry));

    let endpoints = service.endpoints.join(",");
    match &joined {
        Ok((cluster, _)) => log::info!(
            "discovery-token" = service.token, "discovery-endpoints" = endpoints, cluster = cluster;
            "discovery joined cluster successfully"
        ),
        Err(error) => log::error!(
            "discovery-token" = service.token, "discovery-endpoints" = endpoints, error:%;
            "discovery failed to join cluster"
        ),
    }
    joined.map(|(_, members)| members)
}

fn config(service: &Service) -> Result<client::Config, RegistryError> {
    let named = !(service.user.is_empty() && service.password.is_empty());
    let login = match service.auth_token.as_str() {
        "" if service.user.is_empty() => Login::Anonymous,
        "" => Login::Password { user: service.user.clone(), password: service.password.clone() },
        _ if named => {
            return Err(RegistryError::TwoLogins);
        }
        token => Login::Token(token.to_owned()),
    };

    Ok(client::Config {
        endpoints: service.endpoints.clone(),
        dial_timeout: service.dial_timeout,
        keepalive_time: service.keepalive_time,
        keepalive_timeout: service.keepalive_timeout,
        max_send_bytes: service.request_bytes_max,
        max_recv_bytes: service.response_bytes_max,
        login,
        tls: service.tls.clone().map(Tls::new).transpose().map_err(RegistryError::Tls)?,
        ..client::Config::default()
    })
}

struct Registry<'a> {
    client: Client,
    service: &'a Service,
    /// This member's registration key.
    own: String,
}

struct Registration {
    key: String,
    /// The member's part of `--initial-cluster`: `name=URL,…`.
    value: String,
}

/// The registrations by their unique create revision, and so in the order in which they were made.
type Registrations = BTreeMap<i64, Registration>;

/// The registry's content for one token.
struct RegistryState {
    /// The expected number of members.
    size: usize,
    initial_members: Registrations,
    /// The revision at which `initial_members` were read.
    revision: i64,
}

impl RegistryState {
    fn is_complete(&self) -> bool {
        self.initial_members.len() >= self.size
    }
}

impl Registry<'_> {
    /// Returns the members as they have registered, and parsed.
    async fn join(&self, member_entry: &str) -> Result<(String, InitialMembers), RegistryError> {
        // This first read keeps the member from registering if the token is unknown or the cluster is full.
        self.read_registry().await?;
        self.retry("register member itself", || self.register(member_entry)).await;
        let RegistryState { size, initial_members, .. } = loop {
            let mut registry = self.read_registry().await?;
            if registry.is_complete() || self.wait(&mut registry).await {
                break registry;
            }
            // The revision of the lost watch may be compacted by now.
            tokio::time::sleep(Duration::from_secs(1)).await;
        };

        let all: Vec<&str> =
            initial_members.values().take(size).map(|member| member.value.as_str()).collect();
        let all = all.join(",");
        let members = InitialMembers::parse(&all).map_err(|_| RegistryError::PeerUrl)?;
        Ok((all, members))
    }

    fn key(&self, last: &str) -> String {
        format!("{PREFIX}/{}/{last}", self.service.token)
    }

    /// Fails if the cluster is full without this member.
    async fn read_registry(&self) -> Result<RegistryState, RegistryError> {
        let key = self.key("_config/size");
        let found = self.retry("cluster status check", || self.range(&key, Vec::new())).await;
        let size = found.kvs.first().ok_or(RegistryError::NoSize)?;
        let size = std::str::from_utf8(&size.value).ok().and_then(|text| text.parse::<i64>().ok());
        let size = size.and_then(|size| usize::try_from(size).ok()).filter(|size| *size > 0);
        let size = size.ok_or(RegistryError::BadSize)?;

        let prefix = self.key("members");
        let end = prefix_range_end(prefix.as_bytes());
        let found = self.retry("cluster status check", || self.range(&prefix, end.clone())).await;
        let mut initial_members = Registrations::new();
        for pair in &found.kvs {
            add(&mut initial_members, pair);
        }

        let has_place = initial_members.values().take(size).any(|member| member.key == self.own);
        if !has_place && initial_members.len() >= size {
            return Err(RegistryError::Full);
        }

        let revision = found.header.map_or(0, |header| header.revision);
        Ok(RegistryState { size, initial_members, revision })
    }

    async fn range(&self, key: &str, range_end: Vec<u8>) -> Result<RangeResponse, Error> {
        let request = RangeRequest {
            key: key.as_bytes().to_vec().into(),
            range_end: range_end.into(),
            ..RangeRequest::default()
        };
        self.client
            .call(&method::RANGE, CallOptions::with_timeout(self.service.request_timeout), request)
            .await
    }

    async fn register(&self, member_entry: &str) -> Result<(), Error> {
        let request = PutRequest {
            key: self.own.as_bytes().to_vec().into(),
            value: member_entry.as_bytes().to_vec().into(),
            ..PutRequest::default()
        };

        self.client
            .call(&method::PUT, CallOptions::with_timeout(self.service.request_timeout), request)
            .await?;
        log::info!(memberKey = self.own, memberInfo = member_entry; "register member itself successfully");
        Ok(())
    }

    /// Retries with exponential backoff until `act` succeeds.
    async fn retry<T>(&self, what: &str, act: impl AsyncFn() -> Result<T, Error>) -> T {
        let mut failures = 0;
        loop {
            match act().await {
                Ok(done) => return done,
                Err(error) => {
                    failures = PAUSE_EXPONENT_MAX.min(failures + 1);
                    let pause = Duration::from_secs(1 << failures);
                    log::warn!(
                        reason = what, backoff:? = pause, error:% = error;
                        "retry connecting to discovery service"
                    );
                    tokio::time::sleep(pause).await;
                }
            }
        }
    }

    /// Watches until all members have registered. Returns false if the watch is lost before that.
    async fn wait(&self, registry: &mut RegistryState) -> bool {
        let prefix = self.key("members");
        log::info!(
            clusterSize = registry.size, "found-peers" = registry.initial_members.len();
            "waiting for peers from discovery service"
        );

        let mut watcher = Watcher::new(&self.client);
        watcher.create(WatchCreateRequest {
            range_end: prefix_range_end(prefix.as_bytes()).into(),
            key: prefix.into_bytes().into(),
            start_revision: registry.revision + 1,
            ..WatchCreateRequest::default()
        });

        while !registry.is_complete() {
            let Some((_, notification)) = watcher.next().await.filter(|(_, it)| !it.canceled) else {
                return false;
            };
            for pair in notification.events.iter().filter_map(|event| event.kv.as_ref()) {
                add(&mut registry.initial_members, pair);
            }
        }

        log::info!(
            clusterSize = registry.size, "found-peers" = registry.initial_members.len();
            "found all needed peers from discovery service"
        );
        true
    }
}

fn add(initial_members: &mut Registrations, pair: &KeyValue) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    let key = text(&pair.key);
    let value = text(&pair.value);

    let refused = if !value.contains('=') {
        "invalid peer info returned from discovery service"
    } else if initial_members.values().any(|known| known.key == key) {
        "found duplicate peer from discovery service"
    } else {
        log::info!(memberKey = key, memberInfo = value; "found peer from discovery service");
        initial_members.insert(pair.create_revision, Registration { key, value });
        return;
    };
    log::warn!(memberKey = key, memberInfo = value; "{refused}");
}
