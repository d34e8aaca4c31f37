//! The gRPC code and etcd's text of every rejection (`contract/errors.tsv`, rows `ErrGRPC…` and `wire:…`).

use crate::Reject;
use call::code;

/// The gRPC code and message of a rejection. The messages are etcd's, except where etcd crashes instead, and for moves.
pub fn status(reject: &Reject) -> (u8, &'static str) {
    match reject {
        Reject::Compacted => (code::OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted"),
        Reject::FutureRevision => {
            (code::OUT_OF_RANGE, "etcdserver: mvcc: required revision is a future revision")
        }
        Reject::KeyNotFound => (code::INVALID_ARGUMENT, "etcdserver: key not found"),
        Reject::LeaseNotFound => (code::NOT_FOUND, "etcdserver: requested lease not found"),
        Reject::LeaseExists => (code::FAILED_PRECONDITION, "etcdserver: lease already exists"),
        Reject::LeaseTtlTooLarge => (code::OUT_OF_RANGE, "etcdserver: too large lease TTL"),
        Reject::NoSpace => (code::RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"),
        Reject::Corrupt => (code::DATA_LOSS, "etcdserver: corrupt cluster"),
        Reject::MemberExists => (code::FAILED_PRECONDITION, "etcdserver: member ID already exist"),
        Reject::PeerUrlExists => (code::FAILED_PRECONDITION, "etcdserver: Peer URLs already exists"),
        Reject::MemberNotFound => (code::NOT_FOUND, "etcdserver: member not found"),
        Reject::MemberNotLearner => {
            (code::FAILED_PRECONDITION, "etcdserver: can only promote a learner member")
        }
        Reject::TooManyLearners => {
            (code::FAILED_PRECONDITION, "etcdserver: too many learner members in cluster")
        }
        Reject::Auth(refusal) => refusal.status(),
        // Clients take the second code for proof that nothing was written.
        Reject::Moved { is_applied: true, .. } => (code::UNAVAILABLE, "etcdserver: prefix moved"),
        Reject::Moved { is_applied: false, .. } => (code::FAILED_PRECONDITION, "etcdserver: prefix moved"),
        Reject::UnknownAlarmAction => (code::INVALID_ARGUMENT, "etcdserver: unknown alarm action"),
    }
}
