//! The changes of a key, the newest first.
//!
//! The versions are read backwards, one revision at a time. Only the history before a deletion needs a watch, for which
//! the member reads the history of all keys.

use std::ops::ControlFlow;

use keys::{
    Change, ChangeKind, Cluster, Error, Extent, History,
    revival::{Contents, Revival},
};
use maud::{Html, html};
use notation::si_size;
use terminal::counted;

use super::{revision, secrets, to_key};
use crate::{
    link::{Link, Params},
    state::Console,
    views::{
        Part, code, trouble,
        widgets::{change_badge, number},
    },
};

/// Limits one page of changes.
const CHANGES_MAX: usize = 10;
const VALUES_BYTES_MAX: usize = 1 << 20;

fn extent(until_revision: i64) -> Extent {
    Extent { until_revision, changes_max: CHANGES_MAX, bytes_max: VALUES_BYTES_MAX }
}

fn earlier_link(params: &Params, until: i64) -> Link {
    Link::to("earlier.part").keeping(params, &["key", "search", "secrets"]).revision("until", until)
}

/// Shows the versions since the key was created. That is fast, whatever else the cluster holds.
pub async fn recent(
    console: &Console,
    cluster: &Cluster,
    key: &[u8],
    params: &Params,
) -> Result<Html, Error> {
    let until = params.number("until").unwrap_or(revision(params));
    let history = keys::versions(cluster, key, extent(until), secrets(params)).await?;
    let oldest = history.changes.first().map_or(1, |change| change.revision);

    Ok(html! {
        @if params.has("until") {
            p { a href=(to_key(key, params).with("tab", "history")) { "Go to the newest changes" } }
        }
        (changes(console, key, &history, params))
        @if history.omitted > 0 {
            a.button href=(to_key(key, params).with("tab", "history").with("until", oldest - 1)) {
                "Older versions · " (terminal::grouped(history.omitted)) " at most"
            }
        } @else if history.compact_revision > 0 {
            p.muted { "The versions before this one have been compacted." }
        } @else if oldest > 2 {
            (search(params, oldest - 1, "Look for versions from before an earlier deletion"))
        }
    })
}

/// A button that looks for the changes up to `until`, across deletions. That costs the member too much to do unasked.
pub fn search(params: &Params, until: i64, label: &str) -> Html {
    html! {
        div.region {
            div.actions {
                button type="button" data-swap=(earlier_link(params, until)) { (label) }
                span.muted { "This search can make a member read the history of all keys." }
            }
        }
    }
}

pub async fn earlier(console: &Console, params: &Params) -> Part {
    let key = params.key("key");
    let until = params.number("until").unwrap_or(0);

    let found = async {
        let reader = console.long_reader().await?;
        keys::history(&reader.cluster, &key, extent(until), secrets(params), &mut |_, _| {
            ControlFlow::Continue(())
        })
        .await
    };
    let history = match found.await {
        Ok(history) => history,
        Err(error) => return trouble::part(console, &error, earlier_link(params, until)),
    };

    let is_hidden =
        history.changes.iter().filter_map(|change| change.version.as_ref()).any(|it| it.value.is_hidden());
    Part::from(html! {
        @if is_hidden {
            p {
                button type="button" data-swap=(earlier_link(params, until).with("secrets", "show")) {
                    "Show the Secret's values"
                }
            }
        }
        (changes(console, &key, &history, params))
        @if history.omitted > 0 && let Some(oldest) = history.changes.first() {
            div.region {
                button type="button" data-swap=(earlier_link(params, oldest.revision - 1)) {
                    "Show " (counted(history.omitted, "older change"))
                }
            }
        } @else if history.compact_revision > 0 {
            p.muted { "The history before revision " (number(history.compact_revision)) " has been compacted." }
        } @else if history.changes.is_empty() {
            p.muted { "The key has no earlier history." }
        }
        @if history.may_be_incomplete {
            p.muted {
                "Changes may be missing: before 3.5.13, etcd cannot confirm the end of a deleted key's history."
            }
        }
    })
}

fn changes(console: &Console, key: &[u8], history: &History, params: &Params) -> Html {
    html! {
        @if !history.changes.is_empty() {
            ol.history {
                @for change in history.changes.iter().rev() {
                    li {
                        header {
                            h3 { "Revision " (number(change.revision)) } (change_badge(change.kind))
                            @if let Some(put) = &change.version {
                                span.muted {
                                    "version " (number(put.version)) " · " (si_size(put.bytes as u64))
                                    @if let Some(id) = &put.lease { " · lease " (id) }
                                }
                            }
                            div.actions {
                                @if change.version.is_some() {
                                    a href=(to_key(key, params).with("rev", change.revision)) { "View" }
                                }
                                @if console.settings.may_write { (undo(key, change, history)) }
                            }
                        }
                        (difference(change))
                    }
                }
            }
        }
    }
}

fn undo(key: &[u8], change: &Change, history: &History) -> Html {
    let is_last = history.changes.last().is_some_and(|last| last.revision == change.revision);
    let revival = if is_last { history.revival.as_ref() } else { None };
    let link = |name, target: &[u8], to: i64| Link::to("undo").key(name, target).with("to", to);

    html! {
        @match revival {
            Some(Revival { revision, contents: Some(Contents::Namespace { prefix, name }), .. }) => {
                a href=(link("prefix", prefix, *revision).with("namespace", name)) { "Bring it back with its objects" }
            }
            Some(Revival { revision, contents, .. }) => {
                @if let Some(Contents::Objects { prefix }) = contents {
                    a href=(link("prefix", prefix, *revision)) { "Bring its objects back" }
                }
                a href=(link("key", key, *revision)) { "Bring it back" }
            }
            None => a href=(link("key", key, change.revision - 1)) {
                @if change.kind == ChangeKind::Deleted { "Bring it back" } @else { "Undo from here" }
            },
        }
    }
}

fn difference(change: &Change) -> Html {
    let Some(put) = &change.version else { return html! {} };
    match &change.difference[..] {
        [] if change.is_value_unchanged => html! { p.muted { "The value is the same as before." } },
        [] if put.bytes == 0 => html! { p.muted { "The value is empty." } },
        [] => html! { p.muted { "The stored bytes differ, but not the text that is shown." } },
        lines => code::difference(lines),
    }
}
