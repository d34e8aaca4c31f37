//! The agreement by which empty hosts found one cluster.
//!
//! 1. A host is *ready* once every listed address answers as an empty host with the same settings.
//! 2. When all of them are ready with the same list, it durably *endorses* a plan with a higher ballot than its last.
//! 3. When all hosts of its last plan have endorsed that plan, or one of them has started it, it starts the plan too.
//!
//! Lists can change between these steps, so several plans may exist. Two rules keep them from both getting a quorum. A
//! host starts an earlier plan only with proof that its later plans have failed ([`started_plan`]). And it endorses no
//! plan that leaves a majority of an earlier plan unaccounted for ([`check_accounted`]).

use crate::{
    Auto, TICKET_FILE, Urls,
    protocol::{EmptyReport, Host, Plan},
    quorum,
    round::{Answer, Round},
};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Endorse(Plan),
    /// Some hosts have not endorsed the local host's last plan yet.
    Pending,
    Agreed(Plan),
}

/// Returns an endorsed plan that another founder has started, if the local host may follow. Each later plan must include
/// a host that has started this one. The first such host had not endorsed the later plan, and never will.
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

/// Returns the reports of the listed hosts, sorted by host, or the reason why the local host is not ready.
pub(super) fn listed_reports<'a>(
    local: &Host,
    auto: &Auto,
    addresses: &[Urls],
    round: &'a Round,
) -> Result<Vec<&'a EmptyReport>, String> {
    let (mut reports, mut obstacles) = (Vec::new(), Vec::new());
    for urls in addresses {
        match empty_report(auto, round.answers.get(urls)) {
            Ok(report) => reports.push(report),
            Err(obstacle) => obstacles.push(format!("{} {obstacle}", urls.join(","))),
        }
    }
    if !obstacles.is_empty() {
        obstacles.sort();
        return Err(format!("a new cluster needs every listed host: {}", obstacles.join("; ")));
    }
    // One host may be listed under several addresses.
    reports.sort_by_key(|report| &report.host);
    reports.dedup_by_key(|report| &report.host);
    if reports.len() < auto.size || auto.size == 0 {
        return Err(format!("a new cluster needs {} hosts, and the list has {}", auto.size, reports.len()));
    }
    if !reports.iter().any(|report| report.host == *local) {
        return Err(format!("this host ({}) is not in the list", local.peer_urls.join(",")));
    }
    for (at, EmptyReport { host, .. }) in reports.iter().enumerate() {
        if reports[..at].iter().any(|other| other.host.name == host.name) {
            return Err(format!("two hosts are named {:?}; give each its own --name", host.name));
        }
        let is_shared = |url: &&String| reports[..at].iter().any(|other| other.host.peer_urls.contains(url));
        if let Some(url) = host.peer_urls.iter().find(is_shared) {
            return Err(format!(
                "two hosts advertise {url}; give each its own --initial-advertise-peer-urls"
            ));
        }
    }
    Ok(reports)
}

fn empty_report<'a>(auto: &Auto, answer: Option<&'a Answer>) -> Result<&'a EmptyReport, String> {
    match answer {
        Some(Answer::Empty(report)) if report.token != auto.token => {
            Err("has another --initial-cluster-token".into())
        }
        Some(Answer::Empty(report)) if report.size != auto.size => {
            Err(format!("expects {} members, not {}", report.size, auto.size))
        }
        Some(Answer::Empty(report)) => Ok(report),
        Some(Answer::Member(_)) => Err("has founded a cluster that has no leader yet".into()),
        Some(Answer::OtherToken) => Err("runs a cluster that has another --initial-cluster-token".into()),
        Some(Answer::Foreign) => Err("does not support auto".into()),
        Some(Answer::NotEtcd) => Err("is a web server, but no peer port of etcd; correct the list".into()),
        Some(Answer::Failed(error)) => Err(format!("does not answer ({error})")),
        None => Err("has not been asked yet".into()),
    }
}

/// Takes steps 2 and 3. `reports` come from [`listed_reports`].
pub(super) fn advance(plans: &[Plan], reports: &[&EmptyReport], round: &Round) -> Result<Progress, String> {
    let (hosts, size): (Vec<Host>, _) =
        (reports.iter().map(|report| report.host.clone()).collect(), reports[0].size);
    if let Some(last) = plans.last().filter(|last| last.hosts == hosts && last.size == size)
        && reports.iter().all(|report| report.plan.as_ref() == Some(last))
    {
        return Ok(Progress::Agreed(last.clone()));
    }
    for EmptyReport { host, listed, .. } in reports {
        if *listed != hosts {
            return Err(format!(
                "{} has not confirmed the same {} hosts yet; if this lasts, its log says why",
                host.name,
                hosts.len()
            ));
        }
        if !matches!(round.answers.get(&host.peer_urls), Some(Answer::Empty(report)) if report.host == *host)
        {
            return Err(format!(
                "{} does not answer at its advertised URL {}",
                host.name,
                host.peer_urls.join(",")
            ));
        }
    }
    plans.iter().try_for_each(|plan| check_accounted(plan, &hosts, round))?;
    // Choose the lowest ballot that every host has endorsed or can still endorse.
    let lowest_after =
        |plan: &Plan| plan.ballot.saturating_add(u64::from(plan.hosts != hosts || plan.size != size));
    let endorsed = reports.iter().filter_map(|report| report.plan.as_ref()).chain(plans.last());
    let ballot = endorsed.map(lowest_after).max().unwrap_or(1);
    let plan = Plan { ballot, hosts, size };
    Ok(if plans.last() == Some(&plan) { Progress::Pending } else { Progress::Endorse(plan) })
}

/// Fails if a majority of an earlier plan's founders may be running it out of sight. A founder is accounted for if it is
/// among `hosts`, or if another empty host has its address.
fn check_accounted(plan: &Plan, hosts: &[Host], round: &Round) -> Result<(), String> {
    let is_gone = |host: &Host| matches!(round.answers.get(&host.peer_urls), Some(Answer::Empty(now)) if now.host != *host);
    let missing = plan.founders().iter().filter(|founder| !hosts.contains(founder) && !is_gone(founder));
    let missing: Vec<&str> = missing.map(|founder| founder.name.as_str()).collect();
    if missing.len() < quorum(plan.size) {
        return Ok(());
    }
    Err(format!(
        "this host agreed to found a cluster with {}, which are no longer listed and may be running it; if they are \
         gone for good, delete {TICKET_FILE} in the data directory and restart",
        missing.join(" and ")
    ))
}
