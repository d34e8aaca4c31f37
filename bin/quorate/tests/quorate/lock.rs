//! `etcdctl lock NAME COMMAND`, whose command must not run without the lock.

use crate::{command, site::Site};
use kit::{Process, Signal, wait};
use std::{fs, process::Stdio};

/// Starts the script under the lock, and waits until it has written the file `started`.
fn run_locked(site: &Site, script: &str) -> Process {
    fs::write(site.dir().join("script"), script).unwrap();
    let line = "--endpoints=unix://localhost:11 lock --ttl 2 job -- sh script";
    let process = command("etcdctl", site.dir(), line).spawn(Stdio::null(), Stdio::null()).unwrap();
    wait::until(|| fs::metadata(site.dir().join("started"))).unwrap();
    process
}

#[test]
fn a_lost_lock_ends_the_command_and_its_children() {
    // The child ignores SIGTERM.
    let script =
        "sh -c 'trap \"\" TERM; echo $$ >pid; mv pid started; while :; do sleep 1; done'; touch finished";
    for is_deleted in [true, false] {
        let mut site = Site::new(1, "");
        let mut lock = run_locked(&site, script);
        if is_deleted {
            site.prepare(&["del --prefix job/"])
        } else {
            site.kill(&[1])
        }
        assert_eq!(lock.wait().unwrap().code(), Some(1));

        let pid = fs::read_to_string(site.dir().join("started")).unwrap();
        let has_ended = || match fs::read_to_string(format!("/proc/{}/stat", pid.trim())) {
            Ok(stat) if !stat.contains(") Z ") => Err(stat),
            _ => Ok(()),
        };
        wait::until(has_ended).unwrap();
        assert!(!site.dir().join("finished").exists());
    }
}

#[test]
fn a_signal_reaches_the_command_and_the_lock_is_released() {
    let site = Site::new(1, "");
    let mut lock = run_locked(&site, "trap 'exit 7' TERM; touch started; while :; do sleep 0.1; done");
    lock.signal(Signal::SIGTERM).unwrap();

    assert_eq!(lock.wait().unwrap().code(), Some(7));
    site.expect("get --prefix job/ --count-only -w fields @1", 0, "\"Count\" : 0");
}

#[test]
fn the_lock_outlasts_the_children_of_a_shell_that_a_signal_has_ended() {
    let site = Site::new(1, "");
    let child = "trap \"sleep 1; touch cleaned; exit\" TERM; touch started; while :; do sleep 0.1; done";
    let mut lock = run_locked(&site, &format!("sh -c '{child}'; true"));
    lock.signal(Signal::SIGTERM).unwrap();

    assert!(!lock.wait().unwrap().success());
    assert!(site.dir().join("cleaned").exists());
}
