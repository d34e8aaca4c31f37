//! The members: a picture of who follows whom, and a card for each.

use std::f64::consts::TAU;
use terminal::span;

use doctor::{
    Report, Survey, backlog, repair_step,
    survey::{Member, Reading},
};
use maud::{Html, html};
use notation::{hex, si_size};
use terminal::{grouped, name};

use super::text;
use crate::views::widgets::{Tone, badge, bar, fact};

/// More members are not drawn. etcd advises seven at most.
const MEMBERS_MAX: usize = 15;
/// A name in the picture is cut after this many characters.
const LABEL_CHARS_MAX: usize = 12;

struct Seat<'a> {
    member: &'a Member,
    role: &'static str,
    tone: Tone,
    /// True if the member is the leader or follows one.
    is_linked: bool,
}

fn seat<'a>(survey: &Survey, report: &Report, member: &'a Member) -> Seat<'a> {
    let leads = report.members.iter().any(|row| row.id == hex(member.id) && row.role == "leader");
    let is_heard = survey.is_running(member) == Some(true) && !report.names(&["member-hangs"], member);

    let (role, tone) = match member.reading() {
        _ if repair_step(survey, member).is_some() => ("repairing", Tone::Warning),
        None if member.name.is_empty() => ("not started", Tone::Warning),
        None if survey.answering().next().is_none() => ("no answer", Tone::Bad),
        None if is_heard && leads => ("leader", Tone::Good),
        None if is_heard => ("connected", Tone::Plain),
        None if survey.is_running(member) != Some(false) => ("no answer", Tone::Warning),
        None => ("down", Tone::Bad),
        Some(_) if report.names(&["member-stalled", "member-refusing", "disk-hung"], member) => {
            ("stalled", Tone::Bad)
        }
        Some(_) if leads => ("leader", Tone::Good),
        Some(reading) if !reading.has_leader() => ("no leader", Tone::Warning),
        Some(_) if member.is_learner => ("learner", Tone::Plain),
        Some(_) => ("follower", Tone::Plain),
    };

    Seat { member, role, tone, is_linked: member.reading().map_or(is_heard, Reading::has_leader) }
}

pub fn section(survey: &Survey, report: &Report) -> Html {
    let seats: Vec<Seat> =
        survey.members.iter().take(MEMBERS_MAX).map(|member| seat(survey, report, member)).collect();

    html! {
        @if !seats.is_empty() {
            section.card {
                header {
                    h2 { "Members" }
                    @if let Some(id) = &report.cluster_id { span.muted { "Cluster " code { (id) } } }
                }
                div.members { (picture(&seats)) div.cards { @for seat in &seats { (card(survey, report, seat)) } } }
                @if survey.members.len() > MEMBERS_MAX {
                    p.muted { (survey.members.len() - MEMBERS_MAX) " more members are not shown." }
                }
                @for (host, note) in survey.newcomers.iter().take(MEMBERS_MAX) {
                    p.note { span.key { (name(host)) } ": " (text(note)) }
                }
            }
        }
    }
}

fn picture(seats: &[Seat]) -> Html {
    let count = seats.len();
    let radius = (130.0 / seats.len() as f64).min(23.0);
    let place = |index: usize| {
        let angle = TAU * (index as f64 + if count == 2 { 0.5 } else { 0.0 }) / count as f64;
        let reach = if count == 1 { 0.0 } else { 76.0 };
        let middle = if count == 3 { 122.0 } else { 104.0 };
        ((130.0 - 1.1 * reach * angle.sin()).round(), (middle - reach * angle.cos()).round())
    };

    let leader = seats.iter().position(|seat| seat.role == "leader").map(place);
    let roles: Vec<String> =
        seats.iter().map(|seat| format!("{}: {}", seat.member.label(), seat.role)).collect();

    html! {
        svg.picture viewBox="0 0 260 225" role="img" aria-label=(roles.join(", ")) {
            @for (index, seat) in seats.iter().enumerate() {
                @let (x, y) = place(index);
                @if let Some((from_x, from_y)) = leader {
                    line.broken[!seat.is_linked] x1=(from_x) y1=(from_y) x2=(x) y2=(y) {}
                }
            }
            @for (index, seat) in seats.iter().enumerate() {
                @let (x, y) = place(index);
                g.seat.(seat.tone.class()).leader[seat.role == "leader"].silent[seat.member.answer.is_none()]
                    transform=(format!("translate({x} {y})")) {
                    circle r=(radius) {}
                    path transform=(format!("scale({:.2})", radius / 23.0)) d=(glyph(seat)) {}
                    text y=(radius + 16.0) { (short(&seat.member.label())) }
                }
            }
        }
    }
}

