//! Fetches the report of each member once.

use std::time::Duration;

use client::{Client, Config};
use messages::top::{PATH, Report};
use session::reports::{Reports, Route};

use crate::load::Load;

/// `client` was made from `config`. `timeout` limits each of three rounds of requests.
pub async fn survey(client: &Client, config: &Config, timeout: Duration) -> Load {
    let route = Route { path: PATH, sender: |report: &Report| report.member_id.0 };
    let Reports { answers, unseen } = route.gather(client, config, timeout).await;
    Load::sum(answers, unseen)
}
