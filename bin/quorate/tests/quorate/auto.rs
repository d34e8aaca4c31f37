//! An operator's commands on a cluster under `--initial-cluster-state=auto`.

use super::site::Site;
use std::{fs, process::Stdio};

/// The wait is so long that no test sees its end.
const AUTO: &str = "--initial-cluster-state auto --quorate-replace-after 1h";
/// Only the operator's command can free a place.
const NEVER: &str = "--initial-cluster-state auto --quorate-replace-after 0";

/// Starts three members with a key, and destroys the third. Returns its ID too.
fn lose_third(flags: &str) -> (Site, String) {
    let mut site = Site::electing(3, flags);
    site.until("put key kept @1", 0, "OK");
    let list = site.expect("member list @1", 0, "m3");
    let id = list.lines().find(|line| line.contains("m3")).and_then(|line| line.split(',').next());
    site.kill(&[3]);
    fs::remove_dir_all(site.dir().join("m3")).expect("removed");
    let id = id.expect("an ID").to_owned();
    (site, id)
}

fn await_third(site: &Site) -> String {
    site.until("get key @3", 0, "kept");
    let list = site.until("member list @3", 0, "m3, unix://localhost:23, unix://localhost:13, false");
    assert_eq!(list.lines().count(), 3, "{list}");
    list
}

#[test]
fn an_empty_host_at_the_same_address_replaces_its_member_without_the_wait() {
    let (mut site, id) = lose_third(AUTO);
    site.start(3, AUTO);
    assert!(!await_third(&site).contains(&id), "the new member has a new ID");
}

#[test]
fn member_replace_completes_for_a_host_that_waits() {
    let (mut site, _) = lose_third(NEVER);
    site.start(3, NEVER);
    site.until("member replace m3 --peer-urls unix://localhost:23 @1 @2", 0, "");
    await_third(&site);
}

#[test]
fn member_replace_prints_no_settings() {
    let (mut site, _) = lose_third(NEVER);
    let log = site.dir().join("replace.log");
    let line = "member replace m3 --peer-urls unix://localhost:23 --endpoints unix://localhost:11";
    let output = fs::File::create(&log).expect("a file");
    let mut replacing =
        crate::command("quorate", site.dir(), line).spawn(output, Stdio::null()).expect("it starts");
    let read = || fs::read_to_string(&log).expect("a file");
    let said = kit::wait::until(|| Some(read()).filter(|it| it.contains("Waiting for it")).ok_or_else(read));
    let said = said.expect("it adds the learner");
    assert!(said.contains("same settings as the other hosts") && !said.contains("ETCD_"), "{said}");

    site.start(3, NEVER);
    assert!(replacing.wait().expect("it exits").success());
}

#[test]
fn a_newcomer_takes_the_place_that_an_operator_has_added() {
    for kind in ["--learner", ""] {
        let (mut site, id) = lose_third(AUTO);
        site.until(&format!("member remove {id} @1"), 0, "removed");
        let added =
            site.until(&format!("member add m3 --peer-urls unix://localhost:23 {kind} @1"), 0, "added");
        let id = added.split_whitespace().nth(1).expect("an ID");
        site.start(3, AUTO);
        assert_eq!(await_third(&site).contains(id), kind == "--learner", "only a learner keeps its ID");
    }
}
