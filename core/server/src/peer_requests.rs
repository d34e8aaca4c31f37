//! HTTP requests to other members, and the routing of their responses.
//!
//! A *survey* asks every other member for its version. It is complete when each request has succeeded or
//! failed. A new survey replaces an unfinished one.

use bytes::Bytes;
use call::peer::{ReceivedResponse, Request, RequestError, Versions};
use member::Member;
use notation::hex;
use rustc_hash::FxHashMap;
use state::Version;
use std::{collections::BTreeMap, time::Duration};
use units::MemberId;

const VERSION_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum bytes of a peer's response to `GET /version`. It is a JSON object of about 100 bytes.
const RESPONSE_BYTES_MAX: usize = 4096;

#[derive(Clone, Copy, Debug)]
enum Purpose {
    Survey { peer: MemberId },
    Api { token: u64 },
    Autopilot { token: u64 },
    Upkeep { token: u64 },
}

/// A finished exchange with peers: either the versions of all peers, once every `GET /version` has succeeded or failed,
/// or the outcome of a single other request. A version is `None` if the peer gave no usable response.
#[derive(Debug)]
pub enum Completed {
    Versions(BTreeMap<MemberId, Option<Version>>),
    Api { token: u64, result: Result<ReceivedResponse, RequestError> },
    Autopilot { token: u64, result: Result<ReceivedResponse, RequestError> },
    Upkeep { token: u64, result: Result<ReceivedResponse, RequestError> },
}

#[derive(Debug, Default)]
pub struct PeerRequests {
    unsent: Vec<Request>,
    /// The requests that still wait for a response, by token, each with the reason why it was sent.
    pending: FxHashMap<u64, Purpose>,
    last_token: u64,
    versions: BTreeMap<MemberId, Option<Version>>,
}

impl PeerRequests {
    /// Asks every peer for its version with `GET /version`. Returns false if there is no peer.
    pub fn survey_versions(&mut self, member: &Member) -> bool {
        // Forget the version requests that are still in flight, so that their late responses are ignored.
        self.versions.clear();
        self.pending.retain(|_, purpose| !matches!(purpose, Purpose::Survey { .. }));

        let settings = member.settings();
        for peer in member.state().members().iter().filter(|peer| peer.id != settings.member_id) {
            let request = Request {
                token: 0,
                urls: peer.peer_urls.clone(),
                method: "GET",
                path: "/version".to_owned(),
                headers: vec![("X-Etcd-Cluster-ID", hex(settings.cluster_id))],
                body: Bytes::new(),
                timeout: VERSION_TIMEOUT,
                response_bytes_max: RESPONSE_BYTES_MAX,
            };
            self.queue(Purpose::Survey { peer: peer.id }, request);
        }

        self.is_surveying()
    }

    pub fn queue_for_api(&mut self, request: Request) {
        self.queue(Purpose::Api { token: request.token }, request);
    }

    pub fn queue_for_autopilot(&mut self, request: Request) {
        self.queue(Purpose::Autopilot { token: request.token }, request);
    }

    pub fn queue_for_upkeep(&mut self, request: Request) {
        self.queue(Purpose::Upkeep { token: request.token }, request);
    }

    fn queue(&mut self, purpose: Purpose, request: Request) {
        // Three components send requests, and each numbers its tokens independently. So send the request with a new,
        // unique token. `purpose` keeps the original token for the response.
        self.last_token += 1;
        self.pending.insert(self.last_token, purpose);
        self.unsent.push(Request { token: self.last_token, ..request });
    }

    pub fn take_unsent(&mut self) -> Vec<Request> {
        std::mem::take(&mut self.unsent)
    }

    fn is_surveying(&self) -> bool {
        self.pending.values().any(|purpose| matches!(purpose, Purpose::Survey { .. }))
    }

    /// Records the outcome of the request with this token. Returns `None` if the token is unknown, or if the request
    /// asked for a version and other peers have yet to respond.
    pub fn complete(
        &mut self,
        token: u64,
        result: Result<ReceivedResponse, RequestError>,
    ) -> Option<Completed> {
        let peer = match self.pending.remove(&token)? {
            Purpose::Api { token } => return Some(Completed::Api { token, result }),
            Purpose::Autopilot { token } => return Some(Completed::Autopilot { token, result }),
            Purpose::Upkeep { token } => return Some(Completed::Upkeep { token, result }),
            Purpose::Survey { peer } => peer,
        };

        let body = result.ok().filter(|response| response.status == 200).map(|response| response.body);
        self.versions.insert(peer, body.and_then(parse_version));
        if self.is_surveying() {
            return None;
        }
        Some(Completed::Versions(std::mem::take(&mut self.versions)))
    }
}

fn parse_version(body: Bytes) -> Option<Version> {
    let versions: Versions = serde_json::from_slice(&body).ok()?;
    Version::parse(&versions.server).ok()
}
