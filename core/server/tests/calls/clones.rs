//! Two processes with one member ID.

use crate::hosts::{Host, Hosts, like_go, new_cluster, url};
use auto::Rejoin;
use data_dir::Part;
use disk::sim::SimDisk;
use member::{Cause, Fault};
use server::{Config, Exit};
use std::sync::Arc;

const ORIGINAL: usize = 1;

/// Starts a second process for member `b`, which advertises `address`. Its disk is as `b` had it at the founding.
fn start_copy(hosts: &mut Hosts, names: &str, address: &str, configure: impl Fn(&mut Config)) -> usize {
    hosts.start(Arc::new(SimDisk::new()), new_cluster(names, 'b'), |config| {
        config.upkeep.process.peer_urls = vec![url(address)];
        configure(config);
    })
}

fn exit_of(host: &Host) -> Option<Exit> {
    host.end.as_ref().map(|end| *end.as_ref().unwrap())
}

fn with_auto(config: &mut Config) {
    config.upkeep.process.is_auto = true;
    config.autopilot.auto = Some(auto::Auto {
        name: "x".into(),
        peer_urls: config.upkeep.process.peer_urls.clone(),
        cluster_token: "t".into(),
        verifies_peers: true,
        size: 3,
        replace_after_ms: None,
        election_ms: 1000,
        release: config.member.release,
        quota_bytes: None,
    });
}

/// Asserts that the copy exits without having sent a raft message or served, and that the others stay.
fn expect_silent_exit(hosts: &mut Hosts, copy: usize, exit: Exit) {
    hosts.until(|all| all[copy].end.is_some());
    let host = &hosts.all[copy];
    assert_eq!((exit_of(host), host.messages_sent, host.accepts_clients), (Some(exit), 0, false));
    hosts.pass_seconds(15);
    assert!(hosts.all[..copy].iter().all(|host| host.end.is_none()));
}

#[test]
fn a_copy_at_another_address_exits_before_it_takes_part() {
    let mut hosts = Hosts::found("abc", |_| {});
    let copy = start_copy(&mut hosts, "abc", "x", |_| {});
    expect_silent_exit(&mut hosts, copy, Exit::Cloned);
}

#[test]
fn under_auto_a_copy_becomes_a_newcomer() {
    let mut hosts = Hosts::found("abc", with_auto);
    let copy = start_copy(&mut hosts, "abc", "x", with_auto);
    expect_silent_exit(&mut hosts, copy, Exit::Rejoin(Rejoin::Cloned));
}

fn with_token(config: &mut Config, token: u64) {
    with_auto(config);
    config.upkeep.process.token_digest = Some(token);
    config.autopilot.auto.as_mut().unwrap().cluster_token = token.to_string();
}

#[test]
fn a_copy_with_another_token_exits_with_its_data_whether_its_original_runs_or_not() {
    for is_down in [false, true] {
        let mut hosts = Hosts::found("abc", |config| with_token(config, 1));
        if is_down {
            hosts.kill(ORIGINAL);
        }
        let copy = start_copy(&mut hosts, "abc", "x", |config| with_token(config, 2));
        // The original's transport sends it nothing.
        hosts.all[copy].is_deaf = true;
        hosts.until(|all| all[copy].end.is_some());
        assert!(matches!(hosts.all[copy].end, Some(Err(Fault::Copy { .. }))));
        assert_eq!(hosts.all[copy].damage(), Some(Cause::Environment));
    }
}

#[test]
fn members_at_their_registered_addresses_may_differ_in_their_tokens() {
    let mut hosts = Hosts::found("abc", |config| with_token(config, config.upkeep.process.number));
    hosts.pass_seconds(15);
    assert!(hosts.all.iter().all(|host| host.end.is_none()));
}

#[test]
fn a_copy_of_a_go_member_exits() {
    let mut hosts = Hosts::found("abc", |_| {});
    hosts.all[ORIGINAL].interceptor = like_go;
    let copy = start_copy(&mut hosts, "abc", "x", |_| {});
    expect_silent_exit(&mut hosts, copy, Exit::Cloned);
}

#[test]
fn a_copy_with_the_same_flags_exits() {
    let mut hosts = Hosts::found("abc", |_| {});
    let copy = start_copy(&mut hosts, "abc", "b", |_| {});
    hosts.until(|all| all[copy].end.is_some());
    assert_eq!([ORIGINAL, copy].map(|host| exit_of(&hosts.all[host])), [None, Some(Exit::Cloned)]);
}

