//! Finds out why a member's peers cannot reach it.
//!
//! Each peer gives its reason in the metric `quorate_peer_dial_fault`, because reading a metric needs neither a login nor
//! a leader.

use client::metrics::Sample;
use messages::refusal::ClientRefusal;
use notation::hex;
use terminal::{argument, name};

use crate::{
    report::{Finding, Report, Severity, Step},
    shell::{Shell, Steps as _},
    survey::{Answer, HandshakeError, Member, PortState, Silence, Survey},
};

/// A member has this many seconds after its start to connect to its peers.
const START_SECONDS: f64 = 5.0;

/// The advice about a process of another cluster during a split brain, in which that process may be the one to keep.
const MAY_BE_RESTORED: &str = "It may belong to the cluster that continues this one's data. Leave it running until you have \
                               chosen the cluster to keep with `quorate cluster keep` \
                               (docs/split-brain.md#old-members-return-after-a-restore).";

/// The errors with which Quorate members fail to dial `member`.
pub fn dial_faults<'a>(
    survey: &'a Survey,
    member: &'a Member,
) -> impl Iterator<Item = (&'a Member, &'a Sample)> {
    survey.witnesses().filter_map(|(witness, _)| {
        let mut faults = witness.metrics()?.raised("quorate_peer_dial_fault");
        Some((witness, faults.find(|fault| fault.id("member_id") == Some(member.id))?))
    })
}

/// True if a member has no working stream from the peer `id` in both readings.
fn lacks_link(answer: &Answer, id: u64) -> bool {
    [&answer.first, &answer.last].iter().all(|reading| {
        reading.metrics.as_ref().is_ok_and(|metrics| {
            !metrics.is_connected_to(id)
                || metrics.raised("quorate_peer_dial_fault").any(|it| it.id("member_id") == Some(id))
        })
    })
}

fn is_in_trouble(survey: &Survey, member: &Member) -> bool {
    survey.is_running(member) != Some(true)
        || member.reading().is_some_and(|reading| !reading.has_leader())
        || survey.witnesses().any(|(other, answer)| other.id != member.id && lacks_link(answer, member.id))
}

fn cause(survey: &Survey, shell: &Shell, report: &Report, member: &Member) -> Option<Finding> {
    if !is_in_trouble(survey, member) {
        return stale_url(survey, shell, member);
    }

    // A certificate that is out of date has its own finding already.
    let is_expired =
        report.findings.iter().any(|it| is_out_of_date(it) && it.members.contains(&member.label()));
    other_cluster(survey, member)
        .or_else(|| if is_expired { None } else { certificate(survey, member) })
        .or_else(|| never_started(survey, shell, member))
        .or_else(|| stale_url(survey, shell, member))
}

pub fn causes(survey: &Survey, shell: &Shell, report: &mut Report) {
    if survey.answering().next().is_some() {
        for member in &survey.members {
            if let Some(finding) = cause(survey, shell, report, member) {
                report.add(finding.about([member]));
            }
        }
    }

    for (endpoint, id) in &survey.foreign {
        let is_reported = survey
            .members
            .iter()
            .any(|it| it.foreign_cluster == Some(*id) && report.names(&["other-cluster"], it));
        if !is_reported {
            let message = format!("{endpoint} belongs to the cluster {}, not to this one", hex(*id));
            let advice = match has_rival(survey) {
                true => MAY_BE_RESTORED,
                false => {
                    "Take it out of the clients' endpoints. If it should be a member, stop it, and run `quorate \
                     restore --join` on its host (docs/restore.md#restore-a-cluster)."
                }
            };
            report.add(Finding::new("other-cluster", Severity::Critical, message).fix([Step::note(advice)]));
        }
    }
}

/// True for a certificate that is not valid today, or not by some host's clock.
pub fn is_out_of_date(finding: &Finding) -> bool {
    match finding.id {
        "certificate-early" => true,
        "certificate-expiry" => finding.figure < Some(0.0),
        "wrong-clock" => finding.severity == Severity::Critical,
        _ => false,
    }
}

fn has_rival(survey: &Survey) -> bool {
    survey.answering().any(|(member, answer)| {
        member.refusal() == Some(ClientRefusal::Superseded)
            || answer.last.metric("quorate_rival_clusters") > Some(0.0)
    })
}

fn other_cluster(survey: &Survey, member: &Member) -> Option<Finding> {
    let dialled = dial_faults(survey, member).find(|(_, fault)| fault.label("cause") == "other-cluster");
    let at_client_url = if member.answer.is_none() { member.foreign_cluster } else { None };
    let id = dialled.and_then(|(_, fault)| fault.id("detail")).or(at_client_url)?;

    let message = format!("a member of the cluster {} runs at the address of {}", hex(id), member.label());
    let advice = match has_rival(survey) {
        true => MAY_BE_RESTORED,
        false => {
            "If you have restored the cluster there, leave that process running, and stop this cluster instead \
             (docs/split-brain.md#the-members-logs-have-diverged). Otherwise it was started empty or on other \
             data, and clients may have written to \
             it. Stop it, and keep its data. Then start this cluster's member on its own data, or replace it \
             (docs/members.md#replace-a-member)."
        }
    };
    Some(Finding::new("other-cluster", Severity::Critical, message).fix([Step::note(advice)]))
}

