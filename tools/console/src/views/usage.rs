//! Shows what fills the database, and who calls most.

use std::time::Duration;

use jiff::Timestamp;
use keys::usage::{Size, Usage};
use maud::{Html, html};
use notation::si_size;
use terminal::{counted, grouped, name};
use tokio::time::sleep;
use top::{Load, Named};

use super::{
    Part, Reply,
    frame::{self, Tab},
    keys::{to_folder, to_key},
    treemap::{Tile, tiles},
    trouble,
    widgets::{
        Icon, Tone, bar, breadcrumbs, clock, empty, fact, hidden_fields, loading, notice, number, percent,
        rate, region,
    },
};
use crate::{
    link::{Link, Params},
    state::Console,
};

struct MapSize {
    class: &'static str,
    width: f64,
    height: f64,
}

/// The treemap's usual sizes in pixels, on a wide and on a narrow window. They decide the shapes and which labels fit. The
/// style sheet shows one, and stretches it.
const MAPS: [MapSize; 2] = [
    MapSize { class: "wide", width: 1100.0, height: 400.0 },
    MapSize { class: "narrow", width: 350.0, height: 350.0 },
];
/// A request waits this many short steps for a measurement, so that a small database shows no progress bar.
const WAIT_STEPS: usize = 20;
const WAIT_STEP: Duration = Duration::from_millis(10);
const LOAD_ROWS_MAX: usize = 8;
const LOAD_MS: u64 = 5000;

pub(super) fn to_usage(prefix: &[u8]) -> Link {
    Link::to("usage").key("prefix", prefix)
}

fn sizes_link(params: &Params) -> Link {
    Link::to("sizes.part").keeping(params, &["prefix"])
}

pub fn page(console: &Console, params: &Params) -> Reply {
    let prefix = params.key("prefix");
    let content = html! {
        section.card {
            header.title {
                h1 {
                    @if prefix.is_empty() { "What fills the database" }
                    @else { a href="usage" { "All keys" } (Icon::CHEVRON) (breadcrumbs(&prefix, to_usage)) }
                }
                form.actions action="usage" {
                    a.button href=(to_folder(&prefix, &Params::default())) { "Browse the keys" }
                    button { "Measure again" }
                    (hidden_fields(&to_usage(&prefix)))
                }
            }
            (region(&sizes_link(params), loading("Measuring")))
        }
        section.card {
            header { h2 { "Limits of prefixes" } } (region(&Link::to("limits.part"), loading("Asking the members")))
        }
        section.card {
            header { h2 { "Which clients send the most requests" } } (region(&Link::to("load.part"), loading("Asking the members")))
        }
    };
    frame::page(console, Tab::Usage, "Usage", content)
}

pub async fn sizes(console: &Console, params: &Params) -> Part {
    let cluster = match console.cluster().await {
        Ok(cluster) => cluster,
        Err(error) => return trouble::part(console, &error, sizes_link(params)),
    };
    let Some(measurement) = console.meter.measure(cluster, &params.key("prefix"), params.number("id")) else {
        return Part::from(loading("Waiting for another measurement")).then(300, sizes_link(params));
    };

    for _ in 0..WAIT_STEPS {
        let Some(outcome) = measurement.work.result.get() else {
            sleep(WAIT_STEP).await;
            continue;
        };
        console.meter.finish(measurement.id);
        return match outcome {
            Ok(usage) => result(usage, measurement.begun).into(),
            Err(error) => trouble::part(console, error, sizes_link(params)),
        };
    }

    let (done, total) = measurement.work.progress();
    let progress = html! {
        progress value=[(total > 0).then_some(done.min(total))] max=(total.max(1)) aria-label="Progress" {}
        p { "This reads the whole database once. Go etcd first sends a snapshot." }
    };
    Part::from(empty(Icon::CLOCK, "Measuring", progress))
        .then(50, sizes_link(params).with("id", measurement.id))
}

/// A group, or the rest.
struct Row {
    label: String,
    link: Option<Link>,
    size: Size,
}

impl Row {
    fn history(&self) -> u64 {
        self.size.history_bytes.unwrap_or(0)
    }

