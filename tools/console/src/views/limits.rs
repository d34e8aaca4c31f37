//! Shows the fullest limits of key prefixes.

use limit::{Limit, Listing};
use maud::{Markup, html};
use messages::limits::{Pattern, Size};
use notation::si_size;
use session::reports::Reason;
use terminal::grouped;

use super::{
    Part, trouble,
    usage::to_usage,
    widgets::{Icon, Tone, badge, bar, empty, key_link, notice},
};
use crate::{link::Link, state::Console};

const ROWS_MAX: usize = 20;
const REFRESH_MS: u64 = 5000;

pub async fn part(console: &Console) -> Part {
    let link = Link::to("limits.part");
    match console.cluster().await {
        Ok(cluster) => {
            let listing = limit::list(&cluster.client, &console.settings.config, cluster.timeout).await;
            Part::from(content(&listing)).then(REFRESH_MS, link)
        }
        Err(error) => trouble::part(console, &error, link),
    }
}

fn content(listing: &Listing) -> Markup {
    if listing.members.is_empty() {
        return if listing.unseen.iter().all(|it| it.reason == Reason::NoRoute) {
            empty(Icon::INFO, "Go etcd has no limits for prefixes", html! {})
        } else {
            empty(
                Icon::LOCK,
                "No member has reported its limits",
                html! { @for it in &listing.unseen { p.muted { (it.text()) } } },
            )
        };
    }
    if listing.limits.is_empty() && listing.warnings.is_empty() {
        let advice = html! { code { "quorate limit set" } " keeps one application from filling the database for all." };
        return empty(Icon::INFO, "No prefix has a limit", advice);
    }

    let hidden = listing.limits.len().saturating_sub(ROWS_MAX) + listing.omitted;
    html! {
        @for warning in &listing.warnings { (notice(Tone::Warning, "Warning:", html! { (warning) })) }
        div.scroll tabindex="0" role="group" aria-label="Limits" {
            table {
                thead {
                    tr {
                        th.grow { "Prefix" } th.optional { "Share of the limit" } th.number { "Used" }
                        th.number { "Limit" } th.number { "Refused writes" }
                    }
                }
                tbody { @for limit in listing.limits.iter().take(ROWS_MAX) { (row(limit)) } }
            }
        }
        @if hidden > 0 { p.muted { "… and " (grouped(hidden as u64)) " more with less use." } }
    }
}

fn row(limit: &Limit) -> Markup {
    let class = if limit.refuses_new_keys() || limit.has_refused_recently() { "bad" } else { "live" };
    // A rule whose wildcard matches no folder yet leads to the prefix before the wildcard.
    let is_rule = limit.prefix.0 == limit.rule.0;
    let folder =
        Pattern::parse(&limit.prefix.0).ok().filter(|_| is_rule).map_or(&limit.prefix.0[..], |it| it.base);
    html! {
        tr {
            td.grow {
                (key_link(&limit.prefix.0, || to_usage(folder)))
                @if limit.refuses_new_keys() { " " (badge(Tone::Bad, "full")) }
                @if limit.has_refused_recently() { " " (badge(Tone::Bad, "refuses writes")) }
                @if limit.is_separate { " " span.muted { "separate" } }
            }
            td.share.optional { (bar(&[(class, limit.percent.unwrap_or(0) as f64 / 100.0)])) }
            td.number { (limit.used_bytes.map_or("–".into(), si_size)) }
            td.number { (Size(limit.limit_bytes)) }
            td.number { (grouped(limit.refusals)) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use terminal::Raw;

    #[test]
    fn a_recent_refusal_shows_at_any_percentage() {
        for (refused_age_ms, shows) in [(Some(1000), true), (Some(300_000), false), (None, false)] {
            let limit = Limit {
                prefix: Raw(b"/a/".into()),
                rule: Raw(b"/*/".into()),
                limit_bytes: Some(4000),
                used_bytes: Some(3000),
                percent: Some(75),
                refusals: 7,
                refused_age_ms,
                is_separate: false,
            };
            assert_eq!(row(&limit).into_string().contains("refuses writes"), shows);
        }
    }
}
