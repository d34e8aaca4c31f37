//! Finds the next step of a migration from Go etcd, as `docs/migrate.md` describes it.

mod roles;

use notation::hex;

use crate::{
    arguments::Arguments,
    checks::diagnose,
    report::{Finding, Migration, Report, Severity, Stage, Step, labels},
    settings::{check_command_line, unsupported_tls},
    shell::{Shell, Steps as _},
    survey::{HandshakeError, Member, Release, Survey},
};

/// The oldest release of Go etcd whose data Quorate takes over.
const OLDEST_RELEASE: Release = Release { major: 3, minor: 4 };
/// The newest such release, which Quorate itself reports.
const NEWEST_RELEASE: Release = Release { major: 3, minor: 7 };
/// These warnings mean that the cluster cannot spare a member now.
const BLOCKERS: [&str; 9] = [
    "writes-unknown",
    "member-unknown",
    "link-down",
    "member-down",
    "member-hangs",
    "member-cut-off",
    "member-repairing",
    "member-returning",
    "lag",
];

/// Runs all checks, checks the Go members' settings, and adds the next step.
#[must_use]
pub fn plan_migration(survey: &Survey, shell: &Shell) -> Report {
    let mut report = diagnose(survey, shell);
    // Versions differ during a migration, and its steps end that.
    report.findings.retain(|finding| finding.id != "mixed-versions");

    let mut remaining: Vec<(&Member, Vec<Step>)> = Vec::new();
    for member in
        survey.members.iter().chain(&survey.silent).filter(|member| member.is_quorate() != Some(true))
    {
        check_from_outside(member, &mut report);
        if member.is_quorate() == Some(false) {
            remaining.push((member, check_command_line(member, &mut report)));
        }
    }
    check_apply_checks(survey, &mut report);
    check_compactions(survey, shell, &mut report);
    roles::check(survey, shell, &mut report);

    // Learners come first, and the leader last.
    remaining.sort_by_key(|(member, _)| (!member.is_learner, member.is_leader()));
    let migration = match (obstacle(survey, &report), remaining.first()) {
        (Some(summary), _) => Migration { stage: Stage::Blocked, member: None, summary, next: Vec::new() },
        (None, Some((member, notes))) => {
            let mut migration = replace(survey, shell, member, remaining.len(), &mut report);
            migration.next.extend(notes.iter().cloned());
            migration
        }
        (None, None) => finish(survey, shell, &mut report),
    };
    Report { migration: Some(migration), ..report }
}

fn check_from_outside(member: &Member, report: &mut Report) {
    for handshake in &member.handshakes {
        if let Err(HandshakeError::Unsupported(error)) = &handshake.outcome {
            let finding = unsupported_tls(&handshake.url, error).about([member]);
            // This also explains why the member does not answer.
            report.findings.insert(0, finding);
        }
    }

    if let Some(release) =
        member.release().filter(|release| !(OLDEST_RELEASE..=NEWEST_RELEASE).contains(release))
    {
        let advice = Step::note(format!(
            "Bring the cluster to a release from {OLDEST_RELEASE} to {NEWEST_RELEASE} first."
        ));
        let message = format!("{} runs etcd {release}, which Quorate cannot replace", member.label());
        report
            .add(Finding::new("migrate-release", Severity::Critical, message).about([member]).fix([advice]));
    }
}

/// Quorate refuses to join Go members that apply transactions differently, if authentication is on.
fn check_apply_checks(survey: &Survey, report: &mut Report) {
    let go: Vec<&Member> =
        survey.members.iter().filter(|member| member.is_quorate() == Some(false)).collect();
    let names = labels(go.iter().copied());
    let versions =
        go.iter().zip(&names).filter_map(|(member, name)| Some((&name[..], member.reading()?.version()?)));
    let Some(advice) = messages::apply_checks::conflict(versions) else { return };

    let (severity, step) = match survey.needs_user {
        Some(false) => (Severity::Warning, "Or leave authentication off until the last Go member has gone."),
        _ => (Severity::Critical, "Then run `quorate doctor --compare`, since the keys may differ already."),
    };
    report.add(Finding::new("migrate-patch", severity, advice).about(go).fix([Step::note(step)]));
}

/// Older releases of Go etcd let any user compact. No member tells which user does, so the operator must check that.
fn check_compactions(survey: &Survey, shell: &Shell, report: &mut Report) {
    let has_older_go =
        survey.members.iter().any(|it| it.is_quorate() == Some(false) && it.release() < Some(NEWEST_RELEASE));
    if !has_older_go || survey.needs_user == Some(false) {
        return;
    }

    let is_compacted =
        survey.answering().any(|(_, it)| it.last.metric("etcd_debugging_mvcc_compact_revision") > Some(0.0));
    let relies_on_client = is_compacted && !survey.members.iter().any(Member::compacts_automatically);
    let message = "on Quorate, as on etcd 3.7, only the role root may compact, so a client that compacts without it will be refused";
    let steps = [
        shell
            .run("etcdctl user grant-role USER root", &survey.endpoints())
            .only("For the user that compacts, such as kube-apiserver's:"),
        Step::note("Or let the members compact, with --auto-compaction-retention."),
    ];
    report
        .add_if(relies_on_client, Finding::new("migrate-compaction", Severity::Warning, message).fix(steps));
}

fn obstacle(survey: &Survey, report: &Report) -> Option<String> {
    let blocks =
        |finding: &&Finding| finding.severity == Severity::Critical || BLOCKERS.contains(&finding.id);
    let unknown = labels(
        survey.members.iter().filter(|member| member.is_quorate().is_none() || member.release().is_none()),
    );

    if let Some(finding) = report.findings.iter().find(blocks) {
        Some(format!("fix {} first", finding.id))
    } else if let Some(reason) = &survey.list_error {
        Some(format!("the member list is missing: {reason}"))
    } else if !unknown.is_empty() {
        Some(format!(
            "no metrics show whether Quorate or Go etcd runs on {}; give their URLs in --endpoints",
            unknown.join(", ")
        ))
    } else {
        None
    }
}

