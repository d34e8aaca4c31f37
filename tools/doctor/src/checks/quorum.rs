//! Checks who takes part in the cluster: the margin of the quorum, cut-off members and learners.

use notation::hex;
use terminal::{argument, counted};

use super::backup::restore;
use crate::{
    report::{Finding, Report, Severity, Step, labels},
    shell::{Shell, Steps as _},
    survey::{Member, PortState, Survey},
};

fn silence(member: &Member) -> &str {
    let unknown = if member.name.is_empty() {
        "it has never started"
    } else {
        "from this host, its client URL does not lead to this member"
    };
    member.silence.as_ref().map_or(unknown, |silence| &silence.reason)
}

/// The step of a repair, as a peer reports it.
#[must_use]
pub fn repair_step<'a>(survey: &'a Survey, member: &Member) -> Option<&'a str> {
    let mut steps = survey
        .members
        .iter()
        .filter_map(Member::metrics)
        .flat_map(|it| it.raised("quorate_member_repairing"));
    steps.find(|step| step.id("member_id") == Some(member.id)).map(|step| step.label("step"))
}

/// A peer's own error, unless that says no more than that the member does not run.
fn dial_error(survey: &Survey, member: &Member) -> Option<Step> {
    let (witness, fault) =
        super::links::dial_faults(survey, member).find(|(_, fault)| fault.label("cause") != "refused")?;
    Some(Step::note(format!("{} cannot connect to it: {}", witness.label(), fault.label("detail"))))
}

fn revive(member: &Member) -> Step {
    if member.is_hanging() {
        Step::restart([member], Vec::new())
    } else {
        Step::Start { member: member.label() }
    }
}

/// The command that gives a member's place to an empty successor at the same address. It is sent to `others`.
pub fn replacement(shell: &Shell, member: &Member, others: &[&str]) -> String {
    let words = format!(
        "quorate member replace {} --peer-urls {}",
        hex(member.id),
        argument(member.peer_urls.join(","))
    );
    shell.line(&words, others, &[])
}

fn no_answer(survey: &Survey) -> Finding {
    let all = || survey.silent.iter().chain(&survey.members);
    let reasons: Vec<String> = all().map(|it| format!("{}: {}", it.label(), silence(it))).collect();
    let message = format!("no member answers ({})", reasons.join("; "));
    let finding = Finding::new("no-answer", Severity::Critical, message).about(all());

    let advice = if all().any(Member::is_hanging) {
        "A member that starts without a quorum accepts connections but does not answer: start the other members. \
         If a host is only slow, raise --command-timeout."
    } else {
        "If the members are down, start them in any order. Otherwise check --endpoints and the TLS flags."
    };
    let rejecting = labels(all().filter(|it| it.port() == Some(PortState::Rejecting)));
    if !rejecting.is_empty() {
        let doubt = format!(
            "A process listens at {}, and may be a healthy member. If it is a load balancer, name the members' own URLs.",
            rejecting.join(", ")
        );
        return finding.fix([Step::note(doubt), Step::note(advice)]);
    }

    let unasked = survey.members.is_empty().then(|| {
        Step::note(
            "Only these endpoints were asked, and other members may be healthy. If there are more, add them to --endpoints.",
        )
    });
    finding
        .fix([Step::note(advice)])
        .fix(unasked)
        .fix([restore(survey, "Only if the members are gone for good, prepare a host,")])
}

pub fn endpoints(survey: &Survey, shell: &Shell, report: &mut Report) {
    if survey.answering().next().is_none() {
        report.add(no_answer(survey));
        return;
    }

    for endpoint in &survey.silent {
        report.skip("endpoint", Some(endpoint), silence(endpoint));
    }

    let knows_peers = survey.answering().any(|(_, it)| it.last.metric("etcd_network_known_peers").is_some());
    if !knows_peers && let Some(error) = &survey.list_error {
        let finding =
            Finding::new("member-unknown", Severity::Warning, format!("cannot get the member list: {error}"));
        report.add(
            finding.fix([Step::note("Give a member's own URL in --endpoints, and any login that it needs.")]),
        );
    } else if survey.members.iter().all(|member| survey.is_running(member) == Some(true)) {
        report.pass("members", "every member has answered, or its peers are connected to it".into());
    }

    let rivals =
        survey.answering().filter_map(|(_, it)| it.last.metric("quorate_rival_clusters")).fold(0.0, f64::max);
    if rivals > 0.0 {
        let mut message = "split brain: another running cluster was started from the same data".to_owned();
        if !survey.rival_members.is_empty() {
            message += &format!(", on {}", survey.rival_members.join(", "));
        }
        let compare = shell
            .run("quorate cluster keep", &survey.endpoints())
            .only("To choose the cluster to keep (docs/split-brain.md#old-members-return-after-a-restore):");
        report.add(
            Finding::new("rival-cluster", Severity::Critical, message)
                .figure(rivals, "clusters")
                .fix([compare]),
        );
    }
}

