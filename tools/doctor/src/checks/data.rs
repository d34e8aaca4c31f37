//! Checks that the members agree: their hashes, their revisions, the alarm `CORRUPT`, and their versions.

use super::quorum::replacement;
use crate::{
    report::{Finding, Report, Severity, Step, labels, names},
    shell::{Shell, Steps as _},
    survey::{Member, Release, Survey},
};

pub fn hashes(survey: &Survey, shell: &Shell, report: &mut Report) {
    let groups = survey.hash_groups();
    let compared = || groups.iter().flat_map(|(_, members)| members);
    let voters = survey.members.iter().filter(|member| !member.is_learner).count();
    // A learner refuses the call.
    for (member, answer) in survey.answering().filter(|(member, _)| voters > 1 && !member.is_learner) {
        if compared().count() < 2 || compared().all(|other| other.id != member.id) {
            let reason =
                answer.hash.as_ref().err().map_or("no other hash covers the same revisions", String::as_str);
            report.skip("hashes", Some(member), reason);
        }
    }
    let [(hash, agreeing), others @ ..] = &groups[..] else {
        return reported_mismatch(survey, shell, report);
    };
    if others.is_empty() {
        return if agreeing.len() < 2 {
            reported_mismatch(survey, shell, report)
        } else {
            report.pass(
                "hashes",
                format!(
                    "{} have the same keys at revision {}",
                    names(agreeing.iter().copied()),
                    hash.revision
                ),
            )
        };
    }
    let views = groups
        .iter()
        .map(|(hash, members)| format!("{} on {}", hash.value, labels(members.iter().copied()).join(", ")));
    let message = format!(
        "the keys differ at revision {}: the hash is {}",
        hash.revision,
        views.collect::<Vec<_>>().join("; ")
    );
    let finding =
        Finding::new("hash-mismatch", Severity::Critical, message).figure(groups.len() as f64, "hashes");
    let odd: Vec<&Member> = others.iter().flat_map(|(_, members)| members).copied().collect();
    report.add(outvote(survey, shell, finding, agreeing, &odd));
}

/// Needs no hash, so it works at any size and after a compaction.
pub fn revisions(survey: &Survey, shell: &Shell, report: &mut Report) {
    let all: Vec<_> =
        survey.answering().filter_map(|(member, it)| Some((member, it.position.as_ref()?))).collect();
    let conflicts = |at: usize| all.iter().filter(|(_, other)| other.contradicts(all[at].1)).count();
    let most = (0..all.len()).map(conflicts).max().unwrap_or(0);
    if all.len() < 2 {
        return if survey.members.iter().filter(|it| !it.is_learner).count() > 1
            && survey.answering().next().is_some()
        {
            report.skip("revisions", None, "fewer than two members have given their status")
        };
    } else if most == 0 {
        return report.pass(
            "revisions",
            format!("the revisions of {} fit their applied indexes", names(all.iter().map(|it| it.0))),
        );
    } else if report.has(&["hash-mismatch"]) {
        return;
    }
    let side = |is_odd| {
        (0..all.len()).filter(|at| (conflicts(*at) == most) == is_odd).map(|at| all[at].0).collect::<Vec<_>>()
    };
    let views: Vec<String> = all
        .iter()
        .map(|(member, it)| format!("{} at index {} on {}", it.revision, it.indexes.start(), member.label()))
        .collect();
    let message = format!("the members hold different data: the revision is {}", views.join("; "));
    let finding = Finding::new("revision-mismatch", Severity::Critical, message);
    report.add(outvote(survey, shell, finding, &side(false), &side(true)));
}

/// Adds the steps that replace the `odd` members, if a majority agrees.
fn outvote(
    survey: &Survey,
    shell: &Shell,
    finding: Finding,
    agreeing: &[&Member],
    odd: &[&Member],
) -> Finding {
    let odd = || odd.iter().copied();
    if agreeing.iter().filter(|it| !it.is_learner).count()
        <= survey.members.iter().filter(|it| !it.is_learner).count() / 2
    {
        let advice = "No majority agrees. Compare again with all members up, or restore a backup (docs/recovery.md, \"All data is lost\").";
        return finding.about(agreeing.iter().copied().chain(odd())).fix([Step::note(advice)]);
    }
    let endpoints: Vec<&str> =
        agreeing.iter().filter_map(|it| Some(it.answer.as_ref()?.endpoint.as_str())).collect();
    let stop = |member: &Member| {
        Step::note(format!(
            "Stop {}, move its data directory aside, and check its disk and memory.",
            member.label()
        ))
    };
    let disarm =
        (!survey.alarms("CORRUPT").is_empty()).then(|| shell.run("etcdctl alarm disarm", &endpoints));
    let replace = |member| {
        let start = Step::note("Meanwhile start it with the settings that this command prints.");
        [Step::Run { command: replacement(shell, member, &endpoints) }, start]
    };
    finding.about(odd()).fix(odd().map(stop)).fix(disarm).fix(odd().flat_map(replace))
}

