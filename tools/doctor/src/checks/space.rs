//! Checks the room for data: the disks, the quota and the compaction.

use notation::si_size;
use terminal::{argument, grouped};

use crate::{
    report::{Finding, Report, Severity, Step},
    shell::{Shell, Steps as _},
    survey::{Answer, Disk, Member, Reading, Survey},
};
use terminal::span;

/// The share of the quota from which a database file is a warning. The members log at this share and at the next.
const QUOTA_WARNING_SHARE: f64 = 0.8;
const QUOTA_CRITICAL_SHARE: f64 = 0.9;
/// The free share of a disk at which it is a warning.
const DISK_WARNING_SHARE: f64 = 0.1;
const DISK_CRITICAL_SHARE: f64 = 0.05;
/// A disk is never a finding with room for this much log, and for twice the quota: the database, and its copy.
const LOG_BYTES: f64 = 1e9;
/// Growth is a warning if it reaches the quota within this many seconds.
const FORECAST_SECONDS: f64 = 3600.0;
/// Below this share of the quota, growth is no warning: any burst of writes would be one.
const FORECAST_SHARE_MIN: f64 = 0.1;
/// This share applies instead if the growth was measured only between the doctor's two readings, as on Go etcd.
const MEASURED_FORECAST_SHARE_MIN: f64 = 0.5;
/// Below this share of the quota, a database under the alarm NOSPACE has room again.
const AMPLE_SHARE: f64 = 0.5;
/// A refused compaction is reported for this many seconds, which allows for a client that compacts once an hour.
const REFUSAL_SECONDS_MAX: f64 = 2.0 * 3600.0;
/// Compaction counts as missing after this many seconds without one, which allows for a daily job.
const COMPACTION_SECONDS_MAX: f64 = 25.0 * 3600.0;
/// History is a warning from this many old versions.
const OLD_VERSIONS_MIN: f64 = 10_000.0;
/// Fewer old versions are a warning too if the database uses this share of its quota.
const LARGE_DATABASE_SHARE: f64 = 0.25;
/// A smaller share of the database is not worth the history that a compaction discards.
const HISTORY_SHARE_MIN: f64 = 0.1;

fn size(bytes: i64) -> String {
    si_size(bytes.unsigned_abs())
}

pub fn disks(survey: &Survey, _: &Shell, report: &mut Report) {
    for (member, answer) in survey.answering() {
        if answer.last.metrics.is_err() {
            continue;
        }
        let Some(Disk { name: disk, free_bytes: free, free_share: share }) = answer.last.fullest_disk()
        else {
            report.skip(
                "disk",
                Some(member),
                "the member does not report its free space; run df on its host",
            );
            continue;
        };

        let is_ample =
            answer.last.quota_bytes().is_some_and(|quota| quota > 0 && free > 2.0 * quota as f64 + LOG_BYTES);
        if share > DISK_WARNING_SHARE || is_ample {
            continue;
        }

        let wal_dir = if disk == "wal" { member.flag("wal-dir") } else { None };
        let directory = wal_dir.or(member.flag("data-dir"));
        let place = directory.map_or_else(|| "its data".into(), argument);
        let message = format!(
            "the disk of {}'s {disk} has {} free ({:.1} %)",
            member.label(),
            size(free as i64),
            share * 100.0
        );
        let advice = format!(
            "On its host, free or add space on the file system of {place}. Delete nothing under member/."
        );
        let finding = Finding::new("disk-full", Severity::critical_if(share <= DISK_CRITICAL_SHARE), message);
        report.add(finding.about([member]).figure(free, "bytes").fix([Step::note(advice)]));
    }
}

/// The members that answer, with their quota. No quota is the highest.
fn quotas(survey: &Survey) -> impl Iterator<Item = (&Member, i64)> {
    let quota =
        |answer: &Answer| answer.last.quota_bytes().map(|bytes| if bytes < 0 { i64::MAX } else { bytes });
    survey.answering().filter_map(move |(member, answer)| Some((member, quota(answer)?)))
}

fn quota_flag(bytes: i64) -> Vec<String> {
    vec![format!("--quota-backend-bytes={}", if bytes == i64::MAX { -1 } else { bytes })]
}

