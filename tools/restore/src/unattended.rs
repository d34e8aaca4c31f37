//! `--once`: the restore as a step before every start of a member under `auto`, as in the Helm chart.
//!
//! The host in `--on` waits until each of `--hosts` answers or is named as lost. It restores only if the majority is lost,
//! and otherwise succeeds without a change.
//!
//! Invariants:
//! - Only the host in `--on` restores, so the same command line on all hosts makes one cluster.
//! - The request is settled once this host has restored, or has seen that the cluster needs no restore. A file records that,
//!   so a request that stays or comes back does nothing in a later outage.
//! - A silent host counts as gone only if the operator has named it. If its name lookup gets no answer, it also needs `--force`.

mod quorum_check;

use std::{
    fs::File,
    io,
    path::{self, Path},
};

use cobra::exit::{self, Failure, Outcome, bad_args, write_line};
use ctl::{
    Session,
    planner::{Host, Kind, Source, refused, report},
};
use follow::Interrupt;
use notation::os_error;
use terminal::argument;
use tokio::runtime::Handle;

use self::quorum_check::{QuorumCheck, RestoreNeed};
use crate::{
    first_host,
    options::{Options, UnattendedOptions},
    stored,
};

pub fn run(
    host: &Host,
    request: &UnattendedOptions<'_>,
    options: &Options<'_>,
    session: &Session,
    interrupt: &Interrupt,
) -> Outcome {
    let skip = |reason: &str| write_line(&format!("Nothing is restored here: {reason}."));
    let UnattendedOptions { on, record, .. } = *request;
    if [on, record, &host.name].contains(&"") || host.peer_urls.is_empty() {
        return Err(bad_args("--once needs a file, --on, --hosts, --name and --peer-urls"));
    }
    let quorum_check = QuorumCheck::new(host, request, options.is_forced, session)?;
    if host.name != on {
        return skip(&format!("only {on:?} restores"));
    }

    let unusable = |error: io::Error| {
        Failure::new(exit::ERROR, format!("--once {}: {}", argument(record), os_error(&error)))
    };
    let path = path::absolute(record).map_err(unusable)?;
    // Opened now, so that a missing directory fails the command before the restore.
    let dir = File::open(path.parent().unwrap_or(Path::new("/"))).map_err(unusable)?;
    if path.try_exists().map_err(unusable)? {
        return skip(&format!(
            "the file {} shows that this restore request has already been handled",
            argument(record)
        ));
    }

    match restore_if_lost(host, &quorum_check, options, interrupt)? {
        RestoreNeed::Restore => {}
        RestoreNeed::Nothing(reason) => skip(reason)?,
    }
    File::create(&path).and_then(|_| dir.sync_all()).map_err(unusable)
}

fn restore_if_lost(
    host: &Host,
    quorum_check: &QuorumCheck<'_>,
    options: &Options<'_>,
    interrupt: &Interrupt,
) -> Result<RestoreNeed, Failure> {
    let mut sources = Source::of_host(&host.directory)?;
    // A cluster that needs no restore must not depend on a source that is gone by now.
    if let need @ RestoreNeed::Nothing(_) = quorum_check.wait_for_hosts(&mut sources)? {
        return Ok(need);
    }
    sources.extend(stored::read_all(host, options, interrupt)?);
    // A member may have come back during a long download.
    if let need @ RestoreNeed::Nothing(_) = quorum_check.wait_for_hosts(&mut sources)? {
        return Ok(need);
    }

    let plan = first_host::choose(host, sources, options, |name| {
        let flag = format!("--use={name}");
        format!("{}    (in the Helm chart, add {flag:?} to recover.extraArgs)", argument(&flag))
    })?;
    let chosen = plan.chosen();
    let elsewhere = match chosen.kind {
        Kind::Running => Some(chosen.name.as_str()),
        _ if options.chosen_source.is_some() => None,
        _ => quorum_check.newer_stopped_survivor(plan.data().facts.last),
    };
    if let Some(newer) = elsewhere {
        return Err(refused(format!(
            "{newer:?} has newer data. Restore on that host, without --use; in the Helm chart, set \
             recover.pod to that pod."
        )));
    }

    // A crash may have come between the restore and its record.
    let is_at_address = plan.data().voters().all(|own| own.peer_urls == host.peer_urls);
    let is_already_restored = chosen.kind == Kind::Own
        && chosen.damage.is_none()
        && plan.data().is_just_restored()
        && is_at_address;
    if !is_already_restored {
        Handle::current().block_on(host.check_stopped(options.is_forced))?;
        write_line(&report::plan(host, &plan))?;
        first_host::write(host, plan)?;
    }
    Ok(RestoreNeed::Restore)
}
