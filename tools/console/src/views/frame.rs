//! The frame of every page: the navigation, and the verdict on the cluster.

use doctor::Severity;
use http::StatusCode;
use maud::{DOCTYPE, Html, html};
use terminal::counted;

use super::{
    Part, Reply,
    widgets::{Icon, Tone, badge, empty, region},
};
use crate::{
    link::Link,
    state::{
        Console,
        monitor::{Health, Record},
    },
};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Tab {
    Overview,
    Keys,
    Leases,
    Users,
    Usage,
    Backups,
}

const TABS: [(Tab, &str, &str); 6] = [
    (Tab::Overview, "./", "Overview"),
    (Tab::Keys, "keys", "Keys"),
    (Tab::Leases, "leases", "Leases"),
    (Tab::Users, "users", "Users"),
    (Tab::Usage, "usage", "Usage"),
    (Tab::Backups, "backups", "Backups"),
];

/// The findings that make the headline, in the order of how much they hurt.
const HEADLINES: [(&str, &str); 20] = [
    ("no-answer", "No member answers"),
    ("quorum-lost", "The quorum is lost"),
    ("no-leader", "There is no leader"),
    ("writes-fail", "Writes do not succeed"),
    ("alarm-corrupt", "Requests are refused"),
    ("alarm-nospace", "Writes are refused: the database is full"),
    ("hash-mismatch", "The members' data differs"),
    ("revision-mismatch", "The members' data differs"),
    ("disk-hung", "A disk hangs"),
    ("member-refusing", "A member refuses clients"),
    ("member-down", "A member is down"),
    ("member-cut-off", "A member is cut off"),
    ("member-stalled", "A member accepts no writes"),
    ("member-repairing", "A member is repairing its data"),
    ("disk-full", "A disk is nearly full"),
    ("limit-reached", "Writes to a prefix are refused"),
    ("quota-near", "The database is nearly full"),
    ("certificate-expiry", "A certificate needs renewal"),
    ("writes-unknown", "It is unknown whether writes succeed"),
    ("member-unknown", "It is unknown whether all members run"),
];

pub fn page(console: &Console, tab: Tab, title: &str, content: Html) -> Reply {
    Reply::Page(StatusCode::OK, document(console, Some(tab), title, content))
}

fn document(console: &Console, current: Option<Tab>, title: &str, content: Html) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (console.settings.label) " · " (title) " · Quorate" }
                link rel="icon" href="icon.svg";
                link rel="stylesheet" href="console.css";
                script src="console.js" {}
            }
            body {
                header.top {
                    a.skip href="#main" { "Skip to the content" }
                    a.brand href="./" { img src="icon.svg" alt="" width="24" height="24"; "Quorate" }
                    strong.cluster { (console.settings.label) }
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
pub fn verdict(record: &Record) -> (Tone, String) {
    let findings = match &record.health {
        Health::Unknown => return (Tone::Plain, "Asking the members".into()),
        Health::Refused(_) => return (Tone::Bad, "The login is refused".into()),
        Health::Surveyed(diagnosis) => &diagnosis.report.findings,
    };

    // The findings are sorted, so the first has the worst severity.
    let hurt = HEADLINES.iter().find(|(id, _)| {
        findings.iter().any(|finding| finding.id == *id && finding.severity == findings[0].severity)
    });
    if let Some((_, words)) = hurt {
        return (
            if findings[0].severity == Severity::Critical { Tone::Bad } else { Tone::Warning },
            (*words).into(),
        );
    }

    match findings.iter().filter(|finding| finding.severity == Severity::Critical).count() {
        0 if findings.is_empty() && record.is_outdated => (Tone::Plain, "Asking the members again".into()),
        0 if findings.is_empty() => (Tone::Good, "All is well".into()),
        0 => (Tone::Warning, counted(findings.len() as u64, "warning")),
        critical => (Tone::Bad, counted(critical as u64, "critical finding")),
    }
}

fn pill(console: &Console) -> Html {
    let (tone, words) = verdict(&console.monitor.record());
    html! { a.pill.(tone.class()) href="./" { (tone.icon()) (words) } }
}

pub fn status(console: &Console) -> Part {
    Part::from(pill(console)).then(1000, Link::to("status.part"))
}

pub fn refusal(console: &Console, status: StatusCode, title: &str, content: Html) -> Reply {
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
