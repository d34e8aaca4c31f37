//! Compares the members' clocks with this host's. Raft and leases do not use them, but certificates, JWTs and backups do.

use crate::{
    report::{Finding, Report, Severity, Step},
    shell::Shell,
    survey::{Member, Survey},
};
use terminal::span;

/// A difference of this many seconds is a warning: a tenth of a JWT's default lifetime.
const WARNING_SECONDS: i64 = 30;
/// From this difference, the certificates of a secret are refused.
const CRITICAL_SECONDS: i64 = 86_400;

/// Under a secret, a wrong clock can keep a member from answering. Its certificate then still tells its day.
fn lead_by_certificate(member: &Member) -> Option<i64> {
    member.handshakes.iter().flat_map(|it| &it.outcome).find_map(|it| {
        let clock = tls::secret::member_clock(&it.chain)?;
        Some(it.at.clamp(*clock.start(), *clock.end()) - it.at)
    })
}

pub fn differences(survey: &Survey, _: &Shell, report: &mut Report) {
    for member in survey.members.iter().chain(&survey.silent) {
        let lead = match member.reading() {
            Some(reading) => reading.variables.as_ref().ok().map(|it| it.clock_lead),
            None => lead_by_certificate(member),
        };
        let Some(lead) = lead.filter(|lead| lead.abs() >= WARNING_SECONDS) else { continue };

        let message = format!(
            "the clock of {} is {}{} {} this host's",
            member.label(),
            if member.answer.is_none() { "at least " } else { "" },
            span(lead.abs() as f64),
            if lead > 0 { "ahead of" } else { "behind" }
        );
        let severity = Severity::critical_if(member.answer.is_none() || lead.abs() >= CRITICAL_SECONDS);
        let advice = Step::note(
            "Compare `date -u` on both hosts, and synchronize the wrong clock. The member needs no restart.",
        );
        report.add(
            Finding::new("wrong-clock", severity, message)
                .about([member])
                .figure(lead as f64, "seconds")
                .fix([advice]),
        );
    }
}
