//! The permission checks of the member that receives a call. Writes to keys are checked when their entry is applied.

use super::credentials::Credentials;
use crate::{env::Env, status};
use call::Status;
use proto::method::Role;
use state::auth::{Access, Refusal};

/// Checks the permission that every call of a method needs, whatever the request contains.
pub fn check_role(role: Role, credentials: &Credentials, env: &mut Env<'_>) -> Result<(), Status> {
    if !env.is_auth_enabled() {
        return Ok(());
    }
    match role {
        Role::Root => require_root(credentials, env),
        Role::User => require_user(credentials, env),
        Role::Anyone | Role::ByRequest => Ok(()),
    }
}

pub fn require_root(credentials: &Credentials, env: &mut Env<'_>) -> Result<(), Status> {
    env.caller(credentials)
        .and_then(|caller| env.member.state().auth().check_root(&caller))
        .map_err(status::of_auth)
}

/// Refuses anonymous callers.
pub fn require_user(credentials: &Credentials, env: &mut Env<'_>) -> Result<(), Status> {
    env.caller(credentials)
        .and_then(|caller| env.member.state().auth().check_authenticated(&caller))
        .map_err(status::of_auth)
}

/// True if the caller is a valid user without the role `root`. Such a user's permissions differ from key to key.
pub fn is_restricted_user(credentials: &Credentials, env: &mut Env<'_>) -> bool {
    env.is_auth_enabled()
        && env
            .caller(credentials)
            .is_ok_and(|caller| env.member.state().auth().check_root(&caller) == Err(Refusal::Denied))
}

/// Checks that the caller may read the given keys. `key` and `range_end` are interpreted as in a `RangeRequest`.
pub fn check_read(
    credentials: &Credentials,
    key: &[u8],
    range_end: &[u8],
    env: &mut Env<'_>,
) -> Result<(), Refusal> {
    if !env.is_auth_enabled() {
        return Ok(());
    }
    let caller = env.caller(credentials)?;
    env.member.state().auth().check(&caller, Access::Read, key, range_end)
}

/// Checks that the caller has `access` to all keys attached to `lease`. With `None`, checks the keys of all leases.
pub fn check_leased_keys(
    credentials: &Credentials,
    access: Access,
    lease: Option<i64>,
    env: &mut Env<'_>,
) -> Result<(), Status> {
    if !env.is_auth_enabled() {
        return Ok(());
    }
    let caller = env.caller(credentials).map_err(status::of_auth)?;
    let (auth, leases) = (env.member.state().auth(), env.member.state().leases());
    let checked = auth.check_authenticated(&caller).and_then(|()| match lease {
        Some(id) => auth.check_leased(&caller, access, leases.get(id)),
        None => auth.check_leased(&caller, access, leases.iter()),
    });
    checked.map_err(status::of_auth)
}
