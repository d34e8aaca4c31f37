//! The replicated auth store: users, roles and the enabled flag, in the buckets `auth`, `authUsers` and `authRoles`.
//!
//! The API layer checks tokens and passwords. It passes the resulting identity to this module as a [`Caller`], either
//! directly or in the header of a log entry.
//!
//! Invariants: memory and rows agree; a user's permissions are recomputed whenever the user or one of its roles
//! changes; while authentication is disabled, checks test only that flag.

mod change;
mod check;
mod limits;
mod ranges;
mod refusal;
pub(crate) mod request;

pub use check::Access;
pub use refusal::Refusal;
pub use request::{Caller, Request, Response};

use self::ranges::Ranges;
use crate::{Error, rows};
use backend::{Bucket, Buffer, ReadTx};
use bytes::Bytes;
use proto::{
    Message,
    authpb::{Permission, Role, User, permission::Type},
};
use std::collections::{BTreeMap, BTreeSet};

const ENABLED_KEY: &[u8] = b"authEnabled";
const REVISION_KEY: &[u8] = b"authRevision";
/// Auth revision of a store in which nothing about auth ever changed.
const FIRST_REVISION: u64 = 1;
/// The name of the user that must exist while authentication is enabled, and of the role that allows everything.
pub const ROOT: &str = "root";

/// An applied auth change that issues or invalidates tokens. The member must update its table of tokens accordingly.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A user has authenticated; every member now accepts the token.
    LoggedIn { user: String, token: String },
    /// The user was deleted or has a new password, so its tokens are invalid.
    LoggedOut { user: String },
    /// All tokens are invalid: authentication was disabled, or a raft snapshot was installed, in which users may have been
    /// deleted or changed.
    AllLoggedOut,
}

#[derive(Clone, Debug)]
struct Account {
    row: User,
    /// True if the user has the role `root`.
    is_root: bool,
    /// The keys that the user may read through any of its roles.
    reads: Ranges,
    /// The keys that the user may write through any of its roles.
    writes: Ranges,
}

#[derive(Clone, Debug)]
pub struct Auth {
    enabled: bool,
    was_ever_enabled: bool,
    revision: u64,
    users: BTreeMap<String, Account>,
    roles: BTreeMap<String, Role>,
    /// One (role, user) pair for each role that a user has. It finds the users of a role without visiting all users.
    grants: BTreeSet<(String, String)>,
}

impl Auth {
    /// Loads the auth store from `read_tx`. Writes the first auth revision if none is stored.
    pub(crate) fn restore(read_tx: &ReadTx, buffer: &mut Buffer) -> Result<Auth, Error> {
        let enabled = Auth::is_enabled_in(read_tx)?;
        let revision = match read_tx.get(Bucket::Auth.name(), REVISION_KEY)? {
            Some(row) => {
                let bytes = row[..]
                    .try_into()
                    .map_err(|_| Error::row(Bucket::Auth, crate::Unreadable::AuthRevision))?;
                u64::from_be_bytes(bytes)
            }
            None => 0,
        };

        let mut auth = Auth {
            enabled,
            // The `authEnabled` row exists only if auth was enabled at some time: Go etcd, too, writes it only when the
            // flag changes.
            was_ever_enabled: read_tx.get(Bucket::Auth.name(), ENABLED_KEY)?.is_some(),
            revision,
            users: BTreeMap::new(),
            roles: BTreeMap::new(),
            grants: BTreeSet::new(),
        };

        if revision == 0 {
            auth.revision = FIRST_REVISION;
            auth.put_revision(buffer);
        }

        // Load the roles first, because a user's permissions are computed from them.
        for (key, row) in rows::all(read_tx, Bucket::AuthRoles)? {
            let role = Role::decode(row).map_err(|e| Error::row(Bucket::AuthRoles, e))?;
            auth.roles.insert(stored_name(Bucket::AuthRoles, &key, &role.name)?.to_owned(), role);
        }
        for (key, row) in rows::all(read_tx, Bucket::AuthUsers)? {
            let user = User::decode(row).map_err(|e| Error::row(Bucket::AuthUsers, e))?;
            auth.insert_user(stored_name(Bucket::AuthUsers, &key, &user.name)?, user);
        }
        Ok(auth)
    }

    pub fn is_enabled_in(read_tx: &ReadTx) -> Result<bool, Error> {
        Ok(read_tx.get(Bucket::Auth.name(), ENABLED_KEY)?.is_some_and(|row| row[..] == [1]))
    }

    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    pub fn was_ever_enabled(&self) -> bool {
        self.was_ever_enabled
    }

