//! The overview. It shows the monitor's record, and so asks the cluster nothing.

mod charts;
mod members;

use doctor::{Finding, KeyComparison, Report, Severity, Step, Survey, survey::Reading};
use maud::{Html, html};
use notation::si_size;
use terminal::{counted, grouped, line, name};

use super::{
    Part, Reply, demo,
    frame::{self, Tab},
    widgets::{Tone, badge, clock, command, fact, notice, number, region},
};
use crate::{
    link::{Link, Params},
    state::{
        Console,
        monitor::{Diagnosis, Health, Record},
    },
};

/// A text from a member is cut after this many characters.
const TEXT_CHARS_MAX: usize = 2000;

pub fn page(console: &Console) -> Reply {
    let content = html! {
        @if let Some(board) = &console.settings.board { (demo::section(board)) }
        (region(&Link::to("overview.part"), content(console)))
    };
    frame::page(console, Tab::Overview, "Overview", content)
}

pub fn part(console: &Console, params: &Params) -> Part {
    let generation = console.monitor.record().generation;
    let part =
        if params.number("seen") == Some(generation) { Part::UNCHANGED } else { content(console).into() };
    part.then(400, Link::to("overview.part").with("seen", generation))
}

fn content(console: &Console) -> Html {
    let record = console.monitor.record();
    let (tone, verdict) = frame::verdict(&record);

    html! {
        section.card.hero.(tone.class()) {
            (tone.icon())
            div.verdict { h1 { (verdict) } p { (summary(console, &record.health)) } }
            @if let Some(survey) = record.health.survey() { (facts(survey, record.revision)) }
        }
        @if record.health.survey().is_some_and(Survey::lacks_login) {
            (notice(
                Tone::Warning,
                "A login is needed for keys, and for some checks.",
                html! { "Start the console with " code { "--user" } "." },
            ))
        }
        @if let Health::Surveyed(diagnosis) = &record.health {
            @let Diagnosis { survey, report } = &**diagnosis;
            @if !report.findings.is_empty() {
                section.card.findings aria-label="Findings" { @for one in &report.findings { (finding(one)) } }
            }
            @for alike in report.notes.chunk_by(|one, next| one.id == next.id) { (note(alike)) }
            (members::section(survey, report))
            (charts::section(&record.series, survey))
            div.pair { (events(&record)) (checks(&record, report, console.monitor.is_checking())) }
        }
    }
}

/// Draws notes with the same ID as one banner. After a restore, for example, each member has nearly the same note.
fn note(alike: &[Finding]) -> Html {
    let Some((first, others)) = alike.split_first() else { return html! {} };
    let body = html! {
        (text(&first.message))
        @if !others.is_empty() {
            details {
                summary { (counted(others.len() as u64, "similar note")) }
                ul { @for other in others { li { (text(&other.message)) } } }
            }
        }
    };
    notice(Tone::Plain, "Note:", body)
}

/// Escapes a text that a member has had a say in.
fn text(text: &str) -> String {
    match text.char_indices().nth(TEXT_CHARS_MAX) {
        Some((cut, _)) => line(&text[..cut]) + "…",
        None => line(text),
    }
}

