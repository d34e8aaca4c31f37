//! Has a Quorate member tally its database, through `/quorate/usage`.

use std::time::Duration;

use client::http;
use messages::usage::{Done, PATH, PREFIX_BYTES_MAX, Running};
use mvcc::Largest;
use notation::{quote, unquote};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::time::sleep;

use super::{Question, Source, Usage};
use crate::{
    cluster::Cluster,
    error::Error,
    progress::{OnProgress, report},
};

/// The pause between two polls doubles within these bounds, so that a small database is done at once.
const POLL_PAUSE_MIN: Duration = Duration::from_millis(2);
const POLL_PAUSE_MAX: Duration = Duration::from_millis(100);
/// A walk is begun this often, with this pause, while the member is busy with others or compacts.
const ATTEMPTS: usize = 30;
const ATTEMPT_PAUSE: Duration = Duration::from_secs(1);
/// A balancer sends each poll to any member, and only one knows the walk. It counts as lost after this many misses in a row.
const MISSES_MAX: usize = 60;
/// A poll is repeated after this many timeouts in a row. A member that is silent for longer hangs.
const TIMEOUTS_MAX: usize = 2;

pub enum Answer {
    Usage(Usage),
    /// The user is not root, or the prefix is too long.
    Refused,
    /// No endpoint has the route.
    Unknown,
}

pub async fn ask(
    cluster: &Cluster,
    question: Question<'_>,
    on_progress: OnProgress<'_>,
) -> Result<Answer, Error> {
    for endpoint in cluster.client.endpoints() {
        match ask_one(cluster, endpoint, question, on_progress).await? {
            Answer::Unknown => {}
            answer => return Ok(answer),
        }
    }
    Ok(Answer::Unknown)
}

async fn ask_one(
    cluster: &Cluster,
    endpoint: &str,
    question: Question<'_>,
    on_progress: OnProgress<'_>,
) -> Result<Answer, Error> {
    let Question { depth, limit, .. } = question;
    let literal = quote(question.prefix);
    let first =
        format!("prefix={}&depth={depth}&limit={limit}", utf8_percent_encode(&literal, NON_ALPHANUMERIC));

    let mut query = first.clone();
    let mut pause = POLL_PAUSE_MIN;
    let mut attempts = 1;
    let mut misses = 0;
    let mut timeouts = 0;
    loop {
        let path = format!("{PATH}?{query}");
        let has_begun = query != first || attempts > 1;
        let page = http::request(&cluster.client, "GET", endpoint, &path, cluster.call()).await;

        let is_miss = matches!(page, Ok(http::Page { status: 404 | 410, .. }) | Err(client::Error::Plain(_)));
        misses = if is_miss && query != first { misses + 1 } else { 0 };
        timeouts =
            if has_begun && matches!(page, Err(client::Error::DeadlineExceeded)) { timeouts + 1 } else { 0 };
        let page = match page {
            _ if (1..MISSES_MAX).contains(&misses) || (1..=TIMEOUTS_MAX).contains(&timeouts) => continue,
            Err(_) if !has_begun => return Ok(Answer::Unknown),
            page => page?,
        };

        match (page.status, serde_json::from_str(&page.body), serde_json::from_str(&page.body)) {
            (200, Ok(Done { revision, groups, total, exact }), _) => {
                let groups =
                    groups.into_iter().filter_map(|(name, sums)| Some((unquote(name.as_bytes())?, sums)));
                let largest = Largest { groups: groups.collect(), total, is_exact: exact };
                return Ok(Answer::Usage(question.answer(revision, Source::Member, largest)));
            }
            (202, _, Ok(Running { walk, read_bytes, bytes_in_use })) => {
                report(on_progress, read_bytes, bytes_in_use)?;
                sleep(pause).await;
                query = format!("walk={}", utf8_percent_encode(&walk, NON_ALPHANUMERIC));
                pause = (pause * 2).min(POLL_PAUSE_MAX);
            }
            (409 | 410 | 429, ..) if attempts < ATTEMPTS => {
                sleep(ATTEMPT_PAUSE).await;
                query = first.clone();
                attempts += 1;
            }
            _ if has_begun => return Err(Error::Walk(client::Error::Plain(page.body.trim().into()))),
            (400, ..) if question.prefix.len() > PREFIX_BYTES_MAX => return Ok(Answer::Refused),
            (401 | 403, ..) => return Ok(Answer::Refused),
            _ => return Ok(Answer::Unknown),
        }
    }
}
