//! Applies auth requests to users and roles.
//!
//! Every change except enabling authentication increments the auth revision. A rejected request changes nothing.

use super::{
    Auth, Caller, ENABLED_KEY, Event, ROOT, Refusal, Request, Response, has_no_password, has_role, ranges,
};
use crate::{
    ApplyChecks,
    version::{V3_4, Version},
};
use backend::{Bucket, Buffer};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use proto::{
    Message,
    authpb::{Permission, Role, User, permission::Type},
    etcdserverpb as pb,
};
use sha1::{Digest, Sha1};
use units::Index;

/// The bcrypt cost with which a password is hashed at apply. That happens only for entries from etcd before 3.5, which puts
/// passwords into the log as plain text. The cost must be the same on all members.
const OLD_PASSWORD_COST: u32 = 10;

type Done = Result<(Response, Option<Event>), Refusal>;

const DONE: Done = Ok((Response::Done, None));

impl Auth {
    /// Applies the request of entry `index`. `cluster` is the cluster version.
    pub(crate) fn apply(
        &mut self,
        buffer: &mut Buffer,
        index: Index,
        cluster: Option<Version>,
        caller: &Caller,
        request: Request,
        checks: ApplyChecks,
    ) -> Done {
        self.check_request(caller, &request, checks)?;
        if !self.can_store(&request) {
            return Err(Refusal::TooLarge);
        }

        match request {
            Request::Enable => self.enable(buffer),
            Request::Disable => self.disable(buffer),
            Request::Status => Ok((self.status(), None)),
            Request::Authenticate(request) => self.log_in(index, cluster, request),
            Request::UserAdd(request) => self.add_user(buffer, index, request),
            Request::UserDelete(request) => self.delete_user(buffer, request.name),
            Request::UserGet(request) => self.user(caller, &request.name),
            Request::UserChangePassword(request) => self.change_password(buffer, index, request),
            Request::UserGrantRole(request) => self.grant_role(buffer, &request.user, request.role),
            Request::UserRevokeRole(request) => self.revoke_role(buffer, &request.name, &request.role),
            Request::UserList => {
                let users = self.users.keys().cloned().collect();
                Ok((Response::Users(pb::AuthUserListResponse { header: None, users }), None))
            }
            Request::RoleList => {
                let roles = self.roles.keys().cloned().collect();
                Ok((Response::Roles(pb::AuthRoleListResponse { header: None, roles }), None))
            }
            Request::RoleAdd(request) => self.add_role(buffer, request.name),
            Request::RoleDelete(request) => self.delete_role(buffer, &request.role),
            Request::RoleGet(request) => self.role(caller, &request.role),
            Request::RoleGrantPermission(request) => self.grant_permission(buffer, request),
            Request::RoleRevokePermission(request) => self.revoke_permission(buffer, &request),
        }
    }

    /// Predicts, before a request is proposed, whether applying it to the current state would fail for lack of a permission.
    pub(crate) fn foresee(&self, caller: &Caller, request: &Request) -> Result<(), Refusal> {
        match request {
            Request::UserGet(request) if self.check_root(caller).is_err() => {
                self.user(caller, &request.name).map(drop)
            }
            Request::RoleGet(request) if self.check_root(caller).is_err() => {
                self.role(caller, &request.role).map(drop)
            }
            _ => self.check_request(caller, request, ApplyChecks::All),
        }
    }

    /// Checks that the caller is root if the request needs that, and that a granted permission has a valid key range.
    /// It does not look at the user or role that the request names.
    pub(crate) fn check_request(
        &self,
        caller: &Caller,
        request: &Request,
        checks: ApplyChecks,
    ) -> Result<(), Refusal> {
        if request.needs_root() {
            self.check_root(caller)?;
        }

        let Request::RoleGrantPermission(grant) = request else { return Ok(()) };
        let permission = grant.perm.as_ref().ok_or(Refusal::PermissionNotGiven)?;
        if checks == ApplyChecks::AnyGrant || ranges::is_valid(&permission.key, &permission.range_end) {
            Ok(())
        } else {
            Err(Refusal::InvalidManagement)
        }
    }

