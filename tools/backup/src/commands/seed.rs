//! `backup seed`. Only one host ever restores, and only after all others have said that they are empty. So the command may
//! stay in a host's start-up: beside a running cluster, it never makes a second one.

use std::{path::Path, thread, time::Duration};

use client::{CallOptions, Client, Config, metrics};
use cobra::{
    complain,
    exit::{self, Failure, Outcome, write_line, write_out},
    flag::Flags,
};
use follow::Interrupt;
use jiff::Timestamp;
use notation::{Url, os_error};
use tokio::runtime::Handle;

use super::{exits::bad_args, restore::restore};
use crate::{error::Error, source::target};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

struct Host<'a> {
    name: &'a str,
    metrics_url: &'a str,
}

pub fn run(flags: &Flags, interrupt: &Interrupt) -> Outcome {
    let (target, name, output) = (target(flags)?, flags.string("name"), flags.string("data-dir"));
    let peer_url =
        Url::parse(flags.string("peer-url")).map_err(|error| bad_args(format!("--peer-url: {error}")))?;
    let hosts = flags.strings("hosts").iter().map(|text| host(text)).collect::<Result<Vec<_>, _>>()?;
    let is_listed = hosts.iter().filter(|host| host.name == name).count() == 1;
    let Some((last, others)) = hosts.split_last().filter(|_| is_listed) else {
        return Err(bad_args(format!("--hosts must list {name:?} once")));
    };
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
    let restored = restore(flags, target, (&follow::flags::work_dir(flags)?, output), interrupt)?;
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

fn host(text: &str) -> Result<Host<'_>, Failure> {
    let host = text.split_once('=').map(|(name, metrics_url)| Host { name, metrics_url });
    host.filter(|host| Url::parse(host.metrics_url).is_ok_and(|url| !url.scheme().is_tls()))
        .ok_or_else(|| bad_args(format!("--hosts: expected NAME=http://HOST:PORT, found {text:?}")))
}

/// Waits until one of the hosts answers as a member, or all of them as empty.
fn find_member<'a>(hosts: &[Host<'a>], interrupt: &Interrupt) -> Result<Option<&'a str>, Error> {
    let mut reported = Vec::new();
    loop {
        let mut doubts = Vec::new();
        for host in hosts {
            match Handle::current().block_on(has_data(host.metrics_url)) {
                Ok(true) => return Ok(Some(host.name)),
                Ok(false) => {}
                Err(cause) => doubts.push(format!("{:?}: {cause}", host.name)),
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

/// The error says why that is unknown.
async fn has_data(url: &str) -> Result<bool, String> {
    let fetch = async {
        let client = Client::connect(Config { endpoints: vec![url.to_owned()], ..Config::default() }).await?;
        metrics::fetch(&client, url, CallOptions::with_timeout(REQUEST_TIMEOUT)).await
    };
    let metrics = fetch.await.map_err(|error| error.to_string())?;
    match metrics.raised("quorate_auto_waiting").next().map(|sample| sample.label("for")) {
        _ if metrics.member_id().is_some() => Ok(true),
        Some("spare" | "admission") => Err("it has found a running cluster".into()),
        Some(_) => Ok(false),
        None => Err("it is no host under auto".into()),
    }
}
