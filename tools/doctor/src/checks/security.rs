//! Checks the dates of certificates, and finds ports without authentication and root passwords without effect.

use std::net::IpAddr;

use client::endpoint::{Address, Endpoint};
use tls::{TimeLeft, Validity, secret::member_clock};

use crate::{
    report::{Finding, Report, Severity, Step},
    shell::{Shell, Steps as _},
    survey::{Member, Survey},
};

/// A certificate with fewer days left is critical, unless it is still fresh.
const CRITICAL_DAYS: i64 = 7;

/// Returns a finding if a certificate, which `subject` names, has too little time left.
pub fn expiry(subject: &str, left: TimeLeft) -> Option<Finding> {
    let days = left.is_short().then_some(left.days)?;
    let message = if days < 0 {
        format!("{subject} has expired")
    } else {
        format!("{subject} expires within {} day{}", days + 1, if days == 0 { "" } else { "s" })
    };

    let finding = Finding::new(
        "certificate-expiry",
        Severity::critical_if(days < CRITICAL_DAYS && left.is_overdue()),
        message,
    );
    Some(Finding { is_overdue: left.is_overdue(), ..finding.figure(days as f64, "days") })
}

fn renewal(files: &str) -> Step {
    Step::note(format!(
        "Overwrite {files} with a renewed certificate. New connections use it without a restart (docs/tls.md#renewal)."
    ))
}

/// `file` is the label of the member's metric: a path, or `client:` and a user. A client's finding is about no member,
/// since it explains no member's failure.
fn reported_expiry(member: &Member, file: &str, days: i64) -> Option<Finding> {
    let percent =
        member.metrics()?.samples("quorate_certificate_percent_left").find(|it| it.label("file") == file);
    let left = TimeLeft { days, percent: percent.map_or(0, |it| it.value as i64) };

    let Some(user) = file.strip_prefix("client:") else {
        let path = terminal::name(file);
        return Some(
            expiry(&format!("{}'s certificate {path}", member.label()), left)?
                .about([member])
                .fix([renewal(&path)]),
        );
    };

    let client =
        if user.is_empty() { "a client".into() } else { format!("the user {}", terminal::name(user)) };
    let advice = Step::note(if super::secret::is_held_by(member) {
        "Run `quorate secret issue` for that client again, and restart the client \
         (docs/secret.md#renew-or-revoke-an-applications-certificate)."
    } else {
        "Give that client a renewed certificate, and restart the client."
    });
    let end = Step::note(
        "This finding ends when the client connects to that member with the new certificate, or has stayed \
         away for 25 hours.",
    );
    Some(expiry(&format!("the certificate of {client} at {}", member.label()), left)?.fix([advice, end]))
}

pub fn certificates(survey: &Survey, _: &Shell, report: &mut Report) {
    for member in survey.members.iter().chain(&survey.silent) {
        let name = member.label();
        let files: Vec<_> =
            member.metrics().into_iter().flat_map(|it| it.samples("quorate_certificate_days_left")).collect();
        for file in &files {
            if let Some(finding) = reported_expiry(member, file.label("file"), file.value as i64) {
                report.add(finding);
            }
        }

        let mut findings = Vec::new();
        for handshake in &member.handshakes {
            let subject = if member.id == 0 {
                format!("the certificate at {name}")
            } else {
                format!("{name}'s certificate at {}", handshake.url)
            };
            let flag = if handshake.is_peer { "peer-cert-file" } else { "cert-file" };
            let file = member.flag(flag).map_or_else(|| format!("the file of its --{flag}"), terminal::name);

            match &handshake.outcome {
                // The dates are those of the member's clock.
                Ok(it) if member_clock(&it.chain).is_some() && report.names(&["wrong-clock"], member) => {}
                Ok(it) if *it.chain.validity.start() > survey.now => {
                    let finding = Finding::new(
                        "certificate-early",
                        Severity::Critical,
                        format!("{subject} is not valid yet"),
                    );
                    let advice = Step::note(
                        "Correct the clocks of this host and of the host that issued the certificate.",
                    );
                    findings.push(
                        finding
                            .figure((it.chain.validity.start() - survey.now) as f64, "seconds")
                            .fix([advice]),
                    );
                }
                // A member's own figures cover its ports, and name the files.
                _ if !files.is_empty() => {}
                Ok(it) => {
                    let validity =
                        Validity { start: *it.chain.validity.start(), end: *it.chain.validity.end() };
                    findings.extend(
                        expiry(&subject, validity.left(survey.now)).map(|it| it.fix([renewal(&file)])),
                    );
                }
                Err(error) if member.answer.is_some() => {
                    report.skip("certificates", Some(member), format!("{}: {error}", handshake.url))
                }
                Err(_) => {}
            }
        }

        let has_only_handshakes = files.is_empty() && !member.handshakes.is_empty();
        if member.answer.is_some() && has_only_handshakes && !super::secret::is_held_by(member) {
            report.skip(
                "certificates",
                Some(member),
                "a handshake shows no CA file; to check that file, run `quorate doctor --migrate --pid PID` \
                 on the member's host",
            );
        }

        for finding in findings {
            report.add(finding.about([member]));
        }
    }
}

pub fn own_certificates(survey: &Survey, _: &Shell, report: &mut Report) {
    for (file, left) in &survey.own_certificates {
        let subject = format!("your certificate {}", terminal::name(file));
        // A bundle of CAs may hold an old one that nothing needs.
        let matters = left.days >= 0 || survey.answering().next().is_none();
        if let Some(finding) = expiry(&subject, *left) {
            report.add_if(matters, finding.fix([renewal("it")]));
        }
    }
}