fn chain(member: &Member, is_peer: bool) -> Option<&tls::Summary> {
    let on_port = member.handshakes.iter().filter(|it| it.is_peer == is_peer);
    on_port.filter_map(|it| it.outcome.as_ref().ok()).map(|presented| &presented.chain).next()
}

/// Says how a certificate differs from `others`, which work.
fn oddity(own: &tls::Summary, others: &[&tls::Summary]) -> Option<String> {
    let usual = &others.first()?.issuer;
    if others.iter().all(|it| it.issuer.differs_from(&own.issuer) && !it.issuer.differs_from(usual)) {
        return Some(format!(
            "is from another CA ({}) than those of its peers ({})",
            name(&own.issuer.common_name),
            name(&usual.common_name)
        ));
    }

    let error = own.host_error.as_ref()?;
    let others_fit = others.iter().all(|it| it.host_error.is_none());
    others_fit.then(|| format!("is for another host: {error}"))
}

/// Reports a running member whose certificate keeps the doctor out, so that it cannot report its own faults.
pub fn server_certificates(survey: &Survey, _: &Shell, report: &mut Report) {
    let others: Vec<_> = survey.answering().filter_map(|(other, _)| chain(other, false)).collect();
    let silent =
        survey.members.iter().filter(|it| it.answer.is_none() && survey.is_running(it) == Some(true));

    for member in silent {
        // A member whose clock is wrong issues itself a certificate for another day.
        if report.names(&["wrong-clock"], member) {
            continue;
        }

        let fault = chain(member, false).and_then(|own| oddity(own, &others));
        // A port may show its certificate before it refuses the caller, so the failed call counts too.
        let mut outcomes = member.handshakes.iter().filter(|it| !it.is_peer).map(|it| &it.outcome);
        let refusal = match (outcomes.next(), &member.silence) {
            (Some(Err(error @ HandshakeError::Unsupported(_))), _) => Some(error.to_string()),
            (Some(Ok(_)), Some(Silence { reason, port: PortState::Rejecting })) if fault.is_none() => {
                Some(reason.clone())
            }
            _ => None,
        };
        if let Some(error) = refusal
            && !others.is_empty()
        {
            let message = format!(
                "{} refuses the TLS handshake that the other members accept: {error}",
                member.label()
            );
            let advice = "Read its log, and repair the certificate, CA file or revocation list that it names \
                (docs/tls.md#file-formats).";
            let finding = Finding::new("server-certificate", Severity::Warning, message);
            report.add(finding.about([member]).fix([Step::note(advice)]));
        }

        let Some(fault) = fault else { continue };
        let message = format!("the certificate on the client port of {} {fault}", member.label());
        let advice = Step::note(format!(
            "Overwrite the files of its --cert-file and --key-file with a certificate for {}. If it uses the same \
             certificate for its peers, do so before any member restarts. If you are replacing the CA, give this \
             command both CAs (docs/tls.md#replace-a-ca).",
            member.client_urls.join(",")
        ));
        report.add(
            Finding::new("server-certificate", Severity::Warning, message).about([member]).fix([advice]),
        );
    }
}

fn certificate(survey: &Survey, member: &Member) -> Option<Finding> {
    let dialled = dial_faults(survey, member).find(|(_, fault)| fault.label("cause") == "tls");
    let reported = dialled
        .map(|(witness, fault)| format!("is refused by {}: {}", witness.label(), fault.label("detail")));

    // The CA files of Go etcd are out of sight, so the certificates that work stand in for them.
    let seen = || {
        let own = chain(member, true)?;
        if survey.is_running(member).is_none() && !member.is_hanging() {
            return None;
        }

        let working = survey.witnesses().filter(|(other, _)| other.id != member.id);
        let others: Vec<&tls::Summary> = working.filter_map(|(other, _)| chain(other, true)).collect();
        oddity(own, &others)
    };

    let message = format!("the peer certificate of {} {}", member.label(), reported.or_else(seen)?);
    let advice = if survey.members.iter().any(super::secret::is_held_by) {
        "Give this member the same secret file as the other members, or a peer certificate that is issued from \
         that secret (docs/secret.md#start-a-member)."
            .to_owned()
    } else {
        format!(
            "Overwrite the files of its --peer-cert-file and --peer-key-file with a certificate for {} from the CA in the \
         members' --peer-trusted-ca-file (docs/tls.md#which-certificates-are-accepted).",
            member.peer_urls.join(",")
        )
    };
    Some(Finding::new("peer-certificate", Severity::Critical, message).fix([Step::note(advice)]))
}

