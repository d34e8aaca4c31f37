//! The steps for keeping each side of members whose data differs.
//!
//! The operator chooses the side, so no step is a [`Step::Run`].

use notation::hex;

use super::quorum::replacement;
use crate::{
    report::{Finding, Step, names},
    shell::{Shell, Steps as _},
    survey::{Member, Survey},
};

/// Adds the keys that differ, and the steps. The finding is about the members outside a majority.
pub fn offer(survey: &Survey, shell: &Shell, finding: Finding, sides: &[Vec<&Member>]) -> Finding {
    let voters = survey.members.iter().filter(|it| !it.is_learner).count();
    let is_majority =
        |side: &[&Member]| side.iter().filter(|it| !it.is_learner).count() >= units::quorum(voters);
    let caution = if sides.iter().any(|side| is_majority(side)) {
        "A majority can be wrong, because members can share one mistake."
    } else {
        "No majority agrees."
    };

    let mut steps = vec![Step::note(format!(
        "{caution} Choose the group of members whose keys are right, and follow only its steps (docs/split-brain.md#the-members-data-differs)."
    ))];
    for side in sides {
        let others = || sides.iter().filter(|other| other[0].id != side[0].id);
        steps.push(Step::note(format!("To keep the data of {}:", names(side.iter().copied()))));
        steps.extend(others().map(|other| save(shell, other[0])));
        steps.extend(if is_majority(side) {
            replace(survey, shell, side, &others().flatten().copied().collect::<Vec<_>>())
        } else {
            restore(survey, side.iter().find(|it| !it.is_learner).unwrap_or(&side[0]))
        });
    }

    // A quick survey has the comparison of an earlier one, whose sides may have been others.
    let keys = survey.keys.clone().filter(|keys| {
        keys.members.iter().zip(sides).all(|(read, side)| side.iter().any(|it| it.label() == *read))
    });
    let odd = sides.iter().filter(|side| !is_majority(side)).flatten().copied();
    Finding { keys, ..finding.about(odd).fix(steps) }
}

/// An endpoint that leads only to this member.
fn own_endpoint(member: &Member) -> &str {
    let answered = member.answer.as_ref().filter(|it| !it.is_shared).map(|it| &it.endpoint);
    answered.or(member.client_urls.first()).map_or("ITS_CLIENT_URL", String::as_str)
}

fn save(shell: &Shell, member: &Member) -> Step {
    shell
        .run_long(&format!("etcdctl snapshot save given-up-{}.db", hex(member.id)), &[own_endpoint(member)])
        .only(&format!("Save the data of {}:", member.label()))
}

fn disarm(survey: &Survey, shell: &Shell, endpoints: &[&str]) -> Option<Step> {
    (!survey.alarms("CORRUPT").is_empty()).then(|| shell.run("etcdctl alarm disarm", endpoints))
}

fn replace(survey: &Survey, shell: &Shell, kept: &[&Member], odd: &[&Member]) -> Vec<Step> {
    let endpoints: Vec<&str> =
        kept.iter().filter_map(|it| Some(it.answer.as_ref()?.endpoint.as_str())).collect();
    let stop = |it: &&Member| Step::note(format!("Stop {}, and move its data directory aside.", it.label()));
    let replace = |member: &&Member| {
        let start =
            Step::note("While this command waits, start the member with the settings that it prints.");
        [Step::offer("Then:", &replacement(shell, member, &endpoints)), start]
    };

    odd.iter()
        .map(stop)
        .chain(disarm(survey, shell, &endpoints))
        .chain(odd.iter().flat_map(replace))
        .collect()
}

fn restore(survey: &Survey, kept: &Member) -> Vec<Step> {
    let others = names(survey.members.iter().filter(|member| member.id != kept.id));
    vec![
        Step::note(format!("Stop all members, and move the data directories of {others} aside.")),
        match survey.local_data_dir.as_ref().map(terminal::argument) {
            Some(dir) => Step::offer(
                &format!("On the host of {}:", kept.label()),
                &format!("quorate restore --use {dir}"),
            ),
            None => Step::offer(
                &format!("On the host of {}, with its data directory as DIR:", kept.label()),
                "quorate restore --data-dir DIR --use DIR",
            ),
        },
        Step::note("Follow the steps that this command prints."),
    ]
}
