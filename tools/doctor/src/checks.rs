//! Turns a survey into findings. The thresholds follow `packaging/helm/alerts/alerts.yaml` where it has one.

mod backup;
mod choice;
mod clock;
mod data;
mod host;
mod limits;
mod links;
mod log;
mod memory;
mod order;
mod quorum;
mod returns;
mod secret;
pub mod security;
mod space;
mod speed;

use crate::{report::Report, shell::Shell, survey::Survey};
pub use data::require_hashes;
pub(crate) use limits::nearly_full;
pub use quorum::repair_step;
pub use speed::backlog;

type Check = fn(&Survey, &Shell, &mut Report);

/// A cause comes before its symptoms, and findings of one severity keep this order.
const CHECKS: &[Check] = &[
    clock::differences,
    security::certificates,
    security::own_certificates,
    secret::files,
    secret::rotation,
    quorum::endpoints,
    links::causes,
    links::own_certificates,
    links::server_certificates,
    log::strays,
    log::refusing_members,
    log::hung_disks,
    host::descriptors,
    space::disks,
    returns::repeated_snapshots,
    returns::returning,
    quorum::margin,
    quorum::participation,
    log::passages,
    links::pairs,
    data::hashes,
    data::revisions,
    data::mismatch,
    data::corruption,
    space::unequal_quotas,
    space::quota,
    space::refused_compactions,
    space::compaction,
    limits::fullness,
    limits::rules,
    limits::moves,
    memory::waits,
    memory::evictions,
    memory::refusals,
    speed::syncs,
    speed::round_trips,
    speed::lag,
    speed::leader_changes,
    quorum::learners,
    quorum::size,
    data::versions,
    security::ports,
    security::root_password,
    security::audit,
    backup::prospect,
    host::past_damage,
    host::old_data,
];

/// Runs all checks.
#[must_use]
pub fn diagnose(survey: &Survey, shell: &Shell) -> Report {
    let mut report = Report::of(survey);
    gaps(survey, &mut report);
    for check in CHECKS {
        check(survey, shell, &mut report);
    }
    order::hold_back(&mut report);
    report
}

/// Lists the missing facts that several checks need.
fn gaps(survey: &Survey, report: &mut Report) {
    if survey.answering().next().is_none() {
        return;
    }

    if let Some(reason) = &survey.login_error {
        report.skip("login", None, reason);
    }
    if let Some(reason) = &survey.list_error {
        report.skip(
            "member-list",
            None,
            format!("{reason}; only the given endpoints were asked, and any other members are assumed to be voters"),
        );
    }

    for (member, answer) in survey.answering() {
        if let Err(reason) = &answer.last.status {
            report.skip(
                "status",
                Some(member),
                format!(
                    "{reason}; the metrics are used instead, but before etcd 3.6 they do not show the alarms"
                ),
            );
        }

        if let Err(reason) = &answer.last.metrics {
            report.skip(
                "metrics",
                Some(member),
                format!("{reason}; the checks of latency, leader changes, compaction and disks need the metrics, so add any \
                         URL that serves HTTP to --endpoints"),
            );
        } else if let Err(reason) = &answer.last.variables {
            report.skip("flags", Some(member), reason);
        }
    }
}

#[cfg(test)]
mod tests;
