//! Shows the limits of key prefixes, as `quorate limit list` does.

use jiff::Timestamp;
use limit::{Limit, Listing};
use maud::{Html, html};
use messages::limits::Pattern;

use super::{
    Part, trouble,
    usage::to_usage,
    widgets::{Icon, Tone, badge, bar, clock, empty, key_link, notice},
};
use crate::{link::Link, state::Console};

const REFRESH_MS: u64 = 5000;

pub async fn part(console: &Console) -> Part {
    let link = Link::to("limits.part");
    match console.cluster().await {
        Ok(cluster) => {
            let listed = html! { p.muted { "Listed at " (clock(Timestamp::now())) "." } };
            let listing = limit::list(&cluster.client, &console.settings.config, cluster.timeout).await;
            Part::from(html! { (content(&listing)) (listed) }).then(REFRESH_MS, link)
        }
        Err(error) => trouble::part(console, &error, link),
    }
}

fn content(listing: &Listing) -> Html {
    if listing.members.is_empty() {
        let reasons = html! { @for it in &listing.unseen { p { (it.text()) } } };
        return empty(Icon::INFO, "No member reports its limits", reasons);
    }
    if listing.limits.is_empty() && listing.warnings.is_empty() {
        let advice = html! { code { "quorate limit set" } " keeps one application from filling the database for all." };
        return empty(Icon::INFO, "No prefix has a limit", advice);
    }

    html! {
        @for warning in &listing.warnings { (notice(Tone::Warning, "Warning:", html! { (warning) })) }
        div.scroll tabindex="0" role="group" aria-label="Limits" {
            table {
                thead {
                    tr {
                        th.grow { "Prefix" } th.optional { "Share of the limit" } th.number { "Full" }
                        th.number { "Used" } th.number { "Limit" } th.number { "Refused writes" }
                        th.optional { "Rule" }
                    }
                }
                tbody { @for limit in &listing.limits { (row(limit)) } }
            }
        }
        @if let Some(rest) = listing.rest() { p.muted { (rest) } }
    }
}

fn row(limit: &Limit) -> Html {
    let class = if limit.refuses_new_keys() || limit.has_refused_recently() { "bad" } else { "live" };
    // A rule whose wildcard matches no folder yet leads to the prefix before the wildcard.
    let is_rule = limit.prefix.0 == limit.rule.0;
    let folder =
        Pattern::parse(&limit.prefix.0).ok().filter(|_| is_rule).map_or(&limit.prefix.0[..], |it| it.base);
    let [percent, used, size, refusals, _, rule] = limit.cells();
    html! {
        tr {
            td.grow {
                (key_link(&limit.prefix.0, || to_usage(folder)))
                @if limit.refuses_new_keys() { " " (badge(Tone::Bad, "full")) }
                @if limit.has_refused_recently() { " " (badge(Tone::Bad, "refuses writes")) }
            }
            td.share.optional { (bar(&[(class, limit.percent.unwrap_or(0) as f64 / 100.0)])) }
            @for figure in [percent, used, size, refusals] { td.number { (figure) } }
            td.key.optional { (rule) }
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
