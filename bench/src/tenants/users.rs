//! The tenants as users. Each has a role for its folder, and its name is also its password.

use crate::{
    client::Client,
    logins::{self, login},
    process::Target,
    request::path,
    subject::Subject,
};
use prost::Message;
use proto::{authpb, etcdserverpb as pb};
use std::io;

/// Creates a user for each folder under `/tenants/`, and enables authentication.
pub fn create(subject: &Subject, names: &[String]) -> io::Result<()> {
    let each = |path, request: &dyn Fn(String) -> Vec<u8>| {
        Client::connect(subject)?.complete(names.iter().map(|name| (path, request(name.clone()))).collect())
    };

    each(path::USER_ADD, &|name| {
        pb::AuthUserAddRequest { password: name.clone(), name, ..Default::default() }.encode_to_vec()
    })?;
    each(path::ROLE_ADD, &|name| pb::AuthRoleAddRequest { name }.encode_to_vec())?;
    each(path::ROLE_GRANT_PERMISSION, &|name| {
        let perm = authpb::Permission {
            perm_type: authpb::permission::Type::Readwrite.into(),
            key: format!("/tenants/{name}/").into(),
            range_end: format!("/tenants/{name}0").into(),
        };
        pb::AuthRoleGrantPermissionRequest { name, perm: Some(perm) }.encode_to_vec()
    })?;
    each(path::USER_GRANT_ROLE, &|user| {
        pb::AuthUserGrantRoleRequest { role: user.clone(), user }.encode_to_vec()
    })?;
    logins::enable(subject, 0).map(drop)
}

/// Logs a user in at a member, and returns that member's target with the new token.
pub fn log_in(member: &Target, name: &str) -> io::Result<Target> {
    let response = Client::connect_to(member)?.ask(path::AUTHENTICATE, &login(name).encode_to_vec())?;
    let token = pb::AuthenticateResponse::decode(&response[..])?.token;
    Ok(Target { token: Some(token), ..member.clone() })
}

/// True if the target's token lets the user read its folder, on a new connection.
pub fn is_logged_in(target: &Target, name: &str) -> io::Result<bool> {
    let get = pb::RangeRequest { key: format!("/tenants/{name}/").into(), ..Default::default() };
    Ok(Client::connect_to(target)?.ask(path::RANGE, &get.encode_to_vec()).is_ok())
}
