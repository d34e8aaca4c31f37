//! A selected folder, its past writes, and its changes as they happen.

use std::ops::ControlFlow;

use jiff::Timestamp;
use keys::{
    ChangeKind, Error,
    writes::{Question, Write},
};
use maud::{Html, html};
use notation::si_size;
use terminal::counted;

use super::{CONTEXT, revision, to_folder, to_key};
use crate::{
    link::{KEY_BYTES_MAX, Link, Params},
    state::{
        Console,
        feed::{Feed, Item, Phase},
    },
    views::{
        Part, trouble,
        widgets::{Icon, breadcrumbs, change_badge, clock, empty, key_link, loading, number, region},
    },
};

/// The most revisions in one table of past writes.
const WRITES_MAX: usize = 30;

pub fn part_link(params: &Params) -> Link {
    Link::to("folder.part").keeping(params, &["prefix"]).keeping(params, &CONTEXT)
}

fn changes_link(params: &Params) -> Link {
    Link::to("changes.part").keeping(params, &["prefix", "search"])
}

pub async fn folder(console: &Console, params: &Params) -> Part {
    let prefix = params.key("prefix");
    let revision = revision(params);

    let counted_keys = async {
        let cluster = console.cluster().await?;
        Ok::<_, Error>((keys::count_keys(&cluster, &prefix, revision).await?, trouble::staleness(&cluster)))
    };
    let (count, staleness) = match counted_keys.await {
        Ok(found) => found,
        Err(error) => return trouble::part(console, &error, part_link(params)),
    };

    let undo = Link::to("undo").key("prefix", &prefix).revision("to", revision);
    Part::from(html! {
        header.title {
            h2 {
                @if prefix.is_empty() { "All keys" }
                @else { (breadcrumbs(&prefix, |prefix| to_folder(prefix, params))) }
            }
            div.actions {
                a.button href=(Link::to("usage").key("prefix", &prefix)) { "Usage" }
                @if console.settings.may_write && !prefix.is_empty() {
                    a.button href=(undo) { @if revision == 0 { "Undo…" } @else { "Return to this revision…" } }
                }
            }
        }
        @if count > 0 || revision > 0 {
            p.muted { (counted(count, "key")) @if revision == 0 { ", counted at " (clock(Timestamp::now())) } }
        }
        (staleness)
        div.region { (writes_buttons(params)) }
        @if revision == 0 {
            div.following {
                header {
                    h3 { "Changes as they happen" }
                    button type="button" data-pause aria-pressed="false" { "Pause" }
                }
                (region(&changes_link(params), loading("Connecting")))
            }
        } @else {
            (empty(
                Icon::CLOCK,
                "The past does not change",
                html! { "Choose a key in the tree to see its value at this revision." },
            ))
        }
    })
}

fn writes_link(params: &Params) -> Link {
    Link::to("writes.part").keeping(params, &["prefix"]).keeping(params, &CONTEXT)
}

/// The past costs the member too much to read unasked.
fn writes_buttons(params: &Params) -> Html {
    html! {
        div.actions {
            button type="button" data-swap=(writes_link(params)) { "Show past changes" }
            button type="button" data-swap=(writes_link(params).with("only", "deleted")) { "Show past deletions" }
            span.muted { "This search can make a member read the history of all keys." }
        }
    }
}

pub async fn writes(console: &Console, params: &Params) -> Part {
    let prefix = params.key("prefix");
    let link = writes_link(params).keeping(params, &["only", "until"]);
    let until = params.number("until").or(params.number("rev")).filter(|it| *it > 0).unwrap_or(i64::MAX);
    let question = Question {
        prefix: &prefix,
        revisions: 1..=until,
        only_deletions: params.has("only"),
        limit: WRITES_MAX,
    };

    let read = async {
        keys::writes::writes(&console.long_reader().await?.cluster, &question, &mut |_, _| {
            ControlFlow::Continue(())
        })
        .await
    };
    let found = match read.await {
        Ok(found) => found,
        Err(error) => return trouble::part(console, &error, link),
    };

    Part::from(html! {
        (writes_buttons(params))
        @if found.writes.is_empty() { p.muted { "The history has no such write under this prefix." } } @else {
            table.listing {
                thead { tr { th.number { "Revision" } th { "Change" } th.grow colspan="2" { "Keys" } } }
                tbody { @for write in found.writes.iter().rev() { (write_row(console, write, params)) } }
            }
        }
        @if found.omitted > 0 && let Some(oldest) = found.writes.front() {
            div.actions {
                button type="button" data-swap=(link.with("until", oldest.revision - 1)) {
                    "Show " (counted(found.omitted, "older revision"))
                }
            }
        } @else if found.compact_revision > 0 {
            p.muted { "The history up to revision " (number(found.compact_revision)) " has been compacted." }
        }
        @if found.may_be_incomplete { p.muted { "Before 3.5.13, etcd cannot confirm that this list is complete." } }
    })
}

