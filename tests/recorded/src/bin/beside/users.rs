//! Generates steps that exercise authentication and permissions.
//!
//! [`matrix`] sends a fixed list of requests as every user; [`phase`] is the authenticated part of a random history.

use crate::request::Generator;

/// The root user's name. Every user's password equals the user name.
const ROOT: &str = "root";
/// The roles of the matrix, each granted to the user of the same name. Only `everything` covers the key `z`.
const ROLES: &[(&str, &str)] = &[
    ("reader", "permType: READ key: 'k/' range_end: 'k0'"),
    ("writer", "permType: WRITE key: 'k/' range_end: 'k0'"),
    ("both", "permType: READWRITE key: 'k/' range_end: 'k0'"),
    ("narrow", "permType: READWRITE key: 'k/1'"),
    ("everything", "permType: READWRITE key: '\\000' range_end: '\\000'"),
];
const USER_WITHOUT_ROLES: &str = "stranger";

/// The requests that every user sends. Changes to members and users are invalid on purpose, so that none succeeds.
const REQUESTS: &[&str] = &[
    "KV/Range key: 'k/1'",
    "KV/Range key: 'k/1' serializable: true",
    "KV/Range key: 'k/' range_end: 'k0'",
    "KV/Range key: 'k/' range_end: 'z' count_only: true",
    "KV/Range key: '\\000' range_end: '\\000' keys_only: true",
    "KV/RangeStream key: 'k/' range_end: 'k0'",
    "KV/RangeStream key: 'z'",
    "KV/Put key: 'k/1' value: 'x'",
    "KV/Put key: 'k/1' value: 'x' prev_kv: true",
    "KV/Put key: 'k/1' ignore_value: true",
    "KV/Put key: 'z' value: 'x'",
    "KV/Put key: 'k/2' value: 'x' lease: 7",
    "KV/Put key: 'k/1' value: 'x' lease: 9",
    "KV/DeleteRange key: 'k/3'",
    "KV/DeleteRange key: 'k/' range_end: 'k0'",
    "KV/DeleteRange key: 'k/1' prev_kv: true",
    "KV/DeleteRange key: 'k/' range_end: 'z'",
    "KV/Compact revision: 1",
    "Lease/LeaseGrant ID: 8 TTL: 1000",
    "Lease/LeaseRevoke ID: 8",
    "Lease/LeaseRevoke ID: 9",
    "Lease/LeaseTimeToLive ID: 7",
    "Lease/LeaseTimeToLive ID: 7 keys: true",
    "Lease/LeaseTimeToLive ID: 9 keys: true",
    "Lease/LeaseLeases",
    "Cluster/MemberList",
    "Cluster/MemberList linearizable: true",
    "Cluster/MemberAdd peerURLs: 'nowhere'",
    "Cluster/MemberRemove ID: 99",
    "Cluster/MemberUpdate ID: 99 peerURLs: 'http://127.0.0.1:1'",
    "Cluster/MemberPromote ID: 99",
    "Maintenance/Alarm",
    "Maintenance/Status",
    "Maintenance/Defragment",
    "Maintenance/Hash",
    "Maintenance/HashKV",
    "Maintenance/MoveLeader targetID: 99",
    "Maintenance/Downgrade action: VALIDATE version: 'x'",
    "Auth/AuthStatus",
    "Auth/AuthEnable",
    "Auth/UserList",
    "Auth/UserGet name: 'reader'",
    "Auth/UserGet name: 'nobody'",
    "Auth/UserAdd name: 'reader' password: 'x'",
    "Auth/UserDelete name: 'nobody'",
    "Auth/UserChangePassword name: 'nobody' password: 'x'",
    "Auth/UserGrantRole user: 'nobody' role: 'reader'",
    "Auth/UserRevokeRole user: 'reader' role: 'writer'",
    "Auth/RoleList",
    "Auth/RoleGet role: 'reader'",
    "Auth/RoleGet role: 'writer'",
    "Auth/RoleAdd name: 'reader'",
    "Auth/RoleDelete role: 'nobody'",
    "Auth/RoleGrantPermission name: 'nobody' perm { key: 'k' }",
    "Auth/RoleRevokePermission role: 'reader' key: 'nothing'",
];

/// Transaction operations, each of which is tried in all [`TXN_TEMPLATES`].
const OPERATIONS: &[&str] = &[
    "request_range { key: 'k/1' }",
    "request_range { key: 'z' }",
    "request_put { key: 'k/1' value: 'y' }",
    "request_put { key: 'k/1' value: 'y' prev_kv: true }",
    "request_put { key: 'k/1' ignore_value: true }",
    "request_put { key: 'k/1' value: 'y' lease: 9 }",
    "request_put { key: 'z' value: 'y' }",
    "request_delete_range { key: 'k/3' }",
    "request_delete_range { key: 'k/3' prev_kv: true }",
    "request_delete_range { key: 'k/' range_end: 'z' }",
];
/// Transaction templates, in which `$` stands for one of the [`OPERATIONS`]. The `VERSION` compares test for version 0,
/// so they succeed only if the key is absent.
const TXN_TEMPLATES: &[&str] = &[
    "success { $ }",
    "failure { $ }",
    "success { request_txn { success { $ } } }",
    "success { request_txn { failure { $ } } }",
    "failure { request_txn { success { request_txn { success { $ } } } } }",
    "compare { target: VERSION key: 'k/1' } success { $ }",
    "compare { target: VALUE key: 'z' value: 'x' } failure { $ }",
    "success { request_txn { compare { target: VERSION key: 'z' } success { $ } } }",
];

