//! Shows what a backup can restore. The rows and the warnings are those of `quorate backup list`.

use backup::{ChainSummary, Inventory, Period, Span, moment};
use jiff::Timestamp;
use maud::{Html, html};
use notation::si_size;
use terminal::{argument, counted, line, name, span};

use super::{
    Part, Reply,
    frame::{self, Tab},
    widgets::{Icon, Tone, badge, clock, command, empty, fact, loading, local, notice, percent, region},
};
use crate::{
    link::Link,
    state::{Console, Store},
};

/// Limits the spans, the gaps and the chains that the timeline draws.
const MARKS_MAX: usize = 500;
/// The pause between two listings, for each chain and at most. Each chain takes requests, and a cloud charges for them.
const PAUSE_PER_CHAIN_MS: u64 = 5000;
const PAUSE_MAX_MS: u64 = 60_000;
const DATE_TIME: &str = "%Y-%m-%d %H:%M:%S";

fn card(content: Html) -> Html {
    html! { section.card { (content) } }
}

pub fn page(console: &Console) -> Reply {
    let list = region(&Link::to("backups.part"), card(loading("Listing the backup")));
    frame::page(console, Tab::Backups, "Backups", html! { h1.unseen { "Backups" } (list) })
}

pub async fn part(console: &Console) -> Part {
    let Some(store) = &console.settings.store else {
        let advice = html! {
            p { "Name the backup location when you start the console:" }
            (command("quorate console --backup s3://BUCKET/PREFIX"))
        };
        return card(empty(Icon::CLOCK, "No backup location was given", advice)).into();
    };

    let (markup, chains) = match store.list().await {
        Ok((inventory, listed)) => (content(store, &inventory, listed), inventory.chains.len() as u64),
        Err(reason) => {
            let body = html! { p { span.key { (name(&store.url)) } } p { (line(reason)) } };
            (card(empty(Icon::CROSS, "The backup location cannot be read", body)), 0)
        }
    };
    Part::from(markup).then(PAUSE_MAX_MS.min(chains.max(1) * PAUSE_PER_CHAIN_MS), Link::to("backups.part"))
}

fn content(store: &Store, inventory: &Inventory, listed: Timestamp) -> Html {
    html! {
        section.card {
            header.title {
                h2 { "What can be restored" }
                span.muted { span.key { (name(&store.url)) } " · listed at " (clock(listed)) }
            }
            @for warning in inventory.omission().into_iter().chain(inventory.warnings()) {
                (notice(Tone::Warning, "Warning:", html! { (line(warning)) }))
            }
            @if inventory.chains.is_empty() {
                @let advice = html! { "Does " code { "quorate backup run" } " write there?" };
                (empty(Icon::CLOCK, "The backup location holds no backup", advice))
            } @else {
                (facts(inventory, listed))
                (timeline(inventory, listed))
                (restore(store, inventory))
            }
        }
        @if !inventory.spans.is_empty() { (periods(&inventory.periods())) }
        @if !inventory.chains.is_empty() { (chains(&inventory.chains)) }
    }
}

fn newest<T>(all: &[T], count: usize) -> &[T] {
    &all[all.len().saturating_sub(count)..]
}

fn length(from: Timestamp, until: Timestamp) -> String {
    span(until.duration_since(from).as_secs_f64().max(0.0))
}

fn facts(inventory: &Inventory, now: Timestamp) -> Html {
    let ago = |time: Option<Timestamp>, otherwise: &str| {
        time.map_or(otherwise.into(), |time| format!("{} ago", length(time, now)))
    };

    html! {
        dl.facts.large {
            (fact("Latest restorable state", ago(inventory.spans.iter().map(|span| span.until).max(), "none")))
            (fact("Earliest restorable state", ago(inventory.spans.iter().map(|span| span.from).min(), "none")))
            (fact("Gaps", inventory.gaps.len()))
            (fact("Last verification", ago(inventory.chains.iter().filter_map(|chain| chain.verified).max(), "never")))
            (fact("Stored", si_size(inventory.chains.iter().map(|chain| chain.stored_bytes).sum())))
        }
    }
}

