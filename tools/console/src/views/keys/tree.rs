//! One page of one level of the tree.

use client::{Login, method, prefix_range_end};
use keys::{Cluster, Entry, Error, ListOptions, Listing, folder_of};
use maud::{Html, html};
use proto::{
    authpb::permission::Type,
    etcdserverpb::{AuthRoleGetRequest, AuthUserGetRequest},
};
use terminal::{counted, grouped, name};

use super::{CONTEXT, revision, to_folder, to_key, word_search};
use crate::{
    link::{KEY_BYTES_MAX, Link, Params},
    state::Console,
    views::{
        Part, trouble,
        widgets::{Icon, empty, key_link, loading, region},
    },
};

/// An empty tree, and that of the demo, is read again after this pause.
const FOLLOW_MS: u64 = 2000;
const ENTRIES_MAX: usize = 100;
/// A page ends early once its names have this many bytes.
const NAMES_BYTES_MAX: usize = 1 << 20;
/// Limits the roles, and the permissions, that are listed for a user who may not see a level.
const GRANTS_MAX: usize = 50;

/// A key in hexadecimal. The script compares these to find the folders of the selection.
pub fn mark(key: &[u8]) -> String {
    hex::encode(&key[..key.len().min(KEY_BYTES_MAX)])
}

fn level_link(prefix: &[u8], params: &Params) -> Link {
    Link::to("level.part").key("prefix", prefix).keeping(params, &CONTEXT)
}

/// Lists the entries of `prefix`, beginning with `from`. Without `from`, the page is one that has the selection `at`.
pub async fn level(console: &Console, params: &Params) -> Part {
    let prefix = params.key("prefix");
    let listed = async {
        let reader = console.reader().await?;
        let list = async |from: Option<Vec<u8>>| {
            let limit = Some(ENTRIES_MAX);
            let bytes_max = Some(NAMES_BYTES_MAX);
            let options = ListOptions { from, limit, bytes_max, revision: revision(params), after: None };
            keys::list(&reader.cluster, &prefix, &options, &mut |_, _| std::ops::ControlFlow::Continue(()))
                .await
        };

        let first = match list(params.has("from").then(|| params.key("from"))).await {
            Err(error) if error.is_denied() => {
                return Ok(refused(&reader.cluster, console, params).await.into());
            }
            listing => listing?,
        };

        let at = params.key("at");
        let wanted = folder_of(&at, &first.prefix.0).unwrap_or(&at);
        let is_later =
            first.remaining_keys > 0 && first.entries.last().is_some_and(|last| last.name.0[..] < *wanted);
        if is_later && at.starts_with(&first.prefix.0) && !params.has("from") {
            let earlier =
                level_link(&prefix, params).key("from", &first.entries[0].name.0[..prefix.len().max(1)]);
            let mut page = list(Some(wanted.to_vec())).await?;
            // The selection does not exist, and would be the last entry.
            if page.entries.is_empty() {
                page = list(Some(keys::near_end(&reader.cluster, &first, ENTRIES_MAX as u64).await?)).await?;
            }
            return Ok(entries(&page, params, Some(earlier)).into());
        }

        // The demo asks its reader to watch the tree. A page that the reader has turned stays as it is.
        let is_watched = console.settings.board.is_some() && first.remaining_keys == 0;
        let awaits_first_key = first.entries.is_empty() && prefix.is_empty();
        let follows = (is_watched || awaits_first_key) && revision(params) == 0 && !params.has("from");
        let part = Part::from(entries(&first, params, None));
        Ok::<_, Error>(if follows { part.then(FOLLOW_MS, level_link(&prefix, params)) } else { part })
    };

    match listed.await {
        Ok(part) => part,
        Err(error) => {
            trouble::part(console, &error, level_link(&prefix, params).keeping(params, &["from", "at"]))
        }
    }
}

/// The first name after `entry` that fits into a link.
fn successor(entry: &Entry) -> Vec<u8> {
    match &entry.name.0[..] {
        name if name.len() >= KEY_BYTES_MAX => prefix_range_end(&name[..KEY_BYTES_MAX]),
        name if entry.is_folder => prefix_range_end(name),
        name => [name, &[0]].concat(),
    }
}

