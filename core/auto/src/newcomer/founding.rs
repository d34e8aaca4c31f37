//! The protocol by which empty hosts agree to bootstrap exactly one cluster. A *plan* is a proposal for that cluster,
//! and its *founders* are the initial members.
//!
//! 1. A host is *ready* once every listed address answers as an empty host with the same settings.
//! 2. When all of them are ready with the same list, it durably *endorses* a plan with a higher ballot than its last.
//! 3. When all hosts of its last plan have endorsed that plan, or one of them has started it, it starts the plan too.
//!
//! Host lists can change between these steps, so several plans may exist. Two rules keep two plans from both getting a
//! quorum. A host starts an earlier plan only with proof that its later plans have failed ([`started_plan`]). And it
//! endorses no new plan while a majority of an earlier plan's founders may be running unseen ([`check_accounted`]).
//! `tests/models/founding.pml` checks these rules.

use super::reason::{Absence, Wait};
use crate::{
    Auto, Urls,
    protocol::{EmptyReport, Host, Plan},
    round::{Answer, Round},
};
use units::quorum;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Endorse(Plan),
    /// Some hosts have not yet accepted the bootstrap proposal that the local host has accepted last.
    Pending,
    Agreed(Plan),
}

/// `plans` are the proposals for a new cluster that the local host has accepted, oldest first. Returns the one whose
/// cluster another host has already started, if the local host may start as a member of that cluster too.
///
/// That is safe only if no later plan in `plans` can succeed. So each later plan must include a host that has started
/// the returned plan: the first such host had not accepted the later plan, and never will.
pub(super) fn started_plan<'a>(local: &Host, plans: &'a [Plan], round: &Round) -> Option<&'a Plan> {
    let may_follow = |(at, plan): &(usize, &Plan)| {
        let cluster_id = plan.cluster_id();
        let has_started = |host: &Host| {
            plan.hosts.contains(host) && round.member(cluster_id, plan.member_id(host)).is_some()
        };
        plan.founders().contains(local)
            && round.members().any(|report| report.cluster_id == cluster_id)
            && plans[at + 1..].iter().all(|later| later.hosts.iter().any(has_started))
    };

    plans.iter().enumerate().rev().find(may_follow).map(|(_, plan)| plan)
}

/// Returns the status reports of the empty hosts at `addresses`, sorted by host, or the reason why these hosts cannot
/// bootstrap a cluster.
pub(super) fn listed_reports<'a>(
    local: &Host,
    auto: &Auto,
    addresses: &[Urls],
    round: &'a Round,
) -> Result<Vec<&'a EmptyReport>, Wait> {
    let mut reports = Vec::new();
    let mut absent = Vec::new();
    for urls in addresses {
        match empty_report(auto, round.answers.get(urls)) {
            Ok(report) => reports.push(report),
            Err(absence) => absent.push((urls.clone(), absence)),
        }
    }
    if !absent.is_empty() {
        return Err(Wait::HostsAbsent(absent));
    }

    // One host may be listed under several addresses.
    reports.sort_by_key(|report| &report.host);
    reports.dedup_by_key(|report| &report.host);
    if reports.len() < auto.size || auto.size == 0 {
        return Err(Wait::TooFewHosts { size: auto.size, listed: reports.len() });
    }
    if !reports.iter().any(|report| report.host == *local) {
        return Err(Wait::NotListed(local.peer_urls.clone()));
    }

    for (at, EmptyReport { host, .. }) in reports.iter().enumerate() {
        if reports[..at].iter().any(|other| other.host.name == host.name) {
            return Err(Wait::SharedName(host.name.clone()));
        }
        let is_shared = |url: &&String| reports[..at].iter().any(|other| other.host.peer_urls.contains(url));
        if let Some(url) = host.peer_urls.iter().find(is_shared) {
            return Err(Wait::SharedUrl(url.clone()));
        }
    }

    Ok(reports)
}

fn empty_report<'a>(auto: &Auto, answer: Option<&'a Answer>) -> Result<&'a EmptyReport, Absence> {
    match answer {
        Some(Answer::Empty(report)) if report.token != auto.cluster_token => Err(Absence::OtherToken),
        Some(Answer::Empty(report)) if report.size != auto.size => {
            Err(Absence::OtherSize { theirs: report.size, own: auto.size })
        }
        Some(Answer::Empty(report)) => Ok(report),
        Some(Answer::Member(_)) => Err(Absence::Founded),
        Some(Answer::OtherToken) => Err(Absence::OtherCluster),
        Some(Answer::Go) => Err(Absence::Go),
        Some(Answer::NotEtcd) => Err(Absence::NotEtcd),
        Some(Answer::Failed(error)) => Err(Absence::Silent(error.clone())),
        None => Err(Absence::NotAsked),
    }
}

/// Decides the local host's next move in agreeing on a new cluster: accept a new proposal (a plan), wait, or start the
/// plan that all hosts have accepted. `plans` are those that it has accepted so far, and `reports` are the current
/// reports of all configured hosts.
pub(super) fn advance(plans: &[Plan], reports: &[&EmptyReport], round: &Round) -> Result<Progress, Wait> {
    let hosts: Vec<Host> = reports.iter().map(|report| report.host.clone()).collect();
    let size = reports[0].size;
    if let Some(last) = plans.last().filter(|last| last.hosts == hosts && last.size == size)
        && reports.iter().all(|report| report.plan.as_ref() == Some(last))
    {
        return Ok(Progress::Agreed(last.clone()));
    }

    for EmptyReport { host, listed, .. } in reports {
        if *listed != hosts {
            return Err(Wait::Unconfirmed { name: host.name.clone(), hosts: hosts.len() });
        }
        if !matches!(round.answers.get(&host.peer_urls), Some(Answer::Empty(report)) if report.host == *host)
        {
            return Err(Wait::WrongAdvertisement { name: host.name.clone(), urls: host.peer_urls.clone() });
        }
    }

    for plan in plans {
        check_accounted(plan, &hosts, round)?;
    }

    // Choose the ballot number for the bootstrap proposal: the lowest one with which every host has accepted this
    // proposal, or still can. A host accepts a different proposal only with a higher ballot than its last.
    let lowest_after =
        |plan: &Plan| plan.ballot.saturating_add(u64::from(plan.hosts != hosts || plan.size != size));
    let endorsed = reports.iter().filter_map(|report| report.plan.as_ref()).chain(plans.last());
    let ballot = endorsed.map(lowest_after).max().unwrap_or(1);
    let plan = Plan { ballot, hosts, size };
    Ok(if plans.last() == Some(&plan) { Progress::Pending } else { Progress::Endorse(plan) })
}

/// Fails if the cluster of `plan`, an earlier bootstrap proposal, may be running unnoticed and have committed entries.
/// That is possible only if a majority of its initial members is missing from `hosts`, the currently configured hosts. A
/// missing member whose address answers as another empty host has lost its entries. It still counts toward that majority,
/// because it may have helped to commit some.
fn check_accounted(plan: &Plan, hosts: &[Host], round: &Round) -> Result<(), Wait> {
    let is_gone = |host: &Host| match round.answers.get(&host.peer_urls) {
        Some(Answer::Empty(report)) => report.host != *host,
        _ => false,
    };
    let absent = || plan.founders().iter().filter(|founder| !hosts.contains(founder));
    let unlisted: Vec<String> =
        absent().filter(|founder| !is_gone(founder)).map(|founder| founder.name.clone()).collect();

    if unlisted.is_empty() || absent().count() < quorum(plan.size) {
        return Ok(());
    }
    Err(Wait::FoundersUnlisted(unlisted))
}