fn summary(console: &Console, health: &Health) -> String {
    let endpoints = || console.settings.config.endpoints.iter().map(name).collect::<Vec<_>>().join(", ");
    let Diagnosis { survey, report } = match health {
        Health::Unknown => return format!("At {}.", endpoints()),
        Health::Refused(reason) => {
            return format!("{}. Start the console with other credentials.", text(&reason.to_string()));
        }
        Health::Surveyed(diagnosis) => &**diagnosis,
    };

    let answering = survey.answering().count();
    let all = counted(survey.members.len() as u64, "member");
    if answering == 0 {
        return format!("The console keeps asking {}.", endpoints());
    }

    let voters = survey.members.iter().filter(|member| !member.is_learner);
    let is_failing = |it| {
        report.names(
            &[
                "member-hangs",
                "member-stalled",
                "member-refusing",
                "member-repairing",
                "member-returning",
                "disk-hung",
            ],
            it,
        )
    };
    let serving = voters.clone().filter(|it| {
        it.reading().map_or(survey.is_running(it) == Some(true), Reading::has_leader) && !is_failing(*it)
    });

    let outlook = match serving.count().checked_sub(units::quorum(voters.count())) {
        _ if report.has(&["quorum-lost", "no-leader", "writes-fail", "alarm-corrupt"]) => {
            "No write succeeds.".into()
        }
        _ if report.has(&["alarm-nospace"]) => "Reads and deletions still work.".into(),
        None => "It is unknown whether a majority runs.".into(),
        Some(0) if survey.members.len() == 1 => {
            "If the only member fails, no other member can take over.".into()
        }
        Some(0) => "One more failure stops the cluster.".into(),
        Some(spare) => format!("The cluster survives the loss of {}.", counted(spare as u64, "voter")),
    };

    let leader =
        survey.leader_id().map(|id| format!(", and {} leads", survey.label_of(id))).unwrap_or_default();
    format!("{answering} of {all} {}{leader}. {outlook}", if answering == 1 { "answers" } else { "answer" })
}

/// `latest` is a revision that may be newer than the survey.
fn facts(survey: &Survey, latest: Option<i64>) -> Html {
    let reading = survey.leader().into_iter().chain(&survey.members).find_map(|member| member.reading());
    html! {
        @if let Some(reading) = reading {
            dl.facts.large {
                @if let Some(keys) = reading.metric("etcd_debugging_mvcc_keys_total") {
                    (fact("Keys", grouped(keys as u64)))
                }
                @if let Some(revision) = reading.revision().max(latest) { (fact("Revision", number(revision))) }
                @if let Some(bytes) = reading.file_bytes() { (fact("Database", si_size(bytes.unsigned_abs()))) }
            }
        }
    }
}

fn finding(finding: &Finding) -> Html {
    let (tone, word) = match finding.severity {
        Severity::Critical => (Tone::Bad, "critical"),
        Severity::Warning => (Tone::Warning, "warning"),
    };
    html! {
        article.finding {
            h2 { (badge(tone, word)) " " (text(&finding.message)) " " code.muted { (finding.id) } }
            @for line in finding.keys.iter().flat_map(KeyComparison::lines) {
                p { (text(&line)) }
            }
            ol {
                @for (advice, words) in finding.fix.iter().map(Step::parts) {
                    li { (text(&advice)) @if !words.is_empty() { (command(&words)) } }
                }
            }
        }
    }
}

fn events(record: &Record) -> Html {
    html! {
        section.card {
            header { h2 { "Events" } }
            @if record.events.is_empty() {
                p.muted { "Nothing has happened to a member since the console was opened." }
            } @else {
                ul.events { @for (time, text) in &record.events { li { time { (clock(*time)) } span { (text) } } } }
            }
        }
    }
}

fn checks(record: &Record, report: &Report, is_checking: bool) -> Html {
    html! {
        section.card {
            header {
                h2 { "Checks" }
                form method="post" action="check" {
                    button disabled[is_checking] { @if is_checking { "Checking…" } @else { "Run all checks" } }
                }
            }
            p.muted {
                "The checks of " code { "quorate doctor" } " run every few seconds."
                @if let Some(time) = record.last_thorough {
                    " Hashes and certificates were last read at " (clock(time)) "."
                }
            }
            @if !report.passed.is_empty() {
                details {
                    summary { "Checks that passed: " (report.passed.len()) }
                    ul.muted { @for proof in &report.passed { li { strong { (proof.check) } ": " (text(&proof.message)) } } }
                }
            }
            @if !report.unchecked.is_empty() {
                details {
                    summary { "Checks that were skipped: " (report.unchecked.len()) }
                    ul.muted {
                        @for gap in &report.unchecked {
                            li {
                                strong { (gap.check) }
                                @if !gap.members.is_empty() { " (" (gap.members.join(", ")) ")" }
                                ": " (text(&gap.reason))
                            }
                        }
                    }
                }
            }
        }
    }
}
