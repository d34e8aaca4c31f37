//! The frame of every page: the navigation, and the verdict on the cluster.

use doctor::Severity;
use http::StatusCode;
use maud::{DOCTYPE, Markup, html};
use terminal::counted;

use super::{
    Part, Reply,
    widgets::{Icon, Tone, badge, empty, region},
};
use crate::{
    link::Link,
    state::{Console, monitor::Health},
};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Tab {
    Overview,
    Keys,
    Usage,
    Backups,
}

const TABS: [(Tab, &str, &str); 4] = [
    (Tab::Overview, "./", "Overview"),
    (Tab::Keys, "keys", "Keys"),
    (Tab::Usage, "usage", "Usage"),
    (Tab::Backups, "backups", "Backups"),
];

pub fn page(console: &Console, tab: Tab, title: &str, content: Markup) -> Reply {
    Reply::Page(StatusCode::OK, document(console, Some(tab), title, content))
}

fn document(console: &Console, current: Option<Tab>, title: &str, content: Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · Quorate" }
                link rel="icon" href="icon.svg";
                link rel="stylesheet" href="console.css";
                script src="console.js" {}
            }
            body {
                header.top {
                    a.skip href="#main" { "Skip to the content" }
                    a.brand href="./" { img src="icon.svg" alt="" width="24" height="24"; "Quorate" }
                    nav aria-label="Views" {
                        @for (tab, href, label) in TABS {
                            a href=(href) aria-current=[(Some(tab) == current).then_some("page")] { (label) }
                        }
                    }
                    div.aside {
                        div role="status" { (region(&Link::to("status.part"), pill(console))) }
                        @if console.settings.may_write { (badge(Tone::Warning, "Writes allowed")) }
                        @else { (badge(Tone::Plain, "Read-only")) }
                        button.tool #theme type="button" aria-label="Switch between the light and the dark theme" {
                            (Icon::THEME)
                        }
                    }
                    p #offline role="alert" hidden {
                        "The console's process does not answer, so this page is out of date. A new process "
                        "prints a new URL."
                    }
                    noscript { p { "The console needs its script to load keys and to stay current." } }
                }
                main #main tabindex="-1" { (content) }
            }
        }
    }
}

/// The state of the cluster in a few words.
pub fn verdict(health: &Health) -> (Tone, String) {
    let findings = match health {
        Health::Unknown => return (Tone::Plain, "Asking the members".into()),
        Health::Refused(_) => return (Tone::Bad, "The login is refused".into()),
        _ if health.is_proxy() => return (Tone::Plain, "Behind a proxy".into()),
        Health::Surveyed(diagnosis) => &diagnosis.report.findings,
    };
    let grave = [
        ("no-answer", "No member answers"),
        ("quorum-lost", "The quorum is lost"),
        ("no-leader", "There is no leader"),
    ];
    if let Some((_, words)) = grave.iter().find(|(id, _)| findings.iter().any(|finding| finding.id == *id)) {
        return (Tone::Bad, (*words).into());
    }
    match findings.iter().filter(|finding| finding.severity == Severity::Critical).count() {
        0 if findings.is_empty() => (Tone::Good, "All is well".into()),
        0 => (Tone::Warning, counted(findings.len() as u64, "warning")),
        critical => (Tone::Bad, counted(critical as u64, "critical finding")),
    }
}

fn pill(console: &Console) -> Markup {
    let (tone, words) = verdict(&console.monitor.health());
    html! { a.pill.(tone.class()) href="./" { (tone.icon()) (words) } }
}

pub fn status(console: &Console) -> Part {
    Part::from(pill(console)).then(1000, Link::to("status.part"))
}

fn refusal(console: &Console, status: StatusCode, title: &str, content: Markup) -> Reply {
    Reply::Page(
        status,
        document(console, None, title, html! { h1.unseen { (title) } section.card { (content) } }),
    )
}

pub fn not_found(console: &Console) -> Reply {
    let content =
        empty(Icon::SEARCH, "The console has no such page", html! { a href="./" { "Go to the overview" } });
    refusal(console, StatusCode::NOT_FOUND, "Not found", content)
}

pub fn read_only(console: &Console) -> Reply {
    let content = empty(
        Icon::LOCK,
        "This console is read-only",
        html! { "To change keys, start it with " code { "--write" } "." },
    );
    refusal(console, StatusCode::FORBIDDEN, "Read-only", content)
}