    pub fn status(&self) -> Response {
        Response::Status(pb::AuthStatusResponse {
            header: None,
            enabled: self.enabled,
            auth_revision: self.revision,
        })
    }

    fn raise_revision(&mut self, buffer: &mut Buffer) {
        self.revision += 1;
        self.put_revision(buffer);
    }

    fn put_enabled(&mut self, buffer: &mut Buffer, enabled: bool) {
        self.enabled = enabled;
        self.was_ever_enabled = true;
        let row = if enabled { b"\x01" } else { b"\x00" };
        buffer.put(Bucket::Auth, Bytes::from_static(ENABLED_KEY), Bytes::from_static(row));
    }

    /// Stores a user, and recomputes its permissions.
    fn put_user(&mut self, buffer: &mut Buffer, row: User) {
        buffer.put(Bucket::AuthUsers, row.name.clone(), row.encode_to_vec().into());
        let name = String::from_utf8_lossy(&row.name).into_owned();
        self.insert_user(&name, row);
    }

    /// Stores a role, and recomputes the permissions of its users.
    fn put_role(&mut self, buffer: &mut Buffer, name: &str, row: Role) {
        buffer.put(Bucket::AuthRoles, row.name.clone(), row.encode_to_vec().into());
        self.roles.insert(name.to_owned(), row);

        let rows: Vec<User> = self.users_with(name).cloned().collect();
        for row in rows {
            let name = String::from_utf8_lossy(&row.name).into_owned();
            let account = self.account(row);
            self.users.insert(name, account);
        }
    }

    fn row(&self, user: &str) -> Result<&User, Refusal> {
        self.find_user(user).ok_or(Refusal::UserNotFound)
    }

    fn enable(&mut self, buffer: &mut Buffer) -> Done {
        if self.enabled {
            log::info!("authentication is already enabled; ignored auth enable request");
            return DONE;
        }

        let root = self.row(ROOT).map_err(|_| Refusal::RootUserNotExist)?;
        if !has_role(root, ROOT) {
            return Err(Refusal::RootRoleNotExist);
        }

        self.put_enabled(buffer, true);
        log::info!("enabled authentication");
        DONE
    }

    fn disable(&mut self, buffer: &mut Buffer) -> Done {
        if !self.enabled {
            return DONE;
        }

        self.put_enabled(buffer, false);
        self.raise_revision(buffer);
        log::info!("disabled authentication");
        Ok((Response::Done, Some(Event::AllLoggedOut)))
    }

    fn log_in(
        &self,
        index: Index,
        cluster: Option<Version>,
        request: pb::InternalAuthenticateRequest,
    ) -> Done {
        let pb::InternalAuthenticateRequest { name: user, simple_token, .. } = request;
        self.password(&user).map_err(|refusal| match refusal {
            Refusal::NoPassword => Refusal::Failed,
            refusal => refusal,
        })?;

        // A simple token ends in a log index, and all members must derive the same token. etcd 3.4 uses this entry's
        // index, and later releases the index of the previous entry.
        let named = if cluster == Some(V3_4) { index } else { index - 1 };
        let token = (!simple_token.is_empty()).then(|| format!("{simple_token}.{named}"));
        let event = token.clone().map(|token| Event::LoggedIn { user: user.clone(), token });
        Ok((Response::LoggedIn { user, token }, event))
    }

    fn add_user(&mut self, buffer: &mut Buffer, index: Index, request: pb::AuthUserAddRequest) -> Done {
        let pb::AuthUserAddRequest { name, password, options, hashed_password } = request;
        if name.is_empty() {
            return Err(Refusal::UserEmpty);
        }
        if self.users.contains_key(&name) {
            return Err(Refusal::UserExists);
        }

        let mut user =
            User { name: name.clone().into(), options: Some(options.unwrap_or_default()), ..User::default() };
        if !has_no_password(&user) {
            user.password = stored_password(index, &password, &hashed_password)?;
        }

        self.put_user(buffer, user);
        self.raise_revision(buffer);
        log::info!("user-name" = name.as_str(); "added a user");
        DONE
    }