pub fn unequal_quotas(survey: &Survey, shell: &Shell, report: &mut Report) {
    let bytes = || quotas(survey).map(|(_, bytes)| bytes);
    let (Some(lowest), Some(highest)) = (bytes().min(), bytes().max()) else { return };
    if lowest == highest {
        return;
    }

    let low = || quotas(survey).filter(|(_, bytes)| *bytes < highest);
    let is_above = |member: &Member, quota: i64| {
        member.reading().and_then(Reading::file_bytes).unwrap_or(0) as f64
            >= QUOTA_CRITICAL_SHARE * quota as f64
    };
    let alarms = survey.alarms("NOSPACE");
    let is_cause = low().any(|(member, quota)| {
        (alarms.contains(&member.id) || is_above(member, quota)) && !is_above(member, highest)
    });

    let list: Vec<String> =
        low().map(|(member, bytes)| format!("{} on {}", size(bytes), member.label())).collect();
    let others = if highest == i64::MAX { "none".into() } else { size(highest) };
    let message = format!(
        "the quota is {}, but {others} on the others; reaching the lowest quota stops all writes",
        list.join(", ")
    );

    let disarm =
        (is_cause && !alarms.is_empty()).then(|| shell.run("etcdctl alarm disarm", &survey.endpoints()));
    let members = || low().map(|(member, _)| member);
    let finding = Finding::new("unequal-quotas", Severity::critical_if(is_cause), message).about(members());
    report.add(
        finding
            .figure(lowest as f64, "bytes")
            .fix([Step::restart(members(), quota_flag(highest))])
            .fix(disarm),
    );
}

/// Seconds until the file reaches the quota, by the member's own estimate or else by the growth between the readings.
fn full_in(answer: &Answer, quota: i64) -> Option<f64> {
    let before = answer.first.file_bytes()?;
    let now = answer.last.file_bytes()?;
    let measured = (now > before)
        .then(|| (quota - now).max(0) as f64 * answer.interval.as_secs_f64() / (now - before) as f64);
    own_estimate(answer).or(measured)
}

fn own_estimate(answer: &Answer) -> Option<f64> {
    answer.last.metric("quorate_db_full_in_seconds").filter(|seconds| *seconds >= 0.0)
}

/// The share of its quota that a member's database file takes.
struct QuotaUse<'a> {
    member: &'a Member,
    answer: &'a Answer,
    quota: i64,
    share: f64,
}

pub fn quota(survey: &Survey, shell: &Shell, report: &mut Report) {
    let files = quotas(survey).filter_map(|(member, quota)| {
        let answer = member.answer.as_ref()?;
        Some(QuotaUse { member, answer, quota, share: answer.last.file_bytes()? as f64 / quota as f64 })
    });
    let fullest = files.max_by(|a, b| a.share.total_cmp(&b.share));
    let Some(QuotaUse { member, answer, quota, share }) = fullest else { return };

    let file = answer.last.file_bytes().unwrap_or(0);
    let used = answer.last.used_bytes().unwrap_or(0);
    let limit = if quota == i64::MAX {
        "no quota".into()
    } else {
        format!("{:.0} % of its quota of {}", share * 100.0, size(quota))
    };
    let mut message =
        format!("the database of {} has {} ({} in use), {limit}", member.label(), size(file), size(used));

    let is_raised = !survey.alarms("NOSPACE").is_empty();
    let seconds = full_in(answer, quota);
    if !is_raised && let Some(seconds) = seconds {
        message += &format!("; at its present growth it will be full in {}", span(seconds));
    }

    let share_min =
        if own_estimate(answer).is_some() { FORECAST_SHARE_MIN } else { MEASURED_FORECAST_SHARE_MIN };
    let finding = match seconds {
        _ if is_raised => {
            let message = format!("the alarm NOSPACE is raised, so the cluster refuses writes; {message}");
            Finding::new("alarm-nospace", Severity::Critical, message).figure(share * 100.0, "percent")
        }
        _ if share >= QUOTA_WARNING_SHARE => {
            Finding::new("quota-near", Severity::critical_if(share >= QUOTA_CRITICAL_SHARE), message)
                .figure(share * 100.0, "percent")
        }
        Some(seconds) if seconds < FORECAST_SECONDS && share >= share_min => {
            Finding::new("quota-soon", Severity::Warning, message).figure(seconds, "seconds")
        }
        _ => return,
    };

    if report.findings.iter().any(|it| it.id == "unequal-quotas" && it.severity == Severity::Critical) {
        report
            .add(finding.about([member]).fix([Step::note("To fix this, give all members the same quota.")]));
        return;
    }

    let disarm = is_raised.then(|| shell.run("etcdctl alarm disarm", &survey.endpoints()));
    let usage = Step::offer(
        "To see which keys take the space:",
        &shell.line("quorate usage", &survey.endpoints(), &[]),
    );
    let steps = if is_raised && share < AMPLE_SHARE {
        // There is room again, and only the alarm is left.
        Vec::new()
    } else if member.is_learner && used < file / 2 {
        vec![defragment_offline(survey, member)]
    } else {
        make_room(survey, shell, &answer.last, quota)
    };
    report.add(finding.about([member]).fix(steps).fix(disarm).fix([usage]));
}

