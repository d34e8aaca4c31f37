//! Checks that the limits of key prefixes have room for a plan, so that an undo or a move does not stop halfway.

use futures_util::future::select_ok;
use messages::limits::{NEW_KEYS_PERCENT, PATH, Report, Size, reaches};
use notation::{quote, si_size, unquote};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use session::reports::Route;
use state::limits::Forecast;
use terminal::name;

use crate::cluster::Cluster;

pub struct Room {
    report: Report,
    added: Forecast,
    creates_keys: bool,
}

impl Room {
    /// Asks the endpoints for the limits that may apply under `prefix`. Go etcd has none, and a proxy does not tell them.
    pub async fn ask(cluster: &Cluster, prefix: &[u8]) -> Room {
        let path = format!("{PATH}?prefix={}", utf8_percent_encode(&quote(prefix), NON_ALPHANUMERIC));
        let route = Route { path: &path, sender: |report: &Report| report.member_id.0 };
        let endpoints = cluster.client.endpoints();
        let questions =
            endpoints.iter().map(|endpoint| Box::pin(route.fetch(&cluster.client, endpoint, cluster.call())));
        let report = select_ok(questions).await.map(|(report, _)| report).unwrap_or_default();
        Room { added: Forecast::new(&report.rules), report, creates_keys: false }
    }

    /// Takes a key that the plan writes.
    pub fn add(&mut self, key: &[u8], value: &[u8], is_new: bool) {
        self.added.add(key, value);
        self.creates_keys |= is_new;
    }

    /// Returns a sentence about the first prefix that lacks room for `job`, such as "the undo".
    #[must_use]
    pub fn lack(self, job: &str) -> Option<String> {
        let percent = if self.creates_keys { NEW_KEYS_PERCENT } else { 100 };
        self.added.finish().into_iter().find_map(|added| {
            let stored = self.report.uses.iter().find(|it| it.prefix == added.prefix).map_or(0, |it| it.used_bytes);
            reaches(stored + added.used_bytes, percent, added.limit_bytes?).then(|| {
                format!(
                    "The limit of {} lacks room: the prefix stores {}, and {job} adds {}, but it may fill only {percent} % of {}. \
                     Raise the limit with \"quorate limit set\" first.",
                    name(unquote(added.prefix.as_bytes()).unwrap_or_default()),
                    si_size(stored),
                    si_size(added.used_bytes),
                    Size(added.limit_bytes)
                )
            })
        })
    }
}
