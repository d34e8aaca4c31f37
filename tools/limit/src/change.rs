//! Writes or deletes a rule, and waits until the members have taken it up.

use std::time::{Duration, Instant};

use client::{Client, method};
use cobra::exit::{self, Failure};
use messages::limits::{RULES, Report, Size};
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest};
use serde::Serialize;
use session::{
    Session,
    reports::{Reason, Reports, Unseen},
};
use terminal::{argument, line, name};

use crate::{ROUTE, warnings};

/// The pause between two rounds of questions to the members doubles within these bounds.
const POLL_PAUSE_MIN: Duration = Duration::from_millis(5);
const POLL_PAUSE_MAX: Duration = Duration::from_millis(250);

#[derive(Debug, Serialize)]
pub struct Changed {
    /// The revision of the change.
    pub revision: i64,
    /// The members on which the change is in force.
    pub members: Vec<String>,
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

pub async fn set(session: &Session, client: &Client, prefix: &[u8], size: Size) -> Result<Changed, Failure> {
    // Ask first, so that no rule is left in a cluster that would not enforce it.
    let before = ROUTE.gather(client, &session.config, session.command_timeout()).await;
    if before.answers.is_empty() {
        return Err(no_report(
            "nothing was changed, because no member reports that it can enforce limits:",
            &before.unseen,
        ));
    }

    let request = PutRequest {
        key: [RULES, prefix].concat().into(),
        value: size.to_string().into(),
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
    let Reports { mut answers, unseen } = settle(session, client, revision, &rule).await;
    answers.retain(|(_, report)| report.rules.iter().any(|it| it.prefix == rule && it.limit_bytes == size.0));
    if answers.is_empty() {
        return Err(no_report(
            "the rule was written, but no member reports it; another client may have changed it",
            &unseen,
        ));
    }

    let warnings = [warnings::of_rule(&rule, &answers), warnings::of_members(&answers, &unseen)].concat();
    Ok(Changed { revision, members: answers.into_iter().map(|(member, _)| member).collect(), warnings })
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
    Ok(Changed { revision, members: answers.into_iter().map(|(member, _)| member).collect(), warnings })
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
