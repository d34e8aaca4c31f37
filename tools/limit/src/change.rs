//! Writes or deletes a rule, and waits until the members have taken it up.

use std::time::{Duration, Instant};

use client::{Client, method};
use cobra::exit::{self, Failure};
use messages::limits::{Pattern, RULES, Report, Setting, Size};
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest};
use serde::Serialize;
use session::{
    Session,
    reports::{Reason, Reports, Unseen},
};
use terminal::{argument, line, name};

use crate::{ROUTE, best, coverage, needs_separate_rules, raw, warnings};

/// The pause between two rounds of questions to the members doubles within these bounds.
const POLL_PAUSE_MIN: Duration = Duration::from_millis(5);
const POLL_PAUSE_MAX: Duration = Duration::from_millis(250);

#[derive(Debug, Serialize)]
pub struct Changed {
    /// The revision of the change.
    pub revision: i64,
    /// The members on which the change is in force.
    pub members: Vec<String>,
    /// Sentences on what the rule covers now, escaped for a terminal.
    pub notes: Vec<String>,
    /// Escaped for a terminal.
    pub warnings: Vec<String>,
}

/// The failure of a command to which no member has reported its limits.
pub fn no_report(what: &str, unseen: &[Unseen]) -> Failure {
    let reasons: String = unseen.iter().map(|it| format!("\n  {}", it.text())).collect();
    Failure::new(exit::ERROR, format!("{what}{reasons}"))
}

fn failed(error: client::Error) -> Failure {
    let hint = if error.is_denied() { "; only the role root may change a limit" } else { "" };
    Failure::new(exit::ERROR, format!("{}{hint}", line(error.to_string())))
}

/// Returns the value to write, unless a member could not enforce it. `is_separate` is `None` to keep what the rule has.
fn choose_setting(
    pattern: Pattern<'_>,
    size: Size,
    is_separate: Option<bool>,
    answers: &[(String, Report)],
) -> Result<Setting, Failure> {
    let rule = notation::quote(pattern.text());
    let newest = answers
        .iter()
        .map(|(_, report)| report)
        .max_by_key(|report| (report.knows_separate_rules, report.revision));
    let was_separate =
        newest.is_some_and(|report| report.rules.iter().any(|it| it.prefix == rule && it.is_separate));
    let setting = Setting { size, is_separate: is_separate.unwrap_or(was_separate) };

    let unable = answers.iter().filter(|(_, report)| !report.knows_separate_rules);
    let unable: Vec<String> = unable.map(|(member, _)| name(member)).collect();
    if !unable.is_empty() && needs_separate_rules(pattern, setting.is_separate) {
        let message = format!(
            "nothing was changed, because an earlier Quorate on {} would ignore a rule that is separate or has a * in \
             the middle; upgrade every member first",
            unable.join(", ")
        );
        return Err(Failure::new(exit::ERROR, message));
    }
    Ok(setting)
}

