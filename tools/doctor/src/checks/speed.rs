//! Checks the pace: syncs, round trips, lag and changes of leader.
//!
//! The members' histograms and counters begin at their start. A finding needs several bad samples, so that one slow
//! moment is none, and a sign of the trouble in this survey. Without that sign it is a note.

use client::metrics::Histogram;
use notation::hex;
use terminal::grouped;

use crate::{
    report::{Finding, Report, Severity, Step},
    shell::{Shell, Steps as _},
    survey::{Answer, Member, Survey},
};
use terminal::span;

const SYNCS: &str = "etcd_disk_wal_fsync_duration_seconds";
const TAIL_LIMIT: SyncLimit = SyncLimit { share: 0.01, bound: 0.512 };
const MEDIAN_LIMIT: SyncLimit = SyncLimit { share: 0.5, bound: 0.064 };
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

/// Syncs are slow if more than `share` of them take over `bound` seconds, which is the bound of a histogram's bucket.
struct SyncLimit {
    share: f64,
    bound: f64,
}

/// In the last `seconds`, this `share` of the syncs took over `bound` seconds.
struct SlowSyncs {
    share: f64,
    bound: f64,
    seconds: f64,
}

/// Judges the syncs between the readings, or else all since the member's start.
fn slow_syncs(member: &Member, answer: &Answer, now: i64) -> Option<SlowSyncs> {
    let [first, last] =
        [&answer.first, &answer.last].map(|it| Some(it.metrics.as_ref().ok()?.histogram(SYNCS, |_| true)));
    let judge = |syncs: &Histogram, seconds: f64| {
        [TAIL_LIMIT, MEDIAN_LIMIT].into_iter().find_map(|SyncLimit { share, bound }| {
            let slow = syncs.count_above(bound);
            (slow >= SYNCS_MIN && slow > share * syncs.count()).then(|| SlowSyncs {
                share: slow / syncs.count(),
                bound,
                seconds,
            })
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
        let Some(SlowSyncs { share, bound, seconds }) = slow_syncs(member, answer, survey.now) else {
            continue;
        };
        let name = member.label();
        let percent = share * 100.0;
        let message = format!(
            "{percent:.0} % of {name}'s WAL fsyncs in the last {} took over {:.0} ms",
            span(seconds),
            bound * 1000.0
        );

        // `move-leader` must reach the leader, and a shared endpoint may lead to any member.
        let can_hand_over = member.is_leader() && !answer.is_shared;
        let successor = if can_hand_over { survey.answering().find(is_fit) } else { None };
        let hand_over = successor
            .map(|(it, _)| shell.run(&format!("etcdctl move-leader {}", hex(it.id)), &[&answer.endpoint]));
        let advice = Step::note(
            "Move its data to a faster disk, or take other load off this one (docs/tuning.md#choose-a-disk). Then:",
        );
        let finding =
            Finding::new("slow-sync", Severity::Warning, message).about([member]).figure(percent, "percent");

        let [seconds, count] =
            ["sum", "count"].map(|part| answer.growth(&format!("{SYNCS}_{part}"), |_| true));
        let is_fast = seconds.zip(count).is_some_and(|(seconds, count)| seconds < count * MEDIAN_LIMIT.bound);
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

/// Two members whose round trips mostly exceed `floor`. That and the `heartbeat` interval are in milliseconds.
struct SlowLink<'a> {
    from: &'a Member,
    to: &'a Member,
    floor: f64,
    heartbeat: f64,
}

pub fn round_trips(survey: &Survey, _: &Shell, report: &mut Report) {
    let pairs = survey.members.iter().flat_map(|from| survey.members.iter().map(move |to| (from, to)));
    let slow = pairs.filter(|(_, to)| survey.is_running(to) == Some(true)).filter_map(|(from, to)| {
        // The samples are smoothed, so one pause of a peer raises many. A slow network shows in both directions.
        let floor = round_trip_floor(from, to)?.min(round_trip_floor(to, from).unwrap_or(f64::INFINITY));
        let heartbeat = milliseconds(from, "heartbeat-interval", 100.0);
        (floor >= heartbeat).then_some(SlowLink { from, to, floor, heartbeat })
    });
    let slowest = slow.max_by(|a, b| a.floor.total_cmp(&b.floor));
    let Some(SlowLink { from, to, floor, heartbeat }) = slowest else { return };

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

    let is_fast = |member: &Member| match &member.answer {
        Some(Answer { passage: Some(Ok(took)), .. }) => took.as_secs_f64() * 1000.0 < floor,
        _ => false,
    };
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
        let Some(entries) = entries else { continue };
        if report.names(&["member-returning"], member) {
            continue;
        }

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

/// The changes of leader that a member has seen in its `uptime`, which is in seconds.
struct LeaderChanges<'a> {
    member: &'a Member,
    changes: f64,
    uptime: f64,
}

pub fn leader_changes(survey: &Survey, _: &Shell, report: &mut Report) {
    let frequent = survey.answering().filter_map(|(member, answer)| {
        // The first leader that a member sees is no change.
        let changes = answer.last.metric("etcd_server_leader_changes_seen_total")? - 1.0;
        let uptime = member.uptime(survey.now)?;
        (changes > CHANGES_MAX.max(uptime / 3600.0)).then_some(LeaderChanges { member, changes, uptime })
    });
    let most = frequent.max_by(|a, b| a.changes.total_cmp(&b.changes));
    let Some(LeaderChanges { member, changes, uptime }) = most else { return };

    let message = format!("{} has seen {changes} leader changes in {}", member.label(), span(uptime));
    let advice = Step::note(
        "Unless you have caused these leader changes, look for pauses of the disks, CPUs or network. To \
         tolerate such pauses:",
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
