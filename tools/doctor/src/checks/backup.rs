//! Checks that a restore from the continuous backup would give the present state of this cluster.

use backup::{LatestState, Prospect};
use terminal::argument;

use crate::{
    report::{Finding, Report, Severity, Step},
    shell::{Shell, Steps as _},
    survey::{Backup, Survey},
};
use terminal::span;

/// The age from which a backup is a warning. A writer is at most 10 s behind, even when idle.
const AGE_WARNING_SECONDS: i64 = 60;
const AGE_CRITICAL_SECONDS: i64 = 3600;

/// The package has a unit for the agent. Otherwise the command must run beside a member,
/// so it takes the first that shows its data directory.
fn start_writer(survey: &Survey, shell: &Shell, backup: &Backup) -> Vec<Step> {
    if survey.local_data_dir.is_some() {
        return vec![
            Step::offer("Read the backup agent's log on each host:", "journalctl -u quorate-backup"),
            Step::offer(
                "If no agent is running, check BACKUP_URL in /etc/default/quorate-backup, and run on each host:",
                "systemctl enable --now quorate-backup",
            ),
        ];
    }

    let voters = || survey.answering().filter(|(member, _)| !member.is_learner);
    let Some((member, answer)) =
        voters().find(|(member, _)| member.flag("data-dir").is_some()).or(voters().next())
    else {
        return Vec::new();
    };

    let directory = member.flag("data-dir").map_or_else(|| "\"$ETCD_DATA_DIR\"".into(), argument);
    let mut words = format!("quorate backup run --data-dir {directory} --to {}", argument(&backup.url));
    if let Some(path) = member.flag("wal-dir") {
        words += &format!(" --wal-dir {}", argument(path));
    }
    if backup.uses_instance_credentials {
        words += " --instance-credentials";
    }
    if backup.url.contains("://") && !backup.url.starts_with("file:") {
        words += " --recipient \"$PUBLIC_KEY\"";
    }

    let advice = format!(
        "Read the backup agent's log. If no agent is running, keep this command running on the host of {} \
         (docs/backup.md#start-a-continuous-backup):",
        member.label()
    );
    vec![shell.run(&words, &[&answer.endpoint]).only(&advice)]
}

/// Offers the restore under a condition, so that it is never pasted with the other steps.
pub fn restore(survey: &Survey, condition: &str) -> Step {
    let source = survey.backup.as_ref().map_or_else(|| "--from SOURCE".to_owned(), source_flags);
    let mut states =
        survey.backup.iter().flat_map(|backup| &backup.prospect).flat_map(|prospect| &prospect.states);
    let key = if states.any(|state| state.is_encrypted) { " --identity KEY_FILE" } else { "" };
    Step::offer(
        &format!("{condition} and restore there (docs/restore.md#restore-a-cluster):"),
        &format!("{} {source}{key}", restore_command(survey)),
    )
}

/// The start of a restore's command line, for the host of a member.
pub fn restore_command(survey: &Survey) -> &'static str {
    if survey.local_data_dir.is_some() { "quorate restore" } else { "quorate restore --data-dir DIR" }
}

fn source_flags(backup: &Backup) -> String {
    let credentials = if backup.uses_instance_credentials { " --instance-credentials" } else { "" };
    format!("--from {}{credentials}", argument(&backup.url))
}

pub fn prospect(survey: &Survey, shell: &Shell, report: &mut Report) {
    let Some(backup) = &survey.backup else { return };
    let Prospect { states, damage } = match &backup.prospect {
        Ok(prospect) => prospect,
        Err(error) => {
            report.add(unreadable(error));
            return;
        }
    };
    if let Some(damage) = damage {
        report.add(damaged(backup, damage));
        return;
    }

    let Some(cluster_id) = survey.cluster_id else {
        report.skip("backup", None, "no member has reported the cluster's ID");
        return;
    };
    let Some(own) = states.iter().position(|state| state.cluster_id == cluster_id) else {
        report.add(missing(survey, shell, backup, states));
        return;
    };

    let other = states.get(if own == 0 { 1 } else { 0 });
    let history = ahead(survey, backup, states).or_else(|| Some(forked(survey, backup, other?)));
    let findings: Vec<Finding> =
        history.into_iter().chain(age(survey, shell, backup, &states[own])).collect();
    if findings.is_empty() {
        let revision = states[own].revision;
        report.pass(
            "backup",
            format!("the backup of this cluster is current, and reaches revision {revision}"),
        );
    }
    for finding in findings {
        report.add(finding);
    }
}

