//! Checks whether clients wait for memory, or were disconnected or refused for it. Go etcd has no such metrics.

use crate::{
    report::{Finding, Report, Severity, Step},
    shell::Shell,
    survey::Survey,
};
use terminal::span;

const WAITING: &str = "quorate_client_memory_waiting_seconds";
const EVICTIONS: &str = "quorate_client_memory_evictions_total";
const REFUSED_WATCHERS: &str = "quorate_client_memory_refused_watchers_total";
/// A shorter wait is the queue of a burst. This one is as long as the default timeout of `etcdctl`.
const WAITING_SECONDS_MIN: f64 = 5.0;

fn advice() -> Step {
    Step::note(
        "Look for slow clients and large lists with `quorate top`. If that load is needed, give the member more memory (docs/tuning.md#memory).",
    )
}

pub fn waits(survey: &Survey, _: &Shell, report: &mut Report) {
    for member in &survey.members {
        let samples = member.metrics().into_iter().flat_map(|metrics| metrics.raised(WAITING));
        // Slow clients wait so that others need not, which is no trouble by itself.
        let worst = samples
            .filter(|sample| sample.value >= WAITING_SECONDS_MIN)
            .map(|sample| (sample.label("work") != "slow-clients", sample))
            .max_by_key(|(harms_others, _)| *harms_others);
        let Some((harms_others, sample)) = worst else { continue };

        let work = sample.label("work").replace('-', " ");
        let message =
            format!("{work} have been waiting for memory on {} for {}", member.label(), span(sample.value));
        let finding = Finding::new("memory-waits", Severity::Warning, message);
        report.add_if(harms_others, finding.about([member]).figure(sample.value, "seconds").fix([advice()]));
    }
}

pub fn evictions(survey: &Survey, _: &Shell, report: &mut Report) {
    for (member, answer) in survey.answering() {
        let Some(count) = answer.last.metric(EVICTIONS).filter(|count| *count > 0.0) else { continue };
        let message = format!(
            "{} has closed connections or streams because of their unread responses ({count} since its \
             start); its log has the clients' addresses",
            member.label()
        );

        let goes_on = answer.growth(EVICTIONS, |_| true) > Some(0.0);
        let finding = Finding::new("memory-evictions", Severity::Warning, message);
        report.add_if(goes_on, finding.about([member]).figure(count, "connections").fix([advice()]));
    }
}

pub fn refused_watchers(survey: &Survey, _: &Shell, report: &mut Report) {
    for (member, answer) in survey.answering() {
        let Some(count) = answer.last.metric(REFUSED_WATCHERS).filter(|count| *count > 0.0) else { continue };
        let message = format!(
            "{} has refused watchers for lack of memory ({count} since its start); the memory limit for \
             watchers depends on --quorate-client-memory-bytes",
            member.label()
        );
        let advice = Step::note(
            "Use `quorate top` to look for a client that leaks watchers. If the watchers are needed, give \
             the member more memory or raise --quorate-client-memory-bytes (docs/tuning.md#memory).",
        );

        let goes_on = answer.growth(REFUSED_WATCHERS, |_| true) > Some(0.0);
        let finding = Finding::new("watchers-refused", Severity::Warning, message);
        report.add_if(goes_on, finding.about([member]).figure(count, "watchers").fix([advice]));
    }
}