fn write_row(console: &Console, write: &Write, params: &Params) -> Html {
    let key = &write.key.0;
    let is_one = write.keys() == 1;
    let counts = [
        (ChangeKind::Created, write.created),
        (ChangeKind::Changed, write.changed),
        (ChangeKind::Deleted, write.deleted),
    ];
    let undo = Link::to("undo").key(if is_one { "key" } else { "prefix" }, key).with("write", write.revision);

    html! {
        tr {
            td.number { (number(write.revision)) }
            td {
                @for (kind, count) in counts.into_iter().filter(|(_, count)| *count > 0) {
                    p { (change_badge(kind)) @if !is_one { " " (counted(count, "key")) } }
                }
            }
            td.grow {
                @if is_one { (key_link(key, || to_key(key, params).with("tab", "history"))) }
                @else if key.is_empty() { span.muted { "keys without a common prefix" } }
                @else { (key_link(key, || to_folder(key, params))) "…" }
            }
            td { @if console.settings.may_write && key.len() <= KEY_BYTES_MAX { a href=(undo) { "Revert" } } }
        }
    }
}

pub async fn changes(console: &Console, params: &Params) -> Part {
    let feed = match console.cluster().await {
        Ok(cluster) => console.feeds.follow(cluster, &params.key("prefix")),
        Err(error) => return trouble::part(console, &error, changes_link(params)),
    };

    let phase = feed.phase.borrow().clone();
    let Phase::Failed(error) = phase else {
        let is_new = !matches!(phase, Phase::Following) && feed.items.borrow().is_empty();
        let (markup, pause_ms) =
            if is_new { (loading("Connecting"), 100) } else { (table(&feed, params), 500) };
        return Part::from(markup).then(pause_ms, changes_link(params));
    };

    // The next request starts a stopped feed again.
    feed.phase.replace(Phase::Stopped);
    let error = Error::from(error);
    if error.is_unknown_token() && matches!(console.settings.config.login, client::Login::Password { .. }) {
        return Part::from(loading("Logging in")).then(2000, changes_link(params));
    }

    // Each attempt logs in, which is costly.
    let pause_ms = if trouble::is_passing(&error) { 2000 } else { 15_000 };
    Part::from(trouble::explain(console, &error)).then(pause_ms, changes_link(params))
}

fn table(feed: &Feed, params: &Params) -> Html {
    let items = feed.items.borrow();
    if items.is_empty() {
        return empty(
            Icon::CLOCK,
            "Waiting for a change",
            html! { "Each put and deletion appears here. Choose a key in the tree to see its value." },
        );
    }

    html! {
        table.changes {
            thead {
                tr {
                    th.optional { "Seen" } th.number { "Revision" } th { "Change" } th.grow { "Key" }
                    th.number.optional { "Size" }
                }
            }
            tbody {
                @for item in items.iter() {
                    @match item {
                        Item::Pause => tr {
                            td.muted colspan="5" {
                                "Changes may be left out here: there were too many to follow, or the watch was "
                                "interrupted."
                            }
                        },
                        Item::Change(change) => tr data-id={ (change.revision) (super::tree::mark(&change.key)) } {
                            td.muted.optional { (clock(change.time)) }
                            td.number { (number(change.revision)) }
                            td { (change_badge(change.kind)) }
                            td.grow { (key_link(&change.key, || to_key(&change.key, params).with("tab", "history"))) }
                            td.number.optional {
                                @if change.kind != ChangeKind::Deleted { (si_size(change.value_bytes as u64)) }
                            }
                        },
                    }
                }
            }
        }
    }
}
