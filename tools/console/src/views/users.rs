//! The users with their roles, and the roles with their permissions.

use client::{CallOptions, method, prefix_range_end};
use keys::{Cluster, Error};
use maud::{Html, html};
use proto::{
    authpb::{Permission, permission::Type},
    etcdserverpb as pb,
};
use terminal::{counted, name};

use super::{
    Part, Reply,
    frame::{self, Tab},
    keys::{to_folder, to_key},
    trouble,
    widgets::{Tone, key_link, loading, notice, region},
};
use crate::{
    link::{Link, Params},
    state::Console,
};

/// Limits the users and the roles of a page, each of which takes an entry in the log, and the items of a row.
const ROWS_MAX: usize = 50;

fn part_link(params: &Params) -> Link {
    Link::to("users.part").keeping(params, &["skip"])
}

pub fn page(console: &Console, params: &Params) -> Reply {
    let lists = region(&part_link(params), loading("Listing the users"));
    frame::page(
        console,
        Tab::Users,
        "Users",
        html! { section.card { header.title { h1 { "Users and roles" } } (lists) } },
    )
}

pub async fn part(console: &Console, params: &Params) -> Part {
    let is_open = console.monitor.health().survey().is_some_and(|survey| survey.needs_user == Some(false));
    let skip = params.number("skip").unwrap_or(0) as usize;
    match async { tables(&console.long_reader().await?.cluster, skip).await }.await {
        Ok(tables) => Part::from(html! {
            @if is_open { (notice(Tone::Warning, "Authentication is off.", html! { "Every client has full access." })) }
            (tables)
        }),
        Err(error) => trouble::part(console, &error, part_link(params)),
    }
}

async fn tables(Cluster { client, timeout, .. }: &Cluster, skip: usize) -> Result<Html, Error> {
    let call = || CallOptions::with_timeout(*timeout);
    let users = client.call(&method::USER_LIST, call(), pb::AuthUserListRequest {}).await?.users;
    let roles = client.call(&method::ROLE_LIST, call(), pb::AuthRoleListRequest {}).await?.roles;

    let mut user_rows = Vec::new();
    for user in users.iter().skip(skip).take(ROWS_MAX) {
        let found =
            client.call(&method::USER_GET, call(), pb::AuthUserGetRequest { name: user.clone() }).await?;
        user_rows.push(row(user, &found.roles, |role| html! { span.key { (name(role)) } }));
    }

    let mut role_rows = Vec::new();
    for role in roles.iter().skip(skip).take(ROWS_MAX) {
        let found =
            client.call(&method::ROLE_GET, call(), pb::AuthRoleGetRequest { role: role.clone() }).await?;
        role_rows.push(if role == "root" {
            row(role, &["everything"], |all| html! { (all) })
        } else {
            row(role, &found.perm, permission)
        });
    }

    Ok(html! {
        @for (noun, count, detail, rows) in [("user", users.len(), "Roles", user_rows), ("role", roles.len(), "Permissions", role_rows)] {
            h2 { (counted(count as u64, noun)) }
            @if !rows.is_empty() {
                table.listing.names { thead { tr { th { "Name" } th { (detail) } } } tbody { @for row in rows { (row) } } }
            }
        }
        @if users.len().max(roles.len()) > skip + ROWS_MAX {
            div.actions { a.button href=(Link::to("users").with("skip", skip + ROWS_MAX)) { "Next names" } }
        }
    })
}

fn row<T>(owner: &str, items: &[T], show: impl Fn(&T) -> Html) -> Html {
    html! {
        tr {
            td.key { (name(owner)) }
            td {
                @for item in items.iter().take(ROWS_MAX) { p { (show(item)) } }
                @if items.is_empty() { span.muted { "none" } }
                @if items.len() > ROWS_MAX { p.muted { "and " (items.len() - ROWS_MAX) " more" } }
            }
        }
    }
}

fn permission(permission: &Permission) -> Html {
    let start = &permission.key[..];
    let end = &permission.range_end[..];
    let here = &Params::default();

    html! {
        @match permission.perm_type() {
            Type::Read => "read ",
            Type::Write => "write ",
            Type::Readwrite => "read and write ",
        }
        @if end.is_empty() { "the key " (key_link(start, || to_key(start, here))) }
        @else if end == [0] && matches!(start, [] | [0]) { "all keys" }
        @else if end == prefix_range_end(start) { "the prefix " (key_link(start, || to_folder(start, here))) }
        @else {
            "from " span.key { (name(start)) }
            @if end == [0] { " on" } @else { " to before " span.key { (name(end)) } }
        }
    }
}
