//! Fetches the report of each member once.
//!
//! The given endpoints come first. A member that none of them leads to is asked at the URLs that it advertises.

use std::time::Duration;

use client::{CallOptions, Client, Config, http, method};
use futures_util::future::join_all;
use messages::top::Report;
use proto::etcdserverpb::{Member, MemberListRequest};

use crate::load::{Load, Unseen};

/// `client` was made from `config`. `timeout` limits each of three rounds of requests.
pub async fn survey(client: &Client, config: &Config, timeout: Duration) -> Load {
    let call = || CallOptions::with_timeout(timeout);
    // This call also renews a token that has expired. Without its answer, only the endpoints are asked.
    let listed = client.call(&method::MEMBER_LIST, call(), MemberListRequest { linearizable: false }).await;
    let members = listed.map(|list| list.members).unwrap_or_default();

    let mut reports = Vec::<Report>::new();
    let mut unseen = Vec::new();
    let answers = join_all(client.endpoints().iter().map(|endpoint| fetch(client, endpoint, call()))).await;
    for (endpoint, answer) in client.endpoints().iter().zip(answers) {
        match answer {
            Ok(report) if reports.iter().any(|other| other.member_id == report.member_id) => {}
            Ok(report) => reports.push(report),
            Err(reason) => unseen.push(Unseen { member: endpoint.clone(), reason }),
        }
    }

    let missing: Vec<&Member> = members
        .iter()
        .filter(|member| reports.iter().all(|report| report.member_id.0 != member.id))
        .collect();
    let answers = join_all(missing.iter().map(|member| fetch_member(client, config, member, call()))).await;

    // The members explain more than the endpoints, unless none has answered.
    if !members.is_empty() && (!reports.is_empty() || answers.iter().any(Result::is_ok)) {
        unseen.clear();
    }
    let names_members = unseen.is_empty();
    for (member, answer) in missing.into_iter().zip(answers) {
        match answer {
            Ok(report) => reports.push(report),
            Err(reason) if names_members => {
                unseen.push(Unseen { member: label(&members, member.id), reason })
            }
            Err(_) => {}
        }
    }

    Load::sum(
        reports.into_iter().map(|report| (label(&members, report.member_id.0), report)).collect(),
        unseen,
    )
}

fn label(members: &[Member], id: u64) -> String {
    let named = members.iter().find(|member| member.id == id && !member.name.is_empty());
    named.map_or_else(|| notation::hex(id), |member| member.name.clone())
}

async fn fetch_member(
    client: &Client,
    config: &Config,
    member: &Member,
    call: CallOptions,
) -> Result<Report, String> {
    let mut reason = "it has not started".to_owned();
    for url in &member.client_ur_ls {
        let answer = async {
            ctl::check_advertised(config, url)?;
            fetch(client, url, call).await
        };
        match answer.await {
            Ok(report) if report.member_id.0 == member.id => return Ok(report),
            Ok(_) => {
                reason = format!("{url} leads to another member; add this member's own URL to --endpoints")
            }
            Err(error) => reason = error,
        }
    }
    Err(reason)
}

async fn fetch(client: &Client, endpoint: &str, call: CallOptions) -> Result<Report, String> {
    let page = http::request(client, "GET", endpoint, messages::top::PATH, call)
        .await
        .map_err(|error| error.to_string())?;
    match page.status {
        200 => {
            serde_json::from_str(&page.body).map_err(|error| format!("its report cannot be read: {error}"))
        }
        401 | 403 => Err(format!("{}; only the role root sees the counters", page.body.trim())),
        404 => Err("it keeps no counters: it is Go etcd, an earlier Quorate, or a proxy".into()),
        status => Err(format!("HTTP {status}: {}", page.body.trim())),
    }
}
