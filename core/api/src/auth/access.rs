//! The permission checks of the member that receives a call. Writes to keys are checked when their entry is applied.

use super::credentials::Credentials;
use crate::{env::Env, status};
use call::Status;
use proto::method::Role;
use state::{
    State,
    auth::{Access, Caller, Refusal},
};

/// Applies `rule` to the caller and the current state. No rule applies while authentication is off.
#[inline]
pub fn check(
    credentials: &Credentials,
    env: &mut Env<'_>,
    rule: impl FnOnce(&State, &Caller) -> Result<(), Refusal>,
) -> Result<(), Refusal> {
    if !env.is_auth_enabled() {
        return credentials.check_without_authentication();
    }
    let caller = env.caller(credentials)?;
    rule(env.member.state(), &caller)
}

/// Checks a permission that does not depend on keys.
pub fn check_role(role: Role, credentials: &Credentials, env: &mut Env<'_>) -> Result<(), Status> {
    let checked = match role {
        Role::Root => check(credentials, env, |state, caller| state.auth().check_root(caller)),
        Role::User => check(credentials, env, |state, caller| state.auth().check_authenticated(caller)),
        Role::Anyone | Role::ByRequest => Ok(()),
    };
    checked.map_err(status::of_auth)
}

/// True if the caller is a valid user without the role `root`. Such a user's permissions differ from key to key.
pub fn is_restricted_user(credentials: &Credentials, env: &mut Env<'_>) -> bool {
    check(credentials, env, |state, caller| state.auth().check_root(caller)) == Err(Refusal::Denied)
}

/// Checks that the caller may read the given keys. `key` and `range_end` are interpreted as in a `RangeRequest`.
pub fn check_read(
    credentials: &Credentials,
    key: &[u8],
    range_end: &[u8],
    env: &mut Env<'_>,
) -> Result<(), Refusal> {
    check(credentials, env, |state, caller| state.auth().check(caller, Access::Read, key, range_end))
}

/// Checks that the caller has `access` to all keys attached to `lease`. With `None`, checks the keys of all leases.
pub fn check_leased_keys(
    credentials: &Credentials,
    access: Access,
    lease: Option<i64>,
    env: &mut Env<'_>,
) -> Result<(), Status> {
    let checked = check(credentials, env, |state, caller| {
        let auth = state.auth();
        let leases = state.leases();
        auth.check_authenticated(caller)?;
        match lease {
            Some(id) => auth.check_leased(caller, access, leases.get(id)),
            None => auth.check_leased(caller, access, leases.iter()),
        }
    });
    checked.map_err(status::of_auth)
}