fn defragment_offline(survey: &Survey, learner: &Member) -> Step {
    let directory = learner.flag("data-dir").or(survey.local_data_dir.as_deref());
    Step::note(format!(
        "A learner refuses a defragmentation. Stop it, run `etcdutl defrag --data-dir {}` on its host, and start it.",
        directory.map_or_else(|| "DIR".to_owned(), terminal::argument)
    ))
}

/// The least number of versions that a compaction would discard, if each revision wrote one key.
fn old_versions(reading: &Reading) -> Option<f64> {
    let compacted = reading.metric("etcd_debugging_mvcc_compact_revision")?;
    Some(reading.revision()? as f64 - compacted.max(1.0) - reading.metric("etcd_debugging_mvcc_keys_total")?)
}

fn compact(survey: &Survey, shell: &Shell) -> [Step; 1] {
    let served = survey.answering().filter(|(member, answer)| !member.is_learner && answer.last.has_leader());
    let revision = served.filter_map(|(_, answer)| answer.last.revision()).max().unwrap_or(0);
    let command = shell.run_long(&format!("etcdctl compaction --physical {revision}"), &survey.endpoints());
    [command.only("If you no longer need the old revisions, which `quorate undo` and lagging watchers use:")]
}

/// Defragments a file that is half free, else discards history if there may be some, else defragments or raises the quota.
fn make_room(survey: &Survey, shell: &Shell, reading: &Reading, quota: i64) -> Vec<Step> {
    let mut defragment = shell.run_long("etcdctl defrag", &survey.endpoints());
    if survey.members.iter().any(|member| member.answer.as_ref().is_none_or(|answer| answer.is_shared)) {
        defragment = defragment.only("With each member's own URL in --endpoints:");
    }

    let used = reading.used_bytes().unwrap_or(0);
    let compacted = reading.metric("etcd_debugging_mvcc_compact_revision").filter(|revision| *revision > 0.0);
    let part = |name: &str| {
        let mut parts = reading.metrics.as_ref().ok()?.samples("quorate_db_part_bytes");
        parts.find(|sample| sample.label("part") == name).map(|sample| sample.value)
    };
    let has_history = match compacted {
        // Quorate measures both parts of a file that is nearly full.
        _ if part("data") > Some(0.0) => part("history") > Some(HISTORY_SHARE_MIN * used as f64),
        Some(revision) => reading.revision().is_some_and(|now| now as f64 > revision),
        None => old_versions(reading).is_none_or(|count| count > 0.0),
    };

    let larger = quota.max(used).saturating_mul(2);
    if used < reading.file_bytes().unwrap_or(0) / 2 {
        vec![defragment]
    } else if has_history {
        let otherwise = format!(
            "If that frees too little, delete keys, or restart all members with {}.",
            quota_flag(larger)[0]
        );
        compact(survey, shell).into_iter().chain([defragment, Step::note(otherwise)]).collect()
    } else {
        let low = quotas(survey).filter(|(_, bytes)| *bytes < larger).map(|(member, _)| member);
        vec![
            Step::note(
                "A compaction would free little. But a defragmentation may free space, because it repacks \
                 half-empty pages, which count as in use:",
            ),
            defragment,
            Step::note("If that frees too little, delete keys, or raise the quota:"),
            Step::restart(low, quota_flag(larger)),
        ]
    }
}