fn is_local(url: &str) -> bool {
    let endpoint = Endpoint::parse(url);
    let host = endpoint.host();
    matches!(endpoint.address, Address::Unix(_))
        || host == "localhost"
        || host.parse().is_ok_and(|ip: IpAddr| ip.to_canonical().is_loopback())
}

/// Returns the URLs that other hosts can use without a certificate. The settings say where the member listens;
/// without them, the advertised URLs stand in.
fn open_urls<'a>(member: &'a Member, is_peer: bool, report: &mut Report) -> Vec<&'a str> {
    let (flag, advertised) = if is_peer {
        ("listen-peer-urls", &member.peer_urls)
    } else {
        ("listen-client-urls", &member.client_urls)
    };
    let mut urls: Vec<&str> = match member.flag(flag) {
        Some(urls) => notation::items(urls).collect(),
        None => {
            let cause = match member.is_quorate() {
                Some(true) => "which Quorate shows only to root",
                _ => "which may be in a variable or a file",
            };
            report.skip(
                "ports",
                Some(member),
                format!("the advertised URLs were checked instead of --{flag}, {cause}"),
            );
            advertised.iter().map(String::as_str).collect()
        }
    };
    if !is_peer
        && let Some(http_urls) = member.flag("listen-client-http-urls")
        && !http_urls.is_empty()
    {
        urls.extend(notation::items(http_urls));
    }

    let mut handshakes = member.handshakes.iter().filter(|handshake| handshake.is_peer == is_peer);
    let demands = handshakes.find_map(|it| it.outcome.as_ref().ok()).map(|it| it.demands_certificate);
    urls.retain(|url| !is_local(url));
    if let Some(url) = urls.iter().find(|url| url.starts_with("https:") && demands.is_none()) {
        report.skip(
            "ports",
            Some(member),
            format!("no handshake shows whether {url} requires a certificate"),
        );
    }
    urls.retain(|url| !url.starts_with("https:") || demands == Some(false));
    urls
}

pub fn ports(survey: &Survey, shell: &Shell, report: &mut Report) {
    // Authentication protects only the client ports.
    for is_peer in [false, true].into_iter().filter(|is_peer| *is_peer || survey.needs_user != Some(true)) {
        let all = survey.answering().map(|(member, _)| (member, open_urls(member, is_peer, report)));
        let open: Vec<(&Member, Vec<&str>)> = all.filter(|(_, urls)| !urls.is_empty()).collect();
        let list: Vec<String> =
            open.iter().map(|(member, urls)| format!("{} ({})", urls.join(","), member.label())).collect();
        let list = list.join(", ");

        let finding = if open.is_empty() {
            continue;
        } else if is_peer {
            let advice = "Move the members to a secret, without --peer-auto-tls \
                (docs/secret.md#convert-a-running-cluster). Or give the peer ports https:// \
                          URLs, --peer-cert-file, --peer-key-file and --peer-trusted-ca-file \
                          (docs/tls.md#start-a-member-with-certificates).";
            Finding::new(
                "open-peer-port",
                Severity::Warning,
                format!("any host that reaches {list} can act as a member"),
            )
            .fix([Step::note(advice)])
        } else if survey.needs_user.is_none() {
            report.skip("ports", None, "no member has said whether it needs a login");
            continue;
        } else {
            let advice = Step::note(
                "Require client certificates (docs/secret.md#convert-a-running-cluster), or give each client a user \
                 (docs/users.md#enable-authentication).",
            );
            let commands = ["etcdctl user add root", "etcdctl auth enable"]
                .map(|words| shell.run(words, &survey.endpoints()).only("Once every client logs in:"));
            Finding::new(
                "open-client-port",
                Severity::Warning,
                format!("any host that reaches {list} can read and change all keys"),
            )
            .fix([advice])
            .fix(commands)
        };

        report
            .add(finding.about(open.iter().map(|(member, _)| *member)).figure(open.len() as f64, "members"));
    }
}

pub fn root_password(survey: &Survey, shell: &Shell, report: &mut Report) {
    let (cause, words) = match survey.needs_user {
        Some(false) => ("authentication is disabled", "etcdctl auth enable"),
        _ => ("root has another password", "etcdctl user passwd root"),
    };
    let ignoring =
        survey.answering().filter(|(_, it)| it.last.metric("quorate_root_password_ignored") == Some(1.0));
    for (member, _) in ignoring {
        let message =
            format!("the root password in the settings of {} is not in force: {cause}", member.label());
        let advice = Step::note(
            "If that is intended, correct or remove the member's root password, and restart the member.",
        );
        let command =
            shell.run(words, &survey.endpoints()).only("Otherwise, to put the member's password in force:");
        report.add(
            Finding::new("root-password", Severity::Warning, message).about([member]).fix([advice, command]),
        );
    }
}

pub fn audit(survey: &Survey, _: &Shell, report: &mut Report) {
    for (member, answer) in survey.answering() {
        if let Some(lines) =
            answer.last.metric("quorate_audit_lines_dropped_total").filter(|lines| *lines > 0.0)
        {
            let message =
                format!("the audit log of {} lacks {lines} lines since the member started", member.label());
            let advice = Step::note(
                "Make room on the disk of --quorate-audit-log, or move the file to a faster disk.",
            );
            report.add(
                Finding::new("audit-gaps", Severity::Warning, message)
                    .about([member])
                    .figure(lines, "lines")
                    .fix([advice]),
            );
        }
    }
}
