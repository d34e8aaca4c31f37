//! Decides whether a failed call is made again. The rules are clientv3's, with two exceptions. clientv3 also repeats a
//! write that a server or a balancer has ended with `DeadlineExceeded` or `Canceled`, which can apply it twice. And it repeats
//! a read of a prefix that is still being moved to the cluster.

use tonic::Code;

use crate::config::Login;
use crate::error::{Error, EtcdError};
use crate::method::Rpc;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Retry {
    No,
    Yes,
    AfterLogin,
}

/// Decides for a call of `rpc` that has failed with `error`, in a client with this many endpoints.
pub(crate) fn decide(rpc: Rpc, error: &Error, login: &Login, endpoints: usize) -> Retry {
    let is_token_stale = error.is(EtcdError::InvalidToken) || error.is(EtcdError::OldAuthRevision);
    let needs_login = match login {
        Login::Token(_) => false,
        Login::Password { .. } => is_token_stale || error.is(EtcdError::UserEmpty),
        // The user may be authenticated by a certificate, which needs no token.
        Login::Anonymous => is_token_stale,
    };
    if needs_login && rpc != Rpc::Authenticate {
        return Retry::AfterLogin;
    }

    let is_safe = match error {
        // Repeating it until the deadline would hide the reason.
        _ if error.is_closed_prefix() => false,
        _ if error.is(EtcdError::NotForLearner) && endpoints > 1 => true,
        Error::Etcd { code, .. } | Error::Status { code, .. } => match code {
            Code::Unavailable => rpc.is_retryable(),
            Code::DeadlineExceeded | Code::Cancelled => only_reads(rpc),
            _ => false,
        },
        _ => false,
    };
    if is_safe { Retry::Yes } else { Retry::No }
}

fn only_reads(rpc: Rpc) -> bool {
    match rpc {
        Rpc::LeaseGrant | Rpc::LeaseRevoke | Rpc::Alarm | Rpc::MoveLeader => false,
        Rpc::Authenticate | Rpc::AuthStatus => true,
        _ => rpc.is_retryable(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reads_are_repeated_after_a_deadline_or_a_cancellation_of_the_server() {
        for code in [Code::DeadlineExceeded, Code::Cancelled] {
            let error = Error::Status { code, message: String::new() };
            let decide = |rpc| decide(rpc, &error, &Login::Anonymous, 3);
            for read in [Rpc::Range, Rpc::MemberList, Rpc::Snapshot, Rpc::Authenticate] {
                assert_eq!(decide(read), Retry::Yes, "{read:?}");
            }
            for write in [Rpc::Put, Rpc::Txn, Rpc::DeleteRange, Rpc::LeaseGrant, Rpc::LeaseRevoke, Rpc::Lock]
            {
                assert_eq!(decide(write), Retry::No, "{write:?}");
            }
        }
        assert_eq!(decide(Rpc::Range, &Error::DeadlineExceeded, &Login::Anonymous, 3), Retry::No);
    }
}
