//! The wire format of the non-raft HTTP requests between members. Status codes and texts are etcd's.

pub mod leases;

use crate::auth::credentials::Forwarded;
use call::{
    HttpRequest, HttpResponse,
    http::{json_text, method_not_allowed, plain, redirect, text_error, with_headers},
    peer::Member,
};
use mvcc::HashKv;
use prost::Message;
use proto::{etcdserverpb as pb, leasepb};
use serde::Serialize;
use state::Reject;
use units::MemberId;

/// The largest body of a lease request that is accepted.
const LEASE_BODY_BYTES_MAX: usize = 64 << 10;
const PROMOTE_PREFIX: &str = "/members/promote/";
const PROTOBUF: &str = "application/protobuf";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerRequest {
    Members,
    Promote {
        id: MemberId,
        caller: Forwarded,
    },
    Renew(leases::Renewals),
    TimeToLive(leases::TimeToLive),
    /// A request for the hash of the keys at `revision`. Revision 0 means the current one.
    HashKv {
        revision: i64,
        /// If true, hashing pauses regularly, to leave time for other work. Quorate sets this field when members regularly
        /// compare their hashes in the background. Go etcd ignores it.
        rests: bool,
    },
    DowngradeEnabled,
}

/// Parses a peer's request. Returns `None` for an unknown path. For an invalid request, `Err` holds the response to
/// send.
pub fn parse(request: &HttpRequest, cluster_id: u64) -> Option<Result<PeerRequest, HttpResponse>> {
    Some(match request.path.as_str() {
        "/members/promote" => Err(redirect(request, PROMOTE_PREFIX)),
        "/members" => refuse_unless_get(request).map_or(Ok(PeerRequest::Members), Err),
        "/members/hashkv" => hash_kv_request(request, cluster_id),
        "/leases" | "/leases/internal" => lease_request(request),
        "/downgrade/enabled" => refuse_unless_get(request).map_or(Ok(PeerRequest::DowngradeEnabled), Err),
        path => promote_request(path.strip_prefix(PROMOTE_PREFIX)?, request, cluster_id),
    })
}

fn refuse_unless_get(request: &HttpRequest) -> Option<HttpResponse> {
    (request.method != "GET").then(|| method_not_allowed("GET"))
}

fn header<'a>(request: &'a HttpRequest, name: &str) -> Option<&'a str> {
    let value = request.headers.iter().find(|(other, _)| other.eq_ignore_ascii_case(name));
    value.and_then(|(_, value)| std::str::from_utf8(value).ok()).filter(|value| !value.is_empty())
}

fn promote_request(id: &str, request: &HttpRequest, cluster_id: u64) -> Result<PeerRequest, HttpResponse> {
    if request.method != "POST" {
        return Err(method_not_allowed("POST"));
    }

    // `parse` alone would accept a leading `+`.
    let is_unsigned = id.bytes().all(|b| b.is_ascii_digit());
    let parsed = if is_unsigned { id.parse().ok().map(MemberId) } else { None };
    let Some(id) = parsed else {
        let text = format!("member {id} not found in cluster");
        return Err(with_cluster_id(text_error(404, &text), cluster_id));
    };
    Ok(PeerRequest::Promote { id, caller: Forwarded::from_headers(|name| header(request, name)) })
}

fn lease_request(request: &HttpRequest) -> Result<PeerRequest, HttpResponse> {
    if request.method != "POST" {
        return Err(text_error(405, "Method Not Allowed"));
    }
    if request.body.len() > LEASE_BODY_BYTES_MAX {
        return Err(text_error(413, "request body too large"));
    }

    let body = request.body.clone();
    let parsed = match request.path.as_str() {
        "/leases" => leases::Renewals::decode(body).map(PeerRequest::Renew),
        _ => leases::TimeToLive::decode(body).map(PeerRequest::TimeToLive),
    };
    parsed.map_err(|_| text_error(400, "error unmarshalling request"))
}

fn hash_kv_request(request: &HttpRequest, cluster_id: u64) -> Result<PeerRequest, HttpResponse> {
    if let Some(refused) = refuse_unless_get(request) {
        return Err(refused);
    }
    let own = format!("{cluster_id:x}");
    if header(request, "X-Etcd-Cluster-ID").is_some_and(|id| id != own) {
        return Err(text_error(412, "cluster ID mismatch"));
    }

    let revision = requested_revision(&request.body);
    let rests =
        serde_json::from_slice(&request.body).is_ok_and(|body: serde_json::Value| body["rests"] == true);
    revision
        .map(|revision| PeerRequest::HashKv { revision, rests })
        .ok_or_else(|| text_error(400, "error unmarshalling request"))
}