fn unreadable(error: &str) -> Finding {
    Finding::new("backup-unreadable", Severity::Warning, format!("cannot read the backup: {error}")).fix([
        Step::note("Check the URL, and this host's credentials for the backup location (docs/backup.md#credentials)."),
    ])
}

fn damaged(backup: &Backup, damage: &str) -> Finding {
    let message = format!("the newest state in {} cannot be restored: {damage}", backup.url);
    let command = format!("quorate backup new-base {}", source_flags(backup));
    let advice =
        "Read the backup agent's log. Unless the agent is already uploading a base snapshot, request one:";
    Finding::new("backup-damaged", Severity::Critical, message).fix([Step::offer(advice, &command)])
}

fn missing(survey: &Survey, shell: &Shell, backup: &Backup, states: &[LatestState]) -> Finding {
    let message = match states.first() {
        None => format!("{} holds no backup of this cluster", backup.url),
        Some(other) => format!(
            "a restore from {} would give the cluster {:x} at revision {}, and not this cluster",
            backup.url, other.cluster_id, other.revision
        ),
    };

    Finding::new("backup-missing", Severity::Critical, message)
        .fix(states.first().map(|_| {
            restore(
                survey,
                "If this cluster has come back without its data, stop all members, choose one host,",
            )
        }))
        .fix(start_writer(survey, shell, backup))
}

/// The store is listed before the members are asked, so a cluster has reached every revision of its own backup.
fn ahead(survey: &Survey, backup: &Backup, states: &[LatestState]) -> Option<Finding> {
    let revision = survey.answering().filter_map(|(_, answer)| answer.last.revision()).max()?;
    let state = states.iter().find(|state| state.revision > revision)?;
    let message = format!(
        "{} holds writes that this cluster lacks: {} reaches revision {}, and the members that answer are \
         at revision {revision}",
        backup.url, state.chain, state.revision
    );
    Some(Finding::new("backup-ahead", Severity::Critical, message).fix(keep_or_drop(survey, backup)))
}

fn forked(survey: &Survey, backup: &Backup, other: &LatestState) -> Finding {
    let message = format!(
        "{} holds writes that this cluster may lack, for example after a recovery from a member that was \
         behind: the chain {} reaches revision {}, and it is unknown whether the cluster has all of its \
         writes; a restore needs --chain to choose a timeline",
        backup.url, other.chain, other.revision
    );
    Finding::new("backup-forked", Severity::Warning, message).fix(keep_or_drop(survey, backup))
}

fn keep_or_drop(survey: &Survey, backup: &Backup) -> [Step; 2] {
    let advice = "If you do not need these writes, find their timeline, and delete it (docs/backup.md#backup-histories):";
    [
        restore(survey, "To go back to these writes, stop all members, choose one host,"),
        Step::offer(advice, &format!("quorate backup list {}", source_flags(backup))),
    ]
}

fn age(survey: &Survey, shell: &Shell, backup: &Backup, own: &LatestState) -> Option<Finding> {
    let distance = own.age_seconds.abs();
    if distance <= AGE_WARNING_SECONDS {
        return None;
    }

    let severity = Severity::critical_if(distance > AGE_CRITICAL_SECONDS);
    let start = format!("the latest restorable state in {} is {}", backup.url, span(distance as f64));
    let finding = if own.age_seconds > 0 {
        Finding::new("backup-old", severity, format!("{start} old"))
    } else {
        Finding::new("backup-future", severity, format!("{start} in the future, so its age is unknown"))
            .fix([Step::note("Correct the clock of this host, or of the backup agent's host.")])
    };
    Some(finding.figure(distance as f64, "seconds").fix(start_writer(survey, shell, backup)))
}
