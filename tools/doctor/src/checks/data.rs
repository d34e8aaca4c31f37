//! Checks that the members agree: their hashes, their revisions, the alarm `CORRUPT`, and their versions.

use super::choice;
use crate::{
    report::{Finding, Report, Severity, Step, labels, names},
    shell::{Shell, Steps as _},
    survey::{Evidence, Member, Release, Survey},
};

pub fn hashes(survey: &Survey, _: &Shell, report: &mut Report) {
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

    if let [(hash, agreeing)] = &groups[..]
        && agreeing.len() > 1
    {
        let names = names(agreeing.iter().copied());
        report.pass("hashes", format!("{names} have the same keys at revision {}", hash.revision));
    }
}

/// Warns of voters whose hashes were not compared, for a caller that has asked for the comparison.
pub fn require_hashes(survey: &Survey, report: &mut Report) {
    let compared: Vec<u64> =
        survey.hash_groups().iter().flat_map(|(_, members)| members).map(|it| it.id).collect();
    let voters = || survey.members.iter().filter(|member| !member.is_learner);
    let missed = || voters().filter(|member| compared.len() < 2 || !compared.contains(&member.id));

    // Without the member list, there may be further voters.
    let may_have_peers = voters().count() > 1 || survey.list_error.is_some();
    if may_have_peers && missed().next().is_some() && survey.sides().is_none() {
        let message = format!("the keys of {} were not compared", names(missed()));
        let advice =
            Step::note("Another finding or a line `not checked` says why. Correct that, and compare again.");
        report.add(Finding::new("hashes-unknown", Severity::Warning, message).about(missed()).fix([advice]));
    }
}

/// Needs no hash, so it works at any size and after a compaction.
pub fn revisions(survey: &Survey, _: &Shell, report: &mut Report) {
    let voters = survey.members.iter().filter(|member| !member.is_learner).count();
    if survey.positions().count() < 2 {
        if voters > 1 && survey.answering().next().is_some() {
            report.skip("revisions", None, "fewer than two members have reported their status");
        }
    } else if survey.revision_sides().is_empty() {
        let names = names(survey.positions().map(|(member, _)| member));
        report
            .pass("revisions", format!("the revisions of {names} are consistent with their applied indexes"));
    }
}

pub fn mismatch(survey: &Survey, shell: &Shell, report: &mut Report) {
    let Some((evidence, sides)) = survey.sides() else {
        mismatch_without_sides(survey, shell, report);
        return;
    };

    let groups = survey.hash_groups();
    let finding = match evidence {
        Evidence::Hashes => {
            let views: Vec<String> = groups
                .iter()
                .map(|(hash, side)| format!("{} on {}", hash.value, names(side.iter().copied())))
                .collect();
            let message = format!(
                "the keys differ at revision {}: the hash is {}",
                groups[0].0.revision,
                views.join("; ")
            );
            Finding::new("hash-mismatch", Severity::Critical, message).figure(groups.len() as f64, "hashes")
        }
        Evidence::Revisions => {
            let views: Vec<String> = survey
                .positions()
                .map(|(member, it)| {
                    format!("{} at index {} on {}", it.revision, it.indexes.start(), member.label())
                })
                .collect();
            let message = format!("the members hold different data: the revision is {}", views.join("; "));
            Finding::new("revision-mismatch", Severity::Critical, message)
        }
        Evidence::Reports => {
            let odd = names(survey.members.iter().filter(|member| member.is_contradicted()));
            let mut message =
                format!("in the members' last comparison, the data of {odd} differed from a majority's");
            if groups.first().is_some_and(|(_, agreeing)| agreeing.len() == sides.iter().flatten().count()) {
                message += "; the keys have the same hash now, so the difference is in leases or users, or no longer exists";
            }
            Finding::new("hash-mismatch", Severity::Critical, message)
        }
    };

    report.add(choice::offer(survey, shell, finding, &sides));
}

/// The command exits with an error while there is a finding, so it is no step to paste among others.
fn compare(survey: &Survey, shell: &Shell) -> Step {
    shell
        .run("quorate doctor --compare", &survey.endpoints())
        .only("To see which members and keys differ, and the next steps:")
}

/// Without hashes of its own, the check relies on the comparisons that Quorate's members make by themselves.
fn mismatch_without_sides(survey: &Survey, shell: &Shell, report: &mut Report) {
    let differs = |member: &&Member| {
        member.is_contradicted()
            || member.reading().and_then(|it| it.metric("quorate_hash_mismatch_peers")) > Some(0.0)
    };
    let members: Vec<&Member> = survey.members.iter().filter(differs).collect();

    if !members.is_empty() && survey.hash_groups().iter().all(|(_, agreeing)| agreeing.len() < 2) {
        let message = format!("a peer's keys differ from those of {}", names(members.iter().copied()));
        report.add(
            Finding::new("hash-mismatch", Severity::Critical, message)
                .about(members)
                .fix([compare(survey, shell)]),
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
            ("", vec![Step::note("Follow the steps of the finding revision-mismatch.")])
        }
        _ if report.has(&["hash-mismatch"]) => {
            ("", vec![Step::note("Follow the steps of the finding hash-mismatch.")])
        }
        [(_, agreeing)] if agreeing.len() >= voters => {
            (", but all voters have the same hash now", vec![disarm])
        }
        _ => ("", vec![compare(survey, shell)]),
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
        "Once the last of these members has restarted, the cluster version will rise, and etcd {oldest} \
         will no longer start on the data."
    ));
    let names = labels(older.iter().copied()).join(", ");
    let steps = if is_downgrading {
        vec![Step::note("Finish the downgrade that is under way (docs/migrate.md#downgrade).")]
    } else if are_quorate(&older) {
        vec![Step::restart(older.iter().copied(), cap(newest)), warning]
    } else if are_quorate(&newer) {
        vec![
            Step::restart(newer, cap(oldest)),
            Step::note("That keeps a rollback possible. `quorate doctor --migrate` prints the next step."),
        ]
    } else {
        let next = Release { minor: oldest.minor.saturating_add(1), ..oldest };
        vec![
            Step::note(format!("Install etcd {next} on {names}.")),
            Step::restart(older.iter().copied(), Vec::new()),
            warning,
        ]
    };

    let message = format!("the version is {oldest} on {names}, and up to {newest} on the others");
    let finding = Finding::new("mixed-versions", Severity::Warning, message).about(older);
    report.add(finding.figure(f64::from(newest.minor.abs_diff(oldest.minor)), "releases").fix(steps));
}
