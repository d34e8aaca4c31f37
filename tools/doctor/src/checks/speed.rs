//! Checks the pace: syncs, round trips, lag and changes of leader.
//!
//! The members' histograms and counters begin at their start. A finding needs several bad samples, so that one slow
//! moment is none, and a sign of the trouble in this survey. Without that sign it is a note.

use client::metrics::Histogram;
use notation::hex;
use terminal::grouped;

use super::span;
use crate::{
    report::{Finding, Report, Severity, Step},
    shell::{Shell, Steps as _},
    survey::{Answer, Member, Survey},
};

const SYNCS: &str = "etcd_disk_wal_fsync_duration_seconds";
/// Syncs are slow if more than this share of them takes longer than this many seconds. Both are bounds of buckets.
const SLOW_SYNCS: [(f64, f64); 2] = [(0.01, 0.512), (0.5, 0.064)];
/// The least number of slow syncs for a finding.
const SYNCS_MIN: f64 = 10.0;
/// The least number of round trips for a finding. A member measures two every 30 s.
const ROUND_TRIPS_MIN: f64 = 4.0;
/// A member lags if it has not applied this many of the entries that were committed one reading earlier.
const LAG_ENTRIES: i64 = 1000;
/// A member that does not answer lags from this backlog at the leader. It includes the entries in flight.
const BACKLOG_ENTRIES: u64 = 5000;
/// A member may see this many changes of leader, as in a rolling restart, or one for each hour of its uptime.
const CHANGES_MAX: f64 = 3.0;
/// The longest election timeout that a member accepts, in milliseconds.
const ELECTION_MS_MAX: f64 = 50_000.0;

/// Returns the share of slow syncs, the bound that they exceed, and the seconds in which they happened.
fn slow_syncs(member: &Member, answer: &Answer, now: i64) -> Option<(f64, f64, f64)> {
    let [first, last] =
        [&answer.first, &answer.last].map(|it| Some(it.metrics.as_ref().ok()?.histogram(SYNCS, |_| true)));
    let judge = |syncs: &Histogram, seconds: f64| {
        SLOW_SYNCS.into_iter().find_map(|(share, bound)| {
            let slow = syncs.count_above(bound);
            (slow >= SYNCS_MIN && slow > share * syncs.count())
                .then(|| (slow / syncs.count(), bound, seconds))
        })
    };
    let last = last?;
    first
        .and_then(|first| judge(&last.since(&first), answer.interval.as_secs_f64()))
        .or(judge(&last, member.uptime(now)?))
}

pub fn syncs(survey: &Survey, shell: &Shell, report: &mut Report) {
    let is_fit = |(member, answer): &(&Member, &Answer)| {
        !member.is_learner && answer.last.has_leader() && slow_syncs(member, answer, survey.now).is_none()
    };
    for (member, answer) in survey.answering() {
        let Some((share, bound, seconds)) = slow_syncs(member, answer, survey.now) else { continue };
        let name = member.label();
        let percent = share * 100.0;
        let message = format!(
            "{percent:.0} % of {name}'s log syncs in the last {} took over {:.0} ms",
            span(seconds),
            bound * 1000.0
        );
        let successor = survey.answering().find(is_fit).filter(|_| member.is_leader() && !answer.is_shared);
        let hand_over = successor
            .map(|(it, _)| shell.run(&format!("etcdctl move-leader {}", hex(it.id)), &[&answer.endpoint]));
        let advice = Step::note(
            "Move its data to a faster disk, or take other load off this one (docs/tuning.md). Then:",
        );
        let finding =
            Finding::new("slow-sync", Severity::Warning, message).about([member]).figure(percent, "percent");
        let [seconds, count] =
            ["sum", "count"].map(|part| answer.growth(&format!("{SYNCS}_{part}"), |_| true));
        let is_fast = seconds.zip(count).is_some_and(|(seconds, count)| seconds < count * SLOW_SYNCS[1].1);
        report.add_if(!is_fast, finding.fix(hand_over).fix([advice, Step::restart([member], Vec::new())]));
    }
}

fn milliseconds(member: &Member, flag: &str, default: f64) -> f64 {
    member.flag(flag).and_then(|value| value.parse().ok()).unwrap_or(default)
}

fn timeouts(survey: &Survey, election_ms: f64) -> Step {
    let election = election_ms.min(ELECTION_MS_MAX);
    let flags = vec![
        format!("--heartbeat-interval={:.0}", election / 10.0),
        format!("--election-timeout={election:.0}"),
    ];
    Step::restart(&survey.members, flags)
}

/// The milliseconds that most round trips exceed, or 0 with too few. `None` without the metrics of `from`.
fn round_trip_floor(from: &Member, to: &Member) -> Option<f64> {
    let trips = from
        .metrics()?
        .histogram("etcd_network_peer_round_trip_time_seconds", |it| it.id("To") == Some(to.id));
    Some(if trips.count() >= ROUND_TRIPS_MIN { trips.median_floor() * 1000.0 } else { 0.0 })
}

