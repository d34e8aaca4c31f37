//! `etcdctl watch` with a command that blocks.

use crate::{command, site::Site};
use kit::{Process, wait};
use std::{
    fs,
    io::{self, Write as _},
    process::Stdio,
};

/// Adds a byte to the file `seen`, and waits while the file `blocked` exists.
const SCRIPT: &str = "echo >>seen; while [ -e blocked ]; do sleep 0.1; done";
/// Events of 100 kB, which together exceed the buffers between the member and the client.
const EVENTS: u64 = 120;

fn blocked_site() -> Site {
    let site = Site::new(1, "");
    fs::write(site.dir().join("script"), SCRIPT).unwrap();
    fs::write(site.dir().join("blocked"), "").unwrap();
    site.expect("put key first @1", 0, "OK");
    site
}

fn watch(site: &Site, arguments: &str, input: Stdio) -> Process {
    let mut watch =
        command("etcdctl", site.dir(), &format!("--endpoints=unix://localhost:11 watch {arguments}"));
    Process::spawn(watch.command.stdin(input).stdout(Stdio::null())).unwrap()
}

fn await_runs(site: &Site, count: u64) {
    let attempt = || match fs::metadata(site.dir().join("seen")).map_or(0, |file| file.len()) {
        runs if runs == count => Ok(()),
        runs => Err(format!("{runs} of {count} runs")),
    };
    wait::until(attempt).unwrap();
}

#[test]
fn events_behind_a_slow_command_survive_a_compaction() {
    let site = blocked_site();
    let _watch = watch(&site, "key --rev=1 -- sh script", Stdio::null());
    await_runs(&site, 1);

    let put = format!("put key {} @1", "x".repeat(100_000));
    for _ in 0..EVENTS {
        site.expect(&put, 0, "OK");
    }

    let is_sent = || match site.endpoint(11).request("GET /metrics").unwrap().text() {
        text if text.contains("etcd_debugging_mvcc_slow_watcher_total 0\n") => Ok(()),
        _ => Err("the watch is behind"),
    };
    wait::until(is_sent).unwrap();
    site.expect(&format!("compact {} @1", EVENTS + 2), 0, "compacted");

    fs::remove_file(site.dir().join("blocked")).unwrap();
    await_runs(&site, EVENTS + 1);
}

#[test]
fn a_slow_command_delays_no_other_watch() {
    let site = blocked_site();
    let (input, mut lines) = io::pipe().unwrap();
    let _watch = watch(&site, "--interactive", input.into());

    for count in 1..=2 {
        writeln!(lines, "watch key --rev=1 -- sh script").unwrap();
        await_runs(&site, count);
    }
}
