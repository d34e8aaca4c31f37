//! Errors with the messages of Go's clientv3, which tools match on.
//!
//! A status with one of etcd's own messages prints only that message. Any other status prints in gRPC's format,
//! `rpc error: code = … desc = …`. `contract/errors.tsv` marks etcd's own messages in the column `go_client_known`.
//!
//! Only this module compares an error's text. Its callers use [`Error::is`] and the other predicates.

mod etcd;

use std::collections::HashSet;
use std::sync::LazyLock;

use tonic::{Code, Status};

pub use etcd::EtcdError;

/// Why a call, or the construction of a client, failed.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
pub enum Error {
    #[error("etcdclient: no available endpoints")]
    NoEndpoints,
    #[error("gRPC message recv limit ({recv} bytes) must be greater than send limit ({send} bytes)")]
    RecvBelowSend { recv: usize, send: usize },
    /// Certificates cannot be used.
    #[error("{0}")]
    Tls(String),
    /// One of etcd's defined errors; the message is part of the API.
    #[error("{message}")]
    Etcd { code: Code, message: String },
    /// Any other gRPC status, including those that the client generates.
    #[error("rpc error: code = {} desc = {message}", code_name(*.code))]
    Status { code: Code, message: String },
    /// The deadline of the call passed.
    #[error("context deadline exceeded")]
    DeadlineExceeded,
    /// A message without a gRPC status, such as the cancel reason of a refused watch.
    #[error("{0}")]
    Plain(String),
    /// A stream ended before the expected response.
    #[error("unexpected EOF")]
    UnexpectedEof,
}

const CONTRACT: &str = include_str!("../../../contract/errors.tsv");

/// The row `wire:no-password-user` of the contract. clientv3 does not know it, so it is no [`EtcdError`].
const NO_PASSWORD_USER: &str = "auth: authentication failed, password was given for no password user";

/// The messages that are printed without gRPC's prefix.
static KNOWN: LazyLock<HashSet<&'static str>> = LazyLock::new(|| {
    const MESSAGE: usize = 3;
    const GO_CLIENT_KNOWN: usize = 5;

    CONTRACT
        .lines()
        .skip(1)
        .filter_map(|line| {
            let columns: Vec<&str> = line.split('\t').collect();
            (columns.get(GO_CLIENT_KNOWN) == Some(&"yes")).then(|| columns[MESSAGE])
        })
        .collect()
});

impl Error {
    #[must_use]
    pub fn etcd(code: Code, message: &str) -> Error {
        Error::Etcd { code, message: message.to_owned() }
    }

    #[must_use]
    pub fn of(error: EtcdError) -> Error {
        Error::etcd(error.code(), error.message())
    }

    /// Converts a gRPC status, recognizing etcd's defined errors.
    #[must_use]
    pub fn from_status(status: &Status) -> Error {
        let code = status.code();
        let message = status.message();
        if KNOWN.contains(message) {
            return Error::Etcd { code, message: message.to_owned() };
        }

        if let Some((found, limit)) = decode_limit(message) {
            return Error::Status {
                code: Code::ResourceExhausted,
                message: format!("grpc: received message larger than max ({found} vs. {limit})"),
            };
        }
        Error::Status { code, message: message.to_owned() }
    }

    /// Converts the cancel reason of a watch. Without a code, the reason is printed unchanged.
    pub(crate) fn from_reason(code: Option<Code>, reason: &str) -> Error {
        match code {
            Some(code) => Error::from_status(&Status::new(code, reason)),
            None if KNOWN.contains(reason) => Error::etcd(Code::Unknown, reason),
            None => Error::Plain(reason.to_owned()),
        }
    }

    /// The gRPC code, where there is one.
    #[must_use]
    pub fn code(&self) -> Option<Code> {
        match self {
            Error::Etcd { code, .. } | Error::Status { code, .. } => Some(*code),
            Error::DeadlineExceeded => Some(Code::DeadlineExceeded),
            Error::NoEndpoints
            | Error::RecvBelowSend { .. }
            | Error::Tls(_)
            | Error::Plain(_)
            | Error::UnexpectedEof => None,
        }
    }

    /// True if this is exactly that error, as clientv3 compares them.
    #[must_use]
    pub fn is(&self, error: EtcdError) -> bool {
        matches!(self, Error::Etcd { message, .. } if message == error.message())
    }

    /// True if the user lacks the permission for the request.
    #[must_use]
    pub fn is_denied(&self) -> bool {
        self.is_auth(EtcdError::PermissionDenied)
    }

    /// True if the request needs a user, and came from none.
    #[must_use]
    pub fn lacks_user(&self) -> bool {
        self.is_auth(EtcdError::UserEmpty)
    }

    /// True if the member does not know the token. A stream meets that right after a login at another member of Go etcd.
    #[must_use]
    pub fn is_unknown_token(&self) -> bool {
        self.is_auth(EtcdError::InvalidToken)
    }

    /// True if the user's name or password is wrong, or the user has no password.
    #[must_use]
    pub fn is_login_refused(&self) -> bool {
        self.is_auth(EtcdError::AuthFailed)
            || matches!(self, Error::Status { message, .. } if message == NO_PASSWORD_USER)
    }

    /// Like [`Error::is`], but accepts the other forms of an error of authentication. Before 3.6, some calls give it the
    /// prefix `auth: ` and another code. The cancel reason of a watch has it inside the text of a status.
    fn is_auth(&self, error: EtcdError) -> bool {
        let (Error::Etcd { message, .. } | Error::Status { message, .. } | Error::Plain(message)) = self
        else {
            return false;
        };

        let message = message.rsplit_once(" desc = ").map_or(message.as_str(), |(_, inner)| inner);
        message == error.message()
            || message
                .strip_prefix("auth: ")
                .is_some_and(|rest| error.message().strip_prefix("etcdserver: ") == Some(rest))
    }