    fn delete_user(&mut self, buffer: &mut Buffer, user: String) -> Done {
        if self.enabled && user == ROOT {
            log::error!("user-name" = user.as_str(); "cannot delete 'root' user");
            return Err(Refusal::InvalidManagement);
        }

        let row = self.remove_user(&user).ok_or(Refusal::UserNotFound)?;
        buffer.delete(Bucket::AuthUsers, row.name);
        self.raise_revision(buffer);
        log::info!("user-name" = user.as_str(), "user-roles":? = row.roles; "deleted a user");
        Ok((Response::Done, Some(Event::LoggedOut { user })))
    }

    fn user(&self, caller: &Caller, name: &str) -> Done {
        // Every user may look itself up.
        if let Err(refusal) = self.check_root(caller)
            && name != caller.name
        {
            return Err(refusal);
        }

        let roles = self.row(name)?.roles.clone();
        Ok((Response::User(pb::AuthUserGetResponse { header: None, roles }), None))
    }

    fn change_password(
        &mut self,
        buffer: &mut Buffer,
        index: Index,
        request: pb::AuthUserChangePasswordRequest,
    ) -> Done {
        let pb::AuthUserChangePasswordRequest { name: user, password, hashed_password } = request;
        let mut row = self.row(&user)?.clone();
        row.password = if has_no_password(&row) {
            Bytes::new()
        } else {
            stored_password(index, &password, &hashed_password)?
        };

        log::info!("user-name" = user.as_str(), "user-roles":? = row.roles; "changed a password of a user");
        self.put_user(buffer, row);
        self.raise_revision(buffer);
        Ok((Response::Done, Some(Event::LoggedOut { user })))
    }

    fn grant_role(&mut self, buffer: &mut Buffer, user: &str, role: String) -> Done {
        let mut row = self.row(user)?.clone();
        // The role `root` works by its name alone, so it needs no row.
        if role != ROOT && !self.roles.contains_key(&role) {
            return Err(Refusal::RoleNotFound);
        }

        let Err(at) = row.roles.binary_search(&role) else {
            log::warn!(
                "user-name" = user, "user-roles":? = row.roles, "duplicate-role-name" = role.as_str();
                "ignored grant role request to a user"
            );
            return DONE;
        };

        row.roles.insert(at, role.clone());
        log::info!(
            "user-name" = user, "user-roles":? = row.roles, "added-role-name" = role.as_str();
            "granted a role to a user"
        );

        self.put_user(buffer, row);
        self.raise_revision(buffer);
        DONE
    }

    fn revoke_role(&mut self, buffer: &mut Buffer, user: &str, role: &str) -> Done {
        if self.enabled && user == ROOT && role == ROOT {
            log::error!("user-name" = user, "role-name" = role; "'root' user cannot revoke 'root' role");
            return Err(Refusal::InvalidManagement);
        }

        let old = self.row(user)?;
        if !has_role(old, role) {
            return Err(Refusal::RoleNotGranted);
        }

        let row = without_role(old, role);
        log::info!(
            "user-name" = user, "old-user-roles":? = old.roles, "new-user-roles":? = row.roles,
            "revoked-role-name" = role;
            "revoked a role from a user"
        );

        self.put_user(buffer, row);
        self.raise_revision(buffer);
        DONE
    }

    fn add_role(&mut self, buffer: &mut Buffer, name: String) -> Done {
        if name.is_empty() {
            return Err(Refusal::RoleEmpty);
        }
        if self.roles.contains_key(&name) {
            return Err(Refusal::RoleExists);
        }

        let row = Role { name: name.clone().into(), key_permission: Vec::new() };
        self.put_role(buffer, &name, row);
        self.raise_revision(buffer);
        log::info!("role-name" = name.as_str(); "created a role");
        DONE
    }