fn hash_command(survey: &Survey, shell: &Shell) -> Step {
    let revision = survey.answering().filter_map(|(_, answer)| answer.last.revision()).min().unwrap_or(0);
    shell.run_long(&format!("etcdctl endpoint hashkv --rev {revision}"), &survey.endpoints())
}

/// Without hashes of its own, the check relies on the comparisons that Quorate's members make by themselves.
fn reported_mismatch(survey: &Survey, shell: &Shell, report: &mut Report) {
    let differs = |member: &&Member| {
        member.reading().and_then(|it| it.metric("quorate_hash_mismatch_peers")) > Some(0.0)
    };
    let members: Vec<&Member> = survey.members.iter().filter(differs).collect();
    if !members.is_empty() {
        let message =
            format!("a peer's keys differ from those of {}", labels(members.iter().copied()).join(", "));
        let advice = Step::note(
            "Replace the member whose hash differs (docs/recovery.md, \"The members' data differs\").",
        );
        report.add(
            Finding::new("hash-mismatch", Severity::Critical, message)
                .about(members)
                .fix([hash_command(survey, shell), advice]),
        );
    }
}

pub fn corruption(survey: &Survey, shell: &Shell, report: &mut Report) {
    let ids = survey.alarms("CORRUPT");
    if ids.is_empty() {
        return;
    }
    let members: Vec<String> = ids.iter().map(|id| survey.label_of(*id)).collect();
    let voters = survey.members.iter().filter(|member| !member.is_learner).count();
    let disarm = shell.run("etcdctl alarm disarm", &survey.endpoints());
    let (verdict, steps) = match &survey.hash_groups()[..] {
        _ if report.has(&["revision-mismatch"]) => {
            ("", vec![Step::note("Follow the steps for the revisions that differ.")])
        }
        [(_, agreeing)] if agreeing.len() >= voters => {
            (", but all voters have the same hash now", vec![disarm])
        }
        [_, _, ..] => ("", vec![Step::note("Follow the steps for the hashes that differ.")]),
        _ => {
            let advice = Step::note(
                "Stop a member whose hash differs (docs/recovery.md, \"The members' data differs\").",
            );
            ("", vec![hash_command(survey, shell), advice, disarm])
        }
    };
    let message = format!(
        "the alarm CORRUPT is raised for {}, so the cluster refuses requests{verdict}",
        members.join(", ")
    );
    let finding =
        Finding::new("alarm-corrupt", Severity::Critical, message).figure(ids.len() as f64, "alarms");
    report.add(Finding { members, ..finding.fix(steps) });
}

pub fn versions(survey: &Survey, _: &Shell, report: &mut Report) {
    let releases = || survey.members.iter().filter_map(Member::release);
    let (Some(oldest), Some(newest)) = (releases().min(), releases().max()) else { return };
    if oldest == newest {
        return;
    }
    let (older, newer): (Vec<&Member>, Vec<&Member>) = survey
        .members
        .iter()
        .filter(|it| it.release().is_some())
        .partition(|it| it.release() == Some(oldest));
    let are_quorate = |members: &[&Member]| members.iter().all(|member| member.is_quorate() == Some(true));
    let cap = |release: Release| vec![format!("--quorate-cluster-version-max={release}")];
    let is_downgrading = survey.answering().any(|(_, answer)| {
        answer
            .last
            .status
            .as_ref()
            .is_ok_and(|status| status.downgrade_info.as_ref().is_some_and(|it| it.enabled))
    });
    let warning = Step::note(format!(
        "After the last of them, the cluster version rises, and etcd {oldest} refuses the data."
    ));
    let names = labels(older.iter().copied()).join(", ");
    let steps = if is_downgrading {
        vec![Step::note("Finish the downgrade that is under way (docs/upgrade.md, \"Downgrade\").")]
    } else if are_quorate(&older) {
        vec![Step::restart(older.iter().copied(), cap(newest)), warning]
    } else if are_quorate(&newer) {
        vec![
            Step::restart(newer, cap(oldest)),
            Step::note("That keeps the way back open. `quorate doctor --migrate` has the next step."),
        ]
    } else {
        let next = Release(oldest.0, oldest.1.saturating_add(1));
        vec![
            Step::note(format!("Install etcd {next} on {names}.")),
            Step::restart(older.iter().copied(), Vec::new()),
            warning,
        ]
    };
    let message = format!("the version is {oldest} on {names}, and up to {newest} on the others");
    let finding = Finding::new("mixed-versions", Severity::Warning, message).about(older);
    report.add(finding.figure(f64::from(newest.1.abs_diff(oldest.1)), "releases").fix(steps));
}
