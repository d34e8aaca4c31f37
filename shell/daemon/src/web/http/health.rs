//! The health endpoints: `/health`, `/livez`, `/readyz`, and the paths of single checks, such as `/readyz/non_learner`.

use super::{Handled, MemberStatus};
use call::{
    HttpRequest, HttpResponse,
    http::{declared_text, json_text, method_not_allowed, not_found, sniffed_text, text_error, with_headers},
};
use notation::{path::query_values, quote};
use proto::etcdserverpb::{AlarmMember, AlarmType};
use serde::Serialize;
use std::collections::BTreeSet;
use telemetry::metrics::Metrics;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    DataCorruption,
    SerializableRead,
    LinearizableRead,
    NonLearner,
}

impl Check {
    fn name(self) -> &'static str {
        match self {
            Check::DataCorruption => "data_corruption",
            Check::SerializableRead => "serializable_read",
            Check::LinearizableRead => "linearizable_read",
            Check::NonLearner => "non_learner",
        }
    }
}

const OUTVOTED: &str = "the data differs from a majority's";

const LIVEZ: &[Check] = &[Check::SerializableRead];
const READYZ: &[Check] =
    &[Check::DataCorruption, Check::SerializableRead, Check::LinearizableRead, Check::NonLearner];

/// A health request that waits for a read of the store. The read tests whether one key exists, with full permissions.
#[derive(Debug)]
pub struct HealthCheck {
    kind: Kind,
    headers: Vec<(&'static str, String)>,
}

#[derive(Debug)]
enum Kind {
    Health {
        serializable: bool,
    },
    Checks {
        /// `livez` or `readyz`.
        family: &'static str,
        /// The request path, for the log.
        path: String,
        checks: Vec<Check>,
        verbose: bool,
    },
}

/// The results of the health reads. A result that the check does not need is ignored.
#[derive(Clone, Debug)]
pub struct ReadResults {
    pub serializable: Result<(), String>,
    pub linearizable: Result<(), String>,
}

impl HealthCheck {
    /// True if the check needs a linearizable read; otherwise a serializable one is enough.
    pub fn needs_linearizable(&self) -> bool {
        match &self.kind {
            Kind::Health { serializable } => !serializable,
            Kind::Checks { checks, .. } => checks.contains(&Check::LinearizableRead),
        }
    }

