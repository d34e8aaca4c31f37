//! Interprets the response to a posted message or snapshot, and logs failures that need an operator's attention.

use crate::{
    ReceivedResponse,
    endpoint::Endpoint,
    identity::{Identity, Incompatible, hex},
    throttle::throttled,
};
use link::http1::reason;
use std::fmt;
use units::MemberId;

/// etcd's error for a member that learns of its own removal.
pub(crate) const REMOVED: &str = "the member has been permanently removed from the cluster";

/// The reason why a message was not delivered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PostError {
    /// The local member, or the sender that the message names, was removed from the cluster.
    Removed,
    Incompatible(Incompatible),
    /// The peer is reachable, but could not store or use a snapshot.
    Refused(String),
    Failed(String),
}

impl fmt::Display for PostError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PostError::Removed => f.write_str(REMOVED),
            PostError::Incompatible(incompatible) => incompatible.fmt(f),
            PostError::Refused(error) | PostError::Failed(error) => f.write_str(error),
        }
    }
}

impl PostError {
    /// # Errors
    /// The status is not 204.
    pub(crate) fn check(
        response: &ReceivedResponse,
        endpoint: &Endpoint,
        path: &str,
        to: MemberId,
        identity: &Identity,
    ) -> Result<(), PostError> {
        let text = String::from_utf8_lossy(&response.body);
        match response.status {
            204 => Ok(()),
            // A 403 means that the local member was removed only if the body says so. A healthy sender with an outdated
            // member list also gets 403, when another member now has the recipient's URL. Such a sender must not stop.
            // Go differs: it takes every 403 to mean removal.
            403 if text.contains("removed member") => Err(PostError::Removed),
            412 => Err(precondition_error(&text, response, to, identity)),
            status => Err(PostError::Failed(format!(
                "unexpected http status {} while posting to {:?}",
                reason(status),
                format!("{}{path}", endpoint.url)
            ))),
        }
    }
}

fn precondition_error(
    text: &str,
    response: &ReceivedResponse,
    to: MemberId,
    identity: &Identity,
) -> PostError {
    let line = text.trim_suffix('\n');
    if line == Incompatible::Version.to_string() {
        throttled!(
            identity.throttle,
            to,
            error!("remote-peer-id":% = hex(to); "request sent was ignored by peer")
        );
        return PostError::Incompatible(Incompatible::Version);
    }

    if line == Incompatible::ClusterId.to_string() {
        throttled!(
            identity.throttle,
            to,
            error!(
                "remote-peer-id":% = hex(to),
                "remote-peer-cluster-id" = response.header("X-Etcd-Cluster-ID").unwrap_or_default(),
                "local-member-cluster-id" = identity.cluster_id;
                "request sent was ignored due to cluster ID mismatch"
            )
        );
        return PostError::Incompatible(Incompatible::ClusterId);
    }

    PostError::Failed(format!("unhandled error {text:?} when precondition failed"))
}
