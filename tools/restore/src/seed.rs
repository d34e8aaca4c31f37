//! `backup seed`: the [`unattended`] restore of a cluster whose hosts are all empty. The last host of `--hosts` restores.

use std::slice;

use backup::flags::{CHAIN, FROM, HOSTS, TO_REVISION, TO_TIME};
use cobra::{
    exit::{Outcome, bad_args},
    flag::Flags,
};
use follow::Interrupt;
use notation::Url;
use session::confirm::Confirmation;

use crate::{
    hosts::ListedHost,
    options::{Mode, Options, ReadOptions},
    planner::{Directory, Host},
    unattended::{self, Condition},
};

/// # Errors
/// A flag is invalid, or the restore fails.
pub fn run(flags: &Flags, interrupt: &Interrupt) -> Outcome {
    let name = flags.string("name");
    let peer_url =
        Url::parse(flags.string("peer-url")).map_err(|error| bad_args(format!("--peer-url: {error}")))?;
    let mut others = ListedHost::all(flags.strings(HOSTS.name), name)?;
    let last = others.pop().expect("this host is listed");
    let host = Host {
        directory: Directory { data: flags.string("data-dir").to_owned(), wal: None },
        name: name.to_owned(),
        peer_urls: vec![peer_url.to_string()],
        client_urls: Vec::new(),
        listed_urls: Vec::new(),
        is_auto: true,
        has_settings: false,
        unread_backup: None,
    };

    // The chart passes `--identity` and `--unencrypted` whatever the source is.
    let of_backup = [TO_TIME.name, TO_REVISION.name, CHAIN.name, "skip-hash-check"];
    let from = flags.string(FROM.name).to_owned();
    let options = Options {
        mode: Mode::Replace,
        from: slice::from_ref(&from),
        chosen_source: None,
        read: ReadOptions::parse(flags),
        backup_flag: of_backup.into_iter().find(|name| flags.changed(name)),
        confirmation: Confirmation::Given,
        is_attended: false,
        is_forced: false,
        has_endpoints: false,
        repeated_arguments: String::new(),
        connection: flags,
    };
    options.read.replay.target.resolve()?;
    unattended::run(&host, last.name, &Condition::AllEmpty(others), &options, interrupt)
}
