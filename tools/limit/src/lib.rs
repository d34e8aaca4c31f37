//! `quorate limit`: sets, lists and removes the limits on the bytes that key prefixes store.
//!
//! A rule is an ordinary key, in the format of `messages::limits`. Each member counts for itself, so [`list()`] and the
//! wait after a change ask all of them.

mod change;
mod command;
mod coverage;
mod list;
mod warnings;

pub use command::{COMMAND, run};
pub use list::{Limit, Listing, list};

use messages::limits::{PATH, Pattern, Report};
use session::reports::Route;

const ROUTE: Route<'static, Report> = Route { path: PATH, sender: |report| report.member_id.0 };

/// Decodes a prefix in a member's report.
fn raw(literal: &str) -> terminal::Raw {
    terminal::Raw(notation::unquote(literal.as_bytes()).unwrap_or_default())
}

/// True if a member without [`Report::knows_separate_rules`] would ignore such a rule.
fn needs_separate_rules(pattern: Pattern<'_>, is_separate: bool) -> bool {
    is_separate || pattern.tail.is_some_and(|tail| !tail.is_empty())
}

/// Returns the report of a member that knows every kind of rule. Among those, it prefers the one that has counted the
/// most rules, and then the most current one.
fn best(answers: &[(String, Report)]) -> Option<&Report> {
    let uncounted = |report: &Report| report.rules.iter().filter(|rule| !rule.is_counted).count();
    answers.iter().map(|(_, report)| report).max_by_key(|report| {
        (report.knows_separate_rules, std::cmp::Reverse(uncounted(report)), report.revision)
    })
}
