//! Fetches one of the JSON reports under `/quorate/` from each member of a cluster.
//!
//! The given endpoints come first. A member that none of them leads to is asked at the URLs that it advertises.

use std::time::Duration;

use client::{CallOptions, Client, Config, http, method};
use futures_util::future::join_all;
use proto::etcdserverpb::{Member, MemberListRequest};
use serde::{Serialize, Serializer, de::DeserializeOwned};
use terminal::{line, name};

/// A route whose report is an `R`.
#[derive(Debug)]
pub struct Route<'a, R> {
    /// The path, and any query.
    pub path: &'a str,
    /// Returns the ID of the member that has sent a report.
    pub sender: fn(&R) -> u64,
}

#[derive(Clone, Debug)]
pub struct Reports<R> {
    /// Each report with its member's name.
    pub answers: Vec<(String, R)>,
    pub unseen: Vec<Unseen>,
}

/// A member or an endpoint without a report.
#[derive(Clone, Debug, Serialize)]
pub struct Unseen {
    /// A member's name, or an endpoint.
    pub member: String,
    pub reason: Reason,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    #[error("it is Go etcd, an earlier Quorate, or a proxy")]
    NoRoute,
    #[error("{0}; this needs the role root")]
    Denied(String),
    #[error("{0}")]
    Failed(String),
}

impl Serialize for Reason {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl Unseen {
    /// The member and the reason, escaped for a terminal.
    #[must_use]
    pub fn text(&self) -> String {
        format!("{}: {}", name(&self.member), line(self.reason.to_string()))
    }
}

impl<R: DeserializeOwned> Route<'_, R> {
    /// `client` was made from `config`. `timeout` limits each of three rounds of requests.
    pub async fn gather(&self, client: &Client, config: &Config, timeout: Duration) -> Reports<R> {
        let call = || CallOptions::with_timeout(timeout);
        // This call also renews a token that has expired. Without its answer, only the endpoints are asked.
        let listed =
            client.call(&method::MEMBER_LIST, call(), MemberListRequest { linearizable: false }).await;
        let members = listed.map(|list| list.members).unwrap_or_default();

        let mut reports = Vec::new();
        let mut unseen = Vec::new();
        let has = |reports: &[R], id: u64| reports.iter().any(|report| (self.sender)(report) == id);
        let answers =
            join_all(client.endpoints().iter().map(|endpoint| self.fetch(client, endpoint, call()))).await;
        for (endpoint, answer) in client.endpoints().iter().zip(answers) {
            match answer {
                Ok(report) if has(&reports, (self.sender)(&report)) => {}
                Ok(report) => reports.push(report),
                Err(reason) => unseen.push(Unseen { member: endpoint.clone(), reason }),
            }
        }

        let missing: Vec<&Member> = members.iter().filter(|member| !has(&reports, member.id)).collect();
        let answers =
            join_all(missing.iter().map(|member| self.fetch_member(client, config, member, call()))).await;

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

        let answers = reports.into_iter().map(|report| (label(&members, (self.sender)(&report)), report));
        Reports { answers: answers.collect(), unseen }
    }

    async fn fetch_member(
        &self,
        client: &Client,
        config: &Config,
        member: &Member,
        call: CallOptions,
    ) -> Result<R, Reason> {
        let mut reason = Reason::Failed("it has not started".into());
        for url in &member.client_ur_ls {
            let answer = async {
                crate::check_advertised(config, url).map_err(|text| Reason::Failed(text.into()))?;
                self.fetch(client, url, call).await
            };
            reason = match answer.await {
                Ok(report) if (self.sender)(&report) == member.id => return Ok(report),
                Ok(_) => Reason::Failed(format!(
                    "{url} leads to another member; add this member's own URL to --endpoints"
                )),
                Err(reason) => reason,
            };
        }
        Err(reason)
    }

    /// # Errors
    /// The endpoint gives no report.
    pub async fn fetch(&self, client: &Client, endpoint: &str, call: CallOptions) -> Result<R, Reason> {
        let page = http::request(client, "GET", endpoint, self.path, call).await;
        let page = page.map_err(|error| Reason::Failed(error.to_string()))?;
        match page.status {
            200 => serde_json::from_str(&page.body)
                .map_err(|error| Reason::Failed(format!("its report cannot be read: {error}"))),
            401 | 403 => Err(Reason::Denied(page.body.trim().into())),
            404 => Err(Reason::NoRoute),
            status => Err(Reason::Failed(format!("HTTP {status}: {}", page.body.trim()))),
        }
    }
}

fn label(members: &[Member], id: u64) -> String {
    let named = members.iter().find(|member| member.id == id && !member.name.is_empty());
    named.map_or_else(|| notation::hex(id), |member| member.name.clone())
}
