//! Compares the members' secrets, and says where a rotation stands. No member knows which of two secrets is the newer.

use std::collections::BTreeSet;

use crate::{
    report::{Finding, Report, Severity, Step},
    shell::Shell,
    survey::{Member, Survey},
};

const SIGNS: &str = "quorate_secret_signs";

/// The fingerprints that one member reports.
struct Holder<'a> {
    member: &'a Member,
    signer: &'a str,
    trusted: BTreeSet<&'a str>,
}

impl Holder<'_> {
    fn of(member: &Member) -> Option<Holder<'_>> {
        let metrics = member.metrics()?;
        let trusted = metrics.samples(SIGNS).map(|it| it.label("fingerprint")).collect();
        Some(Holder { member, signer: metrics.raised(SIGNS).next()?.label("fingerprint"), trusted })
    }

    fn describe(&self) -> String {
        let others =
            self.trusted.iter().filter(|it| **it != self.signer).map(|it| format!(" and also trusts {it}"));
        format!("signs with {}{}", self.signer, others.collect::<String>())
    }
}

pub fn is_held_by(member: &Member) -> bool {
    Holder::of(member).is_some()
}

pub fn files(survey: &Survey, _: &Shell, report: &mut Report) {
    for (member, _) in
        survey.answering().filter(|(_, it)| it.last.metric("quorate_secret_file_unusable") == Some(1.0))
    {
        let message =
            format!("the secret file of {} is unusable, so its next start would fail", member.label());
        let advice = Step::note("Copy the file from another member. The member's log says what is wrong.");
        report.add(Finding::new("secret-file", Severity::Warning, message).about([member]).fix([advice]));
    }
}

pub fn rotation(survey: &Survey, _: &Shell, report: &mut Report) {
    let holders: Vec<Holder> = survey.members.iter().filter_map(Holder::of).collect();
    let Some(first) = holders.first() else { return };
    let unseen: Vec<&Member> = survey.members.iter().filter(|member| !is_held_by(member)).collect();
    for member in unseen.iter().filter(|member| member.metrics().is_some()) {
        report.skip("secret", Some(member), "it reports no secret");
    }

    let each: Vec<String> =
        holders.iter().map(|it| format!("{} {}", it.member.label(), it.describe())).collect();
    let each = each.join("; ");
    let members = holders.iter().map(|it| it.member);
    if holders.iter().any(|one| holders.iter().any(|other| !other.trusted.contains(one.signer))) {
        let advice = Step::note(
            "Put all of these secrets into every member's file, a line each (docs/secret.md#rotate-the-secret).",
        );
        let finding =
            Finding::new("secret-mismatch", Severity::Critical, format!("members refuse each other: {each}"));
        report.add(finding.about(members).fix([advice]));
        return;
    }

    let (state, advice) = if holders.iter().any(|it| it.trusted != first.trusted) {
        (
            each,
            "Finish adding the new secret, or removing the old one, on every member (docs/secret.md#rotate-the-secret).",
        )
    } else if holders.iter().any(|it| it.signer != first.signer) {
        (each, "Move the new secret to the first line on every member (docs/secret.md#rotate-the-secret).")
    } else if first.trusted.len() > 1 {
        let who = if unseen.is_empty() { "every member" } else { "every member that reports a secret" };
        (
            format!("{who} {}; client connections: {}", first.describe(), connections(&holders)),
            "If the members sign with the old secret, issue the clients' files again, and then swap the two \
             lines of the secret file on every member. If they sign with the new secret, remove the old \
             secret's line once no client needs it. Clients that log in with only a password need the new \
             ca.crt too. Clients that are not connected now are not counted (docs/secret.md#rotate-the-secret).",
        )
    } else {
        if unseen.is_empty() {
            report.pass("secret", format!("every member {}, and trusts no other secret", first.describe()));
        }
        return;
    };

    let by_hand =
        unseen.iter().map(|it| Step::note(format!("First check the files of {} by hand.", it.label())));
    let finding =
        Finding::new("secret-rotation", Severity::Warning, format!("a rotation is under way: {state}"));
    report.add(finding.about(members).fix(by_hand).fix([Step::note(advice)]));
}

/// Sums the members' client connections for each secret.
fn connections(holders: &[Holder]) -> String {
    let count = |fingerprint: &&str| {
        let metrics = holders.iter().filter_map(|it| it.member.metrics());
        let samples = metrics.flat_map(|it| it.samples("quorate_secret_client_connections"));
        let sum: u64 =
            samples.filter(|it| it.label("fingerprint") == *fingerprint).map(|it| it.value as u64).sum();
        format!("{sum} with {fingerprint}")
    };
    let mut counts: Vec<String> = holders[0].trusted.iter().map(count).collect();

    let uncertified = |it: &Holder| it.member.metrics()?.value("quorate_secret_uncertified_connections");
    match holders.iter().map(uncertified).sum::<Option<f64>>() {
        Some(0.0) => {}
        Some(sum) => counts.push(format!(
            "{sum} without a certificate (the doctor cannot check whether those clients have the new ca.crt)"
        )),
        None => counts.push("an unknown number without a certificate".into()),
    }
    counts.join(", ")
}
