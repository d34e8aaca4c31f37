//! The gRPC statuses of the API. Codes and texts follow `contract/errors.tsv`.

use call::Status;
use member::proposal::Refused;
use messages::{
    limits::{self, NEW_KEYS_PERCENT, Size},
    moves::Stage,
    refusal::ClientRefusal,
};
use state::{
    Reject,
    auth::Refusal,
    kv::Invalid,
    limits::Claim,
    moves::{Move, Moves},
};

pub use call::code::*;

pub fn new(code: u8, message: &str) -> Status {
    Status { code, message: message.to_owned() }
}

/// True if clientv3 retries a call that fails with this status, even if the call is a write.
pub fn invites_retry(status: &Status) -> bool {
    matches!(status.code, CANCELLED | DEADLINE_EXCEEDED)
}

pub fn of_reject(reject: &Reject) -> Status {
    let (code, message) = state::status(reject);
    new(code, message)
}

/// Like [`of_reject`], and says where a prefix has moved. A prefix that is still arriving is only unavailable.
pub fn explained(reject: &Reject, moves: &Moves) -> Status {
    let mut status = of_reject(reject);
    let Reject::Moved { id, .. } = *reject else { return status };
    let Some(Move { prefix, rule, .. }) = moves.iter().find(|found| found.rule.id == id) else {
        return status;
    };

    let (prefix, endpoints) = (notation::quote(prefix), &rule.endpoints);
    match rule.stage {
        Stage::Arriving | Stage::Arrived => {
            return new(
                UNAVAILABLE,
                &format!("etcdserver: prefix not ready: {prefix} is being moved to this cluster"),
            );
        }
        Stage::Fenced | Stage::Copying | Stage::Aborted => {
            status.message += &format!(": {prefix} is being switched to the cluster at {endpoints}");
        }
        Stage::Moved | Stage::Deleting | Stage::Finished => {
            status.message += &format!(": {prefix} is now served by the cluster at {endpoints}");
        }
    }
    status
}

pub fn of_auth(refusal: Refusal) -> Status {
    of_reject(&Reject::Auth(refusal))
}

pub fn of_invalid(invalid: Invalid) -> Status {
    let (code, message) = invalid.status();
    new(code, message)
}

/// The status for a proposal that the member has refused. etcd sends "too many requests" with code Unknown, because its
/// error table maps it to a client-side error.
pub fn of_refused(refused: Refused) -> Status {
    match refused {
        Refused::TooManyRequests => new(UNKNOWN, "etcdserver: too many requests"),
        Refused::TooLarge => new(INVALID_ARGUMENT, "etcdserver: request is too large"),
    }
}

pub fn too_many_requests() -> Status {
    of_refused(Refused::TooManyRequests)
}

/// The reason why a watcher is refused by the rule in [`shares`].
pub fn too_many_watchers() -> Status {
    let remedy = "cancel some, or raise the member's memory or --quorate-client-memory-bytes";
    new(RESOURCE_EXHAUSTED, &format!("etcdserver: too many watchers for the member's memory; {remedy}"))
}

pub fn too_many_leases() -> Status {
    let remedy = "revoke the leases that are not needed";
    new(
        RESOURCE_EXHAUSTED,
        &format!("etcdserver: too many leases without keys for the member's memory or quota; {remedy}"),
    )
}

/// The status that ends a watch stream whose client is too slow. `Unavailable` makes clients resume their watches.
pub fn watch_stream_unread() -> Status {
    new(UNAVAILABLE, "etcdserver: the watch stream was not read in time")
}

/// The status that ends a watch stream on which a watcher has lost its permission. `Unavailable` makes clients log in
/// again, and resume their other watches.
pub fn watch_permission_lost() -> Status {
    new(UNAVAILABLE, "etcdserver: permission denied for an open watch; log in again, and resume the watches")
}

pub fn undecodable(error: &impl std::fmt::Display) -> Status {
    let error = error.to_string();
    let reason = if error.contains("UTF-8") {
        "string field contains invalid UTF-8"
    } else if error.contains("recursion") {
        "proto: exceeded maximum recursion depth"
    } else {
        "proto: cannot parse invalid wire-format data"
    };
    new(INTERNAL, &format!("grpc: error unmarshalling request: {reason}"))
}

pub fn undecodable_in_stream(error: &prost::DecodeError) -> Status {
    let unary = undecodable(error);
    let reason = unary.message.rsplit("request: ").next().unwrap_or_default();
    new(INTERNAL, &format!("grpc: failed to unmarshal the received message: {reason}"))
}

/// The error for a response above `bytes_max`. As in Go, the text has no `grpc: ` prefix for a message of a stream.
pub fn response_too_large(bytes: usize, bytes_max: usize, in_stream: bool) -> Status {
    let prefix = if in_stream { "" } else { "grpc: " };
    new(
        RESOURCE_EXHAUSTED,
        &format!("{prefix}trying to send message larger than max ({bytes} vs. {bytes_max})"),
    )
}

