//! Auth errors, with etcd's codes and messages (`contract/errors.tsv`).

use crate::Code;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Refusal {
    RootUserNotExist,
    RootRoleNotExist,
    UserExists,
    UserEmpty,
    UserNotFound,
    RoleExists,
    RoleNotFound,
    RoleEmpty,
    /// Wrong name or password.
    Failed,
    /// A password for a user that has none.
    NoPassword,
    PermissionNotGiven,
    Denied,
    RoleNotGranted,
    PermissionNotGranted,
    NotEnabled,
    /// The caller's credentials are of an older auth revision.
    OldRevision,
    InvalidManagement,
    InvalidToken,
    /// The name or the record is too large for the database. Go etcd has no such error: it crashes.
    TooLarge,
}

impl Refusal {
    pub fn status(self) -> (Code, &'static str) {
        use Code::{FailedPrecondition, InvalidArgument, PermissionDenied, Unauthenticated, Unknown};
        match self {
            Refusal::RootUserNotExist => (FailedPrecondition, "etcdserver: root user does not exist"),
            Refusal::RootRoleNotExist => {
                (FailedPrecondition, "etcdserver: root user does not have root role")
            }
            Refusal::UserExists => (FailedPrecondition, "etcdserver: user name already exists"),
            Refusal::UserEmpty => (InvalidArgument, "etcdserver: user name is empty"),
            Refusal::UserNotFound => (FailedPrecondition, "etcdserver: user name not found"),
            Refusal::RoleExists => (FailedPrecondition, "etcdserver: role name already exists"),
            Refusal::RoleNotFound => (FailedPrecondition, "etcdserver: role name not found"),
            Refusal::RoleEmpty => (InvalidArgument, "etcdserver: role name is empty"),
            Refusal::Failed => {
                (InvalidArgument, "etcdserver: authentication failed, invalid user ID or password")
            }
            Refusal::NoPassword => {
                (Unknown, "auth: authentication failed, password was given for no password user")
            }
            Refusal::PermissionNotGiven => (InvalidArgument, "etcdserver: permission not given"),
            Refusal::Denied => (PermissionDenied, "etcdserver: permission denied"),
            Refusal::RoleNotGranted => (FailedPrecondition, "etcdserver: role is not granted to the user"),
            Refusal::PermissionNotGranted => {
                (FailedPrecondition, "etcdserver: permission is not granted to the role")
            }
            Refusal::NotEnabled => (FailedPrecondition, "etcdserver: authentication is not enabled"),
            Refusal::OldRevision => (InvalidArgument, "etcdserver: revision of auth store is old"),
            Refusal::InvalidManagement => (InvalidArgument, "etcdserver: invalid auth management"),
            Refusal::TooLarge => (
                InvalidArgument,
                "etcdserver: user or role is too large (at most 32768 bytes of name, 64 MiB with grants)",
            ),
            Refusal::InvalidToken => (Unauthenticated, "etcdserver: invalid auth token"),
        }
    }
}
