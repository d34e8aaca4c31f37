//! A real member, reached with etcdctl's connection flags.
//!
//! The endpoints may name the whole cluster. Only the member whose ID is in the local log is followed.

mod peers;

use std::{
    path::PathBuf,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use client::{
    CallOptions, Client, Code, Config, Login, ServerStream,
    endpoint::{Endpoint, Security},
    http, method, metrics,
};
use jiff::Timestamp;
use messages::log::{EntryId, Survivor};
use proto::etcdserverpb as pb;
use session::Session;
use state::{ApplyChecks, Version, version::V3_7};
use tokio::runtime::Handle;
use units::{Index, MemberId, Term};

use crate::{Error, Hash, Log, Member, Probe, Sink, Witness, error::explained};
use peers::Sighting;

/// The longest wait for a piece of a snapshot. The member sends without a pause.
const PIECE_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest wait for a hash, which reads the whole database.
const HASH_TIMEOUT: Duration = Duration::from_secs(3600);
/// A peer gets less time, because a chain cannot be verified while its first hash waits for the comparison.
const PEER_HASH_TIMEOUT: Duration = Duration::from_secs(600);
const HASH_OF_NO_ROWS: u32 = 1_084_519_789;
/// A probe counts this key, as `etcdctl endpoint health` reads it.
const PROBED_KEY: &str = "health";

pub struct Remote {
    session: Session,
    password_file: Option<PathBuf>,
    log: Log,
    runtime: Handle,
    /// With the [`Remote::signer`] from before it has connected.
    client: Mutex<Option<(Client, Option<String>)>>,
    /// The last checks that a Quorate member has reported. They stand in for an answer that fails.
    reported_checks: Mutex<Option<ApplyChecks>>,
}

impl Remote {
    /// Connects at the first call. Call this within [`crate::run_blocking`].
    pub fn new(session: Session, log: Log) -> Remote {
        Remote {
            session,
            password_file: None,
            log,
            runtime: Handle::current(),
            client: Mutex::new(None),
            reported_checks: Mutex::new(None),
        }
    }

    /// Makes each new connection log in with the password that the file has then.
    #[must_use]
    pub fn with_password_file(self, password_file: Option<PathBuf>) -> Remote {
        Remote { password_file, ..self }
    }

    fn login(&self) -> Result<Login, Error> {
        let mut login = self.session.config.login.clone();
        if let (Login::Password { password, .. }, Some(path)) = (&mut login, &self.password_file) {
            *password = config::read_password_file(path).map_err(Error::PasswordFile)?;
        }
        Ok(login)
    }

    /// The fingerprint of the secret that a new connection would use. A rotation waits until no client uses the old one.
    fn signer(&self) -> Option<String> {
        let keyring = &self.session.config.tls.as_ref()?.connector.settings().identity.as_ref()?.keyring;
        keyring.refresh();
        Some(keyring.secrets().signer().fingerprint.clone())
    }

    fn remember(&self, client: Option<(Client, Option<String>)>) {
        *self.client.lock().unwrap_or_else(PoisonError::into_inner) = client;
    }

    async fn client(&self) -> Result<Client, Error> {
        let known = self.client.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let signer = self.signer();
        if let Some((client, used)) = known
            && used == signer
        {
            return Ok(client);
        }

        let id = self.log.metadata().map(|metadata| metadata.member_id());
        let mut reasons = vec![
            id.as_ref().map_or_else(ToString::to_string, |id| format!("the WAL belongs to member {id:x}")),
        ];
        let mut answers = 0;
        for endpoint in &self.session.config.endpoints {
            match self.connect(endpoint, self.login()?).await {
                Ok((client, found)) if id.as_ref().is_ok_and(|id| *id == found) => {
                    self.remember(Some((client.clone(), signer)));
                    return Ok(client);
                }
                Ok((_, found)) => {
                    answers += 1;
                    reasons.push(format!("{endpoint} is member {found:x}"));
                }
                Err(client::Error::DeadlineExceeded) => {
                    reasons.push(format!("{endpoint} does not answer; check --endpoints and the TLS flags"));
                }
                Err(error) => reasons.push(format!("{endpoint}: {}", explained(&error))),
            }
        }

        let reasons = reasons.join("; ");
        Err(if answers == self.session.config.endpoints.len() {
            Error::NotLocal(reasons)
        } else {
            Error::Unreachable { reasons }
        })
    }

    /// Returns a client of `endpoint`, and the ID of the member there.
    async fn connect(&self, endpoint: &str, login: Login) -> Result<(Client, MemberId), client::Error> {
        let config = Config { login, logger: session::logging::SILENT, ..self.session.config_for(endpoint) };
        let call = CallOptions::with_timeout(config.dial_timeout);
        let client = Client::connect(config).await?;
        let status = client.call(&method::STATUS, call, pb::StatusRequest {}).await?;
        Ok((client, MemberId(status.header.unwrap_or_default().member_id)))
    }

    async fn status(&self, client: &Client) -> Result<pb::StatusResponse, Error> {
        let id = self.log.metadata().inspect_err(|_| self.remember(None))?.member_id();
        let reasons = match client.call(&method::STATUS, self.session.call(), pb::StatusRequest {}).await {
            Ok(status) if status.header.is_some_and(|header| MemberId(header.member_id) == id) => {
                return Ok(status);
            }
            Ok(_) => "another member has its address now".to_owned(),
            Err(error) => explained(&error),
        };

        self.remember(None);
        Err(Error::Unreachable { reasons })
    }

    /// Returns the IDs of the other voters, and the peers that share the local member's log.
    ///
    /// A peer counts if its commit index lies between two of the local member's. A copy of a cluster lists the original's URLs.
    fn find_peers(&self) -> Result<(Vec<MemberId>, Vec<Sighting>), Error> {
        let before = self.probe()?;
        let (mut sightings, members) = self.runtime.block_on(async {
            let client = self.client().await?;
            let list = client
                .call(&method::MEMBER_LIST, self.session.call(), pb::MemberListRequest::default())
                .await;
            let members = list.map_err(refused("the list of members"))?.members;
            Ok::<_, Error>((peers::sight_all(&self.session.config, &members, &before).await, members))
        })?;
        let after = self.probe()?;
        sightings.retain(|it| it.witness.cluster_id == after.cluster_id && it.commit <= after.commit);

        let voters =
            members.iter().filter(|member| !member.is_learner && MemberId(member.id) != after.member_id);
        Ok((voters.map(|voter| MemberId(voter.id)).collect(), sightings))
    }

    async fn peer_hash(&self, peer: &Sighting, revision: i64) -> Option<Hash> {
        // The list of members must not take a password out of TLS.
        let config = &self.session.config;
        let uses_tls = |url: &String| match Endpoint::parse(url).security {
            Security::Required => true,
            Security::IfConfigured => config.tls.is_some(),
            Security::Disabled => false,
        };
        let leaves_tls = config.endpoints.iter().any(uses_tls) && !uses_tls(&peer.url);

        let login = if leaves_tls { Login::Anonymous } else { self.login().ok()? };
        let (client, id) = self.connect(&peer.url, login).await.ok()?;
        if id != peer.witness.member_id {
            return None;
        }

        // After this read, the peer has applied the revision.
        client.call(&method::RANGE, self.session.call(), linearizable_read()).await.ok()?;
        hash_of(&client, revision, PEER_HASH_TIMEOUT).await.ok()?
    }

    /// Go's checks follow from its version. Quorate can announce any version, and must be asked.
    async fn apply_checks(&self, client: &Client, status: &pb::StatusResponse) -> ApplyChecks {
        let of_go = ApplyChecks::of_go(&status.version).unwrap_or_default();
        let is_old = |version: &str| Version::parse(version).is_ok_and(|version| version < V3_7);
        if !status.storage_version.is_empty() && !is_old(&status.storage_version) {
            return of_go;
        }

        let endpoint = &client.endpoints()[0];
        let page = http::request(client, "GET", endpoint, messages::log::PATH, self.session.call()).await;
        let survivor = page.ok().and_then(|page| serde_json::from_str::<Survivor>(&page.body).ok());
        let mut reported = self.reported_checks.lock().unwrap_or_else(PoisonError::into_inner);
        *reported = survivor.map(|survivor| survivor.apply_checks).or(*reported);
        reported.unwrap_or(of_go)
    }
}

impl Member for Remote {
    fn probe(&self) -> Result<Probe, Error> {
        self.runtime.block_on(async {
            let client = self.client().await?;
            let before = self.status(&client).await?;

            let read = client.call(&method::RANGE, self.session.call(), linearizable_read()).await;
            // Older releases give their status to anyone, so only this call notices a changed password.
            if read.as_ref().is_err_and(client::Error::is_login_refused) {
                self.remember(None);
            }
            let revision = read.map_err(refused("a linearizable read"))?.header.unwrap_or_default().revision;

            let after = self.status(&client).await?;
            let applied = |status: &pb::StatusResponse| EntryId {
                index: Index(status.raft_applied_index),
                term: Term(status.raft_term),
            };
            let header = after.header.unwrap_or_default();
            Ok(Probe {
                cluster_id: header.cluster_id,
                member_id: MemberId(header.member_id),
                time: now(),
                commit: Index(after.raft_index),
                revision,
                applied: Some(applied(&after)).filter(|after| *after == applied(&before)),
                apply_checks: self.apply_checks(&client, &after).await,
            })
        })
    }

    fn snapshot(&self, sink: &mut Sink<'_>) -> Result<Timestamp, Error> {
        self.runtime.block_on(async {
            let client = self.client().await?;
            let call = CallOptions::default();
            let mut stream =
                in_time(ServerStream::open(&client, &method::SNAPSHOT, call, pb::SnapshotRequest {})).await?;

            let mut began = None;
            while let Some(piece) = in_time(stream.next()).await? {
                began.get_or_insert_with(now);
                sink(&piece.blob, piece.remaining_bytes)?;
            }
            began.ok_or_else(|| Error::Snapshot("it is empty".into()))
        })
    }

    fn witnesses(&self) -> Vec<Witness> {
        let (_, sightings) = self.find_peers().unwrap_or_default();
        sightings.into_iter().map(|it| it.witness).collect()
    }

    fn hash(&self, revision: i64) -> Result<Option<Hash>, Error> {
        self.runtime.block_on(async { hash_of(&self.client().await?, revision, HASH_TIMEOUT).await })
    }

    fn peer_hashes(&self, revision: i64) -> Result<Vec<Option<Hash>>, Error> {
        let (voters, sightings) = self.find_peers()?;
        // One peer at a time, because Go etcd cannot commit while it hashes.
        let ask = |id| {
            let peer = sightings.iter().find(|it| it.witness.member_id == id && !it.is_outvoted)?;
            self.runtime.block_on(self.peer_hash(peer, revision))
        };
        Ok(voters.into_iter().map(ask).collect())
    }

    fn is_outvoted(&self) -> Result<bool, Error> {
        self.runtime.block_on(async {
            let client = self.client().await?;
            if is_named_corrupt(&self.status(&client).await?) {
                return Ok(true);
            }

            // A port that serves only gRPC has no metrics, which must not stop the backup.
            let page = metrics::fetch(&client, &client.endpoints()[0], self.session.call()).await;
            Ok(page.is_ok_and(|page| peers::is_outvoted(&page)))
        })
    }
}

fn linearizable_read() -> pb::RangeRequest {
    pb::RangeRequest { key: PROBED_KEY.into(), count_only: true, ..Default::default() }
}

/// A status has the alarms in protobuf's text format, whose spaces vary. The call `Alarm` would propose an entry.
fn is_named_corrupt(status: &pb::StatusResponse) -> bool {
    let member = format!("memberID:{}", status.header.unwrap_or_default().member_id);
    status.errors.iter().any(|text| text.split_whitespace().eq([member.as_str(), "alarm:CORRUPT"]))
}

async fn hash_of(client: &Client, revision: i64, timeout: Duration) -> Result<Option<Hash>, Error> {
    let call = CallOptions::with_timeout(timeout);
    let answer = client.call(&method::HASH_KV, call, pb::HashKvRequest { revision }).await;
    let pb::HashKvResponse { header, hash, compact_revision, .. } = match answer {
        Err(error) if error.code() == Some(Code::OutOfRange) => return Ok(None),
        answer => answer.map_err(refused("a hash"))?,
    };

    let current = header.unwrap_or_default().revision;
    // After a compaction at revision 0, its stored hash is the answer to 0.
    if revision == 0 && hash == HASH_OF_NO_ROWS && compact_revision < 0 && current > 1 {
        return Box::pin(hash_of(client, current, timeout)).await;
    }
    let revision = if revision == 0 { current } else { revision };
    Ok(Some(Hash { revision, compact_revision: compact_revision.max(0), hash }))
}

async fn in_time<T>(piece: impl Future<Output = Result<T, client::Error>>) -> Result<T, Error> {
    let outcome = tokio::time::timeout(PIECE_TIMEOUT, piece).await;
    outcome.unwrap_or(Err(client::Error::DeadlineExceeded)).map_err(refused("a snapshot"))
}

fn refused(call: &'static str) -> impl FnOnce(client::Error) -> Error {
    move |source| Error::Refused { call, source }
}

/// The time, rounded up to the milliseconds that a backup stores.
fn now() -> Timestamp {
    Timestamp::from_millisecond(Timestamp::now().as_millisecond() + 1).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_members_own_corrupt_alarm_counts() {
        let is_named = |text: &str| {
            let header = Some(pb::ResponseHeader { member_id: 12, ..Default::default() });
            is_named_corrupt(&pb::StatusResponse { header, errors: vec![text.into()], ..Default::default() })
        };
        assert!(["memberID:12 alarm:CORRUPT ", "memberID:12  alarm:CORRUPT"].into_iter().all(is_named));
        assert!(
            !["memberID:123 alarm:CORRUPT", "memberID:12 alarm:NOSPACE", "alarm:CORRUPT"]
                .into_iter()
                .any(is_named)
        );
    }
}