fn glyph(seat: &Seat) -> &'static str {
    match (seat.role, seat.tone) {
        ("leader", _) => "M-9 7l-2-13l6 5l5-8l5 8l6-5l-2 13z",
        ("learner", _) => "M-9-3h18v6h-18z",
        (_, Tone::Bad) => "M-6-6l12 12M6-6l-12 12",
        (_, Tone::Warning) => "M0-8v10M0 7.5v.1",
        _ => "M-9-8h18v6h-18zM-9 2h18v6h-18z",
    }
}

/// Keeps the end, in which the names of hosts differ.
fn short(label: &str) -> String {
    let excess = label.chars().count().saturating_sub(LABEL_CHARS_MAX);
    if excess == 0 {
        label.into()
    } else {
        std::iter::once('…').chain(label.chars().skip(excess + 1)).collect()
    }
}

fn card(survey: &Survey, report: &Report, Seat { member, role, tone, .. }: &Seat) -> Html {
    let address = member
        .answer
        .as_ref()
        .map(|answer| &answer.endpoint)
        .or(member.client_urls.first())
        .or(member.peer_urls.first());
    let is_found = |ids: &[&str]| report.names(ids, member);

    html! {
        article.member.(tone.class()) {
            header { h3.key { (member.label()) } (badge(*tone, role)) }
            p.muted.key { (address.map(name).unwrap_or_default()) }
            @if let Some(reading) = member.reading() {
                dl.rows {
                    @let program = match (reading.quorate_version(), reading.is_quorate()) {
                        (Some(own), _) => format!("Quorate {}, as ", name(own)),
                        (None, Some(false)) => "Go etcd ".into(),
                        (None, _) => String::new(),
                    };
                    (fact("Version", format!("{program}{}", reading.version().map_or("unknown".into(), name))))
                    (fact("Lag", lag(survey, member)))
                    @if let Some(seconds) = member.uptime(survey.now) { (fact("Up for", span(seconds))) }
                    (database(reading, is_found(&["quota-near", "quota-soon", "alarm-nospace"])))
                    (disk(reading, is_found(&["disk-full"])))
                }
            } @else {
                p { (text(member.silence.as_ref().map_or("It has not been reached.", |silence| &silence.reason))) }
            }
            @if let Some(note) = member.note.as_deref().or(repair_step(survey, member)) { p.note { (text(note)) } }
        }
    }
}

/// The readings are not of one instant, so only the entries that were committed one reading earlier count.
fn lag(survey: &Survey, member: &Member) -> String {
    let earlier = survey.answering().filter(|(_, answer)| !answer.interval.is_zero());
    let committed = earlier.filter_map(|(_, answer)| answer.first.committed()).max();
    let unapplied = committed
        .zip(member.reading().and_then(Reading::applied))
        .map(|(all, own)| (all - own).max(0).unsigned_abs());

    match unapplied.max(backlog(survey, member)) {
        None => "unknown".into(),
        Some(0) => "none".into(),
        Some(1) => "1 entry".into(),
        Some(entries) => format!("{} entries", grouped(entries)),
    }
}

/// A gauge is red only if the doctor has a finding about it.
fn gauge(label: &str, words: &str, share: f64, is_found: bool) -> Html {
    let bar = bar(&[(if is_found { "bad" } else { "live" }, share)]);
    html! { div { dt { (label) } dd { (words) } dd.wide { (bar) } } }
}

fn database(reading: &Reading, is_found: bool) -> Html {
    let size = |bytes: i64| si_size(bytes.unsigned_abs());
    match (reading.file_bytes(), reading.quota_bytes().filter(|quota| *quota > 0)) {
        (Some(file), Some(quota)) => gauge(
            "Database",
            &format!("{} of {}", size(file), size(quota)),
            file as f64 / quota as f64,
            is_found,
        ),
        (Some(file), None) => fact("Database", size(file)),
        (None, _) => html! {},
    }
}

/// Only Quorate reports its disks.
fn disk(reading: &Reading, is_found: bool) -> Html {
    let Some(disk) = reading.fullest_disk() else { return html! {} };
    let words = format!("{} free, {:.0} %", si_size(disk.free_bytes as u64), disk.free_share * 100.0);
    gauge("Disk", &words, 1.0 - disk.free_share, is_found)
}