    pub(super) fn with_headers(mut self, headers: Vec<(&'static str, String)>) -> HealthCheck {
        self.headers = headers;
        self
    }

    /// Builds the response from the read results and the member's current status.
    pub fn answer(self, outcomes: &ReadResults, facts: &MemberStatus<'_>, metrics: &Metrics) -> HttpResponse {
        let response = match self.kind {
            Kind::Health { serializable } => {
                let read = if serializable { &outcomes.serializable } else { &outcomes.linearizable };
                let reason = read.as_ref().err().map(|error| {
                    log::warn!(error:%; "serving /health false; Range fails");
                    format!("RANGE ERROR:{error}")
                });
                health_response(reason, metrics)
            }
            Kind::Checks { family, path, checks, verbose } => {
                let results: Vec<(Check, Result<(), String>)> =
                    checks.into_iter().map(|check| (check, run(check, outcomes, facts))).collect();
                checks_response(family, &path, &results, verbose, metrics)
            }
        };
        with_headers(response, self.headers)
    }
}

/// `/health`.
pub fn health(request: &HttpRequest, facts: &MemberStatus<'_>, metrics: &Metrics) -> Handled {
    if request.method != "GET" {
        log::warn!("status-code" = 405; "/health error");
        return Handled::Response(method_not_allowed("GET"));
    }

    let excluded = non_empty(query_values(&request.query, "exclude"));
    let serializable =
        query_values(&request.query, "serializable").first().is_some_and(|value| value == "true");
    if let Some(alarm) = facts.alarms.iter().find(|alarm| !excluded.contains(alarm_name(alarm))) {
        let shown = format!("memberID:{} alarm:{}", alarm.member_id, alarm_name(alarm));
        log::warn!(alarm:% = shown; "serving /health false due to an alarm");
        return Handled::Response(health_response(Some(format!("ALARM {}", alarm_name(alarm))), metrics));
    }

    // A serializable check is a liveness probe, and a restart would not mend the data.
    if !serializable && facts.is_outvoted {
        return Handled::Response(health_response(Some(OUTVOTED.to_string()), metrics));
    }
    if !serializable && !facts.has_leader {
        log::warn!("serving /health false; no leader");
        return Handled::Response(health_response(Some("RAFT NO LEADER".to_string()), metrics));
    }

    Handled::HealthCheck(HealthCheck { kind: Kind::Health { serializable }, headers: Vec::new() })
}

/// Handles `/livez`, `/readyz` and the paths of their single checks. Any other path gets a 404 response.
pub fn checks(request: &HttpRequest, facts: &MemberStatus<'_>, metrics: &Metrics) -> Handled {
    let path = request.path.as_str();
    let (root, sub) = match path.get(1..).and_then(|rest| rest.split_once('/')) {
        Some((root, sub)) => (root, Some(sub)),
        None => (path.get(1..).unwrap_or_default(), None),
    };
    let (family, all): (&'static str, &[Check]) = match root {
        "livez" => ("livez", LIVEZ),
        "readyz" => ("readyz", READYZ),
        _ => return Handled::Response(not_found()),
    };

    let selected: Vec<Check> = match sub {
        None => all.to_vec(),
        Some(name) => all.iter().copied().filter(|check| check.name() == name).collect(),
    };
    if selected.is_empty() {
        return Handled::Response(not_found());
    }
    if request.method != "GET" {
        log::warn!(path:%, "status-code" = 405; "Health request error");
        return Handled::Response(method_not_allowed("GET"));
    }

    let checks = if sub.is_none() { without_excluded(selected, &request.query) } else { selected };
    let verbose = !query_values(&request.query, "verbose").is_empty();
    let reads = checks.iter().any(|check| matches!(check, Check::SerializableRead | Check::LinearizableRead));
    let kind = Kind::Checks { family, path: path.to_string(), checks, verbose };
    let plan = HealthCheck { kind, headers: Vec::new() };
    if reads {
        return Handled::HealthCheck(plan);
    }

    let unused = ReadResults { serializable: Ok(()), linearizable: Ok(()) };
    Handled::Response(plan.answer(&unused, facts, metrics))
}

fn without_excluded(checks: Vec<Check>, query: &str) -> Vec<Check> {
    let mut excluded = non_empty(query_values(query, "exclude"));
    let left = checks.into_iter().filter(|check| !excluded.remove(check.name())).collect();
    if !excluded.is_empty() {
        let names: Vec<String> = excluded.iter().map(quote).collect();
        log::warn!("missing-health-checks":% = names.join(","); "some health checks cannot be excluded");
    }
    left
}

fn non_empty(values: Vec<String>) -> BTreeSet<String> {
    values.into_iter().filter(|value| !value.is_empty()).collect()
}

fn run(check: Check, outcomes: &ReadResults, facts: &MemberStatus<'_>) -> Result<(), String> {
    let corrupt = |alarm: &AlarmMember| alarm.alarm() == AlarmType::Corrupt;
    match check {
        Check::DataCorruption if facts.alarms.iter().any(corrupt) => {
            Err("alarm activated: CORRUPT".to_string())
        }
        Check::DataCorruption if facts.is_outvoted => Err(OUTVOTED.to_string()),
        Check::NonLearner if facts.is_learner => Err("not supported for learner".to_string()),
        Check::DataCorruption | Check::NonLearner => Ok(()),
        Check::SerializableRead => outcomes.serializable.clone(),
        Check::LinearizableRead => outcomes.linearizable.clone(),
    }
}

fn checks_response(
    family: &'static str,
    path: &str,
    results: &[(Check, Result<(), String>)],
    verbose: bool,
    metrics: &Metrics,
) -> HttpResponse {
    let mut lines = String::new();
    for (check, result) in results {
        metrics.record_check(family, check.name(), result.is_ok());
        match result {
            Ok(()) => lines.push_str(&format!("[+]{} ok\n", check.name())),
            Err(error) => lines.push_str(&format!("[-]{} failed: {error}\n", check.name())),
        }
    }

    if results.iter().any(|(_, result)| result.is_err()) {
        log::error!(path:%, reason:% = lines, "status-code" = 503; "Health check error");
        return text_error(503, &lines);
    }

    log::debug!(path:%, reason:% = lines, "status-code" = 200; "Health check OK");
    let details = if verbose { lines.as_str() } else { "" };
    declared_text(200, format!("{details}ok\n"))
}

#[derive(Serialize)]
struct Health<'a> {
    health: &'a str,
    reason: &'a str,
}

/// Builds the response to `/health`. `reason` says why the member is unhealthy, or is `None` if it is healthy.
fn health_response(reason: Option<String>, metrics: &Metrics) -> HttpResponse {
    let Some(reason) = reason else {
        metrics.health_success.increment();
        log::debug!("status-code" = 200; "/health OK");
        return sniffed_text(json_text(&Health { health: "true", reason: "" }));
    };

    metrics.health_failures.increment();
    let output = json_text(&Health { health: "false", reason: &reason });
    log::warn!(output:%, "status-code" = 503; "/health error");
    text_error(503, &output)
}

fn alarm_name(alarm: &AlarmMember) -> &'static str {
    match alarm.alarm() {
        AlarmType::Nospace => "NOSPACE",
        AlarmType::Corrupt => "CORRUPT",
        AlarmType::None => "UNKNOWN",
    }
}