/// Reports the faults that members find in their own files. Open connections hide those until the next restart.
pub fn own_certificates(survey: &Survey, _: &Shell, report: &mut Report) {
    for (member, answer) in survey.answering() {
        if answer.last.metric("quorate_certificate_file_unusable") == Some(1.0) {
            let message =
                format!("a certificate, key, CA file or revocation list of {} is unusable", member.label());
            let advice = Step::note(
                "Before any member restarts, repair the file that its log names (docs/tls.md#file-formats).",
            );
            report.add(
                Finding::new("certificate-file", Severity::Warning, message).about([member]).fix([advice]),
            );
        }

        let refusal =
            member.metrics().and_then(|metrics| metrics.raised("quorate_peer_certificate_refused").next());
        if let Some(refusal) = refusal
            && survey.members.len() > 1
            && !report.names(&["peer-certificate"], member)
        {
            let message = format!(
                "peers would refuse the peer certificate of {} {}",
                member.label(),
                refusal.label("detail")
            );
            let advice = Step::note(format!(
                "Before any member restarts, give it a certificate for {} with the usages serverAuth and clientAuth, from \
                 the CA in the members' --peer-trusted-ca-file (docs/tls.md#which-certificates-are-accepted).",
                member.peer_urls.join(",")
            ));
            report.add(
                Finding::new("peer-certificate-unfit", Severity::Warning, message)
                    .about([member])
                    .fix([advice]),
            );
        }
    }
}

fn never_started(survey: &Survey, shell: &Shell, member: &Member) -> Option<Finding> {
    if !member.name.is_empty() || member.is_learner || survey.is_running(member) == Some(true) {
        return None;
    }

    let message = format!(
        "the voter {} was added at {}, and has never started; it counts towards the quorum",
        hex(member.id),
        member.peer_urls.join(",")
    );
    let start = Step::note(
        "Start it without data, with --initial-cluster-state=existing and the --initial-cluster that `member add` has printed.",
    );
    let otherwise = if survey.has_leader() {
        shell
            .run(&format!("etcdctl member remove {}", hex(member.id)), &survey.endpoints())
            .only("If it was added by mistake:")
    } else {
        Step::offer(
            "Removing this voter needs a quorum. Only if no member can run at that URL, stop a member that \
             has data, and run this on its host:",
            super::backup::restore_command(survey),
        )
    };
    Some(Finding::new("voter-never-started", Severity::Critical, message).fix([start, otherwise]))
}

fn stale_url(survey: &Survey, shell: &Shell, member: &Member) -> Option<Finding> {
    let claimed =
        dial_faults(survey, member).find_map(|(_, fault)| member.unlisted(fault.label("claimed_urls")));
    // The flag is out of date itself after a `member update`, so the listed URL must fail too.
    let is_closed = member.accepts_peers == Some(false)
        && (is_in_trouble(survey, member)
            || survey.answering().any(|(other, _)| other.accepts_peers == Some(true)));
    let urls = match claimed {
        Some(urls) if survey.is_running(member) == Some(true) => urls,
        _ if is_closed => member.moved_to()?,
        _ => return None,
    };

    let message =
        format!("{} advertises {urls}, but its peers dial {}", member.label(), member.peer_urls.join(","));
    let words = format!("etcdctl member update {} --peer-urls {}", hex(member.id), argument(urls));
    let update = shell.run(&words, &survey.endpoints()).only("If it is meant to be at the new address:");
    Some(Finding::new("stale-peer-url", Severity::Critical, message).fix([update]))
}

/// After a partition, Go etcd may call a peer inactive for good, so its word counts only if that peer agrees.
fn are_apart(one: &Member, one_answer: &Answer, other: &Member, other_answer: &Answer) -> bool {
    match (lacks_link(one_answer, other.id), lacks_link(other_answer, one.id)) {
        (true, true) => true,
        (true, false) => one.is_quorate() == Some(true),
        (false, true) => other.is_quorate() == Some(true),
        (false, false) => false,
    }
}

/// Finds two members that serve, but could not form a majority with each other.
pub fn pairs(survey: &Survey, _: &Shell, report: &mut Report) {
    let is_settled = |(member, answer): &(&Member, &Answer)| {
        answer.has_passed()
            && !answer.interval.is_zero()
            && member.uptime(survey.now) > Some(START_SECONDS)
            && !report.names(&["peer-certificate", "stale-peer-url", "other-cluster"], member)
    };
    let settled: Vec<_> = survey.answering().filter(is_settled).collect();

    for (at, (one, answer)) in settled.iter().enumerate() {
        for (other, _) in settled[..at].iter().filter(|(it, its)| are_apart(one, answer, it, its)) {
            let message = format!(
                "{} and {} serve clients, but are not connected to each other",
                other.label(),
                one.label()
            );
            let advice =
                Step::note("Check the network between their peer ports, before another member fails.");
            report.add(
                Finding::new("link-down", Severity::Warning, message).about([*other, *one]).fix([advice]),
            );
        }
    }
}
