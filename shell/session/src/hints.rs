//! Explains a timeout. After the error is printed, each endpoint is probed, and a line that begins with `Hint:` says
//! what is wrong with it. Hints do not change the exit code.
//!
//! The probes read a member's metrics instead of calling its API, because a member without a leader cannot authenticate
//! a user.

use std::sync::OnceLock;
use std::time::Duration;

use client::{
    CallOptions, Client, Config, Login, http,
    metrics::{self, Metrics},
    probe,
};
use cobra::complain;
use cobra::exit::Failure;
use tokio::task::JoinSet;

/// What the command's log has already said about a failed connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Log {
    Silent,
    NamesCauses,
}

/// The timeout for probing an endpoint. The probes run concurrently, so they delay the exit by at most this long.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The command's client configuration, saved for the probes. Building it from the flags again would repeat warnings,
/// DNS discovery and the password prompt.
static CONFIG: OnceLock<Config> = OnceLock::new();

pub fn remember(config: &Config) {
    CONFIG.get_or_init(|| Config { login: Login::Anonymous, ..config.clone() });
}

/// True if the failure is a timeout or a missing leader, which probing the endpoints may explain.
pub fn may_explain(failure: &Failure) -> bool {
    failure.message.as_deref().is_some_and(client::Error::is_stall_quoted_in)
}

/// Prints the failure and then the hints, and returns the failure without its message. If no client can be created for
/// the probes, prints nothing and returns the failure unchanged.
pub async fn report(failure: Failure, log: Log) -> Failure {
    let Some(config) = CONFIG.get() else { return failure };
    let Ok(client) = Client::connect(config.clone()).await else { return failure };
    if let Some(message) = &failure.message {
        complain!("Error: {message}");
    }

    let probes: JoinSet<_> =
        config.endpoints.iter().map(|endpoint| hint(client.clone(), endpoint, log)).collect();
    let mut hints: Vec<String> = probes.join_all().await.into_iter().flatten().collect();
    hints.sort();
    for hint in hints {
        complain!("Hint: {hint}");
    }
    Failure::silent(failure.code)
}

async fn hint(client: Client, endpoint: &str, log: Log) -> Option<String> {
    let diagnosis = async {
        match metrics::fetch(&client, endpoint, CallOptions::default()).await {
            Ok(metrics) => no_leader(&metrics).map(|text| format!("{text}; see docs/recovery.md#members-are-down")),
            Err(_) if probe::lacks_tls(&client, endpoint).await => Some(
                "this port speaks TLS; use https:// with --cacert, and --cert and --key if the member requires them, \
                 or --secret-file".to_owned()
            ),
            Err(_) if log == Log::NamesCauses => None,
            Err(_) => {
                let failed = http::request(&client, "GET", endpoint, "/version", CallOptions::default()).await.err();
                failed.map(|error| terminal::line(error.to_string()))
            }
        }
    };

    let silent = "no answer; the host is unreachable or stalled, or the member has started and still waits for a quorum, \
                  which its log would say; check the host, the firewall and that log";
    let text =
        tokio::time::timeout(PROBE_TIMEOUT, diagnosis).await.unwrap_or_else(|_| Some(silent.to_owned()))?;
    Some(format!("{endpoint}: {text}"))
}

/// Returns a hint if `metrics` come from a member without a leader; a proxy's metrics give `None`. A
/// Quorate member reports why it has no leader, and the hint repeats that reason. For Go etcd, the hint is a general
/// text.
fn no_leader(metrics: &Metrics) -> Option<String> {
    if metrics.member_id().is_none() || metrics.has_leader()? {
        return None;
    }
    Some(match metrics.raised("quorate_no_leader_info").next() {
        Some(info) => format!("no leader: {}", info.label("reason").replace(char::is_control, " ")),
        None => "no leader: a majority of the voters must be running and connected".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::Metrics;

    fn no_leader(page: &str) -> Option<String> {
        super::no_leader(&Metrics::parse(page))
    }

    #[test]
    fn only_a_member_without_a_leader_is_reported() {
        let proxy = "etcd_server_has_leader 0\n";
        let go = format!("{proxy}etcd_server_id{{server_id=\"a\"}} 1\n");
        let ours = format!("{go}quorate_no_leader_info{{reason=\"1 of 3\x1bvoters\"}} 1\n");
        assert_eq!(no_leader(proxy), None);
        assert_eq!(no_leader(&go.replace("leader 0", "leader 1")), None);
        assert!(no_leader(&go).is_some_and(|text| text.starts_with("no leader: a majority")));
        assert_eq!(no_leader(&ours).as_deref(), Some("no leader: 1 of 3 voters"));
    }
}
