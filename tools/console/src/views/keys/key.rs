//! A selected key. The part follows the key: it is drawn again when the key's mod revision changes.

use http::StatusCode;
use keys::{Cluster, Error, Stored};
use maud::{Html, html};
use notation::si_size;
use terminal::grouped;

use super::{history, key_part, revision, secrets, to_folder, to_key, value};
use crate::{
    link::{Link, Params},
    state::Console,
    views::{
        Part, Reply, frame, trouble,
        widgets::{Icon, Tone, breadcrumbs, empty, fact, notice, number, region},
    },
};

const FOLLOW_MS: u64 = 1000;
/// A history takes a read for each version, so that of a busy key is drawn less often.
const HISTORY_MS: u64 = 5000;
const LEASE_MS: u64 = 2000;

pub async fn key(console: &Console, params: &Params) -> Part {
    let key = params.key("key");
    let revision = revision(params);
    let follow = |cluster: &Cluster, mod_revision: i64, part: Part| {
        let link = key_part(params).with("seen", mod_revision).with("stale", cluster.allows_stale_reads);
        let is_costly = params.text("tab") == "history" && part.markup.is_some() && params.has("seen");
        if revision == 0 { part.then(if is_costly { HISTORY_MS } else { FOLLOW_MS }, link) } else { part }
    };

    let drawn = async {
        let cluster = console.cluster().await?;
        // The part warns of stale reads, so it is also drawn again when they begin or end.
        if let Some(seen) = params.number("seen")
            && params.text("stale") == cluster.allows_stale_reads.to_string()
            && keys::mod_revision(&cluster, &key).await? == seen
        {
            return Ok(follow(&cluster, seen, Part::UNCHANGED));
        }

        let reader = console.reader().await?;
        let reveal = keys::Reveal { managed_fields: true, ..secrets(params) };
        let stored = match keys::stored(&reader.cluster, &key, revision, reveal).await {
            Err(Error::NotFound { .. }) => None,
            stored => Some(stored?),
        };

        let markup = content(console, &reader.cluster, &key, stored.as_ref(), params).await?;
        let mod_revision = stored.map_or(0, |it| it.version.mod_revision);
        Ok::<_, Error>(follow(&reader.cluster, mod_revision, markup.into()))
    };

    drawn.await.unwrap_or_else(|error| trouble::part(console, &error, key_part(params)))
}

async fn content(
    console: &Console,
    cluster: &Cluster,
    key: &[u8],
    stored: Option<&Stored>,
    params: &Params,
) -> Result<Html, Error> {
    let shows_history = params.text("tab") == "history";
    let body = match stored {
        Some(_) if shows_history => history::recent(console, cluster, key, params).await?,
        Some(stored) => value::show(key, stored, params),
        None => html! {
            (empty(
                Icon::KEY,
                if revision(params) == 0 { "This key does not exist" } else { "This key did not exist then" },
                html! {},
            ))
            (history::search(params, revision(params), "Look for its history"))
        },
    };

    Ok(html! {
        header.title {
            h2 { (breadcrumbs(key, |prefix| to_folder(prefix, params))) }
            @if console.settings.may_write { (actions(key, stored.is_some(), revision(params))) }
        }
        (trouble::staleness(cluster))
        @if let Some(stored) = stored {
            (facts(stored, revision(params)))
            nav.tabs aria-label="Value or history" {
                a href=(to_key(key, params)) aria-current=[(!shows_history).then_some("page")] { "Value" }
                a href=(to_key(key, params).with("tab", "history")) aria-current=[shows_history.then_some("page")] {
                    "History"
                }
            }
            (secret_notice(stored.version.value.is_hidden(), params))
        }
        (body)
    })
}

fn secret_notice(is_hidden: bool, params: &Params) -> Html {
    let switch = |label, shows| {
        html! {
            button type="button" data-swap=(key_part(params).with("secrets", shows)) { (label) }
        }
    };

    html! {
        @if params.has("secrets") {
            (notice(Tone::Warning, "The Secret's values are visible.", switch("Hide the values", "")))
        }
        @else if is_hidden {
            (notice(
                Tone::Plain,
                "This is a Secret, and its values are hidden.",
                switch("Show the values", "show"),
            ))
        }
    }
}

fn actions(key: &[u8], exists: bool, revision: i64) -> Html {
    html! {
        div.actions {
            @if revision > 0 {
                a.button href=(Link::to("undo").key("key", key).with("to", revision)) {
                    "Return to this revision…"
                }
            }
            @else if exists {
                a.button href=(Link::to("edit").key("key", key)) { "Edit" }
                a.button.danger href=(Link::to("delete").key("key", key)) { "Delete" }
            } @else { a.button href=(Link::to("edit").key("in", key)) { "Create" } }
        }
    }
}

fn facts(Stored { version, lease_id, .. }: &Stored, revision: i64) -> Html {
    let lease = html! {
        @if let Some(id) = &version.lease {
            a href=(Link::to("leases").with("from", id)) { code { (id) } }
            @if revision == 0 { (region(&Link::to("lease.part").with("id", *lease_id as u64), html! {})) }
        } @else { "none" }
    };

    html! {
        dl.facts {
            (fact("Size", si_size(version.bytes as u64)))
            (fact("Version", number(version.version)))
            (fact("Changed at revision", number(version.mod_revision)))
            (fact("Created at revision", number(version.create_revision)))
            (fact("Lease", lease))
        }
    }
}

pub async fn lease(console: &Console, params: &Params) -> Part {
    let id: u64 = params.text("id").parse().unwrap_or(0);
    let words = match async { console.cluster().await?.lease(id as i64).await }.await {
        Ok(Some(lease)) => {
            let [left, granted] =
                [lease.seconds_left, lease.seconds_granted].map(|seconds| grouped(seconds.unsigned_abs()));
            format!("{left} of {granted} s left")
        }
        Ok(None) => "it has ended".into(),
        Err(_) => "its time is unknown".into(),
    };
    Part::from(html! { span.muted { (words) } }).then(LEASE_MS, Link::to("lease.part").with("id", id))
}

pub async fn download(console: &Console, params: &Params) -> Reply {
    let stored = async {
        keys::stored(&console.reader().await?.cluster, &params.key("key"), revision(params), secrets(params))
            .await
    };
    let (status, excuse) = match stored.await {
        Ok(Stored { bytes: Some(bytes), .. }) => return Reply::Download(bytes),
        Ok(_) => (
            StatusCode::FORBIDDEN,
            empty(Icon::LOCK, "This is a Secret", html! { "Show its values before you download it." }),
        ),
        Err(error) => (trouble::status(&error), trouble::explain(console, &error)),
    };
    frame::refusal(console, status, "Download", excuse)
}