fn entries(listing: &Listing, params: &Params, earlier: Option<Link>) -> Html {
    let prefix = &listing.prefix.0;
    let search = params.key("search");
    // The results of a search have no parent in the tree, so they show their whole names.
    let parent = if params.key("prefix") == search { 0 } else { prefix.len() };
    let next = match listing.entries.last() {
        Some(last) if listing.remaining_keys > 0 => {
            Some(level_link(&params.key("prefix"), params).key("from", &successor(last)))
        }
        _ => None,
    };

    html! {
        @if let Some(link) = earlier { button.more type="button" data-swap=(link) { "Go to the first keys" } }
        @if listing.entries.is_empty() {
            @if params.has("from") || parent > 0 { p.muted.more { "No keys." } }
            @else if search.is_empty() {
                (empty(
                    Icon::FOLDER,
                    "There are no keys",
                    html! { "They appear here once a client has put one." },
                ))
            }
            @else if word_search(params).is_none() {
                (empty(Icon::SEARCH, "No key has this prefix", html! { span.key { (name(&search)) } }))
            }
            @if parent == 0 && !params.has("from") && (1..=KEY_BYTES_MAX).contains(&search.len()) {
                p.muted.more { a href=(to_key(&search, params)) { "Look for a deleted key of this name" } }
            }
        } @else {
            ul { @for one in &listing.entries { li data-id={ (one.is_folder) (mark(&one.name.0)) } { (entry(one, parent, params)) } } }
        }
        @if let Some(link) = next {
            div.region {
                button.more type="button" data-swap=(link) {
                    "Show more · " (counted(listing.remaining_keys, "key")) " left"
                }
            }
        }
    }
}

pub fn entry(entry: &Entry, parent: usize, params: &Params) -> Html {
    let whole = &entry.name.0;
    let label = html! {
        span.key title=(name(whole)) {
            bdi dir="ltr" {
                @if whole.len() == parent { em { "(the key that equals this prefix)" } }
                @else { (name(&whole[parent..])) }
            }
        }
    };

    html! {
        @if whole.len() > KEY_BYTES_MAX {
            span.row.muted title="This name is too long to be opened here" { (Icon::KEY) (label) }
        } @else if entry.is_folder {
            details data-name=(mark(whole)) {
                summary.row data-href=(to_folder(whole, params)) {
                    (Icon::CHEVRON) (Icon::FOLDER) (label) span.count { (grouped(entry.keys)) }
                }
                (region(&level_link(whole, params), loading("Listing")))
            }
        } @else {
            a.row data-name=(mark(whole)) href=(to_key(whole, params)) { (Icon::KEY) (label) }
        }
    }
}

/// A listing needs the permission for all its keys, so this points to the ranges that the user has.
async fn refused(cluster: &Cluster, console: &Console, params: &Params) -> Html {
    let grants = readable(cluster, &console.settings.config.login).await.unwrap_or_default();
    let advice = html! {
        @if grants.is_empty() { "Search for a prefix of which this user may read all keys." } @else {
            "This user may read:"
            ul.grants {
                @for (start, end) in &grants {
                    li {
                        @if end.is_empty() { (key_link(start, || to_key(start, params))) }
                        @else if *end == prefix_range_end(start) {
                            (key_link(start, || to_folder(start, params).key("search", start)))
                        }
                        @else { "from " span.key { (name(start)) } " to " span.key { (name(end)) } }
                    }
                }
            }
        }
    };
    empty(Icon::LOCK, "Permission denied", advice)
}

/// Every user may read its own roles. The name of a certificate's or a token's user is unknown here.
async fn readable(cluster: &Cluster, login: &Login) -> Option<Vec<(Vec<u8>, Vec<u8>)>> {
    let Login::Password { user, .. } = login else { return None };
    let call = client::CallOptions::with_timeout(cluster.timeout);
    let found =
        cluster.client.call(&method::USER_GET, call, AuthUserGetRequest { name: user.clone() }).await.ok()?;

    let mut ranges = Vec::new();
    for role in found.roles.into_iter().take(GRANTS_MAX) {
        let grants =
            cluster.client.call(&method::ROLE_GET, call, AuthRoleGetRequest { role }).await.ok()?.perm;
        let reads = grants.into_iter().filter(|grant| grant.perm_type() != Type::Write);
        ranges.extend(reads.map(|grant| (grant.key.to_vec(), grant.range_end.to_vec())));
        ranges.truncate(GRANTS_MAX);
    }
    Some(ranges)
}
