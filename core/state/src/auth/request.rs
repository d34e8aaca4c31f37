//! Callers, auth requests as they appear in log entries, and their responses.

use crate::Op;
use prost::DecodeError;
use proto::{Message, etcdserverpb as pb};

/// The user who makes a request, and the auth revision of its credentials. Without credentials, the name is empty and
/// the revision is 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    pub name: String,
    pub revision: u64,
}

/// One of the requests of etcd's service `Auth`.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    Enable,
    Disable,
    Status,
    /// A login. The proposing member has already checked the password.
    Authenticate(pb::InternalAuthenticateRequest),
    UserAdd(pb::AuthUserAddRequest),
    UserDelete(pb::AuthUserDeleteRequest),
    UserGet(pb::AuthUserGetRequest),
    UserChangePassword(pb::AuthUserChangePasswordRequest),
    UserGrantRole(pb::AuthUserGrantRoleRequest),
    UserRevokeRole(pb::AuthUserRevokeRoleRequest),
    UserList,
    RoleList,
    RoleAdd(pb::AuthRoleAddRequest),
    RoleDelete(pb::AuthRoleDeleteRequest),
    RoleGet(pb::AuthRoleGetRequest),
    RoleGrantPermission(pb::AuthRoleGrantPermissionRequest),
    RoleRevokePermission(pb::AuthRoleRevokePermissionRequest),
}

impl Request {
    /// Decodes field number `field` of an `InternalRaftRequest`; `None` if that is not an auth request.
    pub fn read(field: u32, body: &[u8]) -> Result<Option<Request>, DecodeError> {
        Ok(Some(match field {
            1000 => Request::Enable,
            1011 => Request::Disable,
            1012 => Request::Authenticate(Message::decode(body)?),
            1013 => Request::Status,
            1100 => Request::UserAdd(Message::decode(body)?),
            1101 => Request::UserDelete(Message::decode(body)?),
            1102 => Request::UserGet(Message::decode(body)?),
            1103 => Request::UserChangePassword(Message::decode(body)?),
            1104 => Request::UserGrantRole(Message::decode(body)?),
            1105 => Request::UserRevokeRole(Message::decode(body)?),
            1106 => Request::UserList,
            1107 => Request::RoleList,
            1200 => Request::RoleAdd(Message::decode(body)?),
            1201 => Request::RoleDelete(Message::decode(body)?),
            1202 => Request::RoleGet(Message::decode(body)?),
            1203 => Request::RoleGrantPermission(Message::decode(body)?),
            1204 => Request::RoleRevokePermission(Message::decode(body)?),
            _ => return Ok(None),
        }))
    }

    /// The request's field number in `InternalRaftRequest`, and its encoded body.
    pub fn write(&self) -> (u32, Vec<u8>) {
        match self {
            Request::Enable => (1000, Vec::new()),
            Request::Disable => (1011, Vec::new()),
            Request::Authenticate(request) => (1012, request.encode_to_vec()),
            Request::Status => (1013, Vec::new()),
            Request::UserAdd(request) => (1100, request.encode_to_vec()),
            Request::UserDelete(request) => (1101, request.encode_to_vec()),
            Request::UserGet(request) => (1102, request.encode_to_vec()),
            Request::UserChangePassword(request) => (1103, request.encode_to_vec()),
            Request::UserGrantRole(request) => (1104, request.encode_to_vec()),
            Request::UserRevokeRole(request) => (1105, request.encode_to_vec()),
            Request::UserList => (1106, Vec::new()),
            Request::RoleList => (1107, Vec::new()),
            Request::RoleAdd(request) => (1200, request.encode_to_vec()),
            Request::RoleDelete(request) => (1201, request.encode_to_vec()),
            Request::RoleGet(request) => (1202, request.encode_to_vec()),
            Request::RoleGrantPermission(request) => (1203, request.encode_to_vec()),
            Request::RoleRevokePermission(request) => (1204, request.encode_to_vec()),
        }
    }

    pub(crate) fn op(&self) -> Op {
        match self {
            Request::Enable => Op::AuthEnable,
            Request::Disable => Op::AuthDisable,
            Request::Status => Op::AuthStatus,
            Request::Authenticate(_) => Op::Authenticate,
            Request::UserAdd(_) => Op::AuthUserAdd,
            Request::UserDelete(_) => Op::AuthUserDelete,
            Request::UserGet(_) => Op::AuthUserGet,
            Request::UserChangePassword(_) => Op::AuthUserChangePassword,
            Request::UserGrantRole(_) => Op::AuthUserGrantRole,
            Request::UserRevokeRole(_) => Op::AuthUserRevokeRole,
            Request::UserList => Op::AuthUserList,
            Request::RoleList => Op::AuthRoleList,
            Request::RoleAdd(_) => Op::AuthRoleAdd,
            Request::RoleDelete(_) => Op::AuthRoleDelete,
            Request::RoleGet(_) => Op::AuthRoleGet,
            Request::RoleGrantPermission(_) => Op::AuthRoleGrantPermission,
            Request::RoleRevokePermission(_) => Op::AuthRoleRevokePermission,
        }
    }

    /// True if the request has a plain-text password and no hash, as etcd before 3.5 proposes it. Applying it may then have
    /// to hash the password.
    pub(crate) fn has_plain_password(&self) -> bool {
        let (plain, hashed) = match self {
            Request::UserAdd(request) => (&request.password, &request.hashed_password),
            Request::UserChangePassword(request) => (&request.password, &request.hashed_password),
            _ => return false,
        };
        !plain.is_empty() && hashed.is_empty()
    }

    /// True if the request always requires the role `root`.
    pub(super) fn needs_root(&self) -> bool {
        !matches!(
            self,
            Request::Status | Request::Authenticate(_) | Request::UserGet(_) | Request::RoleGet(_)
        )
    }
}

/// The response to an auth request. The API layer adds the header.
#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    /// The request succeeded, and its response has only a header.
    Done,
    Status(pb::AuthStatusResponse),
    /// Authentication succeeded. `token` is the simple token, or `None` if the log entry contained no random string to build
    /// one from.
    LoggedIn {
        user: String,
        token: Option<String>,
    },
    User(pb::AuthUserGetResponse),
    Users(pb::AuthUserListResponse),
    Role(pb::AuthRoleGetResponse),
    Roles(pb::AuthRoleListResponse),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_field_is_read_and_written() {
        let mut seen = 0;
        for field in 12..1300 {
            if let Some(request) = Request::read(field, &[]).unwrap() {
                assert_eq!(request.write(), (field, Vec::new()));
                seen += 1;
            }
        }
        assert_eq!(seen, 17, "requests of the service");
    }
}
