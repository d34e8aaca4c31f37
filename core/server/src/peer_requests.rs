//! HTTP requests to other members, and the routing of their responses.
//!
//! A *survey* asks every other member for its version or its hash. It is complete when each request has succeeded or
//! failed. A new survey replaces an unfinished survey on the same topic.

use bytes::Bytes;
use call::peer::{HashKvResponse, ReceivedResponse, Request, RequestError, Versions};
use member::{Member, corruption::PeerHashes};
use mvcc::HashKv;
use notation::hex;
use rustc_hash::FxHashMap;
use state::Version;
use std::{collections::BTreeMap, time::Duration};

const VERSION_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of a hash request. It is long because the peer reads its whole database.
const HASH_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum bytes of a response to a survey. Versions and hashes are both JSON objects of about 100 bytes.
const RESPONSE_BYTES_MAX: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Topic {
    Version,
    Hash,
}

#[derive(Clone, Copy, Debug)]
enum Purpose {
    Survey { topic: Topic, peer: u64 },
    Api { token: u64 },
    Caretaker { token: u64 },
    Upkeep { token: u64 },
}

impl Purpose {
    fn is_about(&self, wanted: Topic) -> bool {
        matches!(self, Purpose::Survey { topic, .. } if *topic == wanted)
    }
}

/// A complete survey, or the response to a single request. In a survey, `None` stands for a peer without a usable
/// response.
#[derive(Debug)]
pub enum Completed {
    Versions(BTreeMap<u64, Option<Version>>),
    Hashes(PeerHashes),
    Api { token: u64, result: Result<ReceivedResponse, RequestError> },
    Caretaker { token: u64, result: Result<ReceivedResponse, RequestError> },
    Upkeep { token: u64, result: Result<ReceivedResponse, RequestError> },
}

#[derive(Debug, Default)]
pub struct PeerRequests {
    unsent: Vec<Request>,
    /// The requests without a response, by token.
    pending: FxHashMap<u64, Purpose>,
    last_token: u64,
    versions: BTreeMap<u64, Option<Version>>,
    hashes: PeerHashes,
}

impl PeerRequests {
    /// Asks every peer for its release. Returns false if there is no peer.
    pub fn survey_versions(&mut self, member: &Member) -> bool {
        self.versions.clear();
        self.survey(Topic::Version, Bytes::new(), member)
    }

    /// Asks every peer for its hash at `revision`. Returns false if there is no peer.
    pub fn survey_hashes(&mut self, revision: i64, member: &Member) -> bool {
        self.hashes.clear();
        self.survey(Topic::Hash, format!("{{\"revision\":{revision}}}").into(), member)
    }

    fn survey(&mut self, topic: Topic, body: Bytes, member: &Member) -> bool {
        self.pending.retain(|_, purpose| !purpose.is_about(topic));
        let (path, timeout) = match topic {
            Topic::Version => ("/version", VERSION_TIMEOUT),
            Topic::Hash => ("/members/hashkv", HASH_TIMEOUT),
        };
        let settings = member.settings();
        for peer in member.state().members().iter().filter(|peer| peer.id != settings.member_id) {
            let request = Request {
                token: 0,
                urls: peer.peer_urls.clone(),
                method: "GET",
                path: path.to_owned(),
                headers: vec![("X-Etcd-Cluster-ID", hex(settings.cluster_id))],
                body: body.clone(),
                timeout,
                response_bytes_max: RESPONSE_BYTES_MAX,
            };
            self.queue(Purpose::Survey { topic, peer: peer.id }, request);
        }
        self.is_pending(topic)
    }

    pub fn queue_for_api(&mut self, request: Request) {
        self.queue(Purpose::Api { token: request.token }, request);
    }

    pub fn queue_for_caretaker(&mut self, request: Request) {
        self.queue(Purpose::Caretaker { token: request.token }, request);
    }

    pub fn queue_for_upkeep(&mut self, request: Request) {
        self.queue(Purpose::Upkeep { token: request.token }, request);
    }

    fn queue(&mut self, purpose: Purpose, request: Request) {
        self.last_token += 1;
        self.pending.insert(self.last_token, purpose);
        self.unsent.push(Request { token: self.last_token, ..request });
    }

    pub fn take_unsent(&mut self) -> Vec<Request> {
        std::mem::take(&mut self.unsent)
    }

    fn is_pending(&self, topic: Topic) -> bool {
        self.pending.values().any(|purpose| purpose.is_about(topic))
    }

    /// Records the end of the request with this token.
    pub fn complete(
        &mut self,
        token: u64,
        result: Result<ReceivedResponse, RequestError>,
    ) -> Option<Completed> {
        let (topic, peer) = match self.pending.remove(&token)? {
            Purpose::Api { token } => return Some(Completed::Api { token, result }),
            Purpose::Caretaker { token } => return Some(Completed::Caretaker { token, result }),
            Purpose::Upkeep { token } => return Some(Completed::Upkeep { token, result }),
            Purpose::Survey { topic, peer } => (topic, peer),
        };
        let body = result.ok().filter(|response| response.status == 200).map(|response| response.body);
        let is_last = !self.is_pending(topic);
        match topic {
            Topic::Version => {
                self.versions.insert(peer, body.and_then(parse_version));
                is_last.then(|| Completed::Versions(std::mem::take(&mut self.versions)))
            }
            Topic::Hash => {
                self.hashes.insert(peer, body.and_then(parse_hash));
                is_last.then(|| Completed::Hashes(std::mem::take(&mut self.hashes)))
            }
        }
    }
}

fn parse_version(body: Bytes) -> Option<Version> {
    let versions: Versions = serde_json::from_slice(&body).ok()?;
    Version::parse(&versions.server).ok()
}

fn parse_hash(body: Bytes) -> Option<HashKv> {
    let response: HashKvResponse = serde_json::from_slice(&body).ok()?;
    Some(HashKv {
        hash: response.hash,
        hash_revision: response.hash_revision,
        compact_revision: response.compact_revision,
        current_revision: response.header.revision,
    })
}