    /// The stored user, whether or not authentication is enabled.
    pub fn find_user(&self, name: &str) -> Option<&User> {
        self.users.get(name).map(|account| &account.row)
    }

    /// True if both auth stores have the same users, passwords and roles, and authentication is enabled in both or in neither.
    pub fn has_same_users(&self, other: &Auth) -> bool {
        let [own_users, other_users] =
            [self, other].map(|auth| auth.users.values().map(|account| &account.row));
        self.enabled == other.enabled && self.roles == other.roles && own_users.eq(other_users)
    }

    pub fn has_role(&self, name: &str) -> bool {
        self.roles.contains_key(name)
    }

    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// True once a user or a role has been added, even if it has since been deleted.
    pub fn was_changed(&self) -> bool {
        self.revision > FIRST_REVISION
    }

    /// The identity under which the member makes its own proposals: root if authentication is enabled, and anonymous otherwise.
    pub fn internal_caller(&self) -> Caller {
        if self.enabled { Caller { name: ROOT.into(), revision: self.revision } } else { Caller::default() }
    }

    pub fn has_user(&self, name: &str) -> bool {
        self.users.contains_key(name)
    }

    /// The hash of a user's password, if the user can authenticate with one.
    pub fn password(&self, user: &str) -> Result<Bytes, Refusal> {
        if !self.enabled {
            return Err(Refusal::NotEnabled);
        }
        let row = &self.users.get(user).ok_or(Refusal::Failed)?.row;
        if has_no_password(row) { Err(Refusal::NoPassword) } else { Ok(row.password.clone()) }
    }

    /// True if `role` has `granted`, but a second permission for the same range gives additional access.
    ///
    /// Such duplicates arise as in Go: a grant looks only at the first permission with the same key. If that permission
    /// has a different range end, the grant is added as a new permission.
    pub fn is_overridden(&self, role: &str, granted: &Permission) -> bool {
        let Some(Role { key_permission: held, .. }) = self.roles.get(role) else { return false };

        let differs = |other: &Permission| {
            other.key == granted.key
                && other.range_end == granted.range_end
                && other.perm_type != granted.perm_type
        };
        granted.perm_type != Type::Readwrite as i32 && held.contains(granted) && held.iter().any(differs)
    }

    fn put_revision(&self, buffer: &mut Buffer) {
        buffer.put(Bucket::Auth, Bytes::from_static(REVISION_KEY), rows::be64(self.revision));
    }

    /// Adds or replaces a user in memory.
    fn insert_user(&mut self, name: &str, row: User) {
        self.remove_user(name);
        self.grants.extend(row.roles.iter().map(|role| (role.clone(), name.to_owned())));
        let account = self.account(row);
        self.users.insert(name.to_owned(), account);
    }

    fn remove_user(&mut self, name: &str) -> Option<User> {
        let Account { row, .. } = self.users.remove(name)?;
        for role in &row.roles {
            self.grants.remove(&(role.clone(), name.to_owned()));
        }
        Some(row)
    }

    /// The users that have this role, ascending by name.
    fn users_with(&self, role: &str) -> impl Iterator<Item = &User> {
        let grants = self.grants.range((role.to_owned(), String::new())..);
        grants.take_while(move |(granted, _)| granted == role).map(|(_, user)| &self.users[user].row)
    }

    /// Merges the permissions of the user's roles, skipping roles that do not exist.
    fn account(&self, row: User) -> Account {
        let permissions =
            || row.roles.iter().filter_map(|role| self.roles.get(role)).flat_map(|role| &role.key_permission);
        let merged = |kind| {
            let kinds = [kind as i32, Type::Readwrite as i32];
            let granted = permissions().filter(|permission| kinds.contains(&permission.perm_type));
            Ranges::new(granted.map(|permission| (&permission.key, &permission.range_end)))
        };

        let reads = merged(Type::Read);
        let writes = merged(Type::Write);
        Account { is_root: has_role(&row, ROOT), row, reads, writes }
    }
}

/// Reads the name of a user or role from its row's key. `name` is the copy of the name in the row's value. A key that is not
/// UTF-8 is reported as corruption, unless it equals `name`. Corruption would not change both copies alike, so in that case
/// etcd has stored such a name, and the error says so.
fn stored_name<'a>(bucket: Bucket, key: &'a [u8], name: &[u8]) -> Result<&'a str, Error> {
    rows::text(bucket, key).map_err(|damage| {
        if key == name { Error::NameNotText(key.escape_ascii().to_string()) } else { damage }
    })
}

fn has_no_password(user: &User) -> bool {
    user.options.as_ref().is_some_and(|options| options.no_password)
}

fn has_role(user: &User, role: &str) -> bool {
    user.roles.iter().any(|granted| granted == role)
}
