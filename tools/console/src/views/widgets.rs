//! The small pieces that several views use.

use jiff::{Timestamp, tz::TimeZone};
use keys::ChangeKind;
use maud::{Html, Output, ToHtml, html};
use terminal::{grouped, line, name};

use crate::link::{KEY_BYTES_MAX, Link};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Tone {
    Plain,
    Good,
    Warning,
    Bad,
}

impl Tone {
    pub fn class(self) -> &'static str {
        ["plain", "good", "warning", "bad"][self as usize]
    }

    pub fn icon(self) -> Icon {
        [Icon::INFO, Icon::CHECK, Icon::WARNING, Icon::CROSS][self as usize]
    }
}

/// A path on a grid of 20.
#[derive(Clone, Copy)]
pub struct Icon(&'static str);

impl Icon {
    pub const INFO: Icon = Icon("M10 2a8 8 0 1 0 0 16a8 8 0 0 0 0-16M10 9v5M10 6v.1");
    pub const CHECK: Icon = Icon("M10 2a8 8 0 1 0 0 16a8 8 0 0 0 0-16M6.5 10.3l2.4 2.4l4.6-5");
    pub const WARNING: Icon = Icon("M10 3l8 14H2zM10 8.5v3.5M10 14.5v.1");
    pub const CROSS: Icon = Icon("M7 2h6l5 5v6l-5 5H7l-5-5V7zM7.5 7.5l5 5M12.5 7.5l-5 5");
    pub const FOLDER: Icon =
        Icon("M2.5 5.5a1 1 0 0 1 1-1h4l2 2h7a1 1 0 0 1 1 1v7a1 1 0 0 1-1 1h-13a1 1 0 0 1-1-1z");
    pub const KEY: Icon = Icon("M5 2.5h6.5l3.5 3.5v11.5H5zM11 2.5V6.5h4");
    pub const CHEVRON: Icon = Icon("M8 5.5l4.5 4.5L8 14.5");
    pub const SEARCH: Icon = Icon("M9 3.5a5.5 5.5 0 1 0 0 11a5.5 5.5 0 0 0 0-11M13 13l4 4");
    pub const COPY: Icon = Icon("M7.5 7.5h9v9h-9zM12.5 4.5v-1h-9v9h1");
    pub const LOCK: Icon = Icon("M4.5 9h11v8h-11zM7 9V6a3 3 0 0 1 6 0v3");
    pub const CLOCK: Icon = Icon("M10 2a8 8 0 1 0 0 16a8 8 0 0 0 0-16M10 5.5V10l3 2");
    pub const THEME: Icon = Icon("M10 2.5a7.5 7.5 0 1 0 0 15a7.5 7.5 0 0 0 0-15v15M10 6h4M10 10h5M10 14h4");
    pub const AGAIN: Icon = Icon("M16.5 10a6.5 6.5 0 1 1-2-4.7M15 2v3.8h-3.8");
}

impl ToHtml for Icon {
    fn append_html_to(&self, output: &mut Output) {
        html! { svg.icon viewBox="0 0 20 20" aria-hidden="true" { path d=(self.0) {} } }
            .append_html_to(output);
    }
}

/// An element that the script fills from `link`.
pub fn region(link: &Link, content: Html) -> Html {
    html! { div.region data-load=(link) { (content) } }
}

pub fn loading(what: &str) -> Html {
    html! { p.loading role="status" { (what) "…" } }
}

pub fn notice(tone: Tone, title: &str, body: Html) -> Html {
    html! { div.notice.(tone.class()) { (tone.icon()) div { strong { (title) } " " (body) } } }
}

/// Stands in for content that does not exist.
pub fn empty(icon: Icon, title: &str, body: Html) -> Html {
    html! { div.empty { (icon) p { strong { (title) } } div { (body) } } }
}

pub fn badge(tone: Tone, text: &str) -> Html {
    html! { span.badge.(tone.class()) { (text) } }
}

pub fn change_badge(kind: ChangeKind) -> Html {
    match kind {
        ChangeKind::Created => badge(Tone::Good, "created"),
        ChangeKind::Changed => badge(Tone::Plain, "changed"),
        ChangeKind::Deleted => badge(Tone::Bad, "deleted"),
    }
}

/// One entry of a `dl`.
pub fn fact(label: &str, value: impl ToHtml) -> Html {
    html! { div { dt { (label) } dd { (value) } } }
}

/// A command for a shell, whose arguments are already quoted.
pub fn command(text: &str) -> Html {
    html! {
        div.command {
            code { (line(text)) }
            button.tool type="button" data-copy aria-label="Copy the command" { (Icon::COPY) }
        }
    }
}

/// A key or a prefix, with a link unless it is too long for one.
pub fn key_link(key: &[u8], link: impl FnOnce() -> Link) -> Html {
    html! { @if key.len() > KEY_BYTES_MAX { span.key { (name(key)) } } @else { a.key href=(link()) { (name(key)) } } }
}

/// Shows the folders of `path`, each with a link to it.
pub fn breadcrumbs(path: &[u8], link: impl Fn(&[u8]) -> Link) -> Html {
    /// Deeper folders are one piece.
    const PIECES_MAX: usize = 12;

    let ends =
        std::iter::successors(Some(&path[..0]), |prefix| keys::folder_of(path, prefix)).map(<[u8]>::len);
    let mut starts: Vec<usize> = ends.filter(|end| *end < path.len()).take(PIECES_MAX).collect();
    let last = starts.pop().unwrap_or(0);
    let ends = starts.iter().skip(1).chain([&last]);

    html! {
        @for (start, end) in starts.iter().zip(ends) {
            a.key href=(link(&path[..*end])) { (name(&path[*start..*end])) }
        }
        span.key { (name(&path[last..])) }
    }
}

/// Hidden fields that send the parameters of `link` with a form.
pub fn hidden_fields(link: &Link) -> Html {
    html! { @for (name, value) in link.pairs() { input type="hidden" name=(name) value=(value); } }
}

/// A thin bar of segments, each with a class and its share of the width.
pub fn bar(segments: &[(&str, f64)]) -> Html {
    let starts = segments.iter().scan(0.0, |sum, (_, share)| Some(std::mem::replace(sum, *sum + share)));
    html! {
        svg.bar aria-hidden="true" {
            @for ((class, share), start) in segments.iter().zip(starts).filter(|((_, share), _)| *share > 0.0) {
                rect class=(class) x=(percent(start)) width=(percent(share.max(0.008))) height="100%" {}
            }
        }
    }
}

/// Formats a share of 1 as a length in SVG.
pub fn percent(share: f64) -> String {
    format!("{:.2}%", if share.is_finite() { share.clamp(0.0, 1.0) * 100.0 } else { 0.0 })
}

pub fn number(number: i64) -> String {
    grouped(number.unsigned_abs())
}

pub fn rate(rate: f64) -> String {
    if rate < 100.0 && rate != rate.round() { format!("{rate:.1}") } else { grouped(rate.round() as u64) }
}

pub fn duration(seconds: f64) -> String {
    match seconds * 1000.0 {
        ms if ms >= 1000.0 => format!("{seconds:.1} s"),
        ms if ms >= 10.0 || (ms - ms.round()).abs() < 1e-6 => format!("{ms:.0} ms"),
        ms if ms >= 1.0 => format!("{ms:.1} ms"),
        ms => format!("{ms:.2} ms"),
    }
}

/// Formats a time in this machine's zone, and names that, since the browser may be in another.
pub fn local(time: Timestamp, format: &str) -> String {
    time.to_zoned_datetime(TimeZone::system()).strftime(&format!("{format} %Z")).to_string()
}

pub fn clock(time: Timestamp) -> String {
    local(time, "%H:%M:%S")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hostile_key_stays_text() {
        let key = b"/<b>/\"><script>\x1b/\xff";
        let crumbs = breadcrumbs(key, |prefix| Link::to("keys").key("prefix", prefix)).into_string();
        assert_eq!(crumbs.matches('<').count(), 6, "{crumbs}");
        assert!(
            crumbs.contains(r"&gt;&lt;script&gt;\x1b/") && crumbs.ends_with(r"&quot;\xff&quot;</span>"),
            "{crumbs}"
        );
        assert!(!key_link(&[b'k'; KEY_BYTES_MAX + 1], || Link::to("keys")).into_string().contains("href"));
    }
}
