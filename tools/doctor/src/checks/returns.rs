//! Checks the members that the leader brings up to date from its WAL or by snapshots.
//!
//! Such a member may not answer clients yet, so the facts come from its peers' metrics.

use terminal::grouped;

use crate::{
    report::{Finding, Report, Severity, Step},
    shell::Shell,
    survey::{Answer, Member, Reading, Survey},
};

/// One transfer may break by chance, and the second is its repetition.
const SNAPSHOTS_MAX: f64 = 2.0;

/// The entries that `member` lacks, and its step, as the leader's reading shows them.
fn progress<'a>(reading: &'a Reading, member: &Member) -> Option<(u64, &'a str)> {
    let mut samples = reading.metrics.as_ref().ok()?.samples("quorate_member_returning_entries");
    let sample = samples.find(|sample| sample.id("member_id") == Some(member.id))?;
    Some((sample.value as u64, sample.label("step")))
}

pub fn returning(survey: &Survey, _: &Shell, report: &mut Report) {
    let Some(leader) = survey.leader().and_then(|leader| leader.answer.as_ref()) else { return };
    for member in survey.members.iter().filter(|member| survey.is_running(member) != Some(false)) {
        if member.refusal().is_some() {
            continue;
        }

        let Some((entries, step)) = progress(&leader.last, member) else { continue };
        // A member acknowledges entries while it installs a snapshot. In an idle cluster, the leader does not learn of the end.
        if entries == 0 && member.answer.is_some() {
            continue;
        }

        let activity = match step {
            "awaits_snapshot" => "waits for a snapshot",
            "receives_snapshot" => "receives a snapshot",
            "after_snapshot" => "installs a snapshot, or catches up after it",
            _ => "catches up from the leader's WAL",
        };
        let trend = match progress(&leader.first, member) {
            Some((earlier, _)) if earlier != entries => {
                format!(", compared with {} at the start of this check", grouped(earlier))
            }
            _ => String::new(),
        };

        let message = format!("{} {activity}; it lacks {} entries{trend}", member.label(), grouped(entries));
        let advice = "Leave it running, and keep the others up. It may have to install a snapshot first. If \
                      the number of missing entries does not fall after that, check its disk and network \
                      (docs/members.md#a-member-returns).";
        let finding = Finding::new("member-returning", Severity::Warning, message).about([member]);
        report.add(finding.figure(entries as f64, "entries").fix([Step::note(advice)]));
    }
}

/// Go etcd has no count since the member was up to date. But it repeats a failed transfer at once, so one survey sees many.
fn snapshots_in_a_row(sender: &Answer, member: &Member) -> Option<f64> {
    let mut counts = sender.last.metrics.as_ref().ok()?.samples("quorate_member_snapshots_in_a_row");
    match counts.find(|count| count.id("member_id") == Some(member.id)) {
        Some(count) => Some(count.value),
        None => sender.growth("etcd_network_snapshot_send_failures", |it| it.id("To") == Some(member.id)),
    }
}

pub fn repeated_snapshots(survey: &Survey, _: &Shell, report: &mut Report) {
    for (sender, answer) in survey.answering() {
        for member in survey.members.iter().filter(|member| member.refusal().is_none()) {
            let Some(count) = snapshots_in_a_row(answer, member).filter(|count| *count > SNAPSHOTS_MAX)
            else {
                continue;
            };

            let name = member.label();
            let sender = sender.label();
            let message =
                format!("{sender} has begun {count} snapshots for {name}, which is still not up to date");
            let advice = format!(
                "The log of {sender} gives the reason for each. Check that {name} has room and memory for a second \
                 database, and that {sender} has room for its WAL (docs/members.md#if-snapshots-repeat)."
            );
            let finding = Finding::new("snapshots-repeat", Severity::Warning, message).about([member]);
            report.add(finding.figure(count, "snapshots").fix([Step::note(advice)]));
        }
    }
}
