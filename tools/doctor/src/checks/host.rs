//! Checks a member's process and its past: descriptors, repairs, failed reads and old data.

use crate::{
    report::{Finding, Report, Severity, Step},
    shell::Shell,
    survey::Survey,
};
use terminal::span;

/// A member keeps this many descriptors for itself, and accepts no client beyond the rest.
const RESERVED_DESCRIPTORS: f64 = 150.0;
/// The used share of the other descriptors from which the doctor warns.
const DESCRIPTORS_WARNING_SHARE: f64 = 0.8;
const DESCRIPTORS_CRITICAL_SHARE: f64 = 0.95;
/// A repair or a failed read is noted for a week.
const MEMORY_SECONDS: f64 = 7.0 * 86_400.0;

pub fn descriptors(survey: &Survey, _: &Shell, report: &mut Report) {
    for (member, answer) in survey.answering() {
        let [Some(open), Some(limit)] =
            ["process_open_fds", "process_max_fds"].map(|name| answer.last.metric(name))
        else {
            continue;
        };

        let share = open / (limit - RESERVED_DESCRIPTORS).max(1.0);
        if share >= DESCRIPTORS_WARNING_SHARE {
            let message = format!(
                "{} uses {open} of its {limit} file descriptors, and reserves the last {RESERVED_DESCRIPTORS} for itself",
                member.label()
            );
            let advice = "On its host, look for a client that leaks connections (ss -tn), or raise the limit (LimitNOFILE, ulimit -n).";
            let finding = Finding::new(
                "descriptors",
                Severity::critical_if(share >= DESCRIPTORS_CRITICAL_SHARE),
                message,
            );
            report.add(finding.about([member]).figure(open, "descriptors").fix([Step::note(advice)]));
        }
    }
}

pub fn past_damage(survey: &Survey, _: &Shell, report: &mut Report) {
    for (member, answer) in survey.answering() {
        let recent_age = |metric| {
            let time = answer.last.metric(metric).filter(|at| *at > 0.0)?;
            Some((survey.now as f64 - time).max(0.0)).filter(|age| *age < MEMORY_SECONDS)
        };
        let message = |event, age| format!("{} {event} {} ago; check its disk", member.label(), span(age));

        if let Some(age) = recent_age("quorate_last_repair_timestamp_seconds") {
            let note = Finding::new("repaired", Severity::Warning, message("repaired corrupted data", age));
            report.notes.push(note.about([member]).figure(age, "seconds"));
        }
        if let Some(age) = recent_age("quorate_last_failed_read_timestamp_seconds") {
            let note =
                Finding::new("read-failed", Severity::Warning, message("could not read its files", age));
            report.notes.push(note.about([member]).figure(age, "seconds"));
        }
    }
}

pub fn old_data(survey: &Survey, _: &Shell, report: &mut Report) {
    for (member, answer) in survey.answering() {
        if let Some(bytes) = answer.last.metric("quorate_aside_bytes").filter(|bytes| *bytes > 0.0) {
            let message = format!(
                "{} keeps {} of old data in its data directory, under aside/ or as member/snap/db.before-snapshot*; delete it once \
                 you have a new backup and are sure that no writes are missing",
                member.label(),
                notation::si_size(bytes as u64)
            );
            report.notes.push(
                Finding::new("old-data", Severity::Warning, message).about([member]).figure(bytes, "bytes"),
            );
        }
    }
}
