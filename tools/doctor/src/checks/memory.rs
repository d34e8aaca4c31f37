//! Checks whether clients wait for memory, or were disconnected or refused for it. Go etcd has no such metrics.

use crate::{
    report::{Finding, Report, Severity, Step},
    shell::Shell,
    survey::{REFUSALS, Refusal, Survey},
};
use messages::top::ClientName;
use terminal::{grouped, name, span};

const WAITING: &str = "quorate_client_memory_waiting_seconds";
const EVICTIONS: &str = "quorate_client_memory_evictions_total";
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

pub fn describe(client: &ClientName) -> String {
    let who = client.user.as_ref().map_or("a client".into(), |user| format!("the user {}", name(user)));
    who + &client.address.map(|address| format!(" at {address}")).unwrap_or_default()
}

/// The finding for each row of [`REFUSALS`].
const FINDINGS: [fn(String) -> Finding; REFUSALS.len()] = [
    |message| Finding::new("connections-refused", Severity::Warning, message),
    |message| Finding::new("streams-refused", Severity::Warning, message),
    |message| Finding::new("watchers-refused", Severity::Warning, message),
    |message| Finding::new("leases-refused", Severity::Warning, message),
    |message| Finding::new("tokens-ended", Severity::Warning, message),
];

pub fn refusals(survey: &Survey, _: &Shell, report: &mut Report) {
    for (member, answer) in survey.answering() {
        for (Refusal { metric, verb, things, held, remedy }, finding) in REFUSALS.into_iter().zip(FINDINGS) {
            let Some(count) = answer.last.metric(metric).filter(|count| *count > 0.0) else { continue };
            let holders = member.clients.iter().flat_map(|clients| &clients.holders);
            let heaviest = holders.max_by_key(|it| held(&it.held)).filter(|it| held(&it.held) > 0);
            let holder = heaviest.map(|it| {
                format!("; {} has the most now, {}", describe(&it.client), grouped(held(&it.held) as u64))
            });
            let message = format!(
                "{} has {verb} {things} for lack of memory ({count} since its start){}; see docs/tuning.md#what-a-client-can-hold",
                member.label(),
                holder.unwrap_or_default()
            );
            let advice = Step::note(format!(
                "Use `quorate top` to look for a client that leaks {things}. If they are needed, {remedy}."
            ));

            let goes_on = answer.growth(metric, |_| true) > Some(0.0);
            let finding = finding(message);
            report.add_if(goes_on, finding.about([member]).figure(count, things).fix([advice]));
        }
    }
}
