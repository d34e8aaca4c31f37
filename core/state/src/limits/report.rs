//! Lists the size limits of key prefixes, and the prefixes that are closest to their limit, for the command-line tools
//! and the metrics.

use super::{
    Limits,
    patterns::Match,
    table::{Rule, overlap},
};
use messages::limits::{self, Ignored, NEARLY_FULL_PERCENT, Pattern, Use, is_recent, reaches};
use notation::quote;
use std::cmp::Reverse;
use units::Time;

/// Maximum number of invalid limit definitions (keys under `quorate/limits/`) that a report lists.
const IGNORED_MAX: usize = 100;
/// The key of an invalid limit definition may have any length, so it is cut to this many bytes for display.
const SHOWN_BYTES_MAX: usize = 512;

pub(super) fn show(text: &[u8]) -> String {
    quote(&text[..text.len().min(SHOWN_BYTES_MAX)])
}

fn is_nearly_full(rule: &Rule, used_bytes: u64) -> bool {
    rule.size.0.is_some_and(|limit| reaches(used_bytes, NEARLY_FULL_PERCENT, limit))
}

/// One line of the report on size limits: a limited key prefix, or one sub-prefix of a wildcard limit such as `/tenants/*/`.
struct Row<'a> {
    prefix: Vec<u8>,
    /// The position and the length of the part of `prefix` that a `*` stands for. The length is 0 without a wildcard.
    folder: (usize, usize),
    rule: &'a Rule,
    used_bytes: u64,
}

impl<'a> Row<'a> {
    fn new(found: Match<'_>, rule: &'a Rule) -> Row<'a> {
        let used_bytes = rule.used_bytes(found.folder).unwrap_or(0);
        Row {
            prefix: found.prefix.to_vec(),
            folder: (found.base_bytes, found.folder.len()),
            rule,
            used_bytes,
        }
    }

    fn pattern(&self) -> Pattern<'_> {
        let (base, rest) = self.prefix.split_at(self.folder.0);
        Pattern { base, tail: (self.folder.1 > 0).then(|| &rest[self.folder.1..]) }
    }

    /// The sort key that puts the prefixes that need attention first. Among those and among the rest, it orders by the
    /// share of the limit that is used, the fullest first. Unlimited ones come last.
    fn rank(&self, refused_age_ms: Option<u64>) -> impl Ord {
        // `f64` is not `Ord`, so compare the bit patterns. For non-negative floats, they have the same order as the numbers.
        let share = self.rule.size.0.map(|limit| (self.used_bytes as f64 / limit as f64).to_bits());
        let needs_attention = is_nearly_full(self.rule, self.used_bytes) || is_recent(refused_age_ms);
        (Reverse((needs_attention, share, self.used_bytes)), &self.prefix)
    }
}

impl Limits {
    /// Returns every limited prefix whose size is known, in no particular order. A folder of a wildcard is among them if
    /// it stores something, or has had a write refused. `is_wanted` selects the prefixes by their rule and their bytes.
    fn rows(&self, is_wanted: impl Fn(&Rule, u64) -> bool) -> Vec<Row<'_>> {
        let rules = self.table.rules();
        let mut rows = Vec::new();
        for (pattern, rule) in rules.iter().filter(|(_, rule)| rule.is_counted()) {
            for (folder, _) in rule.uses(pattern).filter(|(_, used_bytes)| is_wanted(rule, *used_bytes)) {
                let found =
                    Match { prefix: &pattern.with_folder(folder), folder, base_bytes: pattern.base.len() };
                rows.extend((!rules.is_overridden(found)).then(|| Row::new(found, rule)));
            }
        }
        for prefix in self.refusals.prefixes() {
            self.table.each_of_key(prefix, |found, rule| {
                let is_empty_folder = found.prefix == prefix && rule.used_bytes(found.folder).is_none();
                rows.extend(
                    (is_empty_folder && rule.is_counted() && is_wanted(rule, 0))
                        .then(|| Row::new(found, rule)),
                );
            });
        }
        rows
    }

    /// Returns the first `count` key prefixes in the order of [`limits::Report::uses`], and the number of remaining ones.
    /// Each sub-prefix of a wildcard limit is listed on its own. Ignores the prefixes whose size is not known yet, and
    /// those that cannot hold a key that begins with `scope`.
    pub fn fullest(&self, scope: &[u8], count: usize, now: Time) -> (Vec<Use>, usize) {
        let rows = self.rows(|_, _| true).into_iter().filter(|row| overlap(&row.prefix, scope));
        let age_ms = |row: &Row<'_>| self.refusals.get(&row.prefix)?.age_ms(row.rule.size, now);
        let mut rows: Vec<_> = rows.map(|row| (age_ms(&row), row)).collect();
        let order = |(a_ms, a): &(_, Row<'_>), (b_ms, b): &(_, Row<'_>)| a.rank(*a_ms).cmp(&b.rank(*b_ms));

        let omitted = rows.len().saturating_sub(count);
        if omitted > 0 {
            rows.select_nth_unstable_by(count, order);
            rows.truncate(count);
        }
        rows.sort_unstable_by(order);

        let uses = rows.iter().map(|(refused_age_ms, row)| Use {
            prefix: quote(&row.prefix),
            rule: quote(row.pattern().text()),
            limit_bytes: row.rule.size.0,
            used_bytes: row.used_bytes,
            refusals: self.refusals.get(&row.prefix).map_or(0, |refused| refused.count),
            refused_age_ms: *refused_age_ms,
            is_separate: self.table.separate_bytes(&row.prefix) == row.prefix.len(),
        });
        (uses.collect(), omitted)
    }

    /// Returns the prefixes that near their limit, in order, each with its used bytes and its limit.
    pub(super) fn nearly_full(&self) -> Vec<(Vec<u8>, u64, u64)> {
        let rows = self.rows(is_nearly_full).into_iter();
        let mut full: Vec<_> =
            rows.filter_map(|row| Some((row.prefix, row.used_bytes, row.rule.size.0?))).collect();
        full.sort_unstable();
        full
    }

    /// Returns the valid size limits that may apply to a key that begins with `scope`, ordered by prefix.
    pub fn rules(&self, scope: &[u8]) -> Vec<limits::Rule> {
        let rules = self.table.rules().iter().filter(|(pattern, _)| overlap(pattern.base, scope)).map(
            |(pattern, rule)| limits::Rule {
                prefix: quote(pattern.text()),
                limit_bytes: rule.size.0,
                is_counted: rule.is_counted(),
                is_separate: self.table.is_separate(pattern),
            },
        );
        let mut rules: Vec<_> = rules.collect();
        rules.sort_unstable_by(|a, b| a.prefix.cmp(&b.prefix));
        rules
    }

    /// Returns three numbers of size limits: those that are enforced, those whose prefix's stored bytes are still being
    /// counted, and those that are ignored as invalid.
    pub fn rule_counts(&self) -> [usize; 3] {
        let counted = self.table.rules().iter().filter(|(_, rule)| rule.is_counted()).count();
        [counted, self.table.rules().len() - counted, self.ignored.len()]
    }

    /// Returns the keys under `quorate/limits/` that do not define a valid size limit, each with the reason. Only the
    /// first `IGNORED_MAX` are listed.
    pub fn ignored(&self) -> Vec<Ignored> {
        let first = self.ignored.iter().take(IGNORED_MAX);
        first.map(|(text, reason)| Ignored { prefix: show(text), reason: reason.to_string() }).collect()
    }
}