/// The number of requests in a [`phase`].
const PHASE_REQUESTS: u64 = 60;
const PHASE_CALLS: &[(u64, &str)] = &[
    (30, "KV/Range"),
    (25, "KV/Put"),
    (25, "KV/Txn"),
    (8, "KV/DeleteRange"),
    (4, "KV/RangeStream"),
    (4, "Lease/LeaseGrant"),
    (2, "Lease/LeaseRevoke"),
    (2, "Lease/LeaseTimeToLive"),
    (1, "Lease/LeaseLeases"),
    (1, "Cluster/MemberList"),
];

/// Adds to `step` the token that [`log_in`] stored for `user`.
fn as_user(step: &str, user: &str) -> String {
    with_token(step, &format!("$token-{user}."))
}

fn with_token(step: &str, token: &str) -> String {
    let name = step.split(' ').find(|word| word.contains('/')).unwrap_or(step);
    step.replacen(name, &format!("{name} @token={token}"), 1)
}

/// Returns a step that logs `user` in and stores the token in a script variable. The variable's name ends with a dot,
/// so that it cannot be a prefix of another variable's name.
fn log_in(user: &str) -> String {
    format!("let token-{user}. token Auth/Authenticate name: '{user}' password: '{user}'")
}

fn add_user(user: &str, roles: &[String]) -> Vec<String> {
    let add = format!("Auth/UserAdd name: '{user}' password: '{user}'");
    let grant = |role: &String| format!("Auth/UserGrantRole user: '{user}' role: '{role}'");
    [add].into_iter().chain(roles.iter().map(grant)).collect()
}

/// Sends every request without a token, with an invalid token, and as each user.
pub fn matrix() -> Vec<String> {
    let mut steps = add_user(ROOT, &[ROOT.into()]);
    for (name, permission) in ROLES {
        steps.push(format!("Auth/RoleAdd name: '{name}'"));
        steps.push(format!("Auth/RoleGrantPermission name: '{name}' perm {{ {permission} }}"));
        steps.extend(add_user(name, &[(*name).into()]));
    }
    steps.extend(add_user(USER_WITHOUT_ROLES, &[]));
    // Lease 9 gets a key that most users may not access.
    for key in ["k/1", "k/2", "k/3", "z"] {
        steps.push(format!("KV/Put key: '{key}' value: '0'"));
    }
    steps.extend(["Lease/LeaseGrant ID: 7 TTL: 1000", "Lease/LeaseGrant ID: 9 TTL: 5000"].map(str::to_owned));
    steps.push("KV/Put key: 'z' value: '0' lease: 9".into());
    steps.push("Auth/AuthEnable".into());
    let users: Vec<&str> =
        [ROOT, USER_WITHOUT_ROLES].into_iter().chain(ROLES.iter().map(|(name, _)| *name)).collect();
    steps.extend(users.iter().map(|user| log_in(user)));
    let transactions = OPERATIONS.iter().flat_map(|operation| {
        TXN_TEMPLATES.iter().map(move |template| format!("KV/Txn {}", template.replace('$', operation)))
    });
    let requests: Vec<String> = REQUESTS.iter().map(|text| (*text).to_owned()).chain(transactions).collect();
    for request in &requests {
        steps.push(request.clone());
        steps.push(with_token(request, "wrong"));
        steps.extend(users.iter().map(|user| as_user(request, user)));
    }
    steps
}

/// Enables authentication, sends random requests as users with random and changing permissions, and disables it again.
/// `request` generates a request for a method name.
pub fn phase(
    generator: &mut Generator,
    mut request: impl FnMut(&mut Generator, &str) -> String,
) -> Vec<String> {
    const USERS: [&str; 3] = ["u", "v", "w"];
    generator.in_order = true;
    let mut steps = add_user(ROOT, &[ROOT.into()]);
    for user in USERS {
        steps.push(format!("Auth/RoleAdd name: '{user}'"));
        steps.extend((0..=generator.rng.below(3)).map(|_| grant(generator, user)));
        steps.extend(add_user(user, &[user.to_owned()]));
    }
    steps.push("Auth/AuthEnable".into());
    steps.extend([ROOT].into_iter().chain(USERS).map(log_in));
    for _ in 0..PHASE_REQUESTS {
        let user = *generator.rng.pick(&USERS);
        steps.push(match generator.rng.below(20) {
            0 => as_user(&grant(generator, user), ROOT),
            1 => {
                let other = *generator.rng.pick(&USERS);
                let change = *generator.rng.pick(&["Grant", "Revoke"]);
                as_user(&format!("Auth/User{change}Role user: '{user}' role: '{other}'"), ROOT)
            }
            2 => log_in(user),
            _ => {
                let name = *generator.rng.weighted(PHASE_CALLS);
                as_user(&request(generator, name), user)
            }
        });
    }
    generator.in_order = false;
    steps.push(as_user("Auth/AuthDisable", ROOT));
    for user in [ROOT].into_iter().chain(USERS) {
        steps.extend([format!("Auth/UserDelete name: '{user}'"), format!("Auth/RoleDelete role: '{user}'")]);
    }
    steps
}

fn grant(generator: &mut Generator, role: &str) -> String {
    let kind = *generator.rng.pick(&["READ", "WRITE", "READWRITE"]);
    let key = generator.keys();
    format!("Auth/RoleGrantPermission name: '{role}' perm {{ permType: {kind} {key} }}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_follows_the_method() {
        assert_eq!(as_user("KV/Put key: 'a/1'", "u"), "KV/Put @token=$token-u. key: 'a/1'");
        let kept = as_user("let MADE1 ID Lease/LeaseGrant TTL: 1", "u");
        assert_eq!(kept, "let MADE1 ID Lease/LeaseGrant @token=$token-u. TTL: 1");
        assert_eq!(as_user("Auth/AuthDisable", "root"), "Auth/AuthDisable @token=$token-root.");
    }
}
