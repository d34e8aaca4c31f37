//! `endpoint health`, `endpoint status`, `endpoint hashkv`, and `defrag`: one call to each endpoint on its own
//! connection.

use cobra::complain;
use std::time::{Duration, Instant};

use client::{CallOptions, Client, Config, EtcdError, method};
use notation::GoDuration;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::AlarmType;
use tokio::task::JoinSet;

use crate::cli::Invocation;
use crate::print::Printer;
use crate::print::{EndpointHash, EndpointStatus, Hashes, Health, HealthResults, Statuses};
use cobra::exit::{self, Failure, Outcome, write_line};
use session::Session;
use session::logging;

/// The key that a health check reads. It need not exist: any linearizable read shows that there is a quorum.
const PROBE_KEY: &[u8] = b"health";

/// Returns `--endpoints`, or with `--cluster` the client URLs of all members.
async fn endpoints(run: &Invocation, session: &Session) -> Result<Vec<String>, Failure> {
    if run.flags.bool("cluster") {
        super::cluster_endpoints(session).await
    } else {
        Ok(session.raw_endpoints.clone())
    }
}

/// Checks all endpoints concurrently, and prints the results in order of completion.
pub async fn health(run: &mut Invocation) -> Outcome {
    let session = Session::open(run)?;
    let mut checks = JoinSet::new();
    for endpoint in endpoints(run, &session).await? {
        let config = Config { logger: logging::CLIENT, ..session.config_for(&endpoint) };
        checks.spawn(check(config, session.call(), endpoint));
    }

    let mut results = Vec::new();
    while let Some(health) = checks.join_next().await {
        results.push(health.map_err(exit::with(exit::ERROR))?);
    }

    let failed = results.iter().any(|health| !health.error.is_empty());
    Printer::of(&session).show(&HealthResults(results))?;
    if failed { Err(Failure::new(exit::ERROR, "unhealthy cluster")) } else { Ok(()) }
}

async fn check(config: Config, call: CallOptions, endpoint: String) -> Health {
    let client = match Client::connect(config).await {
        Ok(client) => client,
        Err(error) => {
            let error = error.to_string();
            return Health { endpoint, healthy: false, took: String::new(), error };
        }
    };

    let start = Instant::now();
    let request = pb::RangeRequest { key: PROBE_KEY.into(), ..pb::RangeRequest::default() };
    let result = client.call(&method::RANGE, call, request).await;
    let took = go_time(start.elapsed());

    let error = match result {
        // "permission denied" counts as healthy, because that read went through consensus too.
        Err(error) if !error.is(EtcdError::PermissionDenied) => error.to_string(),
        _ => match super::alarm::active(&client, call).await {
            Ok(alarms) => alarm_text(&alarms),
            Err(_) => "Unable to fetch the alarm list".to_owned(),
        },
    };
    Health { endpoint, healthy: error.is_empty(), took, error }
}

fn alarm_text(alarms: &[pb::AlarmMember]) -> String {
    if alarms.is_empty() {
        return String::new();
    }

    let names = alarms.iter().map(|alarm| match AlarmType::try_from(alarm.alarm) {
        Ok(AlarmType::Nospace) => "NOSPACE ",
        Ok(AlarmType::Corrupt) => "CORRUPT ",
        Ok(AlarmType::None) | Err(_) => "UNKNOWN ",
    });
    ["Active Alarm(s): "].into_iter().chain(names).collect()
}

fn go_time(time: Duration) -> String {
    GoDuration::from(time).to_string()
}

pub async fn status(run: &mut Invocation) -> Outcome {
    let session = Session::open(run)?;

    let mut statuses = Vec::new();
    let mut failed = false;
    for endpoint in endpoints(run, &session).await? {
        let client = session.client_for(&endpoint).await?;
        match client.call(&method::STATUS, session.call(), pb::StatusRequest {}).await {
            Ok(response) => statuses.push(EndpointStatus { endpoint, response }),
            Err(error) => {
                failed = true;
                complain!("Failed to get the status of endpoint {endpoint} ({error})");
            }
        }
    }

    Printer::of(&session).show(&Statuses(statuses))?;
    if failed { Err(Failure::silent(exit::ERROR)) } else { Ok(()) }
}

pub async fn hash(run: &mut Invocation) -> Outcome {
    let session = Session::open(run)?;
    let revision = run.flags.int("rev");

    let mut hashes = Vec::new();
    let mut failure = None;
    for endpoint in endpoints(run, &session).await? {
        let client = session.client_for(&endpoint).await?;
        match client.call(&method::HASH_KV, session.call(), pb::HashKvRequest { revision }).await {
            Ok(response) => hashes.push(EndpointHash { endpoint, response }),
            Err(error) => {
                complain!("Failed to get the hash of endpoint {endpoint} ({error})");
                failure = Some(Failure::new(exit::ERROR, error));
            }
        }
    }

    Printer::of(&session).show(&Hashes(hashes))?;
    failure.map_or(Ok(()), Err)
}

pub async fn defrag(run: &mut Invocation) -> Outcome {
    let session = Session::open(run)?;

    let mut failed = false;
    for endpoint in endpoints(run, &session).await? {
        let client = session.client_for(&endpoint).await?;
        let start = Instant::now();
        let result = client.call(&method::DEFRAGMENT, session.call(), pb::DefragmentRequest {}).await;
        let took = go_time(start.elapsed());

        match result {
            Ok(_) => write_line(&format!("Finished defragmenting etcd member[{endpoint}]. took {took}"))?,
            Err(error) => {
                failed = true;
                complain!("Failed to defragment etcd member[{endpoint}]. took {took}. ({error})");
            }
        }
    }

    if failed { Err(Failure::silent(exit::ERROR)) } else { Ok(()) }
}