pub fn margin(survey: &Survey, shell: &Shell, report: &mut Report) {
    if survey.answering().next().is_none() {
        return;
    }

    let voters: Vec<&Member> = survey.members.iter().filter(|member| !member.is_learner).collect();
    let is_down =
        |member: &&Member| survey.is_running(member) == Some(false) && repair_step(survey, member).is_none();
    let down: Vec<&Member> = voters.iter().copied().filter(is_down).collect();
    let running = voters.len() - down.len();
    let needed = units::quorum(voters.len());
    let spare = running as f64 - needed as f64;

    // A leader that has lost its majority steps down only after an election timeout.
    if !survey.has_leader() || running < needed {
        report.add(no_leader(survey, &down, voters.len()));
        return;
    }

    for member in &down {
        let outlook = if spare > 0.0 {
            format!("{spare} more may fail")
        } else {
            "one more failure stops the cluster".into()
        };
        let message = format!(
            "{} is down ({}); {running} of {} voters run, and {outlook}",
            member.label(),
            silence(member),
            voters.len()
        );

        let otherwise = if member.is_replaceable {
            Step::note(
                "If its data is lost, start an empty host: the cluster replaces the member by itself \
                 (docs/auto.md#replace-a-lost-host).",
            )
        } else if member.peer_urls.is_empty() {
            Step::note("If its data is lost, resync or replace it instead (docs/static.md#resync-a-member).")
        } else {
            let replace = replacement(shell, member, &survey.endpoints());
            Step::offer(
                "If its data is lost, do not just start it; resync it (docs/static.md#resync-a-member), \
                 or replace it:",
                &replace,
            )
        };

        let finding =
            Finding::new("member-down", Severity::critical_if(spare <= 0.0), message).about([*member]);
        let note =
            member.note.as_ref().map(|note| Step::note(format!("Its note in the member list: {note}")));
        report.add(
            finding
                .figure(spare, "voters")
                .fix(dial_error(survey, member))
                .fix([revive(member), otherwise])
                .fix(note),
        );
    }
}

/// Finds an even number of voters, unless [`margin`] has said more. A learner adds no margin.
pub fn size(survey: &Survey, _: &Shell, report: &mut Report) {
    let (learners, voters): (Vec<&Member>, Vec<&Member>) =
        survey.members.iter().partition(|it| it.is_learner);
    let voters = voters.len();
    let is_reported = report.has(&["no-answer", "no-leader", "quorum-lost", "member-down"]);
    if !voters.is_multiple_of(2) || voters == 0 || is_reported || survey.list_error.is_some() {
        return;
    }

    let spare = voters - units::quorum(voters);
    let message = format!(
        "{voters} voters tolerate only {}, the same as {}",
        counted(spare as u64, "failure"),
        counted(voters as u64 - 1, "voter")
    );
    let advice = match learners.first() {
        Some(learner) => format!("This lasts until the learner {} is promoted.", learner.label()),
        None => "If a host is missing, start etcd on an empty one (docs/auto.md#replace-a-lost-host). In a static \
                 cluster, add a member (docs/static.md#add-a-member)."
            .to_owned(),
    };
    report.add(
        Finding::new("even-voters", Severity::Warning, message)
            .figure(spare as f64, "voters")
            .fix([Step::note(advice)]),
    );
}

fn no_leader(survey: &Survey, down: &[&Member], voters: usize) -> Finding {
    let running = voters - down.len();
    let needed = units::quorum(voters);
    if running >= needed {
        let answering = || survey.answering().map(|(member, _)| member);
        let message = format!("{} answered, and had no leader", labels(answering()).join(", "));
        let advice = "Start the members that are down. If all run, check the network and the certificates of the peer ports.";
        return Finding::new("no-leader", Severity::Critical, message)
            .about(answering().chain(down.iter().copied()))
            .fix([Step::note(advice)]);
    }

    let missing = labels(down.iter().copied()).join(", ");
    let message =
        format!("{running} of {voters} voters can be reached, and {needed} are needed; missing: {missing}");
    let advice = "If they are running, check the peer ports. Do not restart a surviving member. \
                  Only if they are gone for good, or have lost their data, stop the member on one host,";
    let finding = Finding::new("quorum-lost", Severity::Critical, message).about(down.iter().copied());
    finding.figure(running as f64 - needed as f64, "voters").fix(down.iter().map(|it| revive(it))).fix([
        restore(survey, advice),
        Step::offer(
            "If they are gone for good, and you have no backup or snapshot, stop a survivor, and run on its host:",
            super::backup::restore_command(survey),
        ),
    ])
}