pub async fn set(
    session: &Session,
    client: &Client,
    pattern: Pattern<'_>,
    size: Size,
    is_separate: Option<bool>,
) -> Result<Changed, Failure> {
    // Ask first, so that no rule is left in a cluster that would not enforce it.
    let before = ROUTE.gather(client, &session.config, session.command_timeout()).await;
    if before.answers.is_empty() {
        return Err(no_report(
            "nothing was changed, because no member reports that it can enforce limits:",
            &before.unseen,
        ));
    }

    let setting = choose_setting(pattern, size, is_separate, &before.answers)?;
    let prefix = &pattern.text()[..];
    let request = PutRequest {
        key: [RULES, prefix].concat().into(),
        value: setting.to_string().into(),
        ..PutRequest::default()
    };
    let revision = client
        .call(&method::PUT, session.call(), request)
        .await
        .map_err(failed)?
        .header
        .unwrap_or_default()
        .revision;

    let rule = notation::quote(prefix);
    let Reports { mut answers, mut unseen } = settle(session, client, revision, &rule).await;
    let has_rule =
        |report: &Report| report.rules.iter().any(|it| it.prefix == rule && it.setting() == setting);
    let lacking = answers.extract_if(.., |(_, report)| !has_rule(report));
    unseen.extend(
        lacking.map(|(member, _)| Unseen {
            member,
            reason: Reason::Failed("it does not report this rule".into()),
        }),
    );
    let Some(report) = best(&answers) else {
        return Err(no_report(
            "the rule was written, but no member reports it; another client may have changed it",
            &unseen,
        ));
    };

    let uses: Vec<_> = report.uses.iter().filter(|row| row.rule == rule).collect();
    let mut notes = Vec::from_iter(coverage::stored(pattern, &uses, report));
    if setting.is_separate || pattern.tail.is_none() && uses.iter().any(|row| row.is_separate) {
        notes.push("It is separate, so its keys count against no limit of an enclosing prefix.".into());
    }

    let mut warnings = [warnings::of_rule(&rule, &answers), warnings::of_members(&answers, &unseen)].concat();
    let example = if pattern.tail.is_none() {
        Some(prefix.to_vec())
    } else {
        uses.first().map(|row| raw(&row.prefix).0)
    };
    if let Some(example) = example.filter(|_| !prefix.ends_with(b"/")) {
        warnings.extend(coverage::neighbour(session, client, &example).await);
    }
    Ok(Changed {
        revision,
        members: answers.into_iter().map(|(member, _)| member).collect(),
        notes,
        warnings,
    })
}

/// Also removes an invalid rule, and works on a cluster of Go etcd.
pub async fn remove(session: &Session, client: &Client, prefix: &[u8]) -> Result<Changed, Failure> {
    let request =
        DeleteRangeRequest { key: [RULES, prefix].concat().into(), ..DeleteRangeRequest::default() };
    let response = client.call(&method::DELETE_RANGE, session.call(), request).await.map_err(failed)?;
    if response.deleted == 0 {
        let message = format!(
            "there is no rule for {}; \"quorate limit list\" shows the rules. To exempt a folder from a wildcard, run: \
             quorate limit set {} unlimited",
            name(prefix),
            argument(prefix)
        );
        return Err(Failure::new(exit::ERROR, message));
    }

    let revision = response.header.unwrap_or_default().revision;
    let Reports { answers, mut unseen } = settle(session, client, revision, &notation::quote(prefix)).await;
    unseen.retain(|it| it.reason != Reason::NoRoute);
    let warnings = unseen.iter().map(|it| format!("The limit may still hold on {}.", it.text())).collect();
    let members = answers.into_iter().map(|(member, _)| member).collect();
    Ok(Changed { revision, members, notes: Vec::new(), warnings })
}

/// Waits until each member that answers has applied `revision`, and is not counting for `rule`. A count always ends,
/// so that wait has no limit. A member that has not applied the revision within the command's timeout becomes unseen.
async fn settle(session: &Session, client: &Client, revision: i64, rule: &str) -> Reports<Report> {
    let started = Instant::now();
    let mut pause = POLL_PAUSE_MIN;
    loop {
        let mut reports = ROUTE.gather(client, &session.config, session.command_timeout()).await;
        if started.elapsed() >= session.command_timeout() {
            let behind = reports.answers.extract_if(.., |(_, report)| report.revision < revision);
            let reason = || Reason::Failed("it has not applied the change yet".into());
            reports.unseen.extend(behind.map(|(member, _)| Unseen { member, reason: reason() }));
        }

        let is_done = |(_, report): &(String, Report)| {
            report.revision >= revision && report.rules.iter().all(|it| it.is_counted || it.prefix != rule)
        };
        if reports.answers.iter().all(is_done) {
            return reports;
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(POLL_PAUSE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_would_ignore_the_rule_is_named() {
        let answers = [("new", true), ("old", false)].map(|(member, knows_separate_rules)| {
            (member.to_owned(), Report { knows_separate_rules, ..Report::default() })
        });
        let choose = |text: &str, is_separate| {
            choose_setting(Pattern::parse(text.as_bytes()).unwrap(), Size(None), is_separate, &answers)
        };
        assert!(choose("/a/*/", None).is_ok());
        for refused in [choose("/a/", Some(true)), choose("/*/a/", None)] {
            assert!(format!("{refused:?}").contains("an earlier Quorate on old would ignore"));
        }
    }
}
