//! Shows what a backup can restore.

use backup::{ChainSummary, Inventory, Span, moment};
use jiff::Timestamp;
use maud::{Markup, html};
use notation::si_size;
use terminal::span;
use terminal::{argument, counted, line, name};

use super::{
    Part, Reply,
    frame::{self, Tab},
    widgets::{
        Icon, Tone, badge, clock, command, empty, fact, loading, local, notice, number, percent, region,
    },
};
use crate::{
    link::Link,
    state::{Console, Store},
};

/// Limits the spans, the gaps and the chains that the timeline draws.
const MARKS_MAX: usize = 500;
const ROWS_MAX: usize = 50;
const DATE_TIME: &str = "%Y-%m-%d %H:%M:%S";

pub fn page(console: &Console) -> Reply {
    let content = html! { h1.unseen { "Backups" } (region(&Link::to("backups.part"), content(console))) };
    frame::page(console, Tab::Backups, "Backups", content)
}

pub fn part(console: &Console) -> Part {
    Part::from(content(console)).then(1000, Link::to("backups.part"))
}

fn content(console: &Console) -> Markup {
    let card = |content| html! { section.card { (content) } };
    let Some(store) = &console.settings.store else {
        let advice = html! {
            p { "Name the backup location when you start the console:" }
            (command("quorate console --backup s3://BUCKET/PREFIX"))
        };
        return card(empty(Icon::CLOCK, "No backup location was given", advice));
    };

    let Some(listing) = store.show() else { return card(loading("Listing the backup")) };
    let url = html! { span.key { (name(&store.url)) } };
    let inventory = match &listing.inventory {
        Ok(inventory) => inventory,
        Err(reason) => {
            return card(empty(
                Icon::CROSS,
                "The backup location cannot be read",
                html! { p { (url) } p { (line(reason)) } },
            ));
        }
    };

    let cluster_id = console.monitor.health().survey().and_then(|survey| survey.cluster_id);
    let latest = inventory.spans.iter().max_by_key(|span| span.until).map(|span| span.cluster_id);
    let is_foreign = cluster_id.zip(latest).is_some_and(|(own, latest)| own != latest);
    let later = html! {
        @if let Some(chain) = &inventory.later_format {
            (notice(
                Tone::Warning,
                "A chain has a newer format.",
                html! { "Only a newer quorate lists " (name(chain)) "." },
            ))
        }
    };

    if inventory.chains.is_empty() {
        let advice =
            html! { "The console looks in " (url) ". Does " code { "quorate backup run" } " write there?" };
        return card(html! { (later) (empty(Icon::CLOCK, "The backup location holds no backup", advice)) });
    }

    html! {
        section.card {
            header.title { h2 { "What can be restored" } span.muted { (url) " · listed at " (clock(listing.begun)) } }
            (later)
            @if is_foreign {
                (notice(
                    Tone::Warning,
                    "The latest restorable state is not from this cluster.",
                    html! { "It is from before a restore, or another cluster writes to this location." },
                ))
            }
            (facts(inventory, listing.begun))
            (timeline(inventory, listing.begun))
            (restore(store, inventory))
        }
        @if !inventory.gaps.is_empty() { (gaps(&inventory.gaps)) }
        (chains(&inventory.chains, cluster_id))
    }
}

fn newest<T>(all: &[T], count: usize) -> &[T] {
    &all[all.len().saturating_sub(count)..]
}

fn length(from: Timestamp, until: Timestamp) -> String {
    span(until.duration_since(from).as_secs_f64().max(0.0))
}

fn facts(inventory: &Inventory, now: Timestamp) -> Markup {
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

fn timeline(inventory: &Inventory, now: Timestamp) -> Markup {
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

fn restore(store: &Store, inventory: &Inventory) -> Markup {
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

fn gaps(gaps: &[Span]) -> Markup {
    html! {
        section.card {
            header { h2 { "Gaps" } @if gaps.len() > ROWS_MAX { span.muted { "The newest " (ROWS_MAX) } } }
            table {
                thead { tr { th { "From" } th.optional { "Until" } th.number { "Length" } th.grow { "Revisions" } } }
                tbody {
                    @for gap in newest(gaps, ROWS_MAX).iter().rev() {
                        @let first = number(gap.first_revision);
                        @let last = number(gap.last_revision);
                        tr {
                            td { (local(gap.from, DATE_TIME)) } td.optional { (local(gap.until, DATE_TIME)) }
                            td.number { (length(gap.from, gap.until)) }
                            td.grow {
                                @if gap.first_revision == gap.last_revision { "None is missing" }
                                @else if gap.first_revision > gap.last_revision {
                                    "Fell from " (first) " to " (last) ", because of a restore"
                                }
                                @else { "Between " (first) " and " (last) }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn chains(chains: &[ChainSummary], cluster_id: Option<u64>) -> Markup {
    let tone = |state| match state {
        "restorable" => Tone::Good,
        "damaged" => Tone::Bad,
        _ => Tone::Plain,
    };

    html! {
        section.card {
            header {
                h2 { "Chains" }
                span.muted {
                    "A chain is a base snapshot and the writes that follow it."
                    @if chains.len() > ROWS_MAX { " These are the newest " (ROWS_MAX) "." }
                }
            }
            table {
                thead {
                    tr {
                        th.grow { "Chain" } th { "State" } th.number.optional { "Revisions" }
                        th.number.optional { "Stored" } th.optional { "Verified" }
                    }
                }
                tbody {
                    @for chain in newest(chains, ROWS_MAX).iter().rev() {
                        tr {
                            td.grow {
                                span.key { (chain.name) }
                                @if cluster_id.is_some_and(|id| id != chain.cluster_id) {
                                    " " (badge(Tone::Plain, "another cluster ID"))
                                }
                                @if let Some(problem) = &chain.problem { p.note { (line(problem)) } }
                            }
                            td { (badge(tone(chain.state), chain.state)) }
                            td.number.optional {
                                @if let Some(span) = chain.span {
                                    (number(span.first_revision)) " to " (number(span.last_revision))
                                }
                            }
                            td.number.optional { (si_size(chain.stored_bytes)) }
                            td.optional { (chain.verified.map_or("never".into(), |time| local(time, DATE_TIME))) }
                        }
                    }
                }
            }
        }
    }
}
