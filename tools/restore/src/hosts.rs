//! The other hosts under `auto`, as a command that runs before the member's start asks them.

use std::{thread, time::Duration};

use client::{
    Client, Config, http,
    metrics::{self, Metrics},
};
use cobra::{
    complain,
    exit::{self, Failure},
};
use follow::Interrupt;
use notation::Url;

/// Limits one question to a host, which is asked again after a pause.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two rounds of questions.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub struct ListedHost<'a> {
    pub name: &'a str,
    pub metrics_url: Url,
}

pub enum HostState {
    Member,
    /// The member waits for a repair.
    Damaged,
    Empty,
    /// The host answers, but its answer proves nothing, for this reason.
    Unclear(&'static str),
    /// The request has failed with this error.
    Silent(String),
}

/// The result of asking all hosts once.
pub enum Poll<T> {
    Done(T),
    /// A reason for each host that is not accounted for.
    Pending(Vec<String>),
}

/// Repeats `ask_all` until it has a result, and prints the reasons for waiting whenever they change.
pub fn poll<T>(
    interrupt: &Interrupt,
    mut ask_all: impl FnMut() -> Result<Poll<T>, Failure>,
) -> Result<T, Failure> {
    let mut reported = Vec::new();
    loop {
        match ask_all()? {
            Poll::Done(result) => return Ok(result),
            Poll::Pending(reasons) if reasons != reported => {
                complain!("Waiting until every host is accounted for. {}", reasons.join("; "));
                reported = reasons;
            }
            Poll::Pending(_) => {}
        }
        thread::sleep(RETRY_INTERVAL);
        interrupt.check().map_err(backup::Error::from)?;
    }
}

impl<'a> ListedHost<'a> {
    /// # Errors
    /// An entry of `--hosts` is invalid, or `own_name` is not listed once.
    pub fn all(entries: &'a [String], own_name: &str) -> Result<Vec<ListedHost<'a>>, Failure> {
        let parse = |text: &'a String| {
            ListedHost::parse(text)
                .ok_or_else(|| format!("--hosts: expected NAME=http://HOST:PORT, found {text:?}"))
        };
        let hosts: Result<Vec<_>, _> = entries.iter().map(parse).collect();
        let hosts = hosts.map_err(exit::with(exit::BAD_ARGS))?;

        if hosts.iter().filter(|host| host.name == own_name).count() != 1 {
            return Err(Failure::new(exit::BAD_ARGS, format!("--hosts must list {own_name:?} once")));
        }
        Ok(hosts)
    }

    fn parse(text: &'a str) -> Option<ListedHost<'a>> {
        let (name, url) = text.split_once('=')?;
        let metrics_url = Url::parse(url).ok().filter(|url| !url.scheme().is_tls())?;
        Some(ListedHost { name, metrics_url })
    }

    pub async fn state(&self) -> HostState {
        let url = self.metrics_url.as_str();
        let fetch = async {
            let client =
                Client::connect(Config { endpoints: vec![url.to_owned()], ..Config::default() }).await?;
            http::get_after_lookup(&client, url, metrics::PATH, REQUEST_TIMEOUT).await
        };
        let metrics = match fetch.await {
            Ok(page) if page.status == 200 => Metrics::parse(&page.body),
            Ok(page) => return HostState::Silent(format!("unexpected HTTP status {}", page.status)),
            Err(error) => return HostState::Silent(error.to_string()),
        };

        let is_damaged = metrics
            .raised("quorate_member_repairing")
            .any(|sample| sample.id("member_id") == metrics.member_id());
        match metrics.raised("quorate_auto_waiting").next().map(|sample| sample.label("for")) {
            _ if is_damaged => HostState::Damaged,
            _ if metrics.member_id().is_some() => HostState::Member,
            Some("spare" | "admission") => HostState::Unclear("it has found a running cluster"),
            Some(_) => HostState::Empty,
            None => HostState::Unclear("it does not use --initial-cluster-state=auto"),
        }
    }
}