    fn bytes(&self) -> f64 {
        (self.size.live_bytes + self.history()) as f64
    }
}

fn result(usage: &Usage, time: Timestamp) -> Html {
    let prefix = &usage.prefix.0;
    let total = usage.total;
    let row = |group: &keys::usage::Group| {
        let whole = &group.name.0;
        let rest = &group.name.0[prefix.len()..];
        // A member cuts a long name, so that may be only the start of a key.
        let link = match rest.last() {
            Some(b'/') => to_usage(whole),
            _ if rest.len() >= keys::usage::NAME_BYTES_MAX => Link::to("keys").key("search", whole),
            _ => to_key(whole, &Params::default()),
        };
        Row {
            label: name(if rest.is_empty() { whole } else { rest }) + usage.remark(group),
            link: Some(link),
            size: group.size,
        }
    };

    let mut rows: Vec<Row> = usage.groups.iter().map(row).collect();
    rows.extend(usage.others().map(|size| Row { label: "all others".into(), link: None, size }));
    rows.retain(|row| row.bytes() > 0.0);

    let remarks = html! {
        p.muted {
            "Bytes of keys and values at revision " (number(usage.revision)) ", measured at " (clock(time))
            ". A compaction removes the history."
        }
        @for warning in usage.warnings(true) { (notice(Tone::Plain, "Note:", html! { (warning) })) }
    };
    if rows.is_empty() {
        return html! { (empty(Icon::FOLDER, "Nothing was found under this prefix", html! {})) (remarks) };
    }

    html! {
        dl.facts.large {
            (fact("Keys", grouped(total.keys)))
            div { dt.swatch.live { "Live" } dd { (si_size(total.live_bytes)) } }
            @if let Some(bytes) = total.history_bytes { div { dt.swatch.old { "History" } dd { (si_size(bytes)) } } }
            @if let Some(versions) = total.history_versions { (fact("Old versions", grouped(versions))) }
        }
        (treemap(&rows))
        (remarks)
        (table(&rows))
    }
}

fn treemap(rows: &[Row]) -> Html {
    // The rest may be the largest.
    let mut rows: Vec<&Row> = rows.iter().collect();
    rows.sort_by(|a, b| b.bytes().total_cmp(&a.bytes()));
    let weights: Vec<f64> = rows.iter().map(|row| row.bytes()).collect();

    html! {
        // The table below has the same links, for the keyboard and for screen readers.
        @for MapSize { class, width, height } in MAPS {
            @let map = Tile { x: 0.0, y: 0.0, width, height };
            svg.treemap.(class) aria-hidden="true" {
                @for (row, place) in rows.iter().zip(tiles(&weights, map)) {
                    @if let Some(link) = &row.link {
                        a href=(link) tabindex="-1" { (tile(row, place, map)) }
                    } @else {
                        g.rest { (tile(row, place, map)) }
                    }
                }
            }
        }
    }
}

fn tile(row: &Row, Tile { x, y, width, height }: Tile, map: Tile) -> Html {
    let live = row.size.live_bytes as f64 / row.bytes();
    let room = ((width - 10.0) / 7.9) as usize;

    // A tile that is too narrow drops its folder's parent first.
    let own = row.label.trim_end_matches('/').rfind('/').map_or(&row.label[..], |at| &row.label[at + 1..]);
    let label = [&row.label, own].into_iter().find(|label| label.chars().count() <= room).map(str::to_owned);
    let label = label.unwrap_or_else(|| own.chars().take(room.saturating_sub(1)).chain(['…']).collect());

    let [x, y] = [x / map.width, y / map.height].map(percent);
    html! {
        svg x=(x) y=(y) width=(percent(width / map.width)) height=(percent(height / map.height)) {
            title {
                (row.label) ": " (si_size(row.size.live_bytes)) " live, " (si_size(row.history())) " of history, "
                (counted(row.size.keys, "key"))
            }
            rect.live width="100%" height=(percent(live)) {}
            rect.old y=(percent(live)) width="100%" height=(percent(1.0 - live)) {}
            rect.edge width="100%" height="100%" {}
            @if room >= 6 && height >= 28.0 { text.key x="8" y="20" { (label) } }
            @if room >= 6 && height >= 46.0 { text x="8" y="37" { (si_size(row.bytes() as u64)) } }
        }
    }
}

