//! The gRPC code and etcd's text of every rejection (`contract/errors.tsv`, rows `ErrGRPC…` and `wire:…`).

use crate::Reject;
use call::code;

/// A gRPC status code, with its numeric value on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Code {
    Unknown = code::UNKNOWN,
    InvalidArgument = code::INVALID_ARGUMENT,
    NotFound = code::NOT_FOUND,
    PermissionDenied = code::PERMISSION_DENIED,
    ResourceExhausted = code::RESOURCE_EXHAUSTED,
    FailedPrecondition = code::FAILED_PRECONDITION,
    OutOfRange = code::OUT_OF_RANGE,
    DataLoss = code::DATA_LOSS,
    Unauthenticated = code::UNAUTHENTICATED,
}

/// The gRPC code and message of a rejection. The messages are etcd's, except where etcd crashes instead.
pub fn status(reject: &Reject) -> (Code, &'static str) {
    match reject {
        Reject::Compacted => (Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted"),
        Reject::FutureRevision => {
            (Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision")
        }
        Reject::KeyNotFound => (Code::InvalidArgument, "etcdserver: key not found"),
        Reject::LeaseNotFound => (Code::NotFound, "etcdserver: requested lease not found"),
        Reject::LeaseExists => (Code::FailedPrecondition, "etcdserver: lease already exists"),
        Reject::LeaseTtlTooLarge => (Code::OutOfRange, "etcdserver: too large lease TTL"),
        Reject::NoSpace => (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded"),
        Reject::Corrupt => (Code::DataLoss, "etcdserver: corrupt cluster"),
        Reject::MemberExists => (Code::FailedPrecondition, "etcdserver: member ID already exist"),
        Reject::PeerUrlExists => (Code::FailedPrecondition, "etcdserver: Peer URLs already exists"),
        Reject::MemberNotFound => (Code::NotFound, "etcdserver: member not found"),
        Reject::MemberNotLearner => {
            (Code::FailedPrecondition, "etcdserver: can only promote a learner member")
        }
        Reject::TooManyLearners => {
            (Code::FailedPrecondition, "etcdserver: too many learner members in cluster")
        }
        Reject::Auth(refusal) => refusal.status(),
        Reject::UnknownAlarmAction => (Code::InvalidArgument, "etcdserver: unknown alarm action"),
    }
}
