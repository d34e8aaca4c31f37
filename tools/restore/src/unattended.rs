//! The restore as a step before every start of a member under `auto`, as in the Helm chart: `backup seed` and `restore --once`.
//!
//! One host waits until each other host is accounted for. It restores only if the [`Condition`] holds, and otherwise succeeds
//! without a change.
//!
//! Invariants:
//! - Only one host restores, so the same command line on all hosts makes one cluster.
//! - A request of `--once` is settled once this host has restored, or has seen that the cluster needs no restore. A file
//!   records that, so a request that stays or comes back does nothing in a later outage.
//! - A silent host counts as gone only if the operator has named it. If its name lookup gets no answer, it also needs `--force`.

mod quorum_check;

use std::{
    fs::{self, File},
    io,
    path::{self, Path},
};

use cobra::exit::{self, Failure, Outcome, bad_args, refused, write_line};
use disk::RealDisk;
use follow::Interrupt;
use notation::os_error;
use session::Session;
use terminal::argument;
use tokio::runtime::Handle;

use self::quorum_check::QuorumCheck;
use crate::{
    first_host,
    hosts::{self, HostState, ListedHost, Poll},
    options::{Options, UnattendedOptions},
    planner::{Host, Kind, Plan, Source, report},
    stored,
};

/// The state of the cluster in which a restore is wanted.
pub enum Condition<'a> {
    /// Neither this host nor any of these other hosts has data.
    AllEmpty(Vec<ListedHost<'a>>),
    MajorityLost(QuorumCheck<'a>),
}

pub enum RestoreNeed {
    Restore,
    /// The text is the reason.
    Nothing(String),
}

impl Condition<'_> {
    /// Waits until it is certain whether the condition holds. May add running members to `sources`.
    fn check(&self, sources: &mut Vec<Source>, interrupt: &Interrupt) -> Result<RestoreNeed, Failure> {
        match self {
            Condition::AllEmpty(others) => hosts::poll(interrupt, || Ok(find_member(others))),
            Condition::MajorityLost(check) => check.wait_for_hosts(sources, interrupt),
        }
    }
}

fn find_member(others: &[ListedHost<'_>]) -> Poll<RestoreNeed> {
    let mut pending = Vec::new();
    for host in others {
        match Handle::current().block_on(host.state()) {
            HostState::Member | HostState::Damaged => {
                return Poll::Done(RestoreNeed::Nothing(format!("{:?} has data", host.name)));
            }
            HostState::Empty => {}
            HostState::Unclear(reason) => pending.push(format!("{:?}: {reason}", host.name)),
            HostState::Silent(error) => pending.push(format!("{:?}: {error}", host.name)),
        }
    }
    if pending.is_empty() { Poll::Done(RestoreNeed::Restore) } else { Poll::Pending(pending) }
}

fn skip(reason: &str) -> Outcome {
    write_line(&format!("Nothing is restored here: {reason}."))
}

/// `restore --once`: runs the restore unless its record exists, and then creates the record.
pub fn run_once(
    host: &Host,
    request: &UnattendedOptions<'_>,
    options: &Options<'_>,
    session: &Session,
    interrupt: &Interrupt,
) -> Outcome {
    let UnattendedOptions { on, record, .. } = *request;
    if [on, record, &host.name].contains(&"") || host.peer_urls.is_empty() {
        return Err(bad_args("--once needs a file, --on, --hosts, --name and --peer-urls"));
    }
    let condition = Condition::MajorityLost(QuorumCheck::new(host, request, options.is_forced, session)?);
    // Another host keeps no record, so that a corrected `--on` can name it.
    if host.name != on {
        return run(host, on, &condition, options, interrupt);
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

    run(host, on, &condition, options, interrupt)?;
    File::create(&path).and_then(|_| dir.sync_all()).map_err(unusable)
}

/// Restores if this host is called `on`, and the condition holds.
pub fn run(
    host: &Host,
    on: &str,
    condition: &Condition<'_>,
    options: &Options<'_>,
    interrupt: &Interrupt,
) -> Outcome {
    let is_seed = matches!(condition, Condition::AllEmpty(_));
    if is_seed && let Some(reason) = own_data(host)? {
        return skip(&reason);
    }
    if host.name != on {
        return skip(&format!("only {on:?} restores"));
    }

    let mut sources = if is_seed { Vec::new() } else { Source::of_host(&host.directory)? };
    // A cluster that needs no restore must not depend on a source that is gone by now.
    if let RestoreNeed::Nothing(reason) = condition.check(&mut sources, interrupt)? {
        return skip(&reason);
    }
    sources.extend(stored::read_all(host, options, interrupt)?);
    // A member may have come back during a long download.
    if let RestoreNeed::Nothing(reason) = condition.check(&mut sources, interrupt)? {
        return skip(&reason);
    }
    if is_seed {
        refuse_damage(&sources)?;
    }

    let plan = first_host::choose(host, sources, options, |name| {
        let flag = format!("--use={name}");
        format!("{}    (in the Helm chart, add {flag:?} to recover.extraArgs)", argument(&flag))
    })?;
    if let Condition::MajorityLost(quorum_check) = condition
        && !is_needed_here(host, &plan, quorum_check, options)?
    {
        return Ok(());
    }
    write_line(&report::plan(host, &plan))?;
    first_host::write(host, plan)
}

/// Returns the reason why this host does not count as empty, if there is one.
fn own_data(host: &Host) -> Result<Option<String>, Failure> {
    let data = &host.directory.data;
    let layout = host.directory.layout();
    let failed = |cause: String| Failure::new(exit::ERROR, format!("cannot restore to {data:?}: {cause}"));
    if wal::Wal::exists(&RealDisk, &layout.wal_dir).map_err(|error| failed(error.to_string()))? {
        return Ok(Some("this host has data".into()));
    }

    let has_folder = Path::new(data).join("member").try_exists().map_err(|error| failed(os_error(&error)))?;
    // An interrupted run has left an empty `snap`.
    let is_interrupted = fs::read_dir(&layout.snap_dir).is_ok_and(|mut files| files.next().is_none());
    Ok((has_folder && !is_interrupted)
        .then(|| format!("{data:?} has a directory \"member\" without a WAL; to restore, move it away")))
}

/// The only source of a seed must be whole, because nobody is there to accept a part of it.
fn refuse_damage(sources: &[Source]) -> Outcome {
    for Source { name, kind, damage, .. } in sources {
        if let Some(damage) = damage {
            let code = if *kind == Kind::Backup { backup::DAMAGED } else { exit::ERROR };
            return Err(Failure::new(code, format!("{}: {}", argument(name), damage.text)));
        }
    }
    Ok(())
}

/// Returns false if the chosen data is already the result of this restore. Fails if a survivor has newer data, or if this
/// host's member runs.
fn is_needed_here(
    host: &Host,
    plan: &Plan,
    quorum_check: &QuorumCheck<'_>,
    options: &Options<'_>,
) -> Result<bool, Failure> {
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
    }
    Ok(!is_already_restored)
}
