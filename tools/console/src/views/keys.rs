//! The page of keys: a tree, and beside it the selected key or folder.
//!
//! Its parameters are `key` or `prefix` for the selection, `search` for the tree's root, `rev` for the revision of both,
//! and `tab`, `as` and `until` for the way in which a key is shown.

mod folder;
mod found;
mod history;
mod key;
mod tree;
mod value;

use keys::Reveal;
use maud::{Html, html};
use terminal::name;

use super::{
    Reply,
    frame::{self, Tab},
    widgets::{Icon, Tone, hidden_fields, loading, notice, number, region},
};
use crate::{
    link::{Link, Params, key_text},
    state::Console,
};
pub use folder::{changes, folder, writes};
pub use found::found;
pub use history::earlier;
pub use key::{download, key, lease};
pub use tree::level;

/// These parameters stay while the selection changes.
const CONTEXT: [&str; 2] = ["search", "rev"];

pub fn secrets(params: &Params) -> Reveal {
    Reveal { secrets: params.has("secrets"), managed_fields: false }
}

/// 0 stands for the current revision.
fn revision(params: &Params) -> i64 {
    params.number("rev").unwrap_or(0)
}

/// Splits a search into a prefix and a word, which may have spaces. A prefix ends with a slash, or begins with one, and
/// a space follows it. A path without a word, or a quoted key, is only a prefix.
fn word_search(params: &Params) -> Option<(&str, &str)> {
    let text = params.text("search");
    let parts = match text.find("/ ") {
        Some(at) => Some((&text[..=at], &text[at + 2..])),
        None if text.starts_with('/') => text.split_once(' '),
        None => Some(("", text)),
    };
    parts.filter(|(_, word)| !word.is_empty() && !text.starts_with('"'))
}

pub fn to_key(key: &[u8], params: &Params) -> Link {
    Link::to("keys").key("key", key).keeping(params, &CONTEXT)
}

pub fn to_folder(prefix: &[u8], params: &Params) -> Link {
    Link::to("keys").key("prefix", prefix).keeping(params, &CONTEXT)
}

fn key_part(params: &Params) -> Link {
    Link::to("key.part").keeping(params, &["key", "search", "rev", "tab", "as", "until", "secrets"])
}

pub fn page(console: &Console, params: &Params) -> Reply {
    let selection = if params.has("key") { params.key("key") } else { params.key("prefix") };
    let detail = if params.has("key") {
        region(&key_part(params), loading("Reading the key"))
    } else {
        region(&folder::part_link(params), loading("Counting the keys"))
    };
    let root = Link::to("level.part").with("prefix", params.text("search")).keeping(params, &CONTEXT);
    let here = Link::to("keys").keeping(params, &["key", "prefix", "search", "tab", "as"]);

    let content = html! {
        h1.unseen { "Keys" }
        (toolbar(console, params, &selection))
        @if params.has("rev") && params.number("rev").is_none() {
            (notice(
                Tone::Warning,
                "That is not a revision.",
                html! { "A revision is a whole number. The page shows the current state." },
            ))
        } @else if revision(params) > 0 {
            (notice(
                Tone::Plain,
                &format!("As of revision {}.", number(revision(params))),
                html! { a href=(here) { "Return to the present" } },
            ))
        }
        div.panes {
            nav.card #tree aria-label="Keys" data-at=(tree::mark(&selection)) data-at-text=(key_text(&selection))
                data-at-kind=(if params.has("key") { "key" } else { "folder" }) {
                header {
                    a href=(to_folder(b"", params).with("search", "")) { "All keys" }
                    button.tool type="button" data-reload aria-label="Read the tree again" { (Icon::AGAIN) }
                }
                (region(&root, loading("Listing the keys")))
                @if word_search(params).is_some() { (region(&found::part_link(params), loading("Searching"))) }
            }
            section.card #detail tabindex="-1" aria-label="Selection" { (detail) }
        }
    };

    frame::page(
        console,
        Tab::Keys,
        &if selection.is_empty() { "Keys".into() } else { name(&selection) },
        content,
    )
}

fn toolbar(console: &Console, params: &Params, selection: &[u8]) -> Html {
    let folder = &selection[..selection.iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1)];
    html! {
        form.toolbar action="keys" role="search" {
            label.search {
                (Icon::SEARCH) span.unseen { "Search by prefix or word" }
                input #search type="search" name="search" value=(params.text("search"))
                    placeholder="Search by prefix or word" autocomplete="off" spellcheck="false" aria-keyshortcuts="/";
            }
            label.revision {
                "As of revision"
                input name="rev" value=(params.text("rev")) placeholder="now" inputmode="numeric"
                    autocomplete="off";
            }
            button { "Show" }
            @if console.settings.may_write { a.button.primary href=(Link::to("edit").key("in", folder)) { "New key" } }
            (hidden_fields(&Link::to("keys").keeping(params, &["key", "prefix", "tab", "as"])))
        }
    }
}
