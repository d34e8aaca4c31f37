//! Checks the age of a continuous backup.

use terminal::argument;

use super::span;
use crate::{
    report::{Finding, Report, Severity, Step},
    shell::{Shell, Steps as _},
    survey::{Backup, Survey},
};

/// The ages in seconds from which a backup is a warning, and critical. A writer is at most 10 s behind, even when idle.
const AGE_SECONDS: [i64; 2] = [60, 3600];

/// The command must run beside a member, so it takes the first that shows its data directory.
fn start_writer(survey: &Survey, shell: &Shell, backup: &Backup) -> Vec<Step> {
    let voters = || survey.answering().filter(|(member, _)| !member.is_learner);
    let Some((member, answer)) =
        voters().find(|(member, _)| member.flag("data-dir").is_some()).or(voters().next())
    else {
        return Vec::new();
    };
    let directory = member.flag("data-dir").map_or_else(|| "\"$ETCD_DATA_DIR\"".into(), argument);
    let mut words = format!("quorate backup run --data-dir {directory} --to {}", argument(&backup.url));
    words.extend(member.flag("wal-dir").map(|path| format!(" --wal-dir {}", argument(path))));
    words.extend(backup.uses_instance_credentials.then_some(" --instance-credentials"));
    if backup.url.contains("://") && !backup.url.starts_with("file:") {
        words += " --recipient \"$PUBLIC_KEY\"";
    }
    let advice = format!(
        "Read the writer's log. If none runs, keep this running on the host of {} (docs/backup.md):",
        member.label()
    );
    vec![shell.run(&words, &[&answer.endpoint]).only(&advice)]
}

pub fn backup(survey: &Survey, shell: &Shell, report: &mut Report) {
    let Some(backup) = &survey.backup else { return };
    if survey.cluster_id.is_none() {
        return report.skip("backup", None, "no member has given the cluster's ID");
    }
    let finding = match backup
        .freshness
        .as_ref()
        .map(|it| (it.newest.map(|at| survey.now - at.as_second()), it.has_others))
    {
        Err(error) => {
            let finding = Finding::new(
                "backup-unreadable",
                Severity::Warning,
                format!("cannot read the backup: {error}"),
            );
            return report.add(finding.fix([Step::note(
                "Check the URL, and this host's credentials for the store (docs/backup.md).",
            )]));
        }
        Ok((None, has_others)) => {
            let others = if has_others { ", only of others" } else { "" };
            Finding::new(
                "backup-missing",
                Severity::Critical,
                format!("{} holds no backup of this cluster{others}", backup.url),
            )
        }
        Ok((Some(age), _)) if age > AGE_SECONDS[0] => {
            let message = format!("the newest moment in {} is {} old", backup.url, span(age as f64));
            Finding::new("backup-old", Severity::critical_if(age > AGE_SECONDS[1]), message)
                .figure(age as f64, "seconds")
        }
        Ok(_) => return,
    };
    report.add(finding.fix(start_writer(survey, shell, backup)));
}