/// The error for a response that Go etcd would send, but that does not fit this member's memory budget. Its message is
/// gRPC's "message larger than max" ([`response_too_large`]), followed by the remedies.
pub fn response_exceeds_memory(bytes: usize, bytes_max: usize, in_stream: bool) -> Status {
    let mut status = response_too_large(bytes, bytes_max, in_stream);
    status
        .message
        .push_str("; read a smaller range, or raise the member's memory or --quorate-client-memory-bytes");
    status
}

/// The error for a transaction that Go etcd would accept, but that does not fit this member's memory budget. `items`
/// counts its compares and operations, including nested ones.
pub fn txn_exceeds_memory(items: usize, items_max: usize) -> Status {
    let remedy = "split it, or raise the member's memory or --quorate-client-memory-bytes";
    let message = format!(
        "etcdserver: txn request has too many operations for the member's memory ({items} vs. {items_max}); {remedy}"
    );
    new(RESOURCE_EXHAUSTED, &message)
}

pub fn response_waits_for_memory() -> Status {
    new(
        RESOURCE_EXHAUSTED,
        "etcdserver: the transaction's revision was compacted while its response waited for memory",
    )
}

pub fn response_crowds_quota() -> Status {
    new(
        RESOURCE_EXHAUSTED,
        "etcdserver: the response was not read in time, and its old pages would fill the database's quota",
    )
}

pub fn proposal_dropped() -> Status {
    new(UNKNOWN, "raft proposal dropped")
}

pub fn leader_changed() -> Status {
    new(UNAVAILABLE, "etcdserver: leader changed")
}

pub fn no_leader() -> Status {
    new(UNAVAILABLE, "etcdserver: no leader")
}

/// The status of a member that refuses clients. `Unavailable` makes a client try its other endpoints.
pub fn refuses_clients(refusal: ClientRefusal) -> Status {
    new(UNAVAILABLE, &format!("etcdserver: this member refuses clients, because {refusal}"))
}

pub fn timeout() -> Status {
    new(UNAVAILABLE, "etcdserver: request timed out")
}

pub fn deadline_exceeded() -> Status {
    new(DEADLINE_EXCEEDED, "context deadline exceeded")
}

pub fn canceled() -> Status {
    new(CANCELLED, "context canceled")
}

pub fn no_space() -> Status {
    new(RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded")
}

/// The reason why the size limit of a key prefix refuses a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lack {
    /// The write would take its prefix above the limit.
    Bytes,
    /// The write would create a key, but the prefix is nearly full and keeps its remaining space for updates of existing keys.
    NewKey,
    /// The write would start a new sub-prefix under a wildcard limit (such as `/tenants/*/`), and the member has no
    /// memory left to track the size of another one.
    NewFolder,
}

/// The status of a write that the size limit of a key prefix refuses.
pub fn limit_reached(claim: &Claim<'_>, lack: Lack) -> Status {
    let (prefix, limit) = (notation::quote(claim.prefix), Size(Some(claim.limit_bytes)));
    let reason = match lack {
        Lack::Bytes => format!("the write would take the prefix {prefix} above its limit of {limit}"),
        Lack::NewKey => {
            format!("the prefix {prefix} takes no new keys from {NEW_KEYS_PERCENT} % of its limit of {limit}")
        }
        Lack::NewFolder => {
            format!("the member has no memory to count another prefix, {prefix}, with a limit of {limit}")
        }
    };
    let message = format!(
        "etcdserver: prefix limit reached: {reason}; deleting keys frees room only after a compaction"
    );
    Status { code: RESOURCE_EXHAUSTED, message }
}

pub fn invalid_limit(reason: limits::Invalid) -> Status {
    new(INVALID_ARGUMENT, &format!("etcdserver: invalid limit of a prefix: {reason}"))
}

pub fn timeout_leader_lost() -> Status {
    new(UNAVAILABLE, "etcdserver: request timed out, possibly due to previous leader failure")
}

pub fn timeout_connection_lost() -> Status {
    new(UNAVAILABLE, "etcdserver: request timed out, possibly due to connection lost")
}

pub fn timeout_applied() -> Status {
    new(UNAVAILABLE, "etcdserver: request timed out, waiting for the applied index took too long")
}

pub fn learner() -> Status {
    new(FAILED_PRECONDITION, "etcdserver: rpc not supported for learner")
}

pub fn bad_urls() -> Status {
    new(INVALID_ARGUMENT, "etcdserver: given member URLs are invalid")
}

/// etcd sends this with code Unknown, because its error table maps it to a client-side error.
pub fn not_enough_started() -> Status {
    new(UNKNOWN, "etcdserver: re-configuration failed due to not enough started members")
}

pub fn unhealthy() -> Status {
    new(UNAVAILABLE, "etcdserver: unhealthy cluster")
}

pub fn learner_not_ready() -> Status {
    new(FAILED_PRECONDITION, "etcdserver: can only promote a learner member which is in sync with leader")
}

pub fn not_leader() -> Status {
    new(FAILED_PRECONDITION, "etcdserver: not leader")
}

pub fn bad_transferee() -> Status {
    new(FAILED_PRECONDITION, "etcdserver: bad leader transferee")
}

pub fn transfer_timeout() -> Status {
    new(UNKNOWN, "etcdserver: request timed out, leader transfer took too long")
}

pub fn unknown_method() -> Status {
    new(UNKNOWN, "etcdserver: unknown method")
}
