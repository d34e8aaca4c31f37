//! Runs the multi-call binary under each of its names, and checks the hints that `etcdctl` derives from a real member.

mod audit;
mod auto;
mod backup;
mod cloned;
mod console;
mod doctor;
mod keys;
mod learner;
mod limit;
mod load;
mod lock;
mod mirror;
mod moves;
mod pages;
mod process;
mod proxy;
mod quota;
mod recover;
mod reference;
mod relay;
mod repair;
mod replace;
mod restore;
mod secret;
mod setup;
mod site;
mod slips;
mod spare;
mod stoppable;
mod tools;
mod watch;

use kit::{Invocation, wait};
use site::Site;
use std::{
    fs,
    os::unix::{fs::symlink, process::CommandExt},
    path::Path,
};

const QUORATE: &str = env!("CARGO_BIN_EXE_quorate");

#[test]
fn the_invocation_name_selects_the_program() {
    let dir = tempfile::tempdir().expect("a directory");
    for (name, argument, first) in [
        ("etcd", "--version", "etcd Version: "),
        ("etcdctl", "version", "etcdctl version: "),
        ("etcdutl", "version", "etcdutl version: "),
        ("renamed", "--version", "etcd Version: "),
    ] {
        let program = dir.path().join(name);
        symlink(QUORATE, &program).expect("a link");
        let finished = Invocation::new(program, argument).run();
        assert_eq!(finished.code, Some(0), "{name}: {finished:?}");
        assert!(finished.stdout.starts_with(first), "{name}: {finished:?}");
    }
}

/// Prepares a command line of the program under one of its names.
fn command(name: &str, dir: &Path, line: &str) -> Invocation {
    let mut invocation = Invocation::in_directory(QUORATE, dir, line);
    invocation.command.arg0(name);
    invocation
}

/// Repeats `etcdctl get` until it fails with this hint. The hint must follow the usual warning line and error line.
fn expect_hint(site: &Site, hint: &str) {
    let expected = format!("Error: context deadline exceeded\nHint: unix://localhost:11: {hint}");
    let mut get =
        command("etcdctl", site.dir(), "get key --command-timeout=500ms --endpoints=unix://localhost:11");
    let attempt = || match get.run() {
        finished if finished.stderr.contains(&expected) => Ok(finished),
        finished => Err(finished.stderr),
    };
    let finished = wait::until(attempt).expect("the hint");
    assert_eq!((finished.code, finished.stderr.lines().count()), (Some(1), 3), "{}", finished.stderr);
}

#[test]
fn a_port_that_speaks_tls_is_named_once() {
    let site = Site::stopped(1);
    let mut member = site.describe(1, "--auto-tls");
    member.client_urls = vec!["unixs://localhost:11".to_owned()];
    member.start().expect("it runs");
    expect_hint(&site, "this port speaks TLS");
}

#[test]
fn a_lost_quorum_is_explained() {
    let site = Site::electing(1, "");
    site.expect("member add absent --peer-urls=unix://localhost:22 @1", 0, "");
    expect_hint(&site, "no leader: 1 of 2 voters answers (");
}

#[test]
fn a_member_that_waits_for_its_first_quorum_is_explained() {
    let mut site = Site::stopped(2);
    site.start(1, "");
    expect_hint(&site, "no answer; ");
}

/// A lowered thread also yields to other programs, which logins and handshakes must not.
#[test]
fn only_bulk_work_runs_at_a_lower_priority() {
    let site = Site::stopped(1);
    let mut member = site.describe(1, "--auto-tls");
    member.client_urls.push("unixs://localhost:31".to_owned());
    member.start().expect("it runs");
    site.until("user add alice:password @1", 0, "created");

    let process = Path::new("/proc").join(member.pid().unwrap().to_string());
    let name_and_niceness = |task: &Path| {
        let stat = fs::read_to_string(task.join("stat")).ok()?;
        let fields: Vec<_> = stat.split(' ').collect();
        Some((fields[1].to_owned(), fields[18].to_owned()))
    };
    let (_, usual) = name_and_niceness(&process).unwrap();
    let tasks = fs::read_dir(process.join("task")).unwrap();
    let threads: Vec<_> = tasks.filter_map(|task| name_and_niceness(&task.ok()?.path())).collect();

    assert!(threads.iter().any(|(name, _)| name == "(tls-0)"), "{threads:?}");
    for (name, niceness) in threads {
        assert!(niceness == usual || name.starts_with("(reader-") || name == "(scrape)", "{name}");
    }
}
