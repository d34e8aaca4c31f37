//! The errors of etcd that a caller tells apart. gRPC identifies them only by their messages.

use tonic::Code;

/// Declares the enum from one table, so that the test sees every row.
macro_rules! etcd_errors {
    ($($name:ident: $code:ident, $message:literal;)*) => {
        /// A row of `contract/errors.tsv`. Test for it with [`Error::is`](super::Error::is).
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum EtcdError {
            $($name,)*
        }

        impl EtcdError {
            #[cfg(test)]
            const ALL: &[EtcdError] = &[$(EtcdError::$name,)*];

            #[must_use]
            pub const fn code(self) -> Code {
                match self {
                    $(EtcdError::$name => Code::$code,)*
                }
            }

            #[must_use]
            pub const fn message(self) -> &'static str {
                match self {
                    $(EtcdError::$name => $message,)*
                }
            }
        }
    };
}

etcd_errors! {
    EmptyKey: InvalidArgument, "etcdserver: key is not provided";
    TooManyOperations: InvalidArgument, "etcdserver: too many operations in txn request";
    Compacted: OutOfRange, "etcdserver: mvcc: required revision has been compacted";
    FutureRevision: OutOfRange, "etcdserver: mvcc: required revision is a future revision";
    NoSpace: ResourceExhausted, "etcdserver: mvcc: database space exceeded";
    LeaseNotFound: NotFound, "etcdserver: requested lease not found";
    LeaseExists: FailedPrecondition, "etcdserver: lease already exists";
    LearnerNotReady: FailedPrecondition, "etcdserver: can only promote a learner member which is in sync with leader";
    RequestTooLarge: InvalidArgument, "etcdserver: request is too large";
    TooManyRequests: ResourceExhausted, "etcdserver: too many requests";
    RootRoleMissing: FailedPrecondition, "etcdserver: root user does not have root role";
    UserEmpty: InvalidArgument, "etcdserver: user name is empty";
    AuthFailed: InvalidArgument, "etcdserver: authentication failed, invalid user ID or password";
    PermissionDenied: PermissionDenied, "etcdserver: permission denied";
    AuthNotEnabled: FailedPrecondition, "etcdserver: authentication is not enabled";
    InvalidToken: Unauthenticated, "etcdserver: invalid auth token";
    OldAuthRevision: InvalidArgument, "etcdserver: revision of auth store is old";
    NoLeader: Unavailable, "etcdserver: no leader";
    Timeout: Unavailable, "etcdserver: request timed out";
    Unhealthy: Unavailable, "etcdserver: unhealthy cluster";
    NotForLearner: FailedPrecondition, "etcdserver: rpc not supported for learner";
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::{CONTRACT, KNOWN, code_name};

    #[test]
    fn every_error_is_in_the_contract() {
        for error in EtcdError::ALL {
            let row =
                format!("\t{}\t{}\t{}\t", code_name(error.code()), error.code() as i32, error.message());
            assert!(CONTRACT.contains(&row) && KNOWN.contains(error.message()), "{error:?}");
        }
    }
}