fn timeline(inventory: &Inventory, now: Timestamp) -> Html {
    let spans = newest(&inventory.spans, MARKS_MAX);
    let Some(start) = spans.iter().map(|span| span.from).min() else { return html! {} };
    let whole = spans.iter().map(|span| span.until).fold(now, Timestamp::max).duration_since(start);
    let place = |time: Timestamp| time.duration_since(start).as_secs_f64() / whole.as_secs_f64().max(0.001);
    let format = if whole.as_hours() >= 12 { "%b %-d, %H:%M" } else { "%H:%M:%S" };

    // A short gap must not vanish.
    let stretch = |class: &str, words: &str, Span { from, until, .. }: &Span| {
        html! {
            rect class=(class) x=(percent(place(*from))) y="22"
                width=(percent((place(*until) - place(*from)).max(0.003))) height="34" {
                title { (words) " from " (local(*from, DATE_TIME)) " until " (local(*until, DATE_TIME)) }
            }
        }
    };

    let summary = format!(
        "{} since {}, with {}",
        counted(spans.len() as u64, "span"),
        local(start, DATE_TIME),
        counted(inventory.gaps.len() as u64, "gap")
    );

    html! {
        svg.timeline role="img" aria-label=(summary) {
            rect.track y="22" width="100%" height="34" {}
            @for span in spans { (stretch("restorable", "Restorable", span)) }
            @for gap in inventory.gaps.iter().filter(|gap| gap.from >= start).take(MARKS_MAX) {
                (stretch("gap", "A gap", gap))
            }
            @for chain in newest(&inventory.chains, MARKS_MAX) {
                @if let Some(span) = chain.span.filter(|span| span.from >= start) {
                    rect.base x=(percent(place(span.from))) y="16" width="2" height="46" {
                        title { "A base snapshot" }
                    }
                }
                @if let Some(time) = chain.verified.filter(|time| *time >= start) {
                    circle.verified cx=(percent(place(time))) cy="9" r="5" {
                        title { "Verified at " (local(time, DATE_TIME)) }
                    }
                }
            }
        }
        p.axis { @for step in 0..5 { span.optional[step % 2 == 1] { (local(start + whole * step / 4, format)) } } }
        p.legend {
            span.swatch.restorable { "Restorable to the second" } span.swatch.gap { "Gap" }
            span.swatch.base { "Base snapshot" } span.swatch.verified { "Verification" }
        }
    }
}

fn restore(store: &Store, inventory: &Inventory) -> Html {
    let Some(last) = inventory.spans.iter().max_by_key(|span| span.until) else { return html! {} };
    let instance = if store.uses_instance_credentials { " --instance-credentials" } else { "" };
    let url = argument(&store.url);
    let time = argument(moment::show(last.until));

    html! {
        p.muted {
            "To roll the cluster back, stop all members, and run this on one host with the time that you want. An encrypted \
             backup also needs "
            code { "--identity" } "."
        }
        (command(&format!("quorate restore --data-dir DIR --from {url}{instance} --to-time {time}")))
        p.muted { "To get the state at that time as a snapshot file instead:" }
        (command(&format!("quorate backup restore --from {url}{instance} --to-time {time} --output restored.db")))
    }
}

fn state_badge(state: &str) -> Html {
    let tone = match state {
        "restorable" => Tone::Good,
        "damaged" | "GAP" => Tone::Bad,
        _ => Tone::Plain,
    };
    badge(tone, state)
}

fn periods(periods: &[Period]) -> Html {
    html! {
        section.card {
            header { h2 { "Periods" } }
            div.scroll tabindex="0" role="group" aria-label="Periods" {
                table {
                    thead {
                        tr {
                            th { "State" } th { "From" } th.optional { "Until" } th.number { "Length" }
                            th.grow { "Revisions" }
                        }
                    }
                    tbody {
                        @for Period { span, state, revisions } in periods.iter().rev() {
                            tr {
                                td { (state_badge(state)) }
                                td { (local(span.from, DATE_TIME)) } td.optional { (local(span.until, DATE_TIME)) }
                                td.number { (length(span.from, span.until)) } td.grow { (revisions) }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn chains(chains: &[ChainSummary]) -> Html {
    html! {
        section.card {
            header { h2 { "Chains" } span.muted { "A chain is a base snapshot and the writes that follow it." } }
            div.scroll tabindex="0" role="group" aria-label="Chains" {
                table {
                    thead {
                        tr {
                            th.grow { "Chain" } th { "State" } th.number.optional { "Revisions" }
                            th.number.optional { "Stored" } th.optional { "Verified" } th.number { "Timeline" }
                            th.optional { "Always kept" }
                        }
                    }
                    tbody {
                        @for chain in chains.iter().rev() {
                            @let [name, state, revisions, stored, verified, timeline, kept] =
                                chain.cells(|time| local(time, DATE_TIME));
                            tr {
                                td.grow { span.key { (name) } } td { (state_badge(&state)) }
                                td.number.optional { (revisions) } td.number.optional { (stored) }
                                td.optional { (verified) } td.number { (timeline) } td.optional { (kept) }
                            }
                        }
                    }
                }
            }
        }
    }
}