/// Finds the members that run, but do not serve.
pub fn participation(survey: &Survey, _: &Shell, report: &mut Report) {
    let voters = survey.members.iter().filter(|member| !member.is_learner);
    let takes_part =
        |it: &&Member| it.reading().map_or(survey.is_running(it) != Some(false), |it| it.has_leader());
    let has_margin = voters.clone().filter(takes_part).count() > units::quorum(voters.count());

    for member in &survey.members {
        let name = member.label();
        let finding = match (&member.answer, repair_step(survey, member)) {
            (_, Some(step)) => {
                let advice = "Leave it running, keep the others up, and check its disk (docs/recovery.md#a-disk-is-damaged).";
                Finding::new(
                    "member-repairing",
                    Severity::Warning,
                    format!("{name} is repairing corrupted data, and is at the step {step}"),
                )
                .fix([Step::note(advice)])
            }
            (Some(it), _) if survey.has_leader() && !it.first.has_leader() && !it.last.has_leader() => {
                let advice = format!(
                    "Check the network and the certificates between the members; its peer URL is {}.",
                    member.peer_urls.join(",")
                );
                let severity = Severity::critical_if(!has_margin && !member.is_learner);
                Finding::new(
                    "member-cut-off",
                    severity,
                    format!("{name} runs, but does not hear from the leader"),
                )
                .fix(dial_error(survey, member))
                .fix([Step::note(advice)])
            }
            // It serves no client until it has caught up, and a restart would only set it back.
            (None, _) if report.names(&["member-returning", "snapshots-repeat"], member) => continue,
            (None, _) if survey.is_running(member) != Some(false) && member.is_hanging() => {
                let advice = Step::note(
                    "It may be starting or defragmenting: read its log. If this lasts, restart it.",
                );
                Finding::new(
                    "member-hangs",
                    Severity::Warning,
                    format!("{name} accepts connections, but does not answer"),
                )
                .fix([advice, revive(member)])
            }
            (None, _) if survey.is_running(member) == Some(true) => {
                report.skip(
                    "member",
                    Some(member),
                    format!("{}; its peers are connected to it", silence(member)),
                );
                continue;
            }
            (None, _) if survey.is_running(member).is_none() && survey.answering().next().is_some() => {
                let message = format!(
                    "it is unknown whether {name} runs: {}, and no peer's metrics show it",
                    silence(member)
                );
                let advice = "Add its URL to --endpoints, or a URL of another member's --listen-client-http-urls or --listen-metrics-urls.";
                Finding::new("member-unknown", Severity::Warning, message).fix([Step::note(advice)])
            }
            _ => continue,
        };

        report.add(finding.about([member]));
    }
}

/// In an idle cluster, a learner that is cut off has no backlog either. Its promotion could cost the quorum.
fn follows(survey: &Survey, learner: &Member) -> bool {
    learner.reading().map_or(!learner.is_hanging(), |reading| reading.has_leader())
        && survey.leader().and_then(Member::metrics).is_none_or(|metrics| metrics.is_connected_to(learner.id))
}

pub fn learners(survey: &Survey, shell: &Shell, report: &mut Report) {
    let committed =
        survey.answering().filter(|(it, _)| !it.is_learner).filter_map(|(_, it)| it.first.committed()).max();

    // A note says that a replacement is under way, which promotes the learner by itself.
    for learner in
        survey.members.iter().filter(|it| it.is_learner && it.note.is_none() && survey.has_leader())
    {
        let name = learner.label();
        let command =
            |verb| shell.run(&format!("etcdctl member {verb} {}", hex(learner.id)), &survey.endpoints());
        let backlog = match learner.reading() {
            Some(reading) => committed
                .zip(reading.applied())
                .map(|(committed, applied)| (committed - applied).max(0) as u64),
            None => super::speed::backlog(survey, learner),
        };

        let finding = if survey.is_running(learner) == Some(false) {
            let message = format!("the learner {name} does not run ({})", silence(learner));
            Finding::new("learner-down", Severity::Warning, message)
                .fix([command("remove").only("Start it if you still need it. Otherwise:")])
        } else if backlog == Some(0) && follows(survey, learner) {
            Finding::new(
                "learner-waiting",
                Severity::Warning,
                format!("the learner {name} has caught up, but has not been promoted"),
            )
            .figure(0.0, "entries")
            .fix([command("promote").only("If it is meant to vote:")])
        } else {
            continue;
        };
        report.add(finding.about([learner]));
    }
}
