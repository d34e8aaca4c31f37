//! Builds response headers.

use member::Member;
use proto::etcdserverpb::ResponseHeader;
use state::kv::HeaderFields;

/// Returns the response header's fields other than the revision. As in etcd, `raft_term` is the term of the last applied
/// entry.
pub fn fields(member: &Member) -> HeaderFields {
    HeaderFields {
        cluster_id: member.settings().cluster_id,
        member_id: member.settings().member_id,
        raft_term: member.state().applied_term(),
    }
}

pub fn at(member: &Member, revision: i64) -> Option<ResponseHeader> {
    Some(fields(member).with_revision(revision))
}

/// Returns a header with the store's current revision.
pub fn current(member: &Member) -> Option<ResponseHeader> {
    at(member, member.state().revision())
}

/// Completes a header in which the state machine has set only the revision. Revision 0 becomes the current one.
pub fn fill(member: &Member, header: &Option<ResponseHeader>) -> Option<ResponseHeader> {
    match header.as_ref().map_or(0, |h| h.revision) {
        0 => current(member),
        revision => at(member, revision),
    }
}