fn table(rows: &[Row]) -> Html {
    let largest = rows.iter().map(Row::bytes).fold(1.0, f64::max);
    let unknown = || "–".to_owned();

    html! {
        div.scroll tabindex="0" role="group" aria-label="Sizes" {
            table {
                thead {
                    tr {
                        th.grow { "Prefix or key" } th.optional { "Share" } th.number { "Keys" }
                        th.number { "Live" } th.number { "History" } th.number.optional { "Old versions" }
                    }
                }
                tbody {
                    @for row in rows {
                        tr {
                            td.grow {
                                @if let Some(link) = &row.link { a.key href=(link) { (row.label) } }
                                @else { em { (row.label) } }
                            }
                            @let [live, old] = [row.size.live_bytes, row.history()].map(|it| it as f64 / largest);
                            td.share.optional { (bar(&[("live", live), ("old", old)])) }
                            td.number { (grouped(row.size.keys)) }
                            td.number { (si_size(row.size.live_bytes)) }
                            td.number { (row.size.history_bytes.map_or_else(unknown, si_size)) }
                            td.number.optional { (row.size.history_versions.map_or_else(unknown, grouped)) }
                        }
                    }
                }
            }
        }
    }
}

pub async fn load(console: &Console) -> Part {
    let link = Link::to("load.part");
    let health = console.monitor.health();
    let programs: Vec<bool> =
        health.survey().iter().flat_map(|it| &it.members).filter_map(|it| it.is_quorate()).collect();
    if !programs.is_empty() && !programs.contains(&true) {
        let advice = html! {
            "Quorate counts them by client, prefix and method. " a href="./" { "The overview" } " has the total."
        };
        return Part::from(empty(Icon::INFO, "Go etcd does not count requests by client", advice))
            .then(LOAD_MS, link);
    }

    match console.cluster().await {
        Ok(cluster) => {
            let mut load = top::survey(&cluster.client, &console.settings.config, cluster.timeout).await;
            load.cut(LOAD_ROWS_MAX);
            Part::from(callers(&load)).then(LOAD_MS, link)
        }
        Err(error) => trouble::part(console, &error, link),
    }
}

fn callers(load: &Load) -> Html {
    let unseen = html! {
        @for it in &load.unseen { p.muted { "Not counted: " (it.text()) } }
    };
    if load.members.is_empty() {
        return empty(Icon::LOCK, "No member has reported its counters", unseen);
    }

    let prefix =
        |prefix: &terminal::Raw| if prefix.0.is_empty() { "(no slash)".into() } else { name(prefix) };
    html! {
        p.muted {
            (rate(load.total.calls_per_second)) " requests per second over the last " (format!("{:.0}", load.seconds))
            " s, including the console's own. "
            (counted(load.watchers as u64, "watcher")) ", " (counted(load.leases as u64, "lease")) "."
        }
        (unseen)
        div.triple {
            (ranking("Client", &load.clients, top::client_name)) (ranking("Prefix", &load.prefixes, prefix))
            (ranking("Method", &load.methods, |it| name(it)))
        }
    }
}

fn ranking<N>(heading: &str, rows: &[Named<N>], show: impl Fn(&N) -> String) -> Html {
    html! {
        table {
            thead { tr { th.grow { (heading) } th.number { "Requests/s" } th.number { "Bytes/s" } } }
            tbody {
                @for Named { name, rates } in rows {
                    tr {
                        td.grow {
                            @if let Some(name) = name { span.key { (show(name)) } }
                            @else { em { "all others" } }
                        }
                        td.number { (rate(rates.calls_per_second)) }
                        td.number { (si_size((rates.bytes_in_per_second + rates.bytes_out_per_second) as u64)) }
                    }
                }
                @if rows.is_empty() { tr { td.muted colspan="3" { "No requests." } } }
            }
        }
    }
}
