//! Checks that users, roles and tokens created on one member work on the others. Disables authentication at the end.

use crate::Failure;
use crate::api::Api;
use crate::testbed::WAIT_MAX;
use client::method;
use proto::{authpb, etcdserverpb as pb};
use std::time::Duration;

const ROOT: &str = "root";
const USER: &str = "alice";
const ROLE: &str = "own-keys";
/// Maximum number of attempts for a put with a new token. A member accepts the token only after it has applied the
/// login.
const TRIES_MAX: usize = 100;
const PAUSE: Duration = Duration::from_millis(100);

/// Runs the checks. The first and last of `members` must run different implementations.
pub async fn shared(members: &[usize]) -> Result<(), Failure> {
    let first = members[0];
    let last = members[members.len() - 1];
    make(first, ROOT, ROOT).await?;
    make(last, USER, ROLE).await?;
    let permission = authpb::Permission { perm_type: 2, key: "alice/".into(), range_end: "alice0".into() };
    let grant = pb::AuthRoleGrantPermissionRequest { name: ROLE.into(), perm: Some(permission) };
    at(first).call(&method::ROLE_GRANT_PERMISSION, grant).await?;
    at(last).call(&method::AUTH_ENABLE, pb::AuthEnableRequest {}).await?;
    for logged_in_at in members {
        let token = log_in(*logged_in_at, USER, USER).await?;
        for via in members {
            let step = |text| format!("with a token of member {logged_in_at} at member {via}: {text}");
            check_permissions(*via, &token).await.map_err(step)?;
        }
    }
    let mut root = at(first).with_token(log_in(first, ROOT, ROOT).await?);
    let change = pb::AuthUserChangePasswordRequest {
        name: USER.into(),
        password: "changed".into(),
        ..Default::default()
    };
    root.call(&method::USER_CHANGE_PASSWORD, change).await?;
    log_in(last, USER, "changed").await?;
    if log_in(last, USER, USER).await.is_ok() {
        return Err("the old password is still good".to_owned());
    }
    // Log in as root at the last member, and disable authentication there.
    let mut root = at(last).with_token(log_in(last, ROOT, ROOT).await?);
    root.call(&method::AUTH_DISABLE, pb::AuthDisableRequest {}).await?;
    Ok(())
}

pub fn at(member: usize) -> Api {
    Api::new(member, WAIT_MAX)
}

/// Creates a user whose password equals the user name, and grants it a new role.
pub async fn make(member: usize, user: &str, role: &str) -> Result<(), Failure> {
    let mut api = at(member);
    let request = pb::AuthUserAddRequest { name: user.into(), password: user.into(), ..Default::default() };
    api.call(&method::USER_ADD, request).await?;
    api.call(&method::ROLE_ADD, pb::AuthRoleAddRequest { name: role.into() }).await?;
    let grant = pb::AuthUserGrantRoleRequest { user: user.into(), role: role.into() };
    api.call(&method::USER_GRANT_ROLE, grant).await?;
    Ok(())
}

pub async fn log_in(member: usize, name: &str, password: &str) -> Result<String, Failure> {
    let request = pb::AuthenticateRequest { name: name.into(), password: password.into() };
    Ok(at(member).call(&method::AUTHENTICATE, request).await?.token)
}

async fn check_permissions(member: usize, token: &str) -> Result<(), Failure> {
    let mut api = at(member).with_token(token.to_owned());
    let put = |key: &'static str| pb::PutRequest { key: key.into(), value: "v".into(), ..Default::default() };
    let mut tries = 0;
    while let Err(error) = api.call(&method::PUT, put("alice/key")).await {
        let text = Failure::from(error);
        tries += 1;
        // A lagging member of etcd 3.4 can also propose the put with the auth revision that it had before the login.
        let is_lagging = ["invalid auth token", "auth store is old", "revision in header is old"]
            .iter()
            .any(|part| text.contains(part));
        if tries == TRIES_MAX || !is_lagging {
            return Err(text);
        }
        tokio::time::sleep(PAUSE).await;
    }
    match api.call(&method::PUT, put("another's")).await.map_err(Failure::from) {
        Err(text) if text.contains("permission denied") => Ok(()),
        other => Err(format!("a put of another's key: {other:?}")),
    }
}