    fn delete_role(&mut self, buffer: &mut Buffer, name: &str) -> Done {
        if self.enabled && name == ROOT {
            log::error!("role-name" = name; "cannot delete 'root' role");
            return Err(Refusal::InvalidManagement);
        }

        let row = self.roles.remove(name).ok_or(Refusal::RoleNotFound)?;
        buffer.delete(Bucket::AuthRoles, row.name);

        let rows: Vec<User> = self.users_with(name).map(|user| without_role(user, name)).collect();
        for row in rows {
            self.put_user(buffer, row);
        }

        self.raise_revision(buffer);
        log::info!("role-name" = name; "deleted a role");
        DONE
    }

    fn role(&self, caller: &Caller, name: &str) -> Done {
        // Every user may look up its own roles.
        let granted = || self.row(&caller.name).is_ok_and(|user| has_role(user, name));
        if let Err(refusal) = self.check_root(caller)
            && !granted()
        {
            return Err(refusal);
        }

        let role = self.roles.get(name).ok_or(Refusal::RoleNotFound)?;
        let perm = match name {
            // The role `root` allows everything, so report full access whatever permissions are stored for it.
            ROOT => vec![Permission {
                perm_type: Type::Readwrite as i32,
                key: Bytes::new(),
                range_end: Bytes::from_static(b"\0"),
            }],
            _ => role.key_permission.clone(),
        };
        Ok((Response::Role(pb::AuthRoleGetResponse { header: None, perm }), None))
    }

    fn grant_permission(&mut self, buffer: &mut Buffer, request: pb::AuthRoleGrantPermissionRequest) -> Done {
        let permission = request.perm.ok_or(Refusal::PermissionNotGiven)?;
        let mut role = self.roles.get(&request.name).ok_or(Refusal::RoleNotFound)?.clone();
        let permissions = &mut role.key_permission;

        // As in etcd, only the first permission with this key can be updated. If its range end differs, the grant is
        // added as a new permission.
        let first = permissions.partition_point(|other| other.key < permission.key);
        match permissions.get_mut(first) {
            Some(same) if same.key == permission.key && same.range_end == permission.range_end => {
                same.perm_type = permission.perm_type;
            }
            _ => {
                let behind = permissions.partition_point(|other| other.key <= permission.key);
                permissions.insert(behind, permission);
            }
        }

        self.put_role(buffer, &request.name, role);
        self.raise_revision(buffer);
        log::info!("role-name" = request.name.as_str(); "granted/updated a permission to a user");
        DONE
    }

    fn revoke_permission(
        &mut self,
        buffer: &mut Buffer,
        request: &pb::AuthRoleRevokePermissionRequest,
    ) -> Done {
        let mut role = self.roles.get(&request.role).ok_or(Refusal::RoleNotFound)?.clone();
        let before = role.key_permission.len();
        role.key_permission
            .retain(|permission| permission.key != request.key || permission.range_end != request.range_end);
        if role.key_permission.len() == before {
            return Err(Refusal::PermissionNotGranted);
        }

        self.put_role(buffer, &request.role, role);
        self.raise_revision(buffer);
        log::info!("role-name" = request.role.as_str(); "revoked a permission on range");
        DONE
    }
}

fn without_role(user: &User, role: &str) -> User {
    let mut user = user.clone();
    user.roles.retain(|granted| granted != role);
    user
}

/// The password hash to store for a request. A request normally carries the hash already. etcd before 3.5 puts the
/// plain-text password into the log instead, and that is hashed here, with a salt that every member derives identically.
fn stored_password(index: Index, password: &str, hashed: &str) -> Result<Bytes, Refusal> {
    if password.is_empty() || !hashed.is_empty() {
        return STANDARD.decode(hashed).map(Bytes::from).map_err(|_| Refusal::NoPassword);
    }

    let digest = Sha1::new().chain_update(index.0.to_be_bytes()).chain_update(password).finalize();
    let salt = digest[..16].try_into().expect("a digest has 20 bytes");
    let hash = bcrypt::hash_with_salt(password, OLD_PASSWORD_COST, salt).map_err(|_| Refusal::NoPassword)?;
    Ok(hash.format_for_version(bcrypt::Version::TwoA).into())
}
