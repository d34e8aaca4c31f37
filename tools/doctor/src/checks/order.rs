//! Holds back the steps that are safe alone, but not beside another finding.

use std::cmp::Reverse;

use super::links::is_out_of_date;
use crate::report::{Finding, Report, Step};

/// These findings say that a member is missing from the quorum, or may be, and not why.
const WEAK_QUORUM: [&str; 7] = [
    "quorum-lost",
    "no-leader",
    "writes-fail",
    "member-down",
    "member-cut-off",
    "member-stalled",
    "member-unknown",
];
const BAD_DATA: [&str; 3] = ["hash-mismatch", "revision-mismatch", "alarm-corrupt"];
/// These findings say why.
const CAUSES: [&str; 6] = [
    "peer-certificate",
    "other-cluster",
    "stale-peer-url",
    "voter-never-started",
    "disk-hung",
    "member-refusing",
];

/// A restart or a defragmentation takes a voter out, and a promotion raises the quorum.
fn needs_margin(step: &Step) -> bool {
    matches!(step, Step::Restart { .. }) || runs(step, &["etcdctl defrag", "etcdctl member promote"])
}

/// `alarm disarm` ends all alarms, and a compaction removes the evidence.
fn needs_sound_data(step: &Step) -> bool {
    runs(step, &["etcdctl alarm disarm", "etcdctl compaction", "etcdctl defrag"])
}

fn runs(step: &Step, commands: &[&str]) -> bool {
    let (_, command) = step.parts();
    commands.iter().any(|words| command.contains(words))
}

/// Replaces the general advice of a symptom if its cause is known.
fn refer_to_causes(report: &mut Report) {
    let is_cause = |finding: &&Finding| CAUSES.contains(&finding.id) || is_out_of_date(finding);
    let causes: Vec<Finding> = report.findings.iter().filter(is_cause).cloned().collect();
    let is_symptom = |id: &str| {
        WEAK_QUORUM.contains(&id)
            || ["no-answer", "member-hangs", "member-returning", "learner-down", "lag", "slow-sync"]
                .contains(&id)
    };

    for symptom in report.findings.iter_mut().filter(|finding| is_symptom(finding.id)) {
        let is_general = ["no-leader", "writes-fail"].contains(&symptom.id);
        let cause_of = |member: &String| {
            causes.iter().find(|it| {
                it.members.contains(member)
                    || symptom.id == "no-answer"
                    || is_general && !it.members.is_empty()
            })
        };

        if let Some([cause, ..]) = symptom.members.iter().map(cause_of).collect::<Option<Vec<_>>>().as_deref()
        {
            symptom.fix =
                vec![Step::note(format!("Fix {} first, because it can cause this finding.", cause.id))];
        }
    }
}

/// A client's certificate, or one that is still valid, has not cost the quorum, and so can wait until that is back.
fn put_quorum_first(report: &mut Report) {
    if report.findings.iter().any(|finding| WEAK_QUORUM.contains(&finding.id)) {
        let can_wait =
            |it: &Finding| it.id == "certificate-expiry" && (it.members.is_empty() || !is_out_of_date(it));
        report.findings.sort_by_key(|finding| (Reverse(finding.severity), can_wait(finding)));
    }
}

pub fn hold_back(report: &mut Report) {
    put_quorum_first(report);
    refer_to_causes(report);
    hold(report, &["disk-hung", "member-repairing", "member-returning"], needs_margin);
    hold(report, &["member-refusing"], needs_margin);
    hold(report, &WEAK_QUORUM, needs_margin);
    hold(report, &BAD_DATA, needs_sound_data);
}

/// While a finding of `causes` exists, every other fix ends before its first harmful step.
fn hold(report: &mut Report, causes: &[&str], is_harmful: fn(&Step) -> bool) {
    let Some(cause) = report.findings.iter().map(|finding| finding.id).find(|id| causes.contains(id)) else {
        return;
    };

    // A certificate, a hanging member or differing data may be the reason for the cause.
    let is_exempt = |id: &str| {
        WEAK_QUORUM.contains(&id)
            || causes.contains(&id)
            || id.starts_with("certificate-")
            || id == "member-hangs"
            || cause == "member-refusing" && BAD_DATA.contains(&id)
    };

    for finding in report.findings.iter_mut().filter(|finding| !is_exempt(finding.id)) {
        if let Some(at) = finding.fix.iter().position(is_harmful) {
            finding.fix.truncate(at);
            finding
                .fix
                .push(Step::note(format!("Fix {cause} first; the doctor then prints the remaining steps.")));
        }
    }
}
