//! Errors for malformed KV requests.

use call::code;

/// Why a KV request is malformed. The gRPC code is Unimplemented for the two RangeStream variants, and InvalidArgument
/// for the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Invalid {
    EmptyKey,
    SortOption,
    ValueProvided,
    LeaseProvided,
    TooManyOps,
    DuplicateKey,
    /// A transaction contains a `RequestOp` with no request in it.
    EmptyOp,
    /// A RangeStream request has a custom sort order.
    StreamSortOrder,
    /// A RangeStream request has a revision filter.
    StreamFilter,
}

impl Invalid {
    /// The numeric gRPC code and etcd's message.
    pub fn status(self) -> (u8, &'static str) {
        match self {
            Invalid::EmptyKey => (code::INVALID_ARGUMENT, "etcdserver: key is not provided"),
            Invalid::SortOption => (code::INVALID_ARGUMENT, "etcdserver: invalid sort option"),
            Invalid::ValueProvided => (code::INVALID_ARGUMENT, "etcdserver: value is provided"),
            Invalid::LeaseProvided => (code::INVALID_ARGUMENT, "etcdserver: lease is provided"),
            Invalid::TooManyOps => (code::INVALID_ARGUMENT, "etcdserver: too many operations in txn request"),
            Invalid::DuplicateKey => {
                (code::INVALID_ARGUMENT, "etcdserver: duplicate key given in txn request")
            }
            Invalid::EmptyOp => (code::INVALID_ARGUMENT, "etcdserver: key not found"),
            Invalid::StreamSortOrder => {
                (code::UNIMPLEMENTED, "RangeStream does not support custom sort orders")
            }
            Invalid::StreamFilter => (code::UNIMPLEMENTED, "RangeStream does not support revision filters"),
        }
    }
}
