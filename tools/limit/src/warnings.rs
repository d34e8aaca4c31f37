//! Finds the reasons why a limit may not do what the operator expects. All texts are escaped for a terminal.

use messages::limits::{NEW_KEYS_PERCENT, Pattern, Report, Rule, Size, Use};
use notation::si_size;
use session::reports::{Reason, Unseen};
use terminal::{counted, line, name};

use crate::{best, needs_separate_rules, raw};

/// The bytes of the database file to allow for each counted byte. They cover partly filled pages, tombstones, and the
/// writes by which a prefix may exceed its limit.
const FILE_PER_COUNTED_MAX: u64 = 2;

/// Names the members that do not enforce the limits, or are not known to.
pub fn of_members(answers: &[(String, Report)], unseen: &[Unseen]) -> Vec<String> {
    let silent = unseen.iter().map(|Unseen { member, reason }| match reason {
        Reason::NoRoute => {
            format!("{} cannot enforce limits, so no write through it is refused: {reason}.", name(member))
        }
        _ => format!(
            "It is unknown whether {} enforces the limits: {}.",
            name(member),
            line(reason.to_string())
        ),
    });
    let crowded = answers.iter().filter(|(_, report)| report.refuses_new_folders).map(|(member, _)| {
        format!(
            "{} counts as many folders as its memory allows, and refuses the first key of any other. Put the */ on a \
             level with fewer folders, or give the member more memory.",
            name(member)
        )
    });
    let is_new_kind = |rule: &Rule| {
        Pattern::parse(&raw(&rule.prefix).0).is_ok_and(|it| needs_separate_rules(it, rule.is_separate))
    };
    let has_new_kind = best(answers).is_some_and(|report| report.rules.iter().any(is_new_kind));
    let outdated = answers.iter().filter(|(_, report)| has_new_kind && !report.knows_separate_rules).map(|(member, _)| {
        format!(
            "{} runs an earlier Quorate, and ignores the rules that are separate or have a * in the middle. Upgrade it.",
            name(member)
        )
    });
    silent.chain(crowded).chain(outdated).collect()
}

/// Checks the cluster after `rule` has been set. `rule` is its prefix as the reports quote it.
pub fn of_rule(rule: &str, answers: &[(String, Report)]) -> Vec<String> {
    let Some(report) = best(answers) else { return Vec::new() };
    let mut warnings = Vec::from_iter(full_prefixes(rule, report));
    warnings.extend(lower_limit(rule, &report.rules));

    let quota = answers.iter().filter_map(|(_, report)| report.quota_bytes).min();
    let sum = sum_of_limits(report);
    if let Some(quota) = quota.filter(|quota| sum > *quota / FILE_PER_COUNTED_MAX) {
        warnings.push(format!(
            "The limits add up to {}, which exceeds half the quota of {}. The database file is larger than what the limits \
             count, so the prefixes can still fill it.",
            si_size(sum),
            si_size(quota)
        ));
    }

    if !answers.iter().any(|(_, report)| report.compacts) {
        warnings.push(
            "Nothing has compacted this cluster yet, and no member has --auto-compaction-retention or --quorate-reclaim. \
             Old revisions count against a limit until a compaction removes them."
                .into(),
        );
    }
    warnings
}

fn full_prefixes(rule: &str, report: &Report) -> Option<String> {
    let mut full = report.uses.iter().filter(|row| row.rule == rule && row.reaches(NEW_KEYS_PERCENT));
    let fullest: &Use = full.next()?;
    let (place, refused) = match fullest.used_bytes > fullest.limit_bytes? {
        true => ("above".to_owned(), "writes"),
        false => (format!("{} % of", fullest.percent()?), "new keys"),
    };

    let mut text = format!(
        "{} already stores {}, which is {place} its limit of {}, so its {refused} are refused.",
        name(raw(&fullest.prefix)),
        si_size(fullest.used_bytes),
        Size(fullest.limit_bytes)
    );
    if let count @ 1.. = full.count() {
        text += &format!(
            " \"quorate limit list\" shows {} that this rule stops.",
            counted(count as u64, "more folder")
        );
    }
    Some(text)
}