/// Reports the client whose compaction was refused last, unless something else has compacted since.
pub fn refused_compactions(survey: &Survey, shell: &Shell, report: &mut Report) {
    let ages = survey.answering().filter_map(|(member, answer)| {
        let age = answer.last.metric("quorate_compaction_refused_age_seconds")?;
        let compacted_at = answer.last.metric("etcd_debugging_mvcc_db_compaction_last").unwrap_or(0.0);
        (age < REFUSAL_SECONDS_MAX && compacted_at < survey.now as f64 - age).then_some((member, age))
    });
    let Some((member, age)) = ages.min_by(|(_, a), (_, b)| a.total_cmp(b)) else { return };

    let client =
        member.clients.as_ref().and_then(|clients| Some(&clients.refused_compaction.as_ref()?.client));
    let user = client.and_then(|client| client.user.as_ref());
    let message = format!(
        "{} has refused a compaction of {} {} ago, because only the role root may compact",
        member.label(),
        client.map_or("a client".into(), super::memory::describe),
        span(age)
    );

    let grant = format!("etcdctl user grant-role {} root", user.map_or("USER".into(), argument));
    let steps = [
        shell
            .run(&grant, &survey.endpoints())
            .only("If this client is the only one, such as the kube-apiserver that owns the cluster:"),
        Step::note(
            "On a shared cluster, let the members compact instead, and give each kube-apiserver --etcd-compaction-interval=0 \
             (docs/share.md#decide-who-compacts).",
        ),
    ];
    let is_needed = !survey.members.iter().any(Member::compacts_automatically);
    let finding = Finding::new("compaction-refused", Severity::Warning, message);
    report.add_if(is_needed, finding.about([member]).figure(age, "seconds").fix(steps));
}

pub fn compaction(survey: &Survey, shell: &Shell, report: &mut Report) {
    // The leader compacts. If it does not answer, a follower has the same history.
    let Some(leader) = survey.leader().or(survey.answering().next().map(|(member, _)| member)) else {
        return;
    };
    let (Some(reading), Some(uptime)) = (leader.reading(), leader.uptime(survey.now)) else { return };
    let (Some(old), Some(keys)) = (old_versions(reading), reading.metric("etcd_debugging_mvcc_keys_total"))
    else {
        return;
    };

    let is_never = reading.metric("etcd_debugging_mvcc_compact_revision") <= Some(0.0);
    // etcd 3.4 only counts its compactions.
    let idle = match reading.metric("etcd_debugging_mvcc_db_compaction_last") {
        Some(last) => uptime.min(survey.now as f64 - last),
        None if reading.metric("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count")
            == Some(0.0) =>
        {
            uptime
        }
        None => 0.0,
    };

    let is_large = reading
        .used_bytes()
        .zip(reading.quota_bytes())
        .is_some_and(|(used, quota)| quota > 0 && used as f64 >= LARGE_DATABASE_SHARE * quota as f64);
    let is_missing = if idle > COMPACTION_SECONDS_MAX {
        is_large || old >= OLD_VERSIONS_MIN
    } else {
        is_never && is_large
    };
    if leader.compacts_automatically() || !is_missing || old <= keys {
        return;
    }

    let when = if is_never {
        "has never been compacted".into()
    } else {
        format!("was not compacted for {}", span(idle))
    };
    let message = format!("the history {when}, and holds at least {} old versions", grouped(old as u64));
    let restart = Step::restart(
        &survey.members,
        vec!["--auto-compaction-mode=periodic".into(), "--auto-compaction-retention=1h".into()],
    );
    let finding = Finding::new("no-compaction", Severity::Warning, message).figure(old, "versions");
    report.add(finding.fix(compact(survey, shell)).fix([restart]));
}
