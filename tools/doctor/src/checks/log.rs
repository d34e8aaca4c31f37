//! Checks that the log takes entries, and that all members follow the same one.

use messages::refusal::ClientRefusal;

use crate::{
    report::{Finding, Report, Severity, Step, names},
    shell::Shell,
    survey::{Answer, CallError, Member, Survey},
};

const LOG_IN: &str = "Give --user, or the certificate of a user.";

/// The error of a member that was asked to put a request through the log, and has tried.
fn failure(answer: &Answer) -> Option<&CallError> {
    answer.passage.as_ref()?.as_ref().err().filter(|error| !error.is_about_login())
}

pub fn passages(survey: &Survey, _: &Shell, report: &mut Report) {
    if report.has(&["no-answer", "quorum-lost", "no-leader"]) {
        return;
    }

    let passed: Vec<&Member> =
        survey.answering().filter(|(_, answer)| answer.has_passed()).map(|(member, _)| member).collect();
    let failed: Vec<(&Member, &CallError)> =
        survey.answering().filter_map(|(it, answer)| Some((it, failure(answer)?))).collect();
    if passed.is_empty() {
        report.add(no_passage(survey, &failed));
        return;
    }

    report.pass("log", format!("a test request went through the raft log on {}", names(passed)));
    refusals(survey, report);

    for (member, error) in failed {
        let causes = ["member-cut-off", "member-refusing", "member-repairing", "member-returning"];
        if !report.names(&causes, member) {
            let message = format!(
                "{} answers, but the test request fails on it and succeeds on other members ({error})",
                member.label()
            );
            let advice =
                "Its clients cannot write. Read its log, and check its disk and its network to the leader.";
            report.add(
                Finding::new("member-stalled", Severity::Critical, message)
                    .about([member])
                    .fix([Step::note(advice)]),
            );
        }
    }
}

/// Reports the voters that turn the caller away, although another has accepted it.
fn refusals(survey: &Survey, report: &mut Report) {
    for (member, answer) in survey.answering() {
        let Some(Err(error)) = &answer.passage else { continue };
        if !error.is_about_login()
            || report.names(&["member-cut-off", "member-repairing", "member-returning"], member)
        {
            continue;
        }

        let name = member.label();
        let finding = if error.0.is_unknown_token() {
            let advice = "Give all members the same --auth-token, with the same key, and check their clocks. A member that has \
                          only just started may not know a simple token.";
            Finding::new(
                "token-refused",
                Severity::Warning,
                format!("{name} refuses a token that another member accepts"),
            )
            .fix([Step::note(advice)])
        } else {
            Finding::new(
                "writes-unknown",
                Severity::Warning,
                format!("it is unknown whether writes succeed at {name}: {error}"),
            )
            .fix([Step::note(LOG_IN)])
        };
        report.add(finding.about([member]));
    }
}

fn no_passage(survey: &Survey, failed: &[(&Member, &CallError)]) -> Finding {
    // A login goes through the log too.
    if let Some(error) = failed.first().map(|(_, error)| error.to_string()).or(survey.login_error.clone()) {
        let message = format!("there is a leader, but no test request goes through the raft log ({error})");
        let advice = "A majority must sync each write: check the disks of the voters, and the network between them. \
                      If they are only slow, raise --command-timeout.";
        return Finding::new("writes-fail", Severity::Critical, message)
            .about(failed.iter().map(|(member, _)| *member))
            .fix([Step::note(advice)]);
    }

    let (reason, advice) = match survey.answering().find_map(|(_, it)| it.passage.as_ref()?.as_ref().err()) {
        Some(refusal) => (refusal.to_string(), LOG_IN),
        None => ("no voter answers".into(), "Add a voting member's gRPC URL to --endpoints."),
    };
    Finding::new(
        "writes-unknown",
        Severity::Warning,
        format!("it is unknown whether writes succeed: {reason}"),
    )
    .fix([Step::note(advice)])
}

/// Finds a member that has founded a cluster of its own, as an emptied first member does.
pub fn strays(survey: &Survey, _: &Shell, report: &mut Report) {
    let committed = survey.answering().filter_map(|(_, answer)| answer.first.committed()).max().unwrap_or(0);
    for (member, answer) in survey.answering() {
        let name = member.label();
        let end = answer.position.as_ref().map(|it| *it.indexes.end());
        let (severity, message) = match end {
            // The member has applied a request after `committed` was read. In one log, it would be beyond that index.
            Some(end) if answer.has_passed() && !answer.is_shared && end < committed.unsigned_abs() => (
                Severity::Critical,
                format!(
                    "{name} has this cluster's ID, but its log has diverged: its newest write is entry {end}, although the \
                     others had already committed entry {committed}"
                ),
            ),
            _ if answer.last.metric("quorate_unknown_callers") > Some(0.0) => (
                Severity::Warning,
                format!(
                    "{name} is contacted by members that have its cluster ID, but were never in its member list"
                ),
            ),
            _ if answer.growth("quorate_foreign_cluster_calls_total", |_| true) > Some(0.0) => (
                Severity::Warning,
                format!(
                    "{name} is alone in its cluster, but members of another cluster contact it as their peer"
                ),
            ),
            _ => continue,
        };

        let advice = "Find out which cluster has your keys, and stop the other (docs/split-brain.md#the-members-logs-have-diverged).";
        report
            .add(Finding::new("other-cluster", severity, message).about([member]).fix([Step::note(advice)]));
    }
}

/// Names the members that refuse clients, with their own reason.
pub fn refusing_members(survey: &Survey, _: &Shell, report: &mut Report) {
    for member in &survey.members {
        let Some(reason) = member.refusal() else { continue };
        let advice = match reason {
            ClientRefusal::Outvoted => {
                "Leave it running, and choose the data to keep (docs/split-brain.md#the-members-data-differs)."
            }
            ClientRefusal::Superseded => {
                "Choose the cluster to keep (docs/split-brain.md#old-members-return-after-a-restore)."
            }
        };

        let message = format!("{} refuses clients, because {reason}", member.label());
        let finding = Finding::new("member-refusing", Severity::Critical, message);
        report.add(finding.about([member]).fix([Step::note(advice)]));
    }
}

/// Finds the members whose disk does not respond.
pub fn hung_disks(survey: &Survey, _: &Shell, report: &mut Report) {
    for (member, answer) in survey.answering() {
        let is_still = answer.growth("etcd_disk_wal_fsync_duration_seconds_count", |_| true) == Some(0.0);
        // A member that is cut off has nothing to sync.
        let is_fed = survey.members.len() == 1
            || survey.members.iter().any(|it| answer.received_from(it.id) > Some(0.0));
        // Neither has a member whose snapshot is refused or withheld because the data differs.
        let is_blocked = member.refusal().is_some() || survey.leader().is_some_and(Member::is_contradicted);
        let waits =
            !is_blocked && answer.first.has_leader() && answer.last.has_leader() && failure(answer).is_some();
        let reports_slow_log =
            member.is_unfit("slow-log") && survey.answering().any(|(_, answer)| answer.has_passed());

        let evidence = if member.is_unfit("hung-database") {
            "it reports that its database file does not respond"
        } else if is_still && is_fed && (waits || reports_slow_log) {
            "requests are waiting for its WAL, and no fsync has finished"
        } else {
            continue;
        };

        let message = format!("the disk of {} appears to hang: {evidence}", member.label());
        let advice = "On its host, read the kernel's log, and check the volume. A restart does not help while the disk hangs.";
        report.add(
            Finding::new("disk-hung", Severity::Critical, message).about([member]).fix([Step::note(advice)]),
        );
    }
}
