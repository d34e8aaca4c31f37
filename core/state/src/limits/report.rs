//! Lists the size limits of key prefixes, and the prefixes that are closest to their limit, for the command-line tools
//! and the metrics.

use super::{
    Limits,
    table::{Account, Progress, Rule},
};
use messages::limits::{self, Ignored, NEARLY_FULL_PERCENT, Pattern, Use, reaches};
use notation::quote;
use std::cmp::Reverse;

/// Maximum number of invalid limit definitions (keys under `quorate/limits/`) that a report lists.
const IGNORED_MAX: usize = 100;
/// The key of an invalid limit definition may have any length, so it is cut to this many bytes for display.
const SHOWN_BYTES_MAX: usize = 512;

pub(super) fn show(text: &[u8]) -> String {
    quote(&text[..text.len().min(SHOWN_BYTES_MAX)])
}

/// True if a key can begin with both prefixes, that is, if one of them is a prefix of the other.
fn overlap(one: &[u8], other: &[u8]) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

/// One line of the report on size limits: a limited key prefix, or one sub-prefix of a wildcard limit such as `/tenants/*/`.
struct Row<'a> {
    pattern: Pattern<'a>,
    /// The path segment that matches the `*` of a wildcard limit, with its final slash. Empty for a limit without a wildcard.
    folder: &'a [u8],
    rule: &'a Rule,
    account: Account,
}

impl Row<'_> {
    fn prefix(&self) -> Vec<u8> {
        [self.pattern.base, self.folder].concat()
    }

    /// The sort key that orders prefixes by the share of their size limit that they use, the fullest first. Unlimited
    /// ones come last.
    fn rank(&self) -> impl Ord {
        let used_bytes = self.account.used_bytes();
        // `f64` is not `Ord`, so compare the bit patterns. For non-negative floats, they have the same order as the numbers.
        let share = self.rule.size.0.map(|limit| (used_bytes as f64 / limit as f64).to_bits());
        (Reverse((share, used_bytes)), self.pattern.base, self.folder)
    }
}

impl Limits {
    /// Yields every limited key prefix, and every sub-prefix of a wildcard limit, with its limit and size, in no
    /// particular order.
    fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        self.table.rules().flat_map(move |(pattern, rule)| {
            let whole =
                (!pattern.is_wildcard).then_some(Row { pattern, folder: b"", rule, account: rule.whole });
            let mut prefix = Vec::new();
            let folders = rule.folders.accounts.iter().filter_map(move |(folder, account)| {
                prefix.clear();
                prefix.extend_from_slice(pattern.base);
                prefix.extend_from_slice(folder);
                (!self.table.is_overridden(&prefix)).then_some(Row {
                    pattern,
                    folder,
                    rule,
                    account: *account,
                })
            });
            whole.into_iter().chain(folders)
        })
    }

    /// Returns the `count` key prefixes that are closest to their size limit, the fullest first, and the number of
    /// remaining ones. Each sub-prefix of a wildcard limit is listed separately. Ignores the prefixes whose size is not
    /// known yet, and those that cannot hold a key that begins with `scope`.
    pub fn fullest(&self, scope: &[u8], count: usize) -> (Vec<Use>, usize) {
        let is_wanted = |row: &Row<'_>| {
            row.rule.progress == Progress::Counted && (scope.is_empty() || overlap(&row.prefix(), scope))
        };
        let mut rows: Vec<Row<'_>> = self.rows().filter(is_wanted).collect();
        let omitted = rows.len().saturating_sub(count);
        if omitted > 0 {
            rows.select_nth_unstable_by(count, |a, b| a.rank().cmp(&b.rank()));
            rows.truncate(count);
        }
        rows.sort_unstable_by(|a, b| a.rank().cmp(&b.rank()));

        let uses = rows.iter().map(|row| Use {
            prefix: quote(row.prefix()),
            rule: quote(row.pattern.text()),
            limit_bytes: row.rule.size.0,
            used_bytes: row.account.used_bytes(),
            refusals: row.account.refusals,
        });
        (uses.collect(), omitted)
    }

    pub fn has_nearly_full_prefix(&self) -> bool {
        self.rows().any(|row| {
            row.rule.size.0.is_some_and(|limit| reaches(row.account.used_bytes(), NEARLY_FULL_PERCENT, limit))
        })
    }

    /// Returns the valid size limits that may apply to a key that begins with `scope`, ordered by prefix.
    pub fn rules(&self, scope: &[u8]) -> Vec<limits::Rule> {
        let rules =
            self.table.rules().filter(|(pattern, _)| overlap(pattern.base, scope)).map(|(pattern, rule)| {
                limits::Rule {
                    prefix: quote(pattern.text()),
                    limit_bytes: rule.size.0,
                    is_counted: rule.progress == Progress::Counted,
                }
            });
        let mut rules: Vec<_> = rules.collect();
        rules.sort_unstable_by(|a, b| a.prefix.cmp(&b.prefix));
        rules
    }

    /// Returns three numbers of size limits: those that are enforced, those whose prefix's stored bytes are still being
    /// counted, and those that are ignored as invalid.
    pub fn rule_counts(&self) -> [usize; 3] {
        let counted = self.table.rules().filter(|(_, rule)| rule.progress == Progress::Counted).count();
        [counted, self.table.len() - counted, self.ignored.len()]
    }

    /// Returns the keys under `quorate/limits/` that do not define a valid size limit, each with the reason. Only the
    /// first `IGNORED_MAX` are listed.
    pub fn ignored(&self) -> Vec<Ignored> {
        let first = self.ignored.iter().take(IGNORED_MAX);
        first.map(|(text, reason)| Ignored { prefix: show(text), reason: reason.to_string() }).collect()
    }
}