#[test]
fn a_copy_that_resolves_the_members_name_to_itself_exits() {
    let mut hosts = Hosts::found("abc", |_| {});
    let copy = start_copy(&mut hosts, "abc", "b", |_| {});
    hosts.all[copy].own_name = Some(url("b"));
    hosts.until(|all| all[copy].end.is_some());
    hosts.pass_seconds(30);
    assert_eq!([ORIGINAL, copy].map(|host| exit_of(&hosts.all[host])), [None, Some(Exit::Cloned)]);
}

#[test]
fn a_copy_with_another_token_that_only_peers_find_exits_with_its_data() {
    let mut hosts = Hosts::found("abc", |config| with_token(config, 1));
    let copy = start_copy(&mut hosts, "abc", "b", |config| with_token(config, 2));
    hosts.all[copy].own_name = Some(url("b"));
    hosts.all[copy].is_deaf = true;

    hosts.until(|all| all[copy].end.is_some());
    assert!(matches!(hosts.all[copy].end, Some(Err(Fault::Copy { .. }))));
    assert!(hosts.all[..copy].iter().all(|host| host.end.is_none()));
}

#[test]
fn an_old_copy_of_a_silent_member_counts_as_a_lost_log() {
    let mut hosts = Hosts::found("abc", |_| {});
    hosts.all[ORIGINAL].url = url("unreachable");
    let copy = start_copy(&mut hosts, "abc", "x", |_| {});
    hosts.until(|all| all[copy].end.is_some());
    assert_eq!(hosts.all[copy].damage(), Some(Cause::Damage(Part::Log)));
}

#[test]
fn a_copy_runs_while_the_original_is_silent_and_exits_when_it_answers() {
    let mut hosts = Hosts::default();
    for name in "abc".chars() {
        hosts.start(Arc::new(SimDisk::new()), new_cluster("abc", name), |_| {});
    }
    hosts.all[ORIGINAL].url = url("unreachable");
    // The copy gets all messages from the founding on, and so is not behind.
    let copy = start_copy(&mut hosts, "abc", "x", |_| {});
    hosts.pass_seconds(1);
    hosts.all[0].server.member_mut().campaign_once_applied();
    hosts.pass_seconds(15);
    assert!(hosts.all[copy].end.is_none() && hosts.all[copy].messages_sent > 0);
    hosts.all[ORIGINAL].url = url("b");
    hosts.until(|all| all[copy].end.is_some());
    assert_eq!([ORIGINAL, copy].map(|host| exit_of(&hosts.all[host])), [None, Some(Exit::Cloned)]);
}

#[test]
fn a_proxy_that_hides_unknown_paths_is_no_other_process() {
    let mut hosts = Hosts::found("abc", |_| {});
    hosts.all[ORIGINAL].interceptor = like_go;
    hosts.pass_seconds(30);
    assert!(hosts.all[ORIGINAL].end.is_none());
}

#[test]
fn another_member_at_the_registered_address_is_no_twin() {
    for is_go in [false, true] {
        let mut hosts = Hosts::found("abc", |_| {});
        hosts.all[ORIGINAL].url = url("c");
        hosts.all[2].url = url("b");
        if is_go {
            hosts.all[2].interceptor = like_go;
        }
        hosts.pass_seconds(30);
        assert!(hosts.all.iter().all(|host| host.end.is_none()));
    }
}

#[test]
fn sole_members_with_equal_flags_both_run() {
    let mut hosts = Hosts::found("b", |_| {});
    let second = start_copy(&mut hosts, "b", "b", |_| {});
    hosts.pass_seconds(30);
    assert!(hosts.all[second].accepts_clients && hosts.all[second].end.is_none());
}

#[test]
fn a_member_that_starts_at_its_registered_address_does_not_wait_for_the_check() {
    let mut hosts = Hosts::found("abc", |_| {});
    hosts.kill(ORIGINAL);
    let restarted = start_copy(&mut hosts, "abc", "b", |_| {});
    let Host { server, driver, .. } = &mut hosts.all[restarted];
    server.turn(driver).unwrap();
    assert!(!server.member().state().members().is_empty() && !server.upkeep().is_suspended(server.member()));
}
