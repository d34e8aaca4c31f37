//! Joins the members' reports into one list of limits.

use std::{collections::HashMap, time::Duration};

use client::{Client, Config};
use messages::limits::{NEW_KEYS_PERCENT, Report, Use};
use serde::Serialize;
use session::reports::{Reports, Unseen};
use terminal::{Raw, line, name};

use crate::{ROUTE, best, raw};

/// Its prefixes come from clients, and are not escaped.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Listing {
    /// The members that have reported their limits.
    pub members: Vec<String>,
    pub unseen: Vec<Unseen>,
    /// The fullest first. The rules that are not counted yet, and the wildcards without a folder, come last.
    pub limits: Vec<Limit>,
    /// The number of less full prefixes that `limits` leaves out.
    pub omitted: usize,
    /// Escaped for a terminal.
    pub warnings: Vec<String>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Limit {
    pub prefix: Raw,
    /// The prefix of the rule that sets this limit. It differs from `prefix` for a folder under a wildcard.
    pub rule: Raw,
    /// `None` for `unlimited`.
    pub limit_bytes: Option<u64>,
    /// `None` while the members are counting.
    pub used_bytes: Option<u64>,
    /// Rounded down; `None` without a limit or a count.
    pub percent: Option<u64>,
    /// The writes that the members have refused since their starts.
    pub refusals: u64,
}

impl Limit {
    #[must_use]
    pub fn refuses_new_keys(&self) -> bool {
        self.percent >= Some(NEW_KEYS_PERCENT)
    }
}

/// `client` was made from `config`. `timeout` limits each of three rounds of requests.
pub async fn list(client: &Client, config: &Config, timeout: Duration) -> Listing {
    Listing::of(ROUTE.gather(client, config, timeout).await)
}

impl Listing {
    fn of(Reports { answers, unseen }: Reports<Report>) -> Listing {
        let Some(report) = best(&answers) else { return Listing { unseen, ..Listing::default() } };

        let mut refusals = HashMap::<&str, u64>::new();
        for row in answers.iter().flat_map(|(_, report)| &report.uses) {
            *refusals.entry(&row.prefix).or_default() += row.refusals;
        }
        let counted = report.uses.iter().map(|row: &Use| Limit {
            prefix: raw(&row.prefix),
            rule: raw(&row.rule),
            limit_bytes: row.limit_bytes,
            used_bytes: Some(row.used_bytes),
            percent: row.percent(),
            refusals: refusals[&row.prefix[..]],
        });

        let listed: std::collections::HashSet<&str> = report.uses.iter().map(|row| &row.rule[..]).collect();
        let others =
            report.rules.iter().filter(|rule| !listed.contains(&rule.prefix[..])).map(|rule| Limit {
                prefix: raw(&rule.prefix),
                rule: raw(&rule.prefix),
                limit_bytes: rule.limit_bytes,
                // The use of a rule that the member has left out of its report is unknown too.
                used_bytes: (rule.is_counted && report.omitted == 0).then_some(0),
                percent: None,
                refusals: 0,
            });

        let ignored = report.ignored.iter().map(|it| {
            format!("The rule for {} is ignored, because {}.", name(raw(&it.prefix)), line(&it.reason))
        });
        Listing {
            limits: counted.chain(others).collect(),
            omitted: report.omitted,
            warnings: ignored.chain(crate::warnings::of_members(&answers, &unseen)).collect(),
            members: answers.iter().map(|(member, _)| member.clone()).collect(),
            unseen,
        }
    }
}
