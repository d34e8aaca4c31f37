//! Holds back the steps that are safe alone, but not beside another finding.

use crate::report::{Report, Step};

const WEAK_QUORUM: [&str; 4] = ["quorum-lost", "no-leader", "member-down", "member-cut-off"];
const BAD_DATA: [&str; 2] = ["hash-mismatch", "alarm-corrupt"];

/// A restart or a defragmentation takes a voter out, and a promotion raises the quorum.
fn needs_margin(step: &Step) -> bool {
    matches!(step, Step::Restart { .. }) || runs(step, &["etcdctl defrag", "etcdctl member promote"])
}

/// `alarm disarm` ends all alarms, and a compaction removes the evidence.
fn needs_sound_data(step: &Step) -> bool {
    runs(step, &["etcdctl alarm disarm", "etcdctl compaction", "etcdctl defrag"])
}

fn runs(step: &Step, commands: &[&str]) -> bool {
    matches!(step, Step::Run { command } if commands.iter().any(|words| command.contains(words)))
}

pub fn hold_back(report: &mut Report) {
    hold(report, &WEAK_QUORUM, needs_margin);
    hold(report, &BAD_DATA, needs_sound_data);
}

/// While a finding of `causes` exists, every other fix ends before its first harmful step.
fn hold(report: &mut Report, causes: &[&str], is_harmful: fn(&Step) -> bool) {
    let Some(cause) = report.findings.iter().map(|finding| finding.id).find(|id| causes.contains(id)) else {
        return;
    };
    // A certificate or a hanging member may be the reason for the cause.
    let is_exempt = |id: &str| causes.contains(&id) || id.starts_with("certificate-") || id == "member-hangs";
    for finding in report.findings.iter_mut().filter(|finding| !is_exempt(finding.id)) {
        if let Some(at) = finding.fix.iter().position(is_harmful) {
            finding.fix.truncate(at);
            finding
                .fix
                .push(Step::note(format!("Fix {cause} first; the doctor then prints the remaining steps.")));
        }
    }
}
