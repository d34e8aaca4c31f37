//! Auth errors, with etcd's codes and messages (`contract/errors.tsv`).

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
    /// A password was given for a user that has none, or the password in a request cannot be decoded or hashed.
    NoPassword,
    PermissionNotGiven,
    Denied,
    RoleNotGranted,
    PermissionNotGranted,
    NotEnabled,
    /// The caller's credentials were issued before the last change of users or roles.
    OldRevision,
    InvalidManagement,
    InvalidToken,
    /// The name or the record is too large for the database. Go etcd has no such error: it crashes.
    TooLarge,
}

impl Refusal {
    pub fn status(self) -> (u8, &'static str) {
        use call::code::{
            FAILED_PRECONDITION, INVALID_ARGUMENT, PERMISSION_DENIED, UNAUTHENTICATED, UNKNOWN,
        };
        match self {
            Refusal::RootUserNotExist => (FAILED_PRECONDITION, "etcdserver: root user does not exist"),
            Refusal::RootRoleNotExist => {
                (FAILED_PRECONDITION, "etcdserver: root user does not have root role")
            }
            Refusal::UserExists => (FAILED_PRECONDITION, "etcdserver: user name already exists"),
            Refusal::UserEmpty => (INVALID_ARGUMENT, "etcdserver: user name is empty"),
            Refusal::UserNotFound => (FAILED_PRECONDITION, "etcdserver: user name not found"),
            Refusal::RoleExists => (FAILED_PRECONDITION, "etcdserver: role name already exists"),
            Refusal::RoleNotFound => (FAILED_PRECONDITION, "etcdserver: role name not found"),
            Refusal::RoleEmpty => (INVALID_ARGUMENT, "etcdserver: role name is empty"),
            Refusal::Failed => {
                (INVALID_ARGUMENT, "etcdserver: authentication failed, invalid user ID or password")
            }
            Refusal::NoPassword => {
                (UNKNOWN, "auth: authentication failed, password was given for no password user")
            }
            Refusal::PermissionNotGiven => (INVALID_ARGUMENT, "etcdserver: permission not given"),
            Refusal::Denied => (PERMISSION_DENIED, "etcdserver: permission denied"),
            Refusal::RoleNotGranted => (FAILED_PRECONDITION, "etcdserver: role is not granted to the user"),
            Refusal::PermissionNotGranted => {
                (FAILED_PRECONDITION, "etcdserver: permission is not granted to the role")
            }
            Refusal::NotEnabled => (FAILED_PRECONDITION, "etcdserver: authentication is not enabled"),
            Refusal::OldRevision => (INVALID_ARGUMENT, "etcdserver: revision of auth store is old"),
            Refusal::InvalidManagement => (INVALID_ARGUMENT, "etcdserver: invalid auth management"),
            Refusal::TooLarge => (
                INVALID_ARGUMENT,
                "etcdserver: user or role is too large (at most 32768 bytes of name, 64 MiB with grants)",
            ),
            Refusal::InvalidToken => (UNAUTHENTICATED, "etcdserver: invalid auth token"),
        }
    }
}
