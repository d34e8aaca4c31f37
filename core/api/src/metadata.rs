//! Reads the gRPC metadata that etcd defines.

use crate::status;
use bytes::Bytes;
use call::{Metadata, Status};
use member::Member;
use units::MemberId;

fn first<'a>(metadata: &'a Metadata, name: &str) -> Option<&'a Bytes> {
    metadata.headers.iter().find(|(n, _)| n == name.as_bytes()).map(|(_, value)| value)
}

/// True when the call must not be served without a leader.
pub fn requires_leader(metadata: &Metadata) -> bool {
    first(metadata, "hasleader").is_some_and(|value| value == "true")
}

/// Returns the API version that the client announces.
pub fn client_version(metadata: &Metadata) -> Option<&[u8]> {
    first(metadata, "client-api-version").map(|version| &version[..])
}

/// Fails with "no leader" if the call requires a leader and there is none. As in etcd, such calls are still admitted for one
/// election timeout after the leader has died. That is because the dead leader's clients reconnect to other members at once,
/// and Go's client ends a watch for good on this error.
pub fn check_leader(metadata: &Metadata, member: &Member) -> Result<(), Status> {
    if metadata.headers.is_empty() {
        return Ok(());
    }
    let consensus = member.consensus();
    if requires_leader(metadata)
        && consensus.status().leader == MemberId::NONE
        && !consensus.node().expects_successor()
    {
        return Err(status::no_leader());
    }
    Ok(())
}

/// Returns the authentication token without a `Bearer` prefix.
pub fn token(metadata: &Metadata) -> Option<Bytes> {
    let value = first(metadata, "token").or_else(|| first(metadata, "authorization"))?;
    Some(value.strip_prefix(b"Bearer ").map_or_else(|| value.clone(), |token| value.slice_ref(token)))
}

/// True for a call that an HTTP gateway makes on behalf of its own client.
pub fn is_from_gateway(metadata: &Metadata) -> bool {
    first(metadata, "grpcgateway-accept").is_some()
}
