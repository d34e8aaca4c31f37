//! `backup seed`. Only one host ever restores, and only after all others have said that they are empty. So the command may
//! stay in a host's start-up: beside a running cluster, it never makes a second one.

use std::{path::Path, thread, time::Duration};

use cobra::{
    complain,
    exit::{self, Failure, Outcome, write_line, write_out},
    flag::Flags,
};
use follow::Interrupt;
use jiff::Timestamp;
use notation::{Url, os_error};
use tokio::runtime::Handle;

use super::{
    exits::bad_args,
    restore::{restore, restore_file},
};
use crate::{
    error::Error,
    flags::FROM,
    hosts::{HostState, ListedHost},
    source::target,
};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub fn run(flags: &Flags, interrupt: &Interrupt) -> Outcome {
    let (target, name, output) = (target(flags)?, flags.string("name"), flags.string("data-dir"));
    let peer_url =
        Url::parse(flags.string("peer-url")).map_err(|error| bad_args(format!("--peer-url: {error}")))?;
    let hosts = ListedHost::all(flags, name)?;
    let (last, others) = hosts.split_last().expect("this host is listed");
    let skip = |reason: String| write_line(&format!("Nothing is restored here: {reason}."));
    let failed = |cause| Failure::new(exit::ERROR, format!("cannot restore to {output:?}: {cause}"));
    let data_dir = Path::new(output);
    let has = |path| data_dir.join(path).try_exists().map_err(|error| failed(os_error(&error).to_string()));
    if has("member/wal")? {
        return skip("this host has data".into());
    } else if has("member")? {
        return skip(format!("{output:?} has a folder \"member\" without a log; to restore, move it away"));
    }
    if last.name != name {
        return skip(format!("only {:?} restores", last.name));
    }
    if let Some(member) = find_member(others, interrupt)? {
        return skip(format!("{member:?} has data"));
    }
    let work_dir = follow::flags::work_dir(flags)?;
    let restored = if Path::new(flags.string(FROM.name)).is_file() {
        restore_file(flags, &work_dir, output)?
    } else {
        restore(flags, target, (&work_dir, output), interrupt)?
    };
    // A volume may have come back during a long download.
    if let Some(member) = find_member(others, interrupt)? {
        return skip(format!("{member:?} has data"));
    }
    let cluster = utl::NewCluster {
        token: format!("restored-{}", Timestamp::now()),
        name: name.to_owned(),
        members: vec![utl::InitialMember { name: name.to_owned(), peer_urls: vec![peer_url.to_string()] }],
    };
    utl::restore_member(&restored.snapshot.path(), data_dir, cluster, restored.bump).map_err(failed)?;
    write_out(restored.report.as_bytes())
}

/// Waits until one of the hosts answers as a member, or all of them as empty.
fn find_member<'a>(hosts: &[ListedHost<'a>], interrupt: &Interrupt) -> Result<Option<&'a str>, Error> {
    let mut reported = Vec::new();
    loop {
        let mut doubts = Vec::new();
        for host in hosts {
            match Handle::current().block_on(host.state()) {
                HostState::Member | HostState::Damaged => return Ok(Some(host.name)),
                HostState::Empty => {}
                HostState::Unclear(reason) => doubts.push(format!("{:?}: {reason}", host.name)),
                HostState::Silent(error) => doubts.push(format!("{:?}: {error}", host.name)),
            }
        }
        if doubts.is_empty() {
            return Ok(None);
        }
        if doubts != reported {
            complain!("Waiting until all other hosts say whether they have data. {}", doubts.join("; "));
            reported = doubts;
        }
        thread::sleep(RETRY_INTERVAL);
        interrupt.check()?;
    }
}