/// Parses `{"revision":N}` as Go does: the key is case-insensitive, other keys are ignored, and the default is 0.
fn requested_revision(body: &[u8]) -> Option<i64> {
    match serde_json::from_slice(body).ok()? {
        serde_json::Value::Null => Some(0),
        serde_json::Value::Object(fields) => {
            let exact = fields.get("revision");
            let found = exact.or_else(|| {
                fields.iter().find(|(key, _)| key.eq_ignore_ascii_case("revision")).map(|(_, value)| value)
            });
            match found {
                None | Some(serde_json::Value::Null) => Some(0),
                Some(value) => value.as_i64(),
            }
        }
        _ => None,
    }
}

fn with_cluster_id(response: HttpResponse, cluster_id: u64) -> HttpResponse {
    with_headers(response, vec![("X-Etcd-Cluster-ID", format!("{cluster_id:x}"))])
}

/// A plain-text response that ends with a newline, like Go's `http.Error`.
pub fn text(status: u16, message: &str) -> HttpResponse {
    text_error(status, message)
}

pub fn time_to_live(response: pb::LeaseTimeToLiveResponse) -> HttpResponse {
    protobuf(&leasepb::LeaseInternalResponse { lease_time_to_live_response: Some(response) })
}

pub fn protobuf(message: &impl Message) -> HttpResponse {
    HttpResponse {
        status: 200,
        headers: vec![("Content-Type", PROTOBUF.to_owned())],
        body: message.encode_to_vec().into(),
    }
}

#[derive(Serialize)]
struct HashHeader {
    #[serde(skip_serializing_if = "is_zero")]
    revision: i64,
}

#[derive(Serialize)]
struct HashResponse {
    header: HashHeader,
    #[serde(skip_serializing_if = "is_zero")]
    hash: i64,
    #[serde(skip_serializing_if = "is_zero")]
    compact_revision: i64,
    #[serde(skip_serializing_if = "is_zero")]
    hash_revision: i64,
}

fn is_zero(number: &i64) -> bool {
    *number == 0
}

pub fn hash_kv(hash: HashKv, cluster_id: u64) -> HttpResponse {
    let body = HashResponse {
        header: HashHeader { revision: hash.current_revision },
        hash: hash.hash.into(),
        compact_revision: hash.compact_revision,
        hash_revision: hash.hash_revision,
    };
    with_cluster_id(plain(200, "application/json", json_text(&body)), cluster_id)
}

/// Returns the error text for a revision that cannot be hashed.
pub fn hash_refusal(reject: Reject) -> &'static str {
    // Peers get the error text without the `etcdserver: ` prefix that clients see.
    let (_, message) = state::status(&reject);
    message.trim_prefix("etcdserver: ")
}

/// Builds the response to `GET /downgrade/enabled`. `enabled` holds the error text if the linearizable read failed.
pub fn downgrade_enabled(enabled: Result<bool, &str>, cluster_id: u64) -> HttpResponse {
    let response = match enabled {
        Ok(enabled) => plain(200, "text/plain", enabled.to_string()),
        Err(error) => text_error(500, &format!("failed linearized read: {error}")),
    };
    with_cluster_id(response, cluster_id)
}

/// Builds the response to a peer whose forwarded promotion has failed. `error` is the text that a client would get.
pub fn not_promoted(error: &str, cluster_id: u64) -> HttpResponse {
    let response = match error {
        "etcdserver: member not found" => text_error(404, "membership: ID not found"),
        "etcdserver: can only promote a learner member" => {
            text_error(412, "membership: can only promote a learner member")
        }
        "etcdserver: can only promote a learner member which is in sync with leader" => {
            text_error(412, error)
        }
        _ => plain(500, "application/json", "{\"message\":\"Internal Server Error\"}".to_owned()),
    };
    with_cluster_id(response, cluster_id)
}

/// Builds the JSON member list for a peer, sorted by member ID.
pub fn members(members: Vec<pb::Member>, cluster_id: u64) -> HttpResponse {
    let mut members: Vec<Member> = members
        .into_iter()
        .map(|member| Member {
            id: MemberId(member.id),
            peer_urls: member.peer_ur_ls,
            is_learner: member.is_learner,
            name: member.name,
            client_urls: member.client_ur_ls,
        })
        .collect();

    members.sort_by_key(|member| member.id);
    with_cluster_id(plain(200, "application/json", json_text(&members) + "\n"), cluster_id)
}

#[cfg(test)]
mod tests;