/// The cluster version. Just after a start, the members report none or 3.0, and then the lowest release stands in.
fn cluster_release(survey: &Survey) -> Release {
    let reported = survey.answering().filter_map(|(_, answer)| answer.last.cluster_release()).max();
    let lowest = survey.members.iter().filter_map(Member::release).min();
    reported.filter(|release| *release >= OLDEST_RELEASE).or(lowest).unwrap_or(NEWEST_RELEASE)
}

/// The setting that holds the cluster version down. Go etcd ignores the variable, but would refuse the flag.
fn cap(member: &Member, release: Release) -> String {
    if member.arguments().is_some_and(Arguments::names_file) {
        format!("the line quorate-cluster-version-max: \"{release}\" in its configuration file")
    } else {
        format!("the variable ETCD_QUORATE_CLUSTER_VERSION_MAX={release}")
    }
}

/// True if only `member` keeps the cluster version from rising.
fn is_last_at(survey: &Survey, member: &Member, release: Release) -> bool {
    release < NEWEST_RELEASE
        && survey.members.iter().all(|other| other.id == member.id || other.release() > Some(release))
}

fn way_back(member: &Member, release: Release, step: &str) -> Finding {
    let message = format!(
        "{} is the last member at {release}: {step}, the cluster version will rise, and Go etcd {release} \
         will no longer start on the data",
        member.label()
    );
    Finding::new("migrate-way-back", Severity::Warning, message).about([member])
}

fn snapshot(survey: &Survey, shell: &Shell, file: &str) -> Step {
    let endpoints = survey.endpoints();
    shell.run(&format!("etcdctl snapshot save {file}"), &endpoints[..endpoints.len().min(1)])
}

fn hand_over(survey: &Survey, shell: &Shell, member: &Member) -> Option<Step> {
    if !member.is_leader() {
        return None;
    }

    let successor = survey
        .members
        .iter()
        .find(|it| it.id != member.id && !it.is_learner && it.is_quorate() == Some(true))?;
    let endpoint = &member.answer.as_ref()?.endpoint;
    Some(shell.run(&format!("etcdctl move-leader {}", hex(successor.id)), &[endpoint]))
}

fn replace(
    survey: &Survey,
    shell: &Shell,
    member: &Member,
    remaining: usize,
    report: &mut Report,
) -> Migration {
    let name = member.label();
    let release = cluster_release(survey);
    let total = survey.members.len();
    if is_last_at(survey, member, release) {
        let advice =
            Step::note(format!("To keep a rollback possible, give this member {}.", cap(member, release)));
        report.add(
            way_back(member, release, "if you start Quorate on it without --quorate-cluster-version-max")
                .fix([advice]),
        );
    }

    let mut next = Vec::new();
    if remaining == total {
        next.extend([
            Step::note("Keep a snapshot, the Go binaries and each member's settings:"),
            snapshot(survey, shell, "before-quorate.db"),
        ]);
    }
    if survey.members.iter().filter(|member| !member.is_learner).count() < 3 && !member.is_learner {
        next.push(Step::note("With fewer than three voters, the cluster pauses during the restart."));
    }

    next.extend(hand_over(survey, shell, member));
    let extra =
        if release < NEWEST_RELEASE { format!(", and add {}", cap(member, release)) } else { String::new() };
    next.push(Step::note(format!(
        "On the host of {name}, install Quorate in place of Go etcd. Keep the member's data and settings{extra}."
    )));
    next.push(Step::restart([member], Vec::new()));

    let summary = format!(
        "{} of {total} members run Quorate, and the cluster version is {release}; {name} is next",
        total - remaining
    );
    Migration { stage: Stage::Replace, member: Some(name), summary, next }
}

fn finish(survey: &Survey, shell: &Shell, report: &mut Report) -> Migration {
    let capped = survey.members.iter().filter(|member| member.release() < Some(NEWEST_RELEASE));
    let Some(member) = capped.min_by_key(|member| member.is_leader()) else {
        let summary = format!("all members run Quorate, at version {NEWEST_RELEASE}");
        let next = vec![
            snapshot(survey, shell, "after-quorate.db")
                .only("If you have no snapshot from after the migration:"),
        ];
        return Migration { stage: Stage::Done, member: None, summary, next };
    };

    let name = member.label();
    let release = cluster_release(survey);
    if is_last_at(survey, member, release) {
        let advice = Step::note(
            "Take the next step only if you no longer need the rollback. Afterwards, going back needs a downgrade.",
        );
        report.add(
            way_back(member, release, "when it restarts without --quorate-cluster-version-max").fix([advice]),
        );
    }

    let setting = match member.arguments().and_then(|it| it.value("quorate-cluster-version-max")) {
        Some(_) => "the flag --quorate-cluster-version-max".into(),
        None => cap(member, member.release().unwrap_or(release)),
    };
    let advice = Step::note(format!(
        "When you no longer need the rollback, remove {setting} from {name}. \
         If a tool such as kubespray installs your etcd, first read docs/managers.md#prepare."
    ));

    let summary =
        format!("all members run Quorate, and Go etcd {release} can still take over; {name} is next");
    Migration {
        stage: Stage::Finish,
        member: Some(name),
        summary,
        next: vec![advice, Step::restart([member], Vec::new())],
    }
}

#[cfg(test)]
mod tests;