    /// True if a request or a response exceeds a limit in bytes, of the member or of the client.
    #[must_use]
    pub fn is_too_large(&self) -> bool {
        self.is(EtcdError::RequestTooLarge) || self.to_string().contains("message larger than max")
    }

    /// Returns the member's explanation if the limit of a prefix has refused a write.
    #[must_use]
    pub fn limit_reason(&self) -> Option<&str> {
        let Error::Status { message, .. } = self else { return None };
        message.strip_prefix("etcdserver: prefix limit reached: ")
    }

    /// True if a move has closed the prefix of the request: it has left this cluster, or has yet to arrive.
    #[must_use]
    pub fn is_closed_prefix(&self) -> bool {
        let Error::Status { message, .. } = self else { return false };
        ["etcdserver: prefix moved", "etcdserver: prefix not ready"]
            .iter()
            .any(|start| message.starts_with(start))
    }

    /// True if the error proves that a write has not been applied. A full database does not: the write that raises the
    /// alarm may be applied. Nor does a response that is too large.
    #[must_use]
    pub fn is_refusal(&self) -> bool {
        use Code::{FailedPrecondition, InvalidArgument, NotFound, PermissionDenied, Unauthenticated};
        matches!(
            self.code(),
            Some(FailedPrecondition | InvalidArgument | NotFound | PermissionDenied | Unauthenticated)
        ) || self.is(EtcdError::TooManyRequests)
            || self.limit_reason().is_some()
    }

    /// True if `text` quotes an error that says that a call has timed out, or has found no leader.
    #[must_use]
    pub fn is_stall_quoted_in(text: &str) -> bool {
        let symptoms = [
            "context deadline exceeded",
            "code = DeadlineExceeded",
            EtcdError::Timeout.message(),
            EtcdError::NoLeader.message(),
        ];
        symptoms.iter().any(|symptom| text.contains(symptom))
    }

    /// Formats the error with gRPC's prefix, for logs.
    #[must_use]
    pub fn rpc_text(&self) -> String {
        match self {
            Error::Etcd { code, message } => {
                format!("rpc error: code = {} desc = {message}", code_name(*code))
            }
            Error::DeadlineExceeded => {
                "rpc error: code = DeadlineExceeded desc = context deadline exceeded".into()
            }
            other => other.to_string(),
        }
    }

    /// True if reopening a stream cannot help. As in clientv3, only `Unavailable` and `Internal` are transient.
    #[must_use]
    pub fn is_halt(&self) -> bool {
        !matches!(self.code(), Some(Code::Unavailable | Code::Internal))
    }
}

/// Returns Go's name for a status code. Only `OK` and `Canceled` differ from tonic's names.
#[must_use]
pub fn code_name(code: Code) -> String {
    match code {
        Code::Ok => "OK".to_owned(),
        Code::Cancelled => "Canceled".to_owned(),
        other => format!("{other:?}"),
    }
}

/// Extracts the size and the limit from tonic's error for an oversized response.
fn decode_limit(message: &str) -> Option<(u64, u64)> {
    let rest = message.strip_prefix("Error, decoded message length too large: found ")?;
    let (found, rest) = rest.split_once(" bytes, the limit is: ")?;
    Some((found.parse().ok()?, rest.strip_suffix(" bytes")?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(code: Code, message: &str, text: &str) {
        assert_eq!(Error::from_status(&Status::new(code, message)).to_string(), text);
    }

    #[test]
    fn texts() {
        check(
            Code::NotFound,
            "etcdserver: requested lease not found",
            "etcdserver: requested lease not found",
        );
        check(Code::Cancelled, "x", "rpc error: code = Canceled desc = x");
        check(
            Code::OutOfRange,
            "Error, decoded message length too large: found 9 bytes, the limit is: 5 bytes",
            "rpc error: code = ResourceExhausted desc = grpc: received message larger than max (9 vs. 5)",
        );
        check(
            Code::InvalidArgument,
            "etcdserver: invalid client api version",
            "rpc error: code = InvalidArgument desc = etcdserver: invalid client api version",
        );
    }

    #[test]
    fn a_denial_is_recognized_in_each_of_its_forms() {
        let status = |code, message| Error::from_status(&Status::new(code, message));
        let cancelled = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
        for (error, is_denied) in [
            (status(Code::PermissionDenied, "etcdserver: permission denied"), true),
            (status(Code::Unknown, "auth: permission denied"), true),
            (Error::from_reason(None, cancelled), true),
            (status(Code::Unavailable, "dial unix s: connect: permission denied"), false),
            (Error::Plain("permission denied".into()), false),
            (Error::of(EtcdError::UserEmpty), false),
        ] {
            assert_eq!(error.is_denied(), is_denied, "{error}");
        }
    }

    #[test]
    fn only_some_errors_prove_that_nothing_was_written() {
        for (code, message, is_refusal) in [
            (Code::ResourceExhausted, "etcdserver: prefix limit reached: the prefix is full", true),
            (Code::Unknown, "etcdserver: too many requests", true),
            (Code::PermissionDenied, "etcdserver: permission denied", true),
            (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded", false),
            (Code::Unavailable, "etcdserver: request timed out", false),
        ] {
            assert_eq!(Error::from_status(&Status::new(code, message)).is_refusal(), is_refusal, "{message}");
        }
    }

    #[test]
    fn the_table_of_known_messages_is_read() {
        assert!(KNOWN.len() > 50, "{}", KNOWN.len());
        assert!(CONTRACT.contains(NO_PASSWORD_USER));
    }
}
