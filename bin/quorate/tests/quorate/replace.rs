//! `member replace` and `restore --join` while they wait. `slips` has the operator's mistakes.

use crate::{
    command,
    relay::{self, Relay},
    site::Site,
};
use kit::{Process, wait};
use std::fs;

const FLAGS: &str = "--strict-reconfig-check=false";
/// The gRPC message of a linearizable `MemberListRequest`.
const LIST_REQUEST: &[u8] = b"\0\0\0\0\x02\x08\x01";

/// Starts the tool, which writes to the file `output`.
fn spawn(site: &Site, line: &str, endpoint: &str) -> Process {
    let output = fs::File::create(site.dir().join("output")).unwrap();
    let mut tool = command("quorate", site.dir(), &format!("{line} --endpoints {endpoint}"));
    tool.spawn(output.try_clone().unwrap(), output).unwrap()
}

#[track_caller]
fn wait_for_output(site: &Site, part: &str) {
    let attempt = || {
        let output = fs::read_to_string(site.dir().join("output")).unwrap();
        if output.contains(part) { Ok(()) } else { Err(output) }
    };
    wait::until(attempt).expect(part);
}

/// The ID of the member `mN`, in hex.
fn id_of(site: &Site, n: usize) -> String {
    let url = format!("localhost:2{n}");
    let members = site.until("member list @1", 0, &url);
    members.lines().find(|line| line.contains(&url)).unwrap().split(',').next().unwrap().to_owned()
}

/// The body of a request that removes or promotes the member `mN`: field 1, with the ID as a varint.
fn request_about(site: &Site, n: usize) -> Vec<u8> {
    let mut id = u64::from_str_radix(&id_of(site, n), 16).unwrap();
    let mut body = vec![0x08];
    while id >= 0x80 {
        body.push(id as u8 | 0x80);
        id >>= 7;
    }

    body.push(id as u8);
    body
}

#[test]
fn a_replacement_survives_the_loss_of_each_response() {
    let mut site = Site::electing(2, FLAGS);
    let relay = Relay::start(site.dir(), "localhost:11");
    relay.mute_after(b"unix://localhost:23");
    let mut tool =
        spawn(&site, "member replace m2 --name m3 --peer-urls unix://localhost:23", relay::ENDPOINT);
    site.until("member list @1", 0, "localhost:23");
    relay.cut();

    // This connection stays open, as if a firewall had forgotten it.
    wait_for_output(&site, "Waiting for it");
    relay.mute_after(LIST_REQUEST);
    let _silent = relay.take_muted();

    relay.mute_after(&request_about(&site, 2));
    relay.mute_after(&request_about(&site, 3));
    site.member(3).initial_cluster.push("m3=unix://localhost:23".into());
    site.start(3, "--initial-cluster-state existing");
    site.member(2).wait_for_exit().unwrap();
    relay.cut();
    relay.cut();

    wait_for_output(&site, "it is now a voting member");
    assert!(tool.wait().unwrap().success());
    assert_eq!(site.until("member list @1", 0, "localhost:13, false").lines().count(), 2);
    site.until("lease list @1", 0, "found 0 leases");
}

#[test]
fn the_only_voter_is_removed_through_its_successor() {
    let mut site = Site::electing(1, FLAGS);
    let mut tool =
        spawn(&site, "member replace m1 --name m2 --peer-urls unix://localhost:22", "unix://localhost:11");
    wait_for_output(&site, "Waiting for it");
    site.member(2).initial_cluster.push("m2=unix://localhost:22".into());
    site.start(2, "--initial-cluster-state existing");

    wait_for_output(&site, " removed");
    assert!(tool.wait().unwrap().success());
    site.until("lease list @2", 0, "found 0 leases");
}

#[test]
fn a_join_survives_a_lost_response_while_it_waits_for_another_learner() {
    let site = Site::new(1, FLAGS);
    site.until("member add m3 --learner --peer-urls unix://localhost:23 @1", 0, "added");
    let relay = Relay::start(site.dir(), "localhost:11");
    let line = "restore --join --data-dir m2 --name m2 --peer-urls unix://localhost:22 --yes";
    let _tool = spawn(&site, line, relay::ENDPOINT);

    wait_for_output(&site, "Waiting until the learner");
    relay.mute_after(LIST_REQUEST);
    let _silent = relay.take_muted();
    site.expect(&format!("member remove {} @1", id_of(&site, 3)), 0, "removed");
    wait_for_output(&site, "Start m2 now");
}

#[test]
fn the_name_of_a_removed_member_counts_only_until_its_place_is_filled() {
    let mut site = Site::electing(2, FLAGS);
    let mut tool =
        spawn(&site, "member replace m2 --name m9 --peer-urls unix://localhost:29", "unix://localhost:11");
    wait_for_output(&site, "Waiting for it");
    tool.kill();
    for n in [9, 2] {
        site.until(&format!("member remove {} @1", id_of(&site, n)), 0, "removed");
    }

    let corrected = "member replace m2 --name m4 --peer-urls unix://localhost:24 --dry-run @1";
    site.until(corrected, 0, "1. add m4");

    site.until("member add m3 --learner --peer-urls unix://localhost:23 @1", 0, "added");
    site.member(3).initial_cluster[1] = "m3=unix://localhost:23".into();
    site.start(3, "--initial-cluster-state existing");
    site.until(&format!("member promote {} @1", id_of(&site, 3)), 0, "promoted");
    site.until(corrected, 1, "no member has the ID or name m2");
}

#[test]
fn a_version_cap_is_not_taken_for_an_older_go_etcd() {
    let mut site = Site::new(5, "--quorate-cluster-version-max 3.5");
    site.kill(&[4, 5]);
    site.until("member replace m5 --peer-urls unix://localhost:26 --dry-run @1", 0, "learner");
}
