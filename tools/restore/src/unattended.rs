//! `--once`: the restore as a step before every start of a member under `auto`, as in the Helm chart.
//!
//! Invariants:
//! - Only the host in `--on` restores, so the same command line on all hosts makes one cluster.
//! - The request is settled once this host has restored, or has seen that the cluster needs no restore. A file records that,
//!   so a request that stays or comes back does nothing in a later outage.
//! - A silent host counts as gone only if the operator has named it.

mod census;

use std::{
    fs::File,
    io,
    path::{self, Path},
};

use cobra::{
    exit::{self, Failure, Outcome, write_line},
    flag::Flags,
};
use ctl::Session;
use follow::Interrupt;
use notation::os_error;
use terminal::argument;

use self::census::{Census, Need};
use crate::{
    dialogue::{bad_args, refused},
    first,
    host::Host,
    report,
    source::{Kind, Source},
};

pub fn run(host: &Host, flags: &Flags, session: &Session, interrupt: &Interrupt) -> Outcome {
    let skip = |reason: &str| write_line(&format!("Nothing is restored here: {reason}."));
    let (on, record) = (flags.string("on"), flags.string("once"));
    if [on, record, &host.name].contains(&"") || host.peer_urls.is_empty() {
        return Err(bad_args("--once needs a file, --on, --hosts, --name and --peer-urls"));
    }
    let census = Census::new(host, flags, session)?;
    if host.name != on {
        return skip(&format!("only {on:?} restores"));
    }
    let unusable = |error: io::Error| {
        Failure::new(exit::ERROR, format!("--once {}: {}", argument(record), os_error(&error)))
    };
    let path = path::absolute(record).map_err(unusable)?;
    let dir = File::open(path.parent().unwrap_or(Path::new("/"))).map_err(unusable)?;
    if path.try_exists().map_err(unusable)? {
        return skip(&format!("{} shows that this request is settled", argument(record)));
    }
    match restore_if_lost(host, &census, flags, interrupt)? {
        Need::Restore => {}
        Need::Nothing(reason) => skip(reason)?,
    }
    File::create(&path).and_then(|_| dir.sync_all()).map_err(unusable)
}

fn restore_if_lost(
    host: &Host,
    census: &Census<'_>,
    flags: &Flags,
    interrupt: &Interrupt,
) -> Result<Need, Failure> {
    let mut sources = vec![Source::directory(&host.directory, Kind::Own)?];
    // A cluster that needs no restore must not depend on a source that is gone by now.
    if let need @ Need::Nothing(_) = census.take(&mut sources) {
        return Ok(need);
    }
    sources.extend(first::read_from(host, flags, interrupt)?);
    // A member may have come back during a long download.
    if let need @ Need::Nothing(_) = census.take(&mut sources) {
        return Ok(need);
    }
    let at = first::choose(&sources, flags)?;
    let chosen = &sources[at];
    if let Some(newer) =
        census.newer_host(chosen).filter(|_| !flags.changed("use") || chosen.kind == Kind::Running)
    {
        return Err(refused(format!("{newer:?} has newer data. Restore on that host.")));
    }
    if !(chosen.kind == Kind::Own && chosen.is_unstarted) {
        write_line(&report::plan(host, &sources, at))?;
        first::write(host, sources, at, flags)?;
    }
    Ok(Need::Restore)
}
