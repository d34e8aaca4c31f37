//! `backup seed`. Only one host ever restores, and only after all others have said that they are empty. So the command may
//! stay in a host's start-up: beside a running cluster, it never makes a second one.

use std::{fs, path::Path, thread};

use backup::{
    REVISION_MARGIN, Target,
    flags::{CHAIN, FROM, HOSTS, TO_REVISION, TO_TIME},
};
use cobra::{
    complain,
    exit::{self, Failure, Outcome, bad_args, write_line},
    flag::Flags,
};
use ctl::planner::{Directory, Host, Plan, Source, report};
use disk::RealDisk;
use follow::Interrupt;
use notation::{Url, os_error};
use terminal::argument;
use tokio::runtime::Handle;

use crate::{
    hosts::{HostState, ListedHost, RETRY_INTERVAL},
    options::ReadOptions,
    stored,
};

struct SeedOptions<'a> {
    from: &'a str,
    read: ReadOptions,
    target: Target,
    /// The first given flag that needs a continuous backup.
    backup_flag: Option<&'static str>,
    name: &'a str,
    data_dir: &'a str,
    peer_url: Url,
    hosts: Vec<ListedHost<'a>>,
}

impl SeedOptions<'_> {
    fn parse(flags: &Flags) -> Result<SeedOptions<'_>, Failure> {
        let read = ReadOptions::parse(flags);
        let target = read.replay.target.resolve()?;
        let name = flags.string("name");
        let peer_url =
            Url::parse(flags.string("peer-url")).map_err(|error| bad_args(format!("--peer-url: {error}")))?;
        let hosts = ListedHost::all(flags.strings(HOSTS.name), name)?;

        let of_backup = [TO_TIME.name, TO_REVISION.name, CHAIN.name, "skip-hash-check"];
        Ok(SeedOptions {
            from: flags.string(FROM.name),
            read,
            target,
            backup_flag: of_backup.into_iter().find(|name| flags.changed(name)),
            name,
            data_dir: flags.string("data-dir"),
            peer_url,
            hosts,
        })
    }
}

pub fn run(flags: &Flags, interrupt: &Interrupt) -> Outcome {
    let options = SeedOptions::parse(flags)?;
    let SeedOptions { name, data_dir: output, target, .. } = options;
    let (last, others) = options.hosts.split_last().expect("this host is listed");
    let skip = |reason: String| write_line(&format!("Nothing is restored here: {reason}."));

    let directory = Directory { data: output.to_owned(), wal: None };
    let layout = directory.layout();
    let failed = |cause: String| Failure::new(exit::ERROR, format!("cannot restore to {output:?}: {cause}"));
    let has_folder =
        Path::new(output).join("member").try_exists().map_err(|error| failed(os_error(&error)))?;
    // An interrupted run has left an empty `snap`.
    let is_interrupted = fs::read_dir(&layout.snap_dir).is_ok_and(|mut files| files.next().is_none());
    if wal::Wal::exists(&RealDisk, &layout.wal_dir).map_err(|error| failed(error.to_string()))? {
        return skip("this host has data".into());
    } else if has_folder && !is_interrupted {
        return skip(format!(
            "{output:?} has a directory \"member\" without a WAL; to restore, move it away"
        ));
    }

    if last.name != name {
        return skip(format!("only {:?} restores", last.name));
    }
    if let Some(member) = find_member(others, interrupt)? {
        return skip(format!("{member:?} has data"));
    }

    let mut plan = Plan::new(vec![read(&options, interrupt)?], 0);
    plan.is_point_in_time = target != Target::Latest;
    // A volume may have come back during a long download.
    if let Some(member) = find_member(others, interrupt)? {
        return skip(format!("{member:?} has data"));
    }

    let host = Host {
        directory,
        name: name.to_owned(),
        peer_urls: vec![options.peer_url.to_string()],
        client_urls: Vec::new(),
        listed_urls: Vec::new(),
    };
    write_line(&(report::table(&plan.sources, Some(0)) + &report::losses(&plan).join("\n")))?;
    let new = plan.write(&host, REVISION_MARGIN)?;
    write_line(&format!("Restored revision {}, to {}.", new.old_revision, argument(output)))
}

/// Reads the only source. Nobody is there to accept a part of it.
fn read(options: &SeedOptions<'_>, interrupt: &Interrupt) -> Result<Source, Failure> {
    let from = options.from;
    let (source, code) = if !Path::new(from).is_file() {
        (stored::store(from, &options.read, interrupt)?, backup::DAMAGED)
    } else if let Some(name) = options.backup_flag {
        return Err(bad_args(format!("--{name} needs a continuous backup in --from")));
    } else {
        (stored::file(from, &options.read.work_dir.check()?)?, exit::ERROR)
    };

    match &source.damage {
        Some(damage) => Err(Failure::new(code, format!("{}: {}", argument(from), damage.text))),
        None => Ok(source),
    }
}

/// Waits until one of the hosts answers as a member, or all of them as empty.
fn find_member<'a>(
    hosts: &[ListedHost<'a>],
    interrupt: &Interrupt,
) -> Result<Option<&'a str>, backup::Error> {
    let mut reported = Vec::new();
    loop {
        let mut pending = Vec::new();
        for host in hosts {
            match Handle::current().block_on(host.state()) {
                HostState::Member | HostState::Damaged => return Ok(Some(host.name)),
                HostState::Empty => {}
                HostState::Unclear(reason) => pending.push(format!("{:?}: {reason}", host.name)),
                HostState::Silent(error) => pending.push(format!("{:?}: {error}", host.name)),
            }
        }

        if pending.is_empty() {
            return Ok(None);
        }
        if pending != reported {
            complain!("Waiting until all other hosts say whether they have data. {}", pending.join("; "));
            reported = pending;
        }
        thread::sleep(RETRY_INTERVAL);
        interrupt.check()?;
    }
}
