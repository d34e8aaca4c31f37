//! Checks the limits and the moves of key prefixes, from the members' metrics. Go etcd has none.

use std::collections::{BTreeMap, BTreeSet};

use messages::limits::{NEARLY_FULL_PERCENT, NEW_KEYS_PERCENT, Size, Use, is_recent};
use messages::moves::Stage;
use notation::{si_size, unquote};
use terminal::{argument, counted, name, span};

use crate::{
    report::{Finding, Report, Severity, Step, labels},
    shell::{Shell, Steps as _},
    survey::{Member, Survey},
};

/// Maximum number of prefixes that get a finding of their own.
const PREFIXES_MAX: usize = 5;

/// Returns the prefixes in the members' metrics, first those that refuse writes, and then the fullest. Each has its
/// highest use on any member, the sum of its refusals, and the age of the latest.
fn uses(survey: &Survey) -> Vec<Use> {
    let mut uses = BTreeMap::<&str, Use>::new();
    for metrics in survey.members.iter().filter_map(Member::metrics) {
        for limit in metrics.samples("quorate_limit_bytes") {
            let prefix = limit.label("prefix");
            let value = |name| {
                metrics.samples(name).find(|it| it.label("prefix") == prefix).map(|it| it.value as u64)
            };
            let row = uses
                .entry(prefix)
                .or_insert_with(|| Use { prefix: format!("\"{prefix}\""), ..Use::default() });
            row.limit_bytes = Some(limit.value as u64);
            row.used_bytes = row.used_bytes.max(value("quorate_limit_used_bytes").unwrap_or(0));
            row.refusals += value("quorate_limit_refusals_total").unwrap_or(0);
            let age_ms =
                value("quorate_limit_refused_age_seconds").map(|seconds| seconds.saturating_mul(1000));
            row.refused_age_ms = row.refused_age_ms.into_iter().chain(age_ms).min();
        }
    }

    let mut uses: Vec<Use> = uses.into_values().collect();
    uses.sort_by_key(|row| std::cmp::Reverse((is_recent(row.refused_age_ms), row.percent())));
    uses
}

/// Returns the prefixes that deserve a finding.
pub fn nearly_full(survey: &Survey) -> impl Iterator<Item = Use> {
    uses(survey).into_iter().filter(|row| row.reaches(NEARLY_FULL_PERCENT) || is_recent(row.refused_age_ms))
}

pub fn fullness(survey: &Survey, shell: &Shell, report: &mut Report) {
    if !survey.hidden_prefixes.is_empty() {
        report.skip(
            "limits",
            None,
            "only the prefixes that this user may write are checked; the role root sees all",
        );
    }

    for row in
        nearly_full(survey).filter(|row| !survey.hidden_prefixes.contains(&row.prefix)).take(PREFIXES_MAX)
    {
        let prefix = unquote(row.prefix.as_bytes()).unwrap_or_default();
        let percent = row.percent().unwrap_or(0);
        let mut message = format!(
            "the prefix {} stores {}, {percent} % of its limit of {}",
            name(&prefix),
            si_size(row.used_bytes),
            Size(row.limit_bytes)
        );
        let is_full = row.reaches(NEW_KEYS_PERCENT);
        if is_full {
            message += ", so it takes no new keys";
        }
        if row.refusals > 0 {
            message +=
                &format!("; the members have refused {} since their starts", counted(row.refusals, "write"));
        }
        if let Some(age_ms) = row.refused_age_ms {
            message += &format!(", the last one {} ago", span(age_ms as f64 / 1000.0));
        }

        let command =
            |words: &str, rest: String| format!("{} -- {rest}", shell.line(words, &survey.endpoints(), &[]));
        let larger = Size(Some(
            row.limit_bytes.unwrap_or(0).max(row.used_bytes).saturating_mul(2).next_multiple_of(1 << 20),
        ));
        let steps = [
            Step::offer("To see which keys take the space:", &command("quorate usage", argument(&prefix))),
            Step::note(
                "Stop the client that fills it, and delete its keys. Room returns with the next compaction.",
            ),
            Step::offer(
                "If the prefix needs more room:",
                &command("quorate limit set", format!("{} {larger}", argument(&prefix))),
            ),
        ];
        // A limit that holds is no danger to the cluster, so it is never critical.
        let finding = match is_full || is_recent(row.refused_age_ms) {
            true => Finding::new("limit-reached", Severity::Warning, message),
            false => Finding::new("limit-near", Severity::Warning, message),
        };
        report.add(finding.figure(percent as f64, "percent").fix(steps));
    }
}

pub fn rules(survey: &Survey, shell: &Shell, report: &mut Report) {
    let count = |member: &Member, state: &str| {
        member
            .metrics()?
            .samples("quorate_limit_rules")
            .find(|it| it.label("state") == state)
            .map(|it| it.value)
    };
    let most = |state| survey.members.iter().filter_map(|member| count(member, state)).fold(0.0, f64::max);

    let ignored = most("ignored");
    if ignored > 0.0 {
        let message = format!(
            "the members ignore {} for the limits of prefixes",
            counted(ignored as u64, "invalid rule")
        );
        let list = shell
            .run("quorate limit list", &survey.endpoints())
            .only("To see each rule and what is wrong with it:");
        let advice = Step::note(
            "Set the rule again with `quorate limit set`, or delete it with `quorate limit remove`.",
        );
        report.add(
            Finding::new("limit-ignored", Severity::Warning, message)
                .figure(ignored, "rules")
                .fix([list, advice]),
        );
    }

    let lax: Vec<&Member> = survey
        .members
        .iter()
        .filter(|member| member.metrics().is_some() && count(member, "enforced").is_none())
        .collect();
    if most("enforced") > 0.0 && !lax.is_empty() {
        let message = format!(
            "writes through {} are not checked against the limits of prefixes",
            labels(lax.iter().copied()).join(", ")
        );
        let advice = Step::note("Run the current Quorate on those members, or send no clients to them.");
        report.add(Finding::new("limit-unenforced", Severity::Warning, message).about(lax).fix([advice]));
    }
}

pub fn moves(survey: &Survey, shell: &Shell, report: &mut Report) {
    let samples = survey
        .members
        .iter()
        .filter_map(Member::metrics)
        .flat_map(|it| it.samples("quorate_unfinished_moves"));
    let stages: BTreeSet<&str> = samples.map(|it| it.label("stage")).collect();
    let (severity, message) = if stages.contains(Stage::Fenced.name()) {
        (
            Severity::Critical,
            "a prefix is being switched to another cluster, and may be unavailable until its move goes on",
        )
    } else if stages.is_empty() {
        return;
    } else {
        (Severity::Warning, "the move of a prefix between this cluster and another one is not finished")
    };

    let list =
        shell.run("quorate limit list", &survey.endpoints()).only("To see each move and its next command:");
    report.add(Finding::new("move-unfinished", severity, message.to_owned()).fix([list]));
}
