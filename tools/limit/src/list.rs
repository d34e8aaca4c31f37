//! Joins the members' reports into one list of limits.

use std::{collections::HashMap, time::Duration};

use client::{Client, Config};
use messages::limits::{NEARLY_FULL_PERCENT, NEW_KEYS_PERCENT, Report, Size, Use, is_recent};
use messages::moves::{Stage, Unfinished};
use notation::si_size;
use serde::Serialize;
use session::reports::{Reports, Unseen};
use terminal::{Raw, argument, counted, grouped, line, name};

use crate::{ROUTE, best, raw};

/// Its prefixes come from clients, and are not escaped.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Listing {
    /// The members that have reported their limits.
    pub members: Vec<String>,
    pub unseen: Vec<Unseen>,
    /// In the order of [`Report::uses`]. The rules that are not counted yet, and the wildcards without a folder, come last.
    pub limits: Vec<Limit>,
    /// The number of less full prefixes that `limits` leaves out.
    pub omitted: usize,
    /// Their prefixes are Go string literals. Each also has a warning.
    pub moves: Vec<Unfinished>,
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
    /// The time since the last of those refusals. `None` without one, or if the limit has been raised since.
    pub refused_age_ms: Option<u64>,
    /// True if the prefix counts against no limit of an enclosing prefix.
    pub is_separate: bool,
}

impl Limit {
    /// Leaves out the refusals, which are summed over the members.
    fn of(row: &Use) -> Limit {
        Limit {
            prefix: raw(&row.prefix),
            rule: raw(&row.rule),
            limit_bytes: row.limit_bytes,
            used_bytes: Some(row.used_bytes),
            percent: row.percent(),
            refusals: 0,
            refused_age_ms: None,
            is_separate: row.is_separate,
        }
    }

    /// The percentage, the use, the limit, the refused writes, the prefix and its rule, escaped for a terminal.
    #[must_use]
    pub fn cells(&self) -> [String; 6] {
        [
            self.percent.map_or("-".into(), |percent| format!("{} %", grouped(percent))),
            self.used_bytes.map_or("-".into(), si_size),
            Size(self.limit_bytes).to_string(),
            grouped(self.refusals),
            name(&self.prefix),
            name(&self.rule) + if self.is_separate { " (separate)" } else { "" },
        ]
    }

    #[must_use]
    pub fn refuses_new_keys(&self) -> bool {
        self.percent >= Some(NEW_KEYS_PERCENT)
    }

    #[must_use]
    pub fn has_refused_recently(&self) -> bool {
        is_recent(self.refused_age_ms)
    }
}

/// `client` was made from `config`. `timeout` limits each of three rounds of requests.
pub async fn list(client: &Client, config: &Config, timeout: Duration) -> Listing {
    Listing::of(ROUTE.gather(client, config, timeout).await)
}

impl Listing {
    /// The line that stands for the omitted prefixes.
    #[must_use]
    pub fn rest(&self) -> Option<String> {
        (self.omitted > 0).then(|| format!("… and {} with less use", counted(self.omitted as u64, "folder")))
    }

    fn of(Reports { answers, unseen }: Reports<Report>) -> Listing {
        let Some(report) = best(&answers) else { return Listing { unseen, ..Listing::default() } };

        // A folder that stores nothing is reported only by the members that have refused a write to it.
        let mut counted = Vec::<Limit>::new();
        let mut positions = HashMap::<&str, usize>::new();
        let rows = answers.iter().flat_map(|(_, report)| &report.uses);
        for row in report.uses.iter().chain(rows.clone().filter(|row| is_recent(row.refused_age_ms))) {
            positions.entry(&row.prefix).or_insert_with(|| {
                counted.push(Limit::of(row));
                counted.len() - 1
            });
        }
        for row in rows {
            if let Some(limit) = positions.get(&row.prefix[..]).map(|at| &mut counted[*at]) {
                limit.refusals += row.refusals;
                limit.refused_age_ms = limit.refused_age_ms.into_iter().chain(row.refused_age_ms).min();
            }
        }
        counted
            .sort_by_key(|limit| limit.percent < Some(NEARLY_FULL_PERCENT) && !limit.has_refused_recently());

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
                refused_age_ms: None,
                is_separate: rule.is_separate,
            });

        let ignored = report.ignored.iter().map(|it| {
            format!("The rule for {} is ignored, because {}.", name(raw(&it.prefix)), line(&it.reason))
        });
        Listing {
            limits: counted.into_iter().chain(others).collect(),
            omitted: report.omitted,
            moves: report.moves.clone(),
            warnings: report
                .moves
                .iter()
                .map(unfinished)
                .chain(ignored)
                .chain(crate::warnings::of_members(&answers, &unseen))
                .collect(),
            members: answers.iter().map(|(member, _)| member.clone()).collect(),
            unseen,
        }
    }
}

/// Says how far a move has come, and which command comes next.
fn unfinished(Unfinished { prefix, stage, endpoints }: &Unfinished) -> String {
    let (command, other) = (format!("quorate move {}", argument(raw(prefix))), line(endpoints));
    let (prefix, resume) =
        (name(raw(prefix)), format!("Unless it is running, run \"{command}\" again, or add --abort."));
    match stage {
        Stage::Arriving => {
            format!("{prefix} is being moved here, and is not served yet. Its source is {other}.")
        }
        Stage::Copying => format!("{prefix} is being copied to {other}. {resume}"),
        Stage::Fenced => format!("{prefix} is being switched to {other}, and may be unavailable. {resume}"),
        _ => format!("{prefix} has moved to {other}. To delete its keys here, run \"{command} --finish\"."),
    }
}