pub fn round_trips(survey: &Survey, _: &Shell, report: &mut Report) {
    let pairs = survey.members.iter().flat_map(|from| survey.members.iter().map(move |to| (from, to)));
    let slow = pairs.filter(|(_, to)| survey.is_running(to) == Some(true)).filter_map(|(from, to)| {
        // The samples are smoothed, so one pause of a peer raises many. A slow network shows in both directions.
        let floor = round_trip_floor(from, to)?.min(round_trip_floor(to, from).unwrap_or(f64::INFINITY));
        let heartbeat = milliseconds(from, "heartbeat-interval", 100.0);
        (floor >= heartbeat).then_some((from, to, floor, heartbeat))
    });
    let Some((from, to, floor, heartbeat)) = slow.max_by(|a, b| a.2.total_cmp(&b.2)) else { return };
    let message = format!(
        "most round trips between {} and {} take over {floor:.0} ms, and the heartbeat interval appears to be {heartbeat} ms",
        from.label(),
        to.label()
    );
    // Each bucket's bound is twice the one before.
    let steps = [
        Step::note("If the network cannot be faster:"),
        timeouts(survey, (floor * 2.0 / 50.0).ceil() * 500.0),
    ];
    let is_fast = |member: &Member| matches!(&member.answer, Some(Answer { passage: Some(Ok(took)), .. }) if took.as_secs_f64() * 1000.0 < floor);
    report.add_if(
        !(is_fast(from) && is_fast(to)),
        Finding::new("slow-peer", Severity::Warning, message)
            .about([from, to])
            .figure(floor / 1000.0, "seconds")
            .fix(steps),
    );
}

/// The committed entries that the member's log lacks, as the leader sees it. The lesser of both readings counts.
pub fn backlog(survey: &Survey, member: &Member) -> Option<u64> {
    let answer = survey.leader()?.answer.as_ref()?;
    let backlogs =
        [&answer.first, &answer.last].into_iter().flat_map(|it| &it.variables).flat_map(|it| &it.backlogs);
    backlogs.filter(|(id, _)| *id == member.id).map(|(_, entries)| *entries).min()
}

pub fn lag(survey: &Survey, _: &Shell, report: &mut Report) {
    let Some(committed) = survey.answering().filter_map(|(_, answer)| answer.first.committed()).max() else {
        return;
    };
    for member in survey.members.iter().filter(|member| survey.is_running(member) == Some(true)) {
        let (entries, is_stuck) = match &member.answer {
            Some(Answer { first, last, interval, .. }) if !interval.is_zero() => {
                let entries = last
                    .applied()
                    .map(|applied| committed - applied)
                    .filter(|entries| *entries >= LAG_ENTRIES);
                (entries.map(i64::unsigned_abs), first.applied() == last.applied())
            }
            _ => (backlog(survey, member).filter(|entries| *entries >= BACKLOG_ENTRIES), false),
        };
        let Some(entries) = entries.filter(|_| !report.names(&["member-returning"], member)) else {
            continue;
        };
        let outlook = if is_stuck { ", and applies none" } else { "" };
        let message = format!("{} is {} entries behind{outlook}", member.label(), grouped(entries));
        let advice = Step::note(
            "It may be catching up or defragmenting: read its log, and check its disk and network. If this lasts:",
        );
        let finding =
            Finding::new("lag", Severity::Warning, message).about([member]).figure(entries as f64, "entries");
        report.add(finding.fix([advice, Step::restart([member], Vec::new())]));
    }
}

pub fn leader_changes(survey: &Survey, _: &Shell, report: &mut Report) {
    let frequent = survey.answering().filter_map(|(member, answer)| {
        // The first leader that a member sees is no change.
        let changes = answer.last.metric("etcd_server_leader_changes_seen_total")? - 1.0;
        let uptime = member.uptime(survey.now)?;
        (changes > CHANGES_MAX.max(uptime / 3600.0)).then_some((member, changes, uptime))
    });
    let Some((member, changes, uptime)) = frequent.max_by(|a, b| a.1.total_cmp(&b.1)) else { return };
    let message = format!("{} has seen {changes} changes of leader in {}", member.label(), span(uptime));
    let advice = Step::note(
        "Unless you have caused them, look for pauses of the disks, CPUs or network. To outlast such pauses:",
    );
    let longer = timeouts(survey, 3.0 * milliseconds(member, "election-timeout", 1000.0));
    let goes_on = survey
        .answering()
        .any(|(_, it)| it.growth("etcd_server_leader_changes_seen_total", |_| true) > Some(0.0));
    report.add_if(
        goes_on || !survey.has_leader(),
        Finding::new("leader-changes", Severity::Warning, message)
            .about([member])
            .figure(changes, "changes")
            .fix([advice, longer]),
    );
}