/// Finds another rule that keeps the keys of `rule` below the limit that was just set.
fn lower_limit(rule: &str, rules: &[Rule]) -> Option<String> {
    let bytes = |rule: &Rule| rule.limit_bytes.unwrap_or(u64::MAX);
    let own_bytes = bytes(rules.iter().find(|it| it.prefix == rule)?);
    let texts: Vec<_> = rules.iter().map(|it| raw(&it.prefix).0).collect();

    // The rule's text stands for its keys, with `*` as the name of a folder. For a wildcard, it also stands for the
    // folder whose final slash the operator may have forgotten.
    let key = raw(rule).0;
    let folder = [&key[..], if key.ends_with(b"/") { b"" } else { b"/" }].concat();
    let matches = rules.iter().zip(&texts).filter_map(|(other, text)| {
        let pattern = Pattern::parse(text).ok()?;
        let prefix = pattern.prefix_of(if pattern.tail.is_some() { &folder } else { &key })?;
        Some((other, pattern, prefix.len()))
    });
    let matches: Vec<_> = matches.collect();
    let shortest = matches.iter().filter(|(other, ..)| other.is_separate).map(|(.., length)| *length).max();
    let applies = |&&(_, pattern, length): &&(&Rule, Pattern<'_>, usize)| {
        let precedence = |pattern: Pattern<'_>| pattern.tail.map(|_| pattern.base.len());
        let overrides = |&(_, other, other_length): &(_, _, _)| {
            other_length == length && precedence(other) < precedence(pattern)
        };
        Some(length) >= shortest && !matches.iter().any(overrides)
    };
    let lower = matches
        .iter()
        .filter(applies)
        .map(|(other, ..)| *other)
        .filter(|other| bytes(other) < own_bytes)
        .min_by_key(|other| bytes(other))?;
    Some(format!(
        "The lower limit of {} for {} still applies to these keys. To override a wildcard, name exactly one of its \
         folders, with the final slash. To count these keys against their own limit alone, add --separate.",
        Size(lower.limit_bytes),
        name(raw(&lower.prefix))
    ))
}

/// Adds up the limits that are separate, or that no other limit encloses. A wildcard without folders counts as one folder.
fn sum_of_limits(report: &Report) -> u64 {
    let used = report.uses.iter().map(|row| (&row.prefix, row.limit_bytes, row.is_separate));
    let listed: std::collections::HashSet<&String> = report.uses.iter().map(|row| &row.rule).collect();
    let unused = report
        .rules
        .iter()
        .filter(|rule| !listed.contains(&rule.prefix))
        .map(|rule| (&rule.prefix, rule.limit_bytes, rule.is_separate));
    let mut limits: Vec<_> =
        used.chain(unused).map(|(prefix, bytes, is_separate)| (raw(prefix).0, bytes, is_separate)).collect();

    // After sorting, the prefixes that another one encloses directly follow it.
    limits.sort();
    let mut enclosing: Vec<(&[u8], bool)> = Vec::new();
    let mut sum = 0u64;
    for (prefix, bytes, is_separate) in &limits {
        while enclosing.pop_if(|(outer, _)| !prefix.starts_with(outer)).is_some() {}
        let is_capped = !is_separate && enclosing.last().is_some_and(|(_, caps)| *caps);
        sum = sum.saturating_add(bytes.filter(|_| !is_capped).unwrap_or(0));
        enclosing.push((prefix, is_capped || bytes.is_some()));
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(uses: &[(&str, Option<u64>, u64)]) -> Vec<(String, Report)> {
        let row = |&(prefix, limit_bytes, used_bytes): &(&str, Option<u64>, u64)| Use {
            prefix: notation::quote(prefix.as_bytes()),
            rule: "r".into(),
            limit_bytes,
            used_bytes,
            ..Use::default()
        };
        let uses = uses.iter().map(row).collect();
        vec![("m".into(), Report { uses, quota_bytes: Some(20_000), compacts: true, ..Report::default() })]
    }

    #[test]
    fn only_the_outermost_limits_count_against_the_quota() {
        let nested =
            [("/a/", Some(6000), 0), ("/a/b/", Some(6000), 0), ("/b/", None, 0), ("/b/c/", Some(4000), 0)];
        assert_eq!(of_rule("r", &report(&nested)), [""; 0]);
        let [warning] = &of_rule("r", &report(&[("/a/", Some(6000), 0), ("/ab/", Some(6000), 0)]))[..] else {
            panic!()
        };
        assert!(
            warning.starts_with("The limits add up to 12 kB, which exceeds half the quota of 20 kB."),
            "{warning}"
        );
    }

    #[test]
    fn a_separate_limit_adds_to_the_one_around_it() {
        let mut answers =
            report(&[("/a/", Some(6000), 0), ("/a/b/", Some(3000), 0), ("/a/c/", Some(500), 0)]);
        answers[0].1.uses[1].is_separate = true;
        assert_eq!(sum_of_limits(&answers[0].1), 9000);
    }

    #[test]
    fn a_member_that_ignores_a_stored_rule_is_named() {
        let with_rule = |is_separate| {
            let rules = vec![Rule { prefix: notation::quote(b"/a/"), is_separate, ..Rule::default() }];
            let new = Report { rules, knows_separate_rules: true, ..Report::default() };
            of_members(&[("new".into(), new), ("old".into(), Report::default())], &[])
        };
        assert_eq!(with_rule(false), [""; 0]);
        assert!(
            matches!(&with_rule(true)[..], [warning] if warning.starts_with("old runs an earlier Quorate"))
        );
    }

    #[test]
    fn the_fullest_folder_of_the_rule_is_named() {
        let answers =
            report(&[("/a\x1b/", Some(2000), 2500), ("/b/", Some(2000), 1800), ("/c/", Some(2000), 1799)]);
        let [warning] = &of_rule("r", &answers)[..] else { panic!() };
        assert!(
            warning.contains(
                "already stores 2.5 kB, which is above its limit of 2kB, so its writes are refused."
            )
        );
        assert!(warning.contains("1 more folder") && !warning.contains('\x1b'), "{warning}");
        assert_eq!(of_rule("other", &answers), [""; 0]);
    }
}
